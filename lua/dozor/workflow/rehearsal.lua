--- rehearsal.lua - runs a workflow's code at another time and without its effects, so that a test can check
--- that the code is deterministic.

local core = require "dozor.core"
local references = require "dozor.entity.references"

local M = {}

--- True under `dozor test`, on any of the test's nodes.
---@return boolean
function M.is_enabled() return core.counts_crashes() and not core.sim_phase() end

local EFFECTS = { "call", "cast", "count", "enqueue", "query", "send" }

--- Calls `fn(...)` and returns its first result. Meanwhile the calling process sees a time that is `ms` later
--- in `os.time`, `os.date`, `dozor.wall_ms` and `dozor.now`. If it sends a message, a query or an HTTP
--- request through the module `dozor`, `on_effect(name)` runs instead.
---@param ms number
---@param on_effect fun(name: string)
---@param fn function
---@return any
function M.run(ms, on_effect, fn, ...)
  local me = core.current() ---@type dozor.Pid|false|nil
  local api, replaced = package.loaded.dozor, {}
  local function replace(module, name, stand_in)
    local real = module[name]
    replaced[#replaced + 1] = { module = module, name = name, real = real }
    module[name] = function(...)
      if core.current() ~= me then return real(...) end
      return stand_in(real, ...)
    end
  end
  replace(
    os,
    "time",
    function(time, fields) return fields and time(fields) or time() + math.floor(ms / 1000) end
  )
  replace(os, "date", function(date, format, seconds) return date(format, seconds or os.time()) end)
  for _, name in ipairs { "wall_ms", "now" } do
    replace(api, name, function(clock) return clock() + ms end)
  end
  for _, name in ipairs(EFFECTS) do
    replace(api, name, function() return on_effect(name) end)
  end
  for _, kind in ipairs { "ref", "queue" } do
    replace(references.senders, kind, function() return on_effect(kind) end)
  end
  replace(api.http, "request", function() return on_effect "http.request" end)
  local ok, result = pcall(fn, ...)
  me = false -- if `fn` has waited, another rehearsal may put these stand-ins back
  for _, entry in ipairs(replaced) do
    entry.module[entry.name] = entry.real
  end
  if not ok then error(result, 0) end
  return result
end

return M
