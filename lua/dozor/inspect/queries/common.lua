--- common.lua - what several files of queries need. Its functions are not queries.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"
local core_request = require "dozor.runtime.request"
local store = require "dozor.store.client"
local supervisor = require "dozor.supervisor"

local M = {}

M.QUERY_MS = 1400 -- the time budget of one query
M.DAY_MS = 24 * 3600 * 1000
local STORE_MS = 5000 -- for the store to answer a read

function M.history(types, since)
  return core_request.call(core.events(), core_request.HISTORY, { types = types, since = since })
end

local CACHE_MS = 60000
local cache, cache_since = {}, 0

--- Returns the result of compute(), cached until an event occurs for which concerns(event) is true. The
--- dashboard polls every few seconds, and reading thousands of events takes 10 ms.
function M.cached(key, types, concerns, compute)
  local now = core.wall_ms()
  if core.now() - cache_since > CACHE_MS then
    cache, cache_since = {}, core.now()
  end

  local known = cache[key]
  local valid = known and known.at <= now
  if valid then
    for _, event in ipairs(M.history(types, known.at)) do
      valid = valid and not concerns(event)
    end
  end

  local value = valid and known.value or compute()
  cache[key] = { at = now, value = value }
  return value
end

--- Calls visit(stats, pid) for each supervisor of this node, skipping any that exits meanwhile. Returns false
--- if not all were visited within `limit_ms`.
---@param limit_ms? number no limit by default
function M.each_supervisor(visit, limit_ms)
  local deadline = core.now() + (limit_ms or math.huge)
  for _, pid in ipairs(supervisor.list()) do
    if core.now() > deadline then return false end
    local ok, err = pcall(function() visit(supervisor.stats(pid), pid) end) ---@type boolean, any
    if not ok and not errors.is_gone(err) then error(err, 0) end
  end
  return true
end

function M.store_error()
  local ok, err = pcall(store.current_error)
  return ok and err or nil
end

--- Returns why the store is unavailable, or nil. An idle node notices an outage only when it tries a read.
---@return string?
function M.probe_store()
  local known = store.current_error()
  if known and known ~= store.OPENING then return known end
  if not store.is_open() then return nil end

  local deadline = core.now() + STORE_MS
  local is_answered = pcall(store.run_until, { "look_up", "" }, deadline + 1) and core.now() < deadline
  if not is_answered then return store.current_error() or "it is not responding" end
end

return M
