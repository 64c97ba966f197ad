--- workflow_view.lua - a workflow's part of `dozor why`. It is read from the record and from the end of the
--- history, so the workflow need not be awake. Inputs, results and the values of signals are left out,
--- because they may be confidential.

local core = require "dozor.core"
local count_attempts = require("dozor.workflow.steps").count_attempts
local history = require "dozor.durable.history"
local journals = require "dozor.workflow.journal"
local json = require "dozor.json"
local key_of = require("dozor.workflow.steps").key_of
local lost_children = require "dozor.inspect.lost_children"
local machine = require "dozor.workflow.machine"
local nodes = require "dozor.control.nodes"
local store_operations = require "dozor.store.common.operations"
local paths = require "dozor.runtime.path"
local records = require "dozor.inspect.records"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

local READ_MS, HISTORY_MS = 1200, 300 -- for everything, and until the last page of the history is requested
local LISTED, EXAMPLES = 30, 5 -- of steps, and of anything else
local ERROR_BYTES = 1000

---@class dozor.inspect.Workflow
---@field status string "not started" if only messages have arrived
---@field error? string
---@field failures? integer
---@field is_stuck boolean
---@field began_at? number Unix ms, like the other times
---@field ended_at? number
---@field run integer 1, and one more after each `continue_as_new`
---@field parent? string
---@field cancellation? "requested"|"raised"
---@field steps dozor.inspect.Step[] of the current run
---@field history "complete"|"partial"|"expired" whether `steps` begins with the run's first step
---@field signal_count integer signals that no wait has taken
---@field signals { name: string, sent_at: number }[] those among the rows that were read
---@field taken_signals { name: string, sent_at: number }[] those that a wait has taken, likewise
---@field child_count integer children that the current step is waiting for
---@field children { path: string, status: string }[] the first of them; "lost" if one will never report
---@field can_retry boolean
---@field can_retry_from boolean the workflow has failed, and can run again from one of its steps
---@field partial_batch? string the name of the last step, if a retry from that step would keep the children
---   that have succeeded

---@class dozor.inspect.Step
---@field name string
---@field kind string
---@field status string
---@field attempts integer
---@field began_at number
---@field duration_ms number from its first attempt to its end, or until now
---@field wake_at? number its deadline, or the time of its next attempt
---@field error? string the last one
---@field to? string the path of the receiver of its message, or of its child
---@field items? table<string, integer> the counts of a list
---@field failed_items? { index: integer, error: string, path: string? }[] the first few; a child has a path

local function error_text(err) return err ~= nil and workflow_records.error_text(err, ERROR_BYTES) or nil end

