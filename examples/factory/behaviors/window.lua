--- window.lua - the second stage of the pipeline. It collects the readings of `length_ms`, and passes them on together.

local dozor = require "dozor"

local BATCH = dozor.address("pipeline", "batch")

local M = {}

function M.init(length_ms)
  dozor.send_interval(length_ms, "close")
  return { length_ms = length_ms, readings = {} }
end

function M.handle_cast(reading, state) table.insert(state.readings, reading) end

function M.handle_info(_, state)
  dozor.cast(BATCH, state.readings)
  state.readings = {}
end

return M
