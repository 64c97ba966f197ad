--- rehearsal.lua - runs a replay at another time. `dozor test` runs such a *shadow* beside every real replay,
--- to check that the code is deterministic. The shadow takes each step's outcome from the same journal, so
--- the check costs as much at any step.

local core = require "dozor.core"
local replays = require "dozor.workflow.replay"

local M = {}

--- True under `dozor test`, on any of the test's nodes.
---@return boolean
function M.is_enabled() return core.crash_count() ~= false and not core.sim_phase() end

local DAY_MS = 24 * 3600 * 1000

--- Calls `fn(...)` and returns its first result. Meanwhile the calling process sees a time that is `ms` later
--- in `os.time`, `os.date`, `dozor.wall_ms` and `dozor.now`.
local function run_later(ms, fn, ...)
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

  local ok, result = pcall(fn, ...)

  me = false -- if `fn` has waited, another rehearsal may put these stand-ins back
  for _, entry in ipairs(replaced) do
    entry.module[entry.name] = entry.real
  end

  if not ok then error(result, 0) end
  return result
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
  if command.kind == "bug" or command == replays.UNFINISHED then return command end

  local other
  repeat
    other = run_later(DAY_MS, shadow.resume, shadow)
  until other ~= replays.UNFINISHED

  local what = difference(replay, command, shadow, other)
  if not what then return command end

  local text = "a replay of run differs from the first execution in %s. Read the clock and random numbers "
    .. "only inside steps, and change the state only outside them"
  return { kind = "bug", value = { code = "not_deterministic", message = text:format(what) } }
end

return M