--- Returns the last rows of the current run, oldest first, and how much of the run they are.
local function read_rows(path, run)
  if not run.first_seq then return {}, "complete" end

  local reversed, deadline = {}, core.now() + HISTORY_MS
  local extent = "complete"
  while #reversed < run.rows and extent == "complete" do
    local limit = math.min(run.rows - #reversed, store_operations.PAGE)
    local page = records.inspect("read_history", path, run.first_seq + run.rows - #reversed, limit, true)
    for _, saved in ipairs(page.rows) do
      if saved.seq >= run.first_seq then table.insert(reversed, history.decode(saved.body)) end
    end
    if #reversed < run.rows and core.now() > deadline then extent = "partial" end
    if #reversed < run.rows and not page.has_more then extent = "expired" end
  end

  local rows = {}
  for i, row in ipairs(reversed) do
    rows[#reversed + 1 - i] = row
  end
  return rows, extent
end

---@param source dozor.workflow.Row|dozor.workflow.Step
---@param key? string see `steps.key_of`
---@return dozor.inspect.Step
local function new_step(source, failed_items, key)
  local step =
    { name = source.names and table.concat(source.names, " or ") or source.name, kind = source.kind }
  step.status = source.status
  step.attempts = source.attempts or 0
  step.began_at = source.began_at
  step.duration_ms = math.max((source.ended_at or core.wall_ms()) - source.began_at, 0)
  step.error = error_text(source.error or source.last_error)
  step.items = source.items
  step.failed_items = failed_items[1] and failed_items
  step.to = source.to
  if not source.supervisor or not key then return step end

  local child = paths.join(paths.escape(source.supervisor), key)
  if not source.items then step.to = child end
  for _, item in ipairs(failed_items) do
    item.path = ("%s-%d"):format(child, item.index)
  end
  return step
end

---@param run dozor.workflow.Run
local function open_step(run, failed_items)
  local open = assert(run.step)
  local step = new_step(open, failed_items, key_of(run))
  step.status = "waiting"
  step.wake_at = open.deadline

  if not open.supervisor then
    for _, task in ipairs(open.tasks) do
      if not open.items then step.attempts = count_attempts(task) end
      if task.state == "running" then step.status = "running" end
      step.wake_at = math.min(step.wake_at or math.huge, task.wake_at)
    end
  end
  if step.status == "running" then step.wake_at = nil end

  if open.items then step.items = util.merge({ running = #open.tasks }, open.items) end
  return step
end

local function add_rows(view, rows, run)
  local failed_items, signals = {}, {}
  for _, row in ipairs(rows) do
    if row.type == "step" then
      table.insert(view.steps, new_step(row, failed_items, row.key))
      failed_items = {}
      if signals[row.signal] then
        table.insert(view.taken_signals, signals[row.signal])
        signals[row.signal] = nil
      end
    elseif row.type == "item" and row.status == "failed" and #failed_items < EXAMPLES then
      table.insert(failed_items, { index = row.index, error = error_text(row.error) })
    elseif row.type == "signal" then
      signals[row.number] = { name = row.name, sent_at = row.sent_at }
    end
  end

  if run.step then table.insert(view.steps, open_step(run, failed_items)) end
  for i, number in ipairs(util.sorted_keys(signals)) do
    view.signals[i] = signals[number]
  end
end

local function child_status(parent, child)
  local problem = lost_children.problem_of(parent, child)
  if problem then return problem end

  local workflow = workflow_records.read(child)
  if not workflow then return "starting" end
  return workflow_records.is_stuck(workflow) and "stuck" or workflow.status
end

--- Adds the awaited children to the view, beginning with those that need an operator.
local function add_children(view, path, workflow)
  local awaited, lost, troubled, others = lost_children.awaited(workflow), {}, {}, {}
  local lists = { lost = lost, stopped = troubled, stuck = troubled, paused = troubled }
  local statuses = nodes.try_all(awaited, function(child) return child_status(path, child) end, HISTORY_MS)

  for i, child in ipairs(awaited) do
    local status = statuses[i] or "unknown"
    table.insert(lists[status] or others, { path = child, status = status })
  end

  view.child_count = #awaited
  view.children = json.list(util.first(util.append(util.append(lost, troubled), others), EXAMPLES))
end

local function can_retry(workflow, view)
  if machine.is_unfinished(workflow) then return workflow.failures ~= nil end

  local last = view.steps[#view.steps]
  if machine.retry_error(workflow) or not last then return false end
  return last.status == "failed" and last.kind ~= "child" and last.kind ~= "children"
end

---@param workflow dozor.workflow.Saved
---@return dozor.inspect.Workflow
local function describe(path, workflow)
  local run = workflow.dozor_run
  local view = { status = workflow.status or "not started", steps = json.list {}, signals = json.list {} }
  for _, field in ipairs { "failures", "began_at", "ended_at", "parent", "cancellation" } do
    view[field] = workflow[field]
  end
  view.error = error_text(workflow.error)
  view.is_stuck = workflow_records.is_stuck(workflow)
  view.run = run.number
  view.taken_signals = json.list {}
  view.signal_count = run.signals

  local rows, extent = read_rows(path, run)
  view.history = extent
  add_rows(view, rows, run)
  add_children(view, path, workflow)
  view.can_retry = can_retry(workflow, view)
  view.can_retry_from = run.steps > 0 and extent ~= "expired" and not machine.retry_error(workflow)

  local last = view.steps[#view.steps]
  view.partial_batch = view.can_retry_from and journals.is_partial_batch(last) and last.name or nil
  return view
end

--- Returns nil if the child is not a workflow, or if the store does not reply in time.
---@param path string
---@return dozor.inspect.Workflow?
function M.read(path)
  return nodes.try(function()
    local workflow = workflow_records.read(path)
    return workflow and describe(path, workflow)
  end, path, READ_MS)
end

-- ----------------------------------------------------------------------------------------------- printing --

--- Formats the counts of a list, as in "2 of 3 done, 1 failed".
---@param items table<string, integer>
---@return string
function M.items_text(items)
  local parts = { ("%s of %s done"):format(text.number(items.done), text.number(items.total)) }
  for _, status in ipairs { "running", "failed", "cancelled" } do
    if (items[status] or 0) > 0 then table.insert(parts, text.number(items[status]) .. " " .. status) end
  end
  return table.concat(parts, ", ")
end

local function row_of(step)
  local progress = step.attempts > 0 and text.plural(step.attempts, "attempt") or ""
  return {
    "    " .. text.line(step.name, 100),
    step.kind,
    step.wake_at and "waiting until " .. text.clock(step.wake_at) or step.status,
    text.clock(step.began_at),
    text.duration(step.duration_ms),
    step.items and M.items_text(step.items) or progress,
    step.error and text.line(step.error, 120) or "",
  }
end

local function print_steps(out, path, workflow)
  local steps, rows = util.last(workflow.steps, LISTED), {}
  if workflow.history == "expired" then
    out "    its history has expired\n"
  elseif workflow.history == "partial" or #workflow.steps > LISTED then
    out("    for earlier steps: dozor history %s\n", text.quoted(path))
  end

  for i, step in ipairs(steps) do
    rows[i] = row_of(step)
  end
  local lines = text.columns(rows):gmatch "[^\n]+"
  for _, step in ipairs(steps) do
    out("%s\n", lines())
    for _, item in ipairs(step.failed_items or {}) do
      out("      item %d has failed: %s\n", item.index, text.line(item.error, 120))
    end
  end
end

local function print_headline(out, workflow)
  local parts = { "workflow " .. workflow.status }
  if workflow.began_at then table.insert(parts, "began at " .. text.clock(workflow.began_at)) end
  if workflow.ended_at then table.insert(parts, "ended at " .. text.clock(workflow.ended_at)) end
  if workflow.run > 1 then table.insert(parts, "run " .. text.number(workflow.run)) end
  if workflow.failures then table.insert(parts, text.plural(workflow.failures, "failure") .. " in a row") end

  out("  %s%s\n", table.concat(parts, ", "), workflow.error and ": " .. text.line(workflow.error, 240) or "")
  if workflow.parent then out("  its parent: dozor why %s\n", text.quoted(workflow.parent)) end
end

local function is_final(workflow) return machine.HAS_ENDED[workflow.status] and not workflow.can_retry end

local function print_signals(out, workflow)
  if workflow.signal_count == 0 then return end

  local examples = {}
  for i, signal in ipairs(util.first(workflow.signals, EXAMPLES)) do
    examples[i] = ("%s at %s"):format(text.line(signal.name, 100), text.clock(signal.sent_at))
  end
  if examples[1] and workflow.signal_count > #examples then table.insert(examples, "...") end

  local subject = text.plural(workflow.signal_count, "signal is", "signals are") .. " waiting"
  if is_final(workflow) then
    subject = text.plural(workflow.signal_count, "signal was", "signals were") .. " never taken"
  end
  out("  %s%s\n", subject, examples[1] and ": " .. table.concat(examples, ", ") or "")
end

local function print_cancellation(out, workflow)
  if workflow.cancellation == "raised" and workflow.status ~= "cancelled" then
    out "  it was cancelled, and run has caught that\n"
  elseif workflow.cancellation == "requested" and is_final(workflow) then
    out "  a cancellation was requested, but never raised\n"
  elseif workflow.cancellation == "requested" then
    out "  a cancellation has been requested, and will be raised at the next step that can be cancelled\n"
  end
end

local function print_children(out, workflow)
  if workflow.child_count == 0 then return end
  out("  waiting for %s:\n", text.plural(workflow.child_count, "child", "children"))

  local rows = {}
  for i, child in ipairs(workflow.children) do
    local status = child.status == "lost" and "lost: it has no unfinished record, and no message"
      or child.status
    rows[i] = { "    " .. child.path, status }
  end
  out(text.columns(rows))
end

local function print_rerun(out, path, workflow)
  local command = ("dozor workflows retry %s --from"):format(text.quoted(path))
  if workflow.partial_batch then
    local step = text.quoted(workflow.partial_batch)
    return out("  to run only the children that have not succeeded: %s %s\n", command, step)
  end

  out("  to run it again from a step: %s STEP\n", command)
  if not workflow.taken_signals[1] then return end
  out "    if that repeats a wait that has taken a signal, add --signals again or --signals drop\n"
end

local function print_advice(out, path, workflow)
  local function advise(purpose, action)
    out("  %s: dozor workflows %s %s\n", purpose, action, text.quoted(path))
  end

  if workflow.status == "paused" then advise("to let it continue", "resume") end
  if workflow.can_retry then advise("to try again now", "retry") end
  if workflow.can_retry_from and not workflow.can_retry then print_rerun(out, path, workflow) end
  local has_lost_child = workflow.children[1] and workflow.children[1].status == "lost"
  if has_lost_child or workflow_records.is_stuck(workflow) then advise("to give it up", "abort") end
end

---@param out fun(template: string, ...: any)
---@param path string
---@param workflow dozor.inspect.Workflow
function M.print(out, path, workflow)
  print_headline(out, workflow)
  print_steps(out, path, workflow)
  print_signals(out, workflow)
  print_cancellation(out, workflow)
  print_children(out, workflow)
  print_advice(out, path, workflow)
end

return M
