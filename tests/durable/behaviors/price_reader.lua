--- price_reader.lua - a durable process that counts its calls, and replies with a dataset's value.

local dozor = require "dozor"
local dataset = dozor.behaviors.get "dataset"

local M = { durable = { "reads" } }

function M.init() return { reads = 0 } end

function M.handle_call(address, reader)
  reader.reads = reader.reads + 1
  return dataset.get(address)
end

return M
