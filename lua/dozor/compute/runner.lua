--- runner.lua - the process "@compute", which owns a compute thread and runs one computation after another.

local core = require "dozor.core"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"
local process = require "dozor.process"
local runtime_settings = require "dozor.runtime.settings"
local sources = require "dozor.runtime.release.sources"
local spelling = require "dozor.runtime.spelling"

local M = {}

local INSTRUCTIONS_PER_MS = 100000 -- about the speed of the simulator, which has no JIT compiler
local EFFECT = "%s cannot be used in a function of dozor.compute, which may be ended at any point; "
  .. "return a value, and let the caller act on it"

local function refuse_effect(name) errors.raise("cannot_wait", EFFECT:format(name), { call = name }) end

--- Returns the computation's function, from the node's current revision of its module.
local function find_function(computation)
  local module = require(computation.module)
  sources.publish("computed", sources.module_key(computation.module), true)

  local fn = type(module) == "table" and module[computation.name]
  if type(fn) == "function" then return fn end

  local names = {}
  if type(module) == "table" then
    for name, value in pairs(module) do
      if type(name) == "string" and type(value) == "function" then names[#names + 1] = name end
    end
  end

  local near = spelling.meant(computation.name, names)
  local expected = ("the name of a function in the module '%s'"):format(computation.module)
  check.fail(
    "function_name",
    near and ("%s, such as '%s'"):format(expected, near) or expected,
    computation.name
  )
end

--- The simulated clock stands still during a computation, so its instructions are counted against its
--- timeout. This hook replaces the one that enforces the simulator's turn limit.
local function limit_instructions(budget_ms)
  debug.sethook(function()
    budget_ms = budget_ms - 1
    if budget_ms < 0 then core.exit "runaway" end
  end, "", INSTRUCTIONS_PER_MS)
end

local function with_traceback(err) return { value = err, traceback = debug.traceback(nil, 2) } end

local function failure(err, traceback)
  local ok, packed = pcall(core.pack, errors.reason(err, traceback, false))
  return { error = ok and packed or core.pack(errors.reason(err, traceback, true)) }
end

local function outcome_of(ok, ...)
  if not ok then
    local raised = ... -- a string if Lua could not call the handler
    return type(raised) == "table" and failure(raised.value, raised.traceback) or failure(raised, "")
  end

  local is_packed, packed = pcall(core.pack, { ... }, "results")
  return is_packed and { results = packed, count = select("#", ...) } or failure(packed, "")
end

local function call_function(computation)
  local args = core.unpack(computation.args, false, true)
  return find_function(computation)(unpack(args, 1, table.maxn(args)))
end

--- Loading the module is a part of the computation, so that it leaves no process on the compute thread
--- either.
local function run_computation(computation)
  local is_set_up, raised = xpcall(runtime_settings.catch_up, with_traceback)
  if not is_set_up then return outcome_of(false, raised) end

  core.set_effect_hook(refuse_effect)
  if computation.budget_ms then limit_instructions(computation.budget_ms) end
  local outcome = outcome_of(core.run_computation(xpcall, call_function, with_traceback, computation))
  if computation.budget_ms then debug.sethook() end
  core.set_effect_hook(nil)
  return outcome
end

--- Handles one message. Any but a call is left over from an earlier computation, such as a monitor's notice.
local function serve(msg)
  if type(msg) ~= "table" or msg.type ~= "call" then return end
  local ok, err = pcall(core.reply, msg.from, run_computation(msg.message)) ---@type boolean, any
  if not ok then core.reply_error(msg.from, err) end -- the outcome is too large for a message
end

function M.run()
  while true do
    serve(process.receive())
  end
end

return M
