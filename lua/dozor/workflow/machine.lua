--- machine.lua - the decisions about a workflow as a whole: its operations, its end, and when it needs its
--- next turn. See steps.lua, which decides about the current step. A function that returns an error has
--- changed nothing.

local journals = require "dozor.workflow.journal"
local steps = require "dozor.workflow.steps"
local util = require "dozor.runtime.util"

local M = {}

local act, append = steps.act, steps.append

local MAX_SIGNALS, MAX_SIGNAL_BYTES = 1000, 4 * 1024 * 1024
local EARLY_MS = 24 * 3600 * 1000 -- messages that precede the start are kept for at least this long
local START_POLL_MS = 1000 -- how often a step checks whether its node has started
local FIRST_WATCH_MS, LONGEST_WATCH_MS = 3000, 30000
local HAS_ENDED = { done = true, failed = true, cancelled = true }
M.HAS_ENDED = HAS_ENDED

--- The saved field `workflow`. It has no status before the start.
---@class dozor.workflow.Saved: dozor.WorkflowStatus
---@field dozor_run dozor.workflow.Run `get` and `dozor.query` leave it out

--- The work in progress. Its size does not depend on the number of steps that have ended.
---@class dozor.workflow.Run
---@field key? string the random beginning of every step's key
---@field input_digest? integer of the first run's input; if the record has none, `start` confirms any input
---@field trace? string the context of its steps
---@field number integer 1, and one more after each `continue_as_new` or `retry` from a step
---@field first_seq? integer of the run's first row in the history
---@field rows integer
---@field bytes integer of those rows
---@field steps integer how many have ended
---@field step? dozor.workflow.Step
---@field last_signal integer the number of the last signal
---@field signals integer how many are waiting
---@field signal_bytes integer
---@field bug? { error: table, failures: integer, wake_at: number } why `run` cannot continue
---@field is_paused? true
---@field cancelled_at? number
---@field next_cancel? { sent_at: number, last_signal: integer } has come after the first one was raised
---@field has_warned? true about the size of the history
---@field child_supervisors? table<string, string> each with the key of the last child that has been forgotten
---@field abandoned? { supervisor: string, ids: string[] } the children that were running at an abort
---@field is_final? true the workflow has been aborted, or its history has been redacted
---@field has_final_step? true the workflow has failed, but not in a step that `retry` can repeat
---"step" if a step has used up its attempts, and `retry` can repeat it. The store indexes this field.
---@field failure? "step"|"other"
---@field keep_history_ms? number the value that `history.keep_ms` had when the workflow failed
---@field forgets_at_end? true
---@field forget_at? number the earliest time to delete an unstarted or a finished workflow; may be infinite
---@field early_at? number the arrival time of the last message before the start; dozor 1.2 did not save it
---@field redacting? { after: integer, through: integer } the rows that `history.redact` has yet to change
---@field wake_at? number the time of the alarm
---@field is_moving? true the last process has left work for the next one

---@param now number
---@return dozor.workflow.Saved
function M.new(now)
  local run = { number = 1, rows = 0, bytes = 0, steps = 0, last_signal = 0, signals = 0, signal_bytes = 0 }
  run.forget_at = now + EARLY_MS
  return { dozor_run = run }
end

--- A workflow can receive messages before it is started. Returns the time at which the workflow and its
--- messages are deleted if the workflow is still not started. That time is the arrival of the last message
--- plus the longest of three periods: the current `keep_ms`, the `keep_ms` that applied when that message
--- arrived, and EARLY_MS. A finished workflow is likewise kept for the longer of its current and its earlier
--- `keep_ms`.
---@param run dozor.workflow.Run
---@param keep_ms? number nil keeps the workflow
---@return number
function M.unstarted_until(run, keep_ms)
  local forget_at = run.forget_at or math.huge
  local early_at = run.early_at or forget_at - EARLY_MS
  return math.max(forget_at, early_at + (keep_ms or math.huge))
