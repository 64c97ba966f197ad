--- check.lua - probes one URL every five seconds. The HTTP client raises an error if it gets no response,
--- which means that the endpoint is down. An alert is saved in the same commit as the new status.

local dozor = require "dozor"
local M = { durable = { "status" } } -- saved when it changes, so a restart repeats no alert

function M.init(url) -- runs again after each restart or move
  dozor.send_interval(5000, "probe")
  return { url = url, status = "up" } -- a saved status then replaces "up"
end

function M.handle_info(_, state)
  local ok, response = pcall(dozor.http.request, { url = state.url, timeout_ms = 3000 })
  local status = ok and response.status < 400 and "up" or "down"
  if status == state.status then return end

  state.status = status
  dozor.enqueue(dozor.address("alerts", "pager"), dozor.child_id() .. " is " .. status)
end

function M.handle_call(_, state) return state.status end

return M
