--- attempt.lua - one attempt of `flow.step`, of an item of `flow.map` or of `flow.call`, in a process that is
--- linked to its workflow. Both run on the same worker, so they share the attempt's table. The process leaves
--- its outcome there, and its exit gives the workflow a turn.

local core = require "dozor.core"
local address = require "dozor.routing.address"
local store = require "dozor.store.client"
local commands = require "dozor.workflow.commands"
local errors = require "dozor.runtime.errors"
local diagnostics = require "dozor.runtime.diagnostics"
local interruptions = require "dozor.workflow.interruptions"
local ongoing = require "dozor.planned.ongoing"
local process = require "dozor.process"
local core_request = require "dozor.runtime.request"
local steps = require "dozor.workflow.steps"
local timings = require "dozor.runtime.timings"
local util = require "dozor.runtime.util"
local values = require "dozor.workflow.values"

local M = {}

local PROBE_WITHIN_MS = 15000
local MISUSES = util.set_of { "bad_argument", "bad_message", "unhandled_call" }

---@class dozor.workflow.Attempt
---@field name string of the step
---@field command dozor.workflow.Command
---@field workflow string its path
---@field key string the same in each attempt
---@field pid dozor.Pid
---@field began number on the clock of `core.now`
---@field is_early boolean it has begun during the node's start, and is not the only attempt
---@field has_waiter fun(): boolean whether a caller or a parent is waiting for the workflow
---@field works? dozor.durable.Work[] see durable/repeats.lua
---@field outcome? dozor.workflow.Outcome
---@field bug? table the attempt has used `flow`

local function report_bug(attempt, err)
  local message = err.where and ("%s: %s"):format(err.where, err.message) or err.message
  diagnostics.report(("the step '%s' has a bug: %s"):format(attempt.name, message))
end

--- Returns the outcome for a result, which is a final failure if it cannot be saved. Another attempt would
--- not make a result smaller, and would repeat its effect.
---@return dozor.workflow.Outcome
local function success(attempt, result)
  local bytes, packed = values.measure(result, "the step's result", values.LIMITS.step_result)
  if bytes then return { status = "done", result = core.unpack(packed, true) } end

  local err = packed
  err.step = attempt.name
  if err.code ~= "too_large" then report_bug(attempt, err) end
  return { status = "failed", error = err, verdict = "final" }
end

-- ---------------------------------------------------------------------------------------------- functions --

--- Notes whether the code has raised the error on purpose, or Lua or dozor has found it wrong.
local function classify_error(raised)
  local failure, raiser = { error = values.error_of(raised) }, debug.getinfo(2, "fS")
  if type(raised) ~= "string" then
    failure.is_bug = MISUSES[failure.error.code] and getmetatable(raised) == errors.META
  elseif raiser and raiser.func ~= error and raiser.func ~= assert then
    failure.is_bug = raiser.what ~= "C" or raised:find("bad argument #", 1, true) ~= nil
  end
  return failure
end

---@return dozor.workflow.Outcome
local function outcome_of_function(attempt, ok, result, err)
  if attempt.bug then
    report_bug(attempt, attempt.bug)
    return { status = "failed", error = attempt.bug, verdict = "bug" }
  end

  if ok and result == nil and err ~= nil then return { status = "failed", error = values.error_of(err) } end
  if ok then return success(attempt, result) end

  local is_examined = type(result) == "table" -- not after a stack overflow
  if not is_examined then result = { error = values.error_of(result) } end
  if result.is_bug then report_bug(attempt, result.error) end
  return { status = "failed", error = result.error }
end

--- Gives the outcome of a function its verdict if the failure does not count, and returns the outcome.
---@param outcome dozor.workflow.Outcome
---@return dozor.workflow.Outcome
local function judge(attempt, outcome)
  local err = outcome.error
  if not err or outcome.verdict or err.final == true then return outcome end

  if interruptions.is_planned(err, attempt.began) then
    outcome.verdict = "interrupted"
  elseif attempt.is_early and (interruptions.is_unavailable(err) or not attempt.has_waiter()) then
    -- The start may itself be waiting for the workflow, and would never end if every failure were excused.
    outcome.verdict = "early"
  end
  return outcome
end

--- Returns why an attempt counts as failed work, or nil. A receiver's refusal and a final error are answers.
---@param outcome dozor.workflow.Outcome
local function failure_of(attempt, outcome)
  local err = outcome.status == "failed" and outcome.error
  if not err or err.final == true or err.is_reply and outcome.verdict then return nil end
  if outcome.verdict == "interrupted" or outcome.verdict == "early" then return nil end
  return core.redact(("step %s: %s"):format(attempt.name, tostring(err.message or err.code)))
end

local function timed_out()
  return {
    status = "failed",
    error = { code = "timeout", message = "the attempt has exceeded its timeout_ms" },
  }
end

--- The time counts from the real beginning of the attempt to its real end, however long the saves before and
--- after it take.
local function run_with_timeout(attempt, ...)
  local timeout_ms, began = attempt.command.timeout_ms, core.now()

  local function expire()
    process.sleep(timeout_ms)
    attempt.outcome = judge(attempt, timed_out())
    core.end_work(failure_of(attempt, attempt.outcome))
    process.kill(attempt.pid)
  end

  local timer = process.spawn(expire, nil, { link = true })
  local ok, result, err = xpcall(attempt.command.fn, classify_error, ...)
  process.unlink(timer)
  process.kill(timer)

  if core.now() - began > timeout_ms then return timed_out() end
  return outcome_of_function(attempt, ok, result, err)