end

--- Called when a signal, a cancellation or a pause is recorded. If the workflow has not been started,
--- restarts the period after which the workflow is deleted. If the definition has no `keep_ms`, `forget_at`
--- is set to infinity rather than nil, because a node of dozor 1.2 would treat nil as a time that has passed.
local function keep_for_start(decision)
  if decision.workflow.status then return end
  decision.run.early_at = decision.now
  decision.run.forget_at = decision.now + math.max(decision.definition.keep_ms or math.huge, EARLY_MS)
end

---@param workflow dozor.workflow.Saved
---@return boolean
function M.is_unfinished(workflow) return workflow.status ~= nil and not HAS_ENDED[workflow.status] end

--- Whether `run` may continue. While it is paused, it continues only after `cancel`, and only up to its next
--- step.
---@param workflow dozor.workflow.Saved
---@return boolean
function M.is_active(workflow)
  local is_held = workflow.dozor_run.is_paused and not workflow.cancellation
  return M.is_unfinished(workflow) and not is_held
end

local function already_finished(text, ...)
  local message = text:format(...)
  return { code = "already_finished", message = message }
end

-- ------------------------------------------------------------------------------------------------ the end --

local function end_run(decision, row)
  row.type = "end"
  decision.run.keep_history_ms = nil -- that of an earlier failure
  append(decision, row)
  act(decision, "close_run")
end

--- Returns an error unless `retry` can repeat the last step of a failed workflow.
---@param last? dozor.workflow.Row
local function last_step_error(last)
  local advice = last and "; retry it from a step" or ""
  if last and journals.is_partial_batch(last) then
    advice = ("; retry it from the step '%s', which keeps the children that have succeeded"):format(last.name)
  end

  if not last or last.status ~= "failed" then
    return already_finished("the workflow has ended, and its last step has not failed%s", advice)
  end
  if steps.HAS_CHILDREN[last.kind] then
    return already_finished("the outcome of a child workflow is final%s", advice)
  end
end

local function failure_of(workflow)
  local code = type(workflow.error) == "table" and workflow.error.code
  local can_retry = not (workflow.dozor_run.has_final_step or M.retry_error(workflow))
  return can_retry and (code == "step_failed" or code == "outcome_unknown") and "step" or "other"
end

local function report_unread_signals(decision)
  if decision.run.signals == 0 then return end
  act(decision, "warn_of_signals", "a workflow has ended without taking all its signals")
end

