--- rehearsal.lua - runs a replay at another time and without its effects. `dozor test` runs such a *shadow*
--- beside every real replay, to check that the code is deterministic. The shadow takes each step's outcome
--- from the same journal, so the check costs as much at any step.

local core = require "dozor.core"
local references = require "dozor.entity.references"

local M = {}

--- True under `dozor test`, on any of the test's nodes.
---@return boolean
function M.is_enabled() return core.crash_count() ~= false and not core.sim_phase() end

local EFFECTS = { "call", "cast", "count", "enqueue", "query", "send" }

local DAY_MS = 24 * 3600 * 1000

local function on_effect(name) coroutine.yield { kind = "effect", name = name } end

--- Calls `fn(...)` and returns its first result. Meanwhile the calling process sees a time that is `ms` later
--- in `os.time`, `os.date`, `dozor.wall_ms` and `dozor.now`. If it sends a message, a query or an HTTP
--- request through the module `dozor`, `on_effect` runs instead.
local function run_isolated(ms, fn, ...)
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
    _G.os, -- the user's; see runtime/globals.lua
    "time",
    function(time, fields) return fields and time(fields) or time() + math.floor(ms / 1000) end
  )
  replace(_G.os, "date", function(date, format, seconds) return date(format, seconds or _G.os.time()) end)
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

local EFFECT = "run calls dozor.%s outside a step, so every replay would repeat it; use flow.ref, flow.queue "
  .. "or flow.step"

local function not_deterministic(text, ...)
  return { kind = "bug", value = { code = "not_deterministic", message = text:format(...) } }
end

--- Resumes a replay that must have no effect. If `run` tries to have one, the command is a bug.
---@param replay dozor.workflow.Replay
---@param later_ms number how far the clock is ahead
---@return dozor.workflow.Command
function M.resume(replay, later_ms)
  local command = run_isolated(later_ms, replay.resume, replay)
  return command.kind == "effect" and not_deterministic(EFFECT, command.name) or command
end

local function differs(a, b)
  local is_plain, digest = pcall(core.digest, a)
  return is_plain and select(2, pcall(core.digest, b)) ~= digest
end

--- Returns the name of the first thing that differs between two replays, or nil.
local function difference(replay, command, shadow, other)
  if other.kind == "bug" then return "an error: " .. other.value.message end
  if command.name ~= other.name or command.kind ~= other.kind then
    return ("the step '%s'"):format(other.name or command.name)
  end
  if command.hash ~= other.hash then
    return ("the %s of the step '%s'"):format(command.address and "message" or "list or input", command.name)
  end
  for _, state in ipairs { replay.state, shadow.state } do
    for field in next, state do
      if differs(rawget(replay.state, field), rawget(shadow.state, field)) then
        return "state." .. tostring(field)
      end
    end
  end
  if differs(command.value, other.value) then return "the result" end
end

--- Resumes a replay, and its shadow a day later. Returns the replay's command, or a bug if the two differ.
---@param replay dozor.workflow.Replay
---@param shadow dozor.workflow.Replay
---@return dozor.workflow.Command
function M.resume_both(replay, shadow)
  local command = replay:resume()
  if command.kind == "bug" then return command end
  local other = M.resume(shadow, DAY_MS)
  if other.kind == "bug" and other.value.code == "not_deterministic" then return other end
  local what = difference(replay, command, shadow, other)
  if not what then return command end
  local text = "a replay of run differs from the first execution in %s. Read the clock and random numbers "
    .. "only inside steps, and change the state only outside them"
  return not_deterministic(text, what)
end

return M
