--- binding.lua - passes a behaviour's callbacks to the core, when the first process that runs the behaviour
--- starts on this worker. If the name refers to a supervisor spec, a supervisor is started instead.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local errors = require "dozor.runtime.errors"
local http_json = require "dozor.runtime.http_json"
local ports = require "dozor.runtime.ports"
local sources = require "dozor.runtime.release.sources"

local M = {}

--- Maps the name of each C behaviour that a test has replaced to the stub that replaces it.
M.c_stubs = {} ---@type table<string, table>

local function takes_from(behavior)
  if not behavior.handle_call then return false end
  local info = debug.getinfo(behavior.handle_call, "u")
  return info.isvararg or info.nparams == nil or info.nparams >= 3
end

--- True if `init` may need the exact number of its arguments, because it takes `...` or its parameters are
--- unknown.
local function counts_args(init)
  local info = debug.getinfo(init, "u")
  return info.isvararg or info.nparams == nil
end

--- Turns off the JIT compiler for a function and, recursively, for the functions in its upvalues.
local function disable_jit(fn, seen)
  if seen[fn] then return end
  seen[fn] = true
  jit.off(fn, true)

  for i = 1, 255 do
    local name, value = debug.getupvalue(fn, i)
    if not name then break end
    if type(value) == "function" and debug.getinfo(value, "S").what ~= "C" then disable_jit(value, seen) end
  end
end

local function disable_jit_for_callbacks(behavior)
  local seen = {}
  for _, name in ipairs(behaviors.CALLBACKS) do
    if behavior[name] then disable_jit(behavior[name], seen) end
  end
end

local function spawn_spec(name, value)
  if type(value) == "function" then
    value = behaviors.evaluate(name, value, core.start_args(true))
  else
    core.start_args()
  end
  if not behaviors.is_spec(value) then
    local text = "'%s' is not a behaviour or a supervisor spec: a spec must have children or child_template"
    errors.raise("invalid_spec", text:format(name), { field = "", name = name })
  end

  core.start_other(0, require("dozor.runtime.spec").prepare(value, name))
  return core.result()
end

local function spawn_elsewhere(thread)
  core.start_args()
  core.start_other(thread)
  return core.result()
end

--- Returns the callbacks that the core runs for a behaviour.
local function callbacks_of(name, behavior, is_unit)
  if is_unit or behavior.durable ~= nil then return ports.activation.wrap(name, behavior, is_unit) end
  if not behavior.before_move then return behavior end

  -- The core calls this wrapper with the arguments of `handle_call`; see core/proc/handover.h.
  local function before_move(_, state, from)
    return behavior.before_move(state, from) == core.NOREPLY and core.NOREPLY or true
  end

  return setmetatable(
    { ["\nbefore_move"] = before_move, ["\nhas_live_state"] = true },
    { __index = behavior }
  )
end

local function bind_value(name, value, is_local, is_unit)
  local revision = sources.revision(name)
  behaviors.assert_behavior(("behaviour '%s'"):format(name), value)
  local run = callbacks_of(name, value, is_unit)
  local routes, uploads = http_json.bind(value.handle_call)

  -- `callbacks_of` may have waited. If a reload has replaced the behaviour meanwhile, bind nothing. The
  -- starting process then resolves the name again.
  if revision ~= sources.revision(name) then return end

  local has_from, has_count = takes_from(value), counts_args(value.init)
  core.behavior_bind(name, 0, run, has_from, is_local, has_count, is_unit, routes, revision, uploads)
end

--- Passes the named behaviour's callbacks to the core. If the name refers to a spec or to another worker's
--- table, returns a function that forwards the spawn instead.
---@param name string
---@param is_unit boolean the process is a unit, which is a shared child or the root of a shared tree
---@return function?
function M.bind(name, is_unit)
  if core.c_behavior(name) then
    if M.c_stubs[name] then return bind_value(name, M.c_stubs[name], false, is_unit) end

    local run = ports.native.wrap(name, is_unit)
    core.behavior_bind(name, 0, run, true, false, true, is_unit)
    return
  end

  local kind, thread, is_here = core.behavior_find(name)
  if not kind then behaviors.not_found(name) end
  if kind == "table" and not is_here then
    return function() return spawn_elsewhere(thread) end
  end

  local value = behaviors.get(name)
  if kind == "table" and type(value) == "table" and value.jit == false then
    disable_jit_for_callbacks(value)
  end
  if type(value) == "function" or behaviors.is_spec(value) then
    return function() return spawn_spec(name, value) end
  end

  bind_value(name, value, kind == "table", is_unit)
end

--- Passes the callbacks of an unnamed behaviour table to the core, which identifies the table by `number`.
function M.bind_table(behavior, number, is_unit)
  behaviors.assert_behavior("behaviour table", behavior)
  if behavior.durable ~= nil then
    local text = "behaviour table: a durable behaviour must have a name; use dozor.behaviors.register"
    local fields = { argument = "durable", expected = "a behaviour with a name", got = "a table" }
    errors.raise("bad_argument", text, fields)
  end

  if behavior.jit == false then disable_jit_for_callbacks(behavior) end
  local run = callbacks_of("(table)", behavior, is_unit)
  core.behavior_bind(nil, number, run, takes_from(behavior), true, counts_args(behavior.init), is_unit)
end

return M
