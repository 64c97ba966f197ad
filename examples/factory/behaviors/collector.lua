--- collector.lua - reads the temperature of each machine of a site five times a second, and sends it to the pipeline.
--- The call "status" returns how many readings were sent, and how many were dropped.

local dozor = require "dozor"

local INTERVAL_MS = 200
local PARSER = dozor.address("pipeline", "parser")
local DELIVERY = { retry = true, timeout_ms = 1000 } -- an older reading is of no use

local M = {}

--- Simulates a machine's thermometer.
local function read_celsius() return 60 + 10 * math.random() end

function M.init(site, machines)
  dozor.send_interval(INTERVAL_MS, "read")
  return { site = site, machines = machines, sent = 0, dropped = 0 }
end

function M.handle_info(_, state)
  for _, machine in ipairs(state.machines) do
    local line = ("%s %s %.1f"):format(state.site, machine, read_celsius())
    -- A restart would not repair the network, so a failed call does not crash the collector.
    local outcome = pcall(dozor.call, PARSER, line, DELIVERY) and "sent" or "dropped"
    state[outcome] = state[outcome] + 1
  end
end

function M.handle_call(msg, state)
  if msg == "status" then return { sent = state.sent, dropped = state.dropped } end
end

return M