---@param decision dozor.workflow.Decision
---@param status "done"|"failed"|"cancelled"
---@param value any the result or the error
function M.finish(decision, status, value)
  local workflow, run = decision.workflow, decision.run
  local outcome = { status = status, [status == "done" and "result" or "error"] = value }

  workflow.status = status
  workflow.result = outcome.result
  workflow.error = outcome.error
  workflow.failures = nil
  workflow.ended_at = decision.now
  if status == "done" then
    workflow.step = nil
    workflow.items = nil
  end

  run.step = nil
  run.bug = nil
  run.is_paused = nil
  run.forget_at = nil

  local saved = decision.journal and decision.journal.steps or {}
  run.has_final_step = status == "failed" and last_step_error(saved[#saved]) ~= nil or nil
  run.failure = status == "failed" and failure_of(workflow) or nil

  report_unread_signals(decision)
  if workflow.parent then act(decision, "tell_parent", outcome) end
  act(decision, "count_workflow", status)

  local unread_signals = run.signals > 0 and run.signals or nil
  local row =
    { status = status, result = outcome.result, error = outcome.error, unread_signals = unread_signals }
  row.cancellation = workflow.cancellation
  end_run(decision, row)
end

local function begin_run(decision, input, version)
  local workflow = decision.workflow
  workflow.status = "running"
  append(decision, { type = "start", input = input, version = version, run = decision.run.number })
end

--- Whether the workflow has failed, and `retry` may still continue it.
local function awaits_retry(decision)
  return not (M.retry_error(decision.workflow) or decision.run.has_final_step or decision.has_expired)
end

--- Appends the row of a signal or a cancellation. A failed run is closed again after it, so that the row is
--- redacted and expires with the others.
local function append_message(decision, row)
  if decision.workflow.status ~= "failed" then return append(decision, row) end

  act(decision, "reopen_run")
  append(decision, row)
  act(decision, "close_run")
  act(decision, "warn", "a failed workflow keeps a message until it is retried", decision.workflow.step)
end

local function add_signal(decision, row)
  local run = decision.run
  run.last_signal = run.last_signal + 1
  run.signals = run.signals + 1
  run.signal_bytes = run.signal_bytes + row.bytes

  row.type = "signal"
  row.number = run.last_signal
  append_message(decision, row)
end

--- Ends the run. The actions must be performed before `begin_next_run`.
---@param decision dozor.workflow.Decision
function M.end_for_next_run(decision) end_run(decision, { status = "continued" }) end

--- The waiting signals are appended again, because the rows of the previous run will expire.
---@param decision dozor.workflow.Decision
---@param input table
---@param version number
---@param waiting dozor.workflow.Row[]
function M.begin_next_run(decision, input, version, waiting)
  local workflow, run = decision.workflow, decision.run
  if workflow.cancellation == "raised" then
    workflow.cancellation = nil
    run.cancelled_at = nil
  end
  workflow.step = nil
  workflow.items = nil

  run.number = run.number + 1
  run.first_seq = nil
  run.has_warned = nil
  for _, count in ipairs { "rows", "bytes", "steps", "signals", "signal_bytes" } do
    run[count] = 0
  end
  begin_run(decision, input, version)

  local next_cancel = run.next_cancel
  run.next_cancel = nil
  if next_cancel then M.cancel(decision, next_cancel.sent_at) end

  for _, signal in ipairs(waiting) do
    local row = { name = signal.name, value = signal.value, bytes = signal.bytes, sent_at = signal.sent_at }
    row.follows_cancel = workflow.cancellation and signal.follows_cancel
    if next_cancel then row.follows_cancel = signal.number > next_cancel.last_signal or nil end
    row.is_carried_over = true
    add_signal(decision, row)
  end
end

--- `number` marks the last signal that arrived before a cancellation. `begin_next_run` renumbers the waiting
--- signals, starting at `run.last_signal + 1`. Returns the mark in that new numbering, so that the same
--- waiting signals still precede the cancellation.
local function renumbered(run, waiting, number)
  local count = 0
  for _, signal in ipairs(waiting) do
    if signal.number <= number then count = count + 1 end
  end
  return run.last_signal + count
end

--- Continues a failed workflow in a new run, in which the repeated steps get new idempotency keys. A
--- cancellation of the workflow stays in effect. If the step that raised the cancellation error is repeated,
--- that step raises the error again.
---@param decision dozor.workflow.Decision
---@param old dozor.workflow.Journal the failed run's journal, whose waiting signals may be changed
---@param rows dozor.workflow.Row[] the rows that the new run keeps
---@param request dozor.workflow.Request its `name` is the first step that is repeated
function M.begin_rerun(decision, old, rows, request)
  local workflow, run, start = decision.workflow, decision.run, assert(old.start)
  workflow.ended_at, workflow.error = nil, nil
  run.failure, run.has_final_step, run.forget_at, run.keep_history_ms = nil, nil, nil, nil

  if workflow.cancellation == "raised" then
    workflow.cancellation = "requested"
    for _, signal in ipairs(old.waiting) do
      signal.follows_cancel = signal.follows_cancel or signal.sent_at > run.cancelled_at or nil
    end
  end

  -- A second cancellation is meant for the run after `continue_as_new`, and not for this one.
  local next_cancel = run.next_cancel
  if next_cancel then next_cancel.last_signal = renumbered(run, old.waiting, next_cancel.last_signal) end
  run.next_cancel = nil
  M.begin_next_run(decision, start.input, start.version, old.waiting)
  run.next_cancel = next_cancel

  for _, row in ipairs(rows) do
    append(decision, row)
    if row.type == "step" then run.steps = run.steps + 1 end
    if row.type == "step" and row.status == "cancelled" then workflow.cancellation = "raised" end
  end
  append(decision, { type = "retry", from = request.name, signals = request.signals })

  -- If the retried step ran a list of children and only some of them succeeded, the results of the successful
  -- children are kept. Those results are valid only for the same list of children. The code below therefore
  -- makes that step the current step, with the hash of its old arguments, so that the replay reports a
  -- mismatch if the workflow's code passes a different list.
  local batch = old:partial_batch(assert(request.name))
  if not batch then return end
  run.step, workflow.step = steps.new(batch, decision.now), batch.name
  run.step.items.done = batch.items.done
end

--- Records that `run` cannot continue. The workflow keeps its place, and is replayed after a pause.
---@param decision dozor.workflow.Decision
---@param err table
---@param policy? dozor.Backoff
function M.note_bug(decision, err, policy)
  local failures = (decision.run.bug and decision.run.bug.failures or 0) + 1
  decision.run.bug =
    { error = err, failures = failures, wake_at = decision.now + decision.delay_ms(policy, failures) }
end

-- --------------------------------------------------------------------------------------------- operations --

---@param decision dozor.workflow.Decision
---@param input table
---@param origin { key: string, version: number, parent: string? }
function M.start(decision, input, origin)
  if decision.workflow.status then return end

  decision.workflow.began_at = decision.now
  decision.workflow.parent = origin.parent
  decision.run.key = origin.key
  decision.run.forget_at, decision.run.early_at = nil, nil
  begin_run(decision, input, origin.version)
end

--- A failed workflow keeps only an enqueued signal, whose sender cannot be told that it has failed.
---@param decision dozor.workflow.Decision
---@param request dozor.workflow.Request
---@param sent_at number
---@param is_enqueued? boolean
---@return table? err
function M.signal(decision, request, sent_at, is_enqueued)
  local workflow, run, name = decision.workflow, decision.run, request.name
  ---@cast name -?
  if HAS_ENDED[workflow.status] and not (is_enqueued and awaits_retry(decision)) then
    return already_finished("the signal '%s' has come after the end of the workflow", name)
  end

  local is_full = run.signals >= MAX_SIGNALS or run.signal_bytes + request.bytes > MAX_SIGNAL_BYTES
  local ends_wait = steps.waits_for(run.step, name, sent_at) and not run.step.has_signal
  if is_full and not ends_wait then
    local text =
      "the signal '%s' does not fit: %d signals with %d KiB are waiting; the limits are 1,000 and 4 MiB"
    return { code = "too_many_signals", message = text:format(name, run.signals, run.signal_bytes / 1024) }
  end

  local row = { name = name, value = request.value, bytes = request.bytes, sent_at = sent_at }
  row.follows_cancel = workflow.cancellation == "requested" or nil
  if ends_wait then run.step.has_signal = true end
  add_signal(decision, row)
  keep_for_start(decision)
end

--- A repeat does not affect this run, so that it cannot cancel the compensation. If the first cancellation
--- has been raised, the repeat applies to the next run.
---@param decision dozor.workflow.Decision
---@param sent_at number
---@return table? err
function M.cancel(decision, sent_at)
  local workflow, run = decision.workflow, decision.run
  if workflow.status == "cancelled" then return nil end
  if HAS_ENDED[workflow.status] and not awaits_retry(decision) then
    return already_finished "the workflow has ended, so it cannot be cancelled"
  end

  if workflow.cancellation == "raised" then
    run.next_cancel = run.next_cancel or { sent_at = sent_at, last_signal = run.last_signal }
  end
  if workflow.cancellation then return nil end

  workflow.cancellation = "requested"
  run.cancelled_at = sent_at
  append_message(decision, { type = "cancel", sent_at = sent_at })
  keep_for_start(decision)
end

---@param decision dozor.workflow.Decision
---@return table? err
function M.pause(decision)
  if HAS_ENDED[decision.workflow.status] then
    return already_finished "the workflow has ended, so it cannot be paused"
  end
  if decision.run.is_paused then return nil end

  decision.run.is_paused = true
  append(decision, { type = "pause" })
  keep_for_start(decision)
end

---@param decision dozor.workflow.Decision
function M.resume(decision)
  if not decision.run.is_paused then return end
  decision.run.is_paused = nil
  append(decision, { type = "resume" })
end

--- Ends the workflow without running more of it.
---@param decision dozor.workflow.Decision
---@return table? err
function M.abort(decision)
  if HAS_ENDED[decision.workflow.status] then return already_finished "the workflow has already ended" end

  steps.cancel_children(decision)
  decision.run.abandoned = steps.children_of(decision.run)
  act(decision, "kill_attempts")

  decision.run.is_final = true
  M.finish(decision, "failed", { code = "aborted", message = "an operator has aborted the workflow" })
end

--- Ends every pause before a retry. A call whose outcome is unknown is repeated, with a new id if the old one
--- has a receipt.
---@param decision dozor.workflow.Decision
function M.retry_now(decision)
  local step, bug = decision.run.step, decision.run.bug
  if bug then bug.wake_at = decision.now end
  if not step then return end

  local is_unknown = step.kind == "call" and step.error and step.error.code == "outcome_unknown"
  for _, task in ipairs(step.tasks) do
    if task.state ~= "running" then task.wake_at = decision.now end
    if task.state == "waiting" and is_unknown then
      task.uncertain_since = nil
      if step.error.reason == "reply_lost" then task.generation = (task.generation or 0) + 1 end
      append(decision, { type = "retry" })
    end
  end
end

--- Returns an error if a workflow that has ended cannot be retried, whatever its last step is.
---@param workflow dozor.workflow.Saved
---@return table?
function M.retry_error(workflow)
  if workflow.status ~= "failed" then return already_finished("the workflow is %s", workflow.status) end
  if workflow.parent then
    return already_finished "the workflow has reported its failure to its parent; retry the parent instead"
  end
  if workflow.dozor_run.is_final then
    return already_finished "the workflow has been aborted, or its history has been redacted"
  end
end

--- Continues a failed workflow from its last step. A call gets a new id, because its refusal may be saved.
---@param decision dozor.workflow.Decision
---@param last? dozor.workflow.Row
---@return table? err
function M.reopen(decision, last)
  local workflow, run = decision.workflow, decision.run
  local err = last_step_error(last)
  if err then return err end
  ---@cast last -?
  act(decision, "reopen_run")
  append(decision, { type = "retry", name = last.name })

  workflow.status = "running"
  workflow.ended_at = nil
  run.failure = nil
  run.forget_at = nil

  run.steps = run.steps - 1
  run.step = steps.new(last, decision.now)
  if last.items then
    run.step.items.done = last.items.done
    return nil
  end

  local task =
    { index = 1, state = "waiting", attempts = last.attempts, failures = 0, began_at = decision.now }
  task.wake_at = decision.now
  if last.kind == "call" then task.generation = (last.generation or 0) + 1 end
  run.step.tasks[1] = task
  run.step.next = 2
end

-- -------------------------------------------------------------------------------------- the end of a turn --

--- An attempt is watched by the alarm, so that the workflow continues after the loss of its node. The alarm
--- costs a save, so it fires less often during a long attempt. A wait for a place is watched likewise.
local function watch_at(since, now)
  return now + math.min(math.max((now - since) / 10, FIRST_WATCH_MS), LONGEST_WATCH_MS)
end

---@class dozor.workflow.Progress
---@field wake_at number infinite if only a message can make the workflow continue
---@field is_running boolean
---@field failures integer

---@return dozor.workflow.Progress
local function progress_of(workflow, now, awaits_place)
  local run, step = workflow.dozor_run, workflow.dozor_run.step
  local progress = { wake_at = math.huge, is_running = false, failures = 0 }
  local is_active = M.is_active(workflow)
  local function wake_by(at) progress.wake_at = math.min(progress.wake_at, at) end

  if step and not step.supervisor then
    for _, task in ipairs(step.tasks or {}) do
      progress.failures = math.max(progress.failures, task.failures)
      if task.state == "running" then
        progress.is_running = true
        wake_by(watch_at(task.attempted_at, now))
      elseif not run.is_paused and not run.bug and not (awaits_place and task.wake_at <= now) then
        wake_by(task.wake_at)
      end
    end
  end

  if awaits_place then
    progress.is_running = true -- `await` must not return before the step has run
    wake_by(watch_at(step.began_at, now))
  end

  if is_active and run.bug then
    wake_by(run.bug.wake_at)
  elseif is_active and step then
    wake_by(step.deadline or math.huge)
  end

  return progress
end

--- Brings the public fields of an unfinished workflow up to date, and returns when it needs its next turn.
---@param decision dozor.workflow.Decision
---@return number wake_at
function M.settle(decision)
  local workflow, run, now = decision.workflow, decision.run, decision.now
  local step, progress = run.step, progress_of(workflow, now, decision.awaits_place)
  local wake_at = decision.has_more and now or progress.wake_at
  if decision.awaits_start then wake_at = math.min(wake_at, now + START_POLL_MS) end

  workflow.error = nil
  workflow.failures = nil
  if run.bug then
    workflow.error = run.bug.error
    workflow.failures = run.bug.failures
  elseif step and progress.failures > 0 then
    workflow.error = step.error
    workflow.failures = progress.failures
  end
  if step and step.items then workflow.items = util.merge({ running = #step.tasks }, step.items) end

  if run.is_paused then
    workflow.status = "paused"
  else
    workflow.status = (progress.is_running or wake_at <= now) and "running" or "waiting"
  end
  return wake_at
end

-- --------------------------------------------------------------------------------------------- invariants --

---@param step dozor.workflow.Step
local function check_step(step)
  local previous, items = 0, step.items
  for _, task in ipairs(step.tasks) do
    assert(previous < task.index and task.index < step.next, "a task has begun twice, or out of order")
    previous = task.index
  end

  local ended = items and items.done + items.failed + items.cancelled or 0
  assert(ended + #step.tasks <= (items and items.total or 1), "a step has more tasks than items")
end

---@param workflow dozor.workflow.Saved
---@param journal dozor.workflow.Journal
local function check_journal(workflow, journal)
  local run, bytes = workflow.dozor_run, 0
  for _, signal in ipairs(journal.waiting) do
    bytes = bytes + signal.bytes
    assert(workflow.cancellation or not signal.follows_cancel, "a signal follows no cancellation")
  end

  assert(run.signals == #journal.waiting, "the count of signals differs from the history")
  assert(run.signal_bytes == bytes, "the size of the signals differs from the history")
  assert(run.steps == #journal.steps, "the count of steps differs from the history")
end

--- Asserts what is true whenever all actions have been performed. A turn that fails this is not saved.
---@param decision dozor.workflow.Decision
function M.check(decision)
  local workflow, run = decision.workflow, decision.run
  assert(M.is_unfinished(workflow) or not (run.step or run.bug), "a workflow has work outside its run")
  assert(not (HAS_ENDED[workflow.status] and run.is_paused), "a workflow is paused after its end")
  assert(not workflow.cancellation or run.cancelled_at, "a cancellation has no time")

  if run.step then check_step(run.step) end
  if decision.journal then check_journal(workflow, decision.journal) end
end

return M