end

local function run_function(attempt, ...)
  core_request.attempts[attempt.pid] = attempt
  if attempt.command.timeout_ms then return judge(attempt, run_with_timeout(attempt, ...)) end
  return judge(attempt, outcome_of_function(attempt, xpcall(attempt.command.fn, classify_error, ...)))
end

-- -------------------------------------------------------------------------------------------------- calls --

--- Whether a call that has failed in a crash of its receiver has certainly had no effect. The receiver may
--- have saved a change and deferred its reply, but then it has saved the id too, which cannot have expired if
--- the call was short.
local function has_left_no_trace(command, call, err, began_at)
  local is_crash = type(err.reason) == "table" and err.reason.traceback ~= nil
  if not is_crash or core.wall_ms() - began_at > PROBE_WITHIN_MS then return false end
  return not store.call("find_request", command.to, call.id)
end

--- Returns the earliest time at which the call may have had its effect, or nil if it has had none. A handler
--- that has been reached shows that no earlier attempt has been handled, although one may still arrive.
local function uncertain_since(command, call, err, began_at)
  local is_unchanged = address.UNCHANGED[err.interrupted]
  if err.is_reply or err.code ~= "call_failed" or is_unchanged then return call.first_sent_at end
  if has_left_no_trace(command, call, err, began_at) then return call.first_sent_at and began_at end
  return call.first_sent_at or began_at
end

---@return dozor.workflow.Outcome
local function run_call(attempt, task, key)
  local command, began_at = attempt.command, core.wall_ms()
  local call = { id = task.generation and ("%s-retry%d"):format(key, task.generation) or key, is_step = true }
  call.message = command.message
  call.caller = attempt.workflow
  call.first_sent_at = task.uncertain_since
  call.fits_schema = commands.fits_schema(command) or nil
  call.saves_refusal = task.attempts > 1 or nil

  local ok, result = pcall(address.call_for_step, command.address, call)
  if ok then return success(attempt, result) end

  local outcome = { status = "failed", error = values.error_of(result) }
  local err = outcome.error
  if err.is_reply and err.code == "call_failed" and err.reason == "reply_lost" then
    err.code = "outcome_unknown"
  end

  if err.is_reply and err.code == "too_many_signals" then
    outcome.verdict = "postponed"
    return outcome
  end
  if err.is_reply and err.code ~= "outcome_unknown" and err.code ~= "unhandled_call" then
    outcome.verdict = "final"
    return outcome
  end

  if err.code == "outcome_unknown" then
    err.message = err.message .. "; find out whether it has had its effect, because `retry` repeats it"
  end
  outcome.uncertain_since = uncertain_since(command, call, result, began_at)
  if type(err.reason) == "table" then err.reason.traceback = nil end
  return outcome
end

-- ------------------------------------------------------------------------------------------------- public --

local function error_type_of(outcome)
  if outcome.status == "failed" then return tostring(outcome.error.code) end
end

--- Starts the process of an attempt. It begins its work when the running turn has been committed.
---@param command dozor.workflow.Command
---@param task dozor.workflow.Task
---@param key string
---@param has_waiter fun(): boolean
---@return dozor.workflow.Attempt
function M.start(command, task, key, has_waiter)
  local attempt = { name = command.name, command = command, workflow = core.own_path(), key = key }
  attempt.began = core.now()
  attempt.has_waiter = has_waiter
  attempt.is_early = command.max_attempts ~= 1 and ongoing.is_starting()

  local function body()
    process.receive()
    core.begin_attempt(command.timeout_ms, attempt.is_early or steps.has_attempts_left(task, command))
    if timings.begin("step", timings.INTERNAL, attempt.workflow, command.name) then
      core.describe_span(command.name, "dozor.attempt", steps.count_attempts(task))
    end

    if command.kind == "call" then
      attempt.outcome = run_call(attempt, task, key)
    elseif command.kind == "map" then
      attempt.outcome = run_function(attempt, command.list[task.index], key)
    else
      attempt.outcome = run_function(attempt, key)
    end

    core.end_work(failure_of(attempt, attempt.outcome))
    core.end_measurement(error_type_of(attempt.outcome))
  end

  attempt.pid = core_request.without_flush(process.spawn, body, nil, { link = true })
  process.send(attempt.pid, "begin")
  return attempt
end

--- Notes why an attempt's process has exited. It may have been linked to a helper whose call was cut off.
---@param attempt dozor.workflow.Attempt
---@param reason any
function M.note_exit(attempt, reason)
  if attempt.outcome or attempt.command.kind == "call" or type(reason) ~= "table" then return end
  local outcome = judge(attempt, { status = "failed", error = values.error_of(reason) })
  if outcome.verdict then attempt.outcome = outcome end
end

---@param attempt dozor.workflow.Attempt
function M.kill(attempt)
  process.unlink(attempt.pid)
  process.kill(attempt.pid)
end

return M
