--- client.lua - `dozor.compute`: sends a computation to the node's queue (queue.lua), and waits for its
--- outcome. The arguments and the outcome travel packed, so that the queue never decodes them.

local core = require "dozor.core"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"
local process = require "dozor.process"
local spawn = require "dozor.runtime.spawn"
local util = require "dozor.runtime.util"

local M = {}

local NAME = "$compute"
local OPTIONS = { "timeout_ms" }
local TIMEOUT_MS = 60000
local MAX_ARGS = 4000 -- as in dozor.spawn
local MODULE = "a module's name (put the function into a module, "
  .. 'and write compute("module", "function_name", { ... }))'
local ARGS = ("a list of at most %d values, without named fields "):format(MAX_ARGS)
  .. "(write { { key = value } } to pass a table; the options come after the arguments)"

--- The modules that `test.stub` has replaced, by name. testing/stubs.lua sets this field.
---@type table<string, dozor.testing.Stub>
M.stubs = {}

local function check_args(args)
  if type(args) ~= "table" then check.fail("args", ARGS, args) end
  for key in pairs(args) do
    if not util.is_integer(key, 1, MAX_ARGS) then check.fail("args", ARGS, args) end
  end
end

local waiters = {} -- this worker's callers that wait for the queue to start, in their order
local is_starting = false

--- The body of a hidden process, which no caller can interrupt. Starts the queue, and wakes the waiters.
local function start_queue()
  if is_starting then return end
  is_starting = true

  local options = { name = NAME, rank = "service", own_worker = true, timeout_ms = "infinity" }
  local ok, err = true, nil
  if not core.alive_local(NAME) then
    ok, err = pcall(spawn.unless_running, "dozor.compute.queue", {}, options)
  end

  -- The list stays until the woken callers have run, so that no new caller overtakes them.
  local woken = 0
  while waiters[woken + 1] do
    for i = woken + 1, #waiters do
      waiters[i].outcome = { ok = ok, err = err }
      if waiters[i].wake then waiters[i].wake() end
    end
    woken = #waiters
    process.sleep(0)
  end
  waiters, is_starting = {}, false
end

local function await_queue()
  local waiter = {}
  table.insert(waiters, waiter)
  if not is_starting then spawn.hidden(start_queue) end
  if not waiter.outcome then process.await(function(done) waiter.wake = done end) end
  if not waiter.outcome.ok then error(waiter.outcome.err, 0) end
end

local function submit(computation, timeout_ms)
  if waiters[1] or not core.alive_local(NAME) then await_queue() end
  return process.call(NAME, computation, timeout_ms)
end

--- Raises the error of a computation that has neither returned nor raised, in terms of the computation and
--- not of the queue.
local function fail(computation, err, timeout_ms)
  local subject = ("the computation %s.%s"):format(computation.module, computation.name)
  if err.code == "timeout" then
    local text = "%s did not finish within %s ms (options.timeout_ms)"
    errors.raise("timeout", text:format(subject, timeout_ms), { timeout_ms = timeout_ms })
  elseif computation.budget_ms and err.reason == "runaway" then
    local text = "%s has run more instructions than a simulation allows for %s ms (options.timeout_ms); "
      .. "use a smaller input, test.stub, or `dozor test --real-time`"
    errors.raise("timeout", text:format(subject, computation.budget_ms), { timeout_ms = timeout_ms })
  elseif err.code == "call_failed" then
    errors.raise("call_failed", subject .. " was ended", { reason = err.reason })
  end
  errors.raise(err.code, err.message)
end

--- Returns a stub's results, or raises what a computation would. `has_replied` is the outcome of the call to
--- the test, and `ok` that of the stub's function.
local function stub_results(computation, timeout_ms, has_replied, ok, ...)
  if not has_replied then fail(computation, ok, timeout_ms) end
  if ok then return ... end
  error(setmetatable(errors.reason(..., debug.traceback(), false), errors.META), 0)
end

--- See `dozor.compute` in _meta/dozor.lua.
---@param module string
---@param function_name string
---@param args? any[]
---@param options? dozor.ComputeOptions
---@return any ...
function M.compute(module, function_name, args, options, extra)
  if extra ~= nil then
    check.fail("argument #5", "absent in compute(module, function_name, args, options)", extra)
  end
  if type(module) ~= "string" or module == "" then check.fail("module", MODULE, module) end
  check.text("function_name", function_name)
  if args ~= nil then check_args(args) end

  local timeout_ms = check.options("options", options, OPTIONS).timeout_ms
  if timeout_ms == nil then timeout_ms = TIMEOUT_MS end
  check.time("options.timeout_ms", timeout_ms)
  core.check_effect "dozor.compute"

  args = args or {}
  local computation, stub = { module = module, name = function_name }, M.stubs[module]

  -- A stub's function runs in the test's Lua state, for which a computation could not wait.
  if stub and type(stub.value) == "table" and type(stub.value[function_name]) == "function" then
    return stub_results(
      computation,
      timeout_ms,
      pcall(stub.pcall, function_name, timeout_ms, unpack(args, 1, table.maxn(args)))
    )
  end

  computation.args = core.pack(args, "args")
  if core.simulated then
    computation.budget_ms = (timeout_ms == "infinity" or timeout_ms == math.huge) and TIMEOUT_MS or timeout_ms
  end
  local ok, outcome = pcall(submit, computation, timeout_ms)
  if not ok then fail(computation, outcome, timeout_ms) end

  if outcome.results then return unpack(core.unpack(outcome.results, false, true), 1, outcome.count) end
  local err = core.unpack(outcome.error)
  err.traceback = debug.traceback(("%s\nthe computation was started by:"):format(err.traceback))
  error(setmetatable(err, errors.META), 0)
end

return M
