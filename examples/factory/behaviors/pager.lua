--- pager.lua - logs an alert whenever a supervisor has lost a node. The call "recent" returns the latest alerts.

local dozor = require "dozor"

local RECENT_MAX = 20

local M = {}

function M.init()
  local pager = dozor.self()
  local options = { cluster = true, types = { "node_failure_detected" } }
  dozor.on_event(function(event) dozor.cast(pager, event) end, options)
  return { recent = {} }
end

function M.handle_cast(event, state)
  local alert = { lost = event.node_id:match "^[^@]+", supervisor = event.supervisor_id }
  dozor.log.warn("ALERT: a node is lost", alert)
  table.insert(state.recent, 1, alert)
  state.recent[RECENT_MAX + 1] = nil
end

function M.handle_call(msg, state)
  if msg == "recent" then return state.recent end
end

return M
