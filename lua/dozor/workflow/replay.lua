--- replay.lua - one execution of `run` from the top, as a coroutine, and the `flow` that it gets. A step that
--- is in the journal returns its saved outcome. Any other step yields its command, and is resumed once the
--- journal has it. A replay has no effect of its own, so it also serves to check code against a history.

local core = require "dozor.core"
local check = require "dozor.check"
local commands = require "dozor.workflow.commands"
local errors = require "dozor.runtime.errors"
local loading = require "dozor.runtime.loading"
local operations = require "dozor.durable.operations"
local process = require "dozor.process"
local references = require "dozor.entity.references"
local core_request = require "dozor.runtime.request"
local steps = require "dozor.workflow.steps"
local util = require "dozor.runtime.util"
local values = require "dozor.workflow.values"

local M = {}

local copy = values.copy

local SLICE_MS = 10

--- `resume` returns this between two saved steps when its time slice is over. The caller resumes the replay
--- in a new turn, so that no time limit applies to a whole history.
M.UNFINISHED = { kind = "unfinished" }

---@class dozor.workflow.Replay
---@field definition dozor.workflow.Definition
---@field journal dozor.workflow.Journal
---@field open_step? dozor.workflow.Step the step that had begun, until `run` has reached it
---@field state table the table that `run` changes
---@field flow dozor.Flow
---@field thread thread
---@field is_used table<integer, true> the steps of the journal that `run` has reached
---@field cursors table<string, integer> for each name, how many of its steps are known to be used
---@field used_count integer
---@field slice_end_ms number on the clock of `core.now`
---@field failures table<table, dozor.workflow.Row> the errors that steps have raised
---@field traceback? string of a bug that is passing through `flow.try`
---@field bug? table an effect outside a step, or a wrong use of `flow` from another coroutine
local Replay = {}
Replay.__index = Replay

local function bug_of(raised, traceback)
  local err = values.error_of(raised)
  err.traceback = traceback
  return { kind = "bug", value = err }
end

--- Ends the replay with an error that `run` cannot catch.
local function report_bug(raised) coroutine.yield(bug_of(raised, debug.traceback(nil, 2))) end

local function guard(fn, ...)
  local ok, err = pcall(fn, ...)
  if not ok then report_bug(err) end
end

---@param problem? string a more exact description of the mistake
local function check_caller(replay, problem)
  if coroutine.running() == replay.thread then return end

  local attempt = core_request.attempts[core.self()]
  local text = "flow was used in another coroutine or process than that of run"
  if attempt then
    text = ("flow was used inside the step '%s'; use it before or after the step"):format(attempt.name)
  end
  local err = core.make_error("bad_argument", problem or text)

  local culprit = attempt or replay
  culprit.bug = values.error_of(err)
  error(err, 0)
end

-- -------------------------------------------------------------------------------------------- saved steps --

local function next_with_name(replay, name)
  local indexes, cursor = replay.journal.by_name[name], replay.cursors[name] or 0
  if not indexes then return nil end

  while replay.is_used[indexes[cursor + 1]] do
    cursor = cursor + 1
  end
  replay.cursors[name] = cursor
  return indexes[cursor + 1]
end

--- Returns the index of the first saved step that has one of the command's names and has not been used.
local function find_saved(replay, command)
  if not command.names then return next_with_name(replay, command.name) end

  local first
  for _, name in ipairs(command.names) do
    local index = next_with_name(replay, name)
    if index and index < (first or math.huge) then first = index end
  end
  return first
end

local function check_match(step, command)
  local err = steps.mismatch_of(step, command, commands.has_old_hash)
  if err then report_bug(err) end
end

--- A command that is not in the journal must come after all steps that are.
local function check_is_next(replay, command)
  local saved = replay.journal.steps
  for index = 1, replay.used_count < #saved and #saved or 0 do
    if not replay.is_used[index] then check_match(saved[index], command) end
  end
  if replay.open_step then check_match(replay.open_step, command) end
end

local function results_of(items)
  local results, failures = {}, {}
  for index, item in pairs(items) do
    results[index] = copy(item.result)
    if item.status == "failed" then table.insert(failures, { index = index, error = copy(item.error) }) end
  end
  table.sort(failures, function(a, b) return a.index < b.index end)
  return results, failures
end

local function outcome_of(replay, index)
  local journal = replay.journal
  local row = journal.steps[index]
  if row.status ~= "done" then
    local err = copy(row.error)
    if row.items then
      err.results, err.failures = results_of(journal.items_of[index])
    end
    replay.failures[err] = row
    error(setmetatable(err, errors.META), 0)
  end

  if row.items then return results_of(journal.items_of[index]) end
  if row.signal then return copy(journal.signals[row.signal].value), row.name end
  return copy(row.result)
end

--- Returns the outcome of a step, after the workflow has run it if necessary.
---@param command dozor.workflow.Command
local function run_step(replay, command, options)
  check_caller(replay)
  if command.name == replay.flow then
    report_bug(core.make_error("bad_argument", ("write flow.%s, with a dot"):format(command.kind)))
  end
  guard(commands.identify, command)

  local index = find_saved(replay, command)
  if index then
    check_match(replay.journal.steps[index], command)
    if core.now() >= replay.slice_end_ms then coroutine.yield(M.UNFINISHED) end
  else
    check_is_next(replay, command)
    guard(commands.prepare, command, options, replay)
    replay.open_step = nil
    coroutine.yield(command)
    index = #replay.journal.steps
  end

  replay.is_used[index] = true
  replay.used_count = replay.used_count + 1
  return outcome_of(replay, index)
end

-- ------------------------------------------------------------------------------------------------ the end --

local function end_run(replay, command)
  check_is_next(replay, command)
  guard(commands.prepare_end, command, replay)
  coroutine.yield(command)
end

--- Ends the run as failed or cancelled. The results of a list are in the history, and may not fit into the
--- workflow's error.
local function end_with_error(replay, err, is_uncaught)
  local row = replay.failures[err]
  if row and row.items then
    err = util.merge({}, err)
    err.results = nil
    err.failures = nil
  end

  local status = row and row.status == "cancelled" and "cancelled" or "failed"
  end_run(replay, { kind = "end", status = status, value = err, is_uncaught = is_uncaught })
end

-- --------------------------------------------------------------------------------------------------- flow --

local function note_traceback(replay)
  return function(err)
    if not replay.failures[err] then replay.traceback = replay.traceback or debug.traceback(nil, 2) end
    return err
  end
end

local function add_references(flow, replay)
  for name, kind in pairs { ref = "call", queue = "enqueue" } do
    local function send(address, message)
      local command = { kind = kind, name = operations.parse(message), address = address, message = message }
      return run_step(replay, command)
    end

    local function misuse(err)
      check_caller(replay)
      report_bug(err)
    end

    flow[name] = function(supervisor, id, options)
      local ok, address = pcall(process.address, supervisor, id)
      if not ok then misuse(address) end
      if options ~= nil then
        misuse(core.make_error("bad_argument", ("flow.%s has no options"):format(name)))
      end
      return references.of_workflow(name, address, send, misuse)
    end
  end
end

local function add_steps(flow, replay)
  function flow.step(name, fn, options)
    return run_step(replay, { kind = "step", name = name, fn = fn }, options)
  end

  function flow.map(name, list, fn, options)
    return run_step(replay, { kind = "map", name = name, list = list, fn = fn }, options)
  end

  function flow.call(name, address, message, options)
    return run_step(replay, { kind = "call", name = name, address = address, message = message }, options)
  end

  function flow.enqueue(name, address, message, options)
    run_step(replay, { kind = "enqueue", name = name, address = address, message = message }, options)
  end

  function flow.sleep(name, ms, options)
    run_step(replay, { kind = "sleep", name = name, wait_ms = ms }, options)
  end

  function flow.wait(name, timeout_ms, options)
    local value, signal = run_step(replay, { kind = "wait", name = name, wait_ms = timeout_ms }, options)
    if type(name) == "table" then return value, signal end
    return value
  end

  function flow.child(name, supervisor, input, options)
    local list = { input == nil and {} or input }
    return run_step(replay, { kind = "child", name = name, supervisor = supervisor, list = list }, options)
  end

  function flow.children(name, supervisor, inputs, options)
    return run_step(
      replay,
      { kind = "children", name = name, supervisor = supervisor, list = inputs },
      options
    )
  end
end

local function add_control(flow, replay)
  local function finish_try(ok, ...)
    if not ok and not replay.failures[...] then error((...), 0) end
    return ok, ...
  end

  function flow.try(fn, ...)
    check_caller(replay)
    guard(check.func, "fn", fn)
    replay.traceback = nil
    return finish_try(xpcall(fn, note_traceback(replay), ...))
  end

  function flow.fail(err)
    check_caller(replay)
    if err == nil then guard(check.fail, "error", "a value that describes the failure", err) end
    end_with_error(replay, err)
  end

  function flow.continue_as_new(input)
    check_caller(replay)
    end_run(replay, { kind = "continue", value = input == nil and {} or input })
  end
end

--- Returns the `flow` of a replay. _meta/types.lua documents its functions.
local function new_flow(replay, id)
  local flow = { id = id, version = replay.journal.start.version }
  add_steps(flow, replay)
  add_references(flow, replay)
  add_control(flow, replay)

  local function unknown(_, name)
    local advice = operations.advice(tostring(name), util.sorted_keys(flow), "fields")
    local text = ("flow has no field '%s'; %s"):format(tostring(name), advice)
    check_caller(replay, text)
    report_bug(core.make_error("bad_argument", text))
  end

  replay.flow = flow
  return setmetatable(flow, { __index = unknown })
end

-- -------------------------------------------------------------------------------------------------- state --

--- Returns the state with which `run` begins, without its checks.
---@param definition dozor.workflow.Definition
---@param input table
---@return table
function M.initial_state(definition, input) return util.merge(copy(definition.initial), copy(input)) end

local function restrict(state, fields)
  local function check_field(name)
    if fields[name] then return end
    local advice = operations.advice(tostring(name), util.sorted_keys(fields), "fields")
    local text = ("the workflow's state has no field '%s'; %s"):format(tostring(name):sub(1, 64), advice)
    local err = core.make_error("bad_argument", text)
    error(err, 0)
  end

  return setmetatable(state, {
    __index = function(_, name)
      if type(name) == "string" then check_field(name) end
    end,
    __newindex = function(_, name, value)
      check_field(name)
      rawset(state, name, value)
    end,
  })
end

local function run_from_top(replay, id)
  local flow = new_flow(replay, id)
  local ok, result, err = xpcall(replay.definition.run, note_traceback(replay), flow, replay.state)

  if ok and result == nil and err ~= nil then return end_with_error(replay, err) end
  if ok then return end_run(replay, { kind = "end", status = "done", value = result }) end
  if replay.failures[result] then return end_with_error(replay, result, true) end
  return bug_of(result, replay.traceback)
end

---@param definition dozor.workflow.Definition
---@param journal dozor.workflow.Journal
---@param workflow { id: string, open_step: dozor.workflow.Step? }
---@return dozor.workflow.Replay
function M.new(definition, journal, workflow)
  local replay = { definition = definition, journal = journal, is_used = {}, cursors = {}, used_count = 0 }
  replay.open_step = workflow.open_step
  replay.failures = setmetatable({}, { __mode = "k" })

  replay.state = M.initial_state(definition, journal.start.input)
  if definition.fields then restrict(replay.state, definition.fields) end

  replay.thread = coroutine.create(function() return run_from_top(replay, workflow.id) end)
  return setmetatable(replay, Replay)
end

local NOT_A_STEP = "run has called coroutine.yield; use flow.sleep or flow.wait"
local EFFECT = "run calls %s outside a step, so every replay would repeat it; use flow.ref, flow.queue or "
  .. "flow.step"

--- Refuses an effect of `run`. The replay ends as a bug even if `run` catches the error. A second effect ends
--- the process, because `run` may be retrying in a loop. A replay does not load a module again, so the code
--- at the top level of a module is exempt.
local function refuse_effect(name)
  if loading.is_in_file() then return end
  local replay = core_request.replays[core.self()]
  if replay.bug then core.exit(replay.bug) end

  local err = core.make_error("not_deterministic", EFFECT:format(name))
  replay.bug = bug_of(err, debug.traceback(nil, 2)).value
  error(err, 0)
end

--- Runs `run` until its next command, or UNFINISHED. The journal must have the previous command's outcome.
---@return dozor.workflow.Command
function Replay:resume()
  local me = core.self()
  self.slice_end_ms = core.now() + SLICE_MS

  core_request.replays[me] = self
  core.set_effect_hook(refuse_effect)
  local ok, command = coroutine.resume(self.thread)
  core.set_effect_hook(nil)
  core_request.replays[me] = nil

  if self.bug then return { kind = "bug", value = self.bug } end
  if not ok then return bug_of(command, debug.traceback(self.thread)) end
  if type(command) == "table" and command.kind then return command end
  return bug_of({ code = "bad_argument", message = NOT_A_STEP }, debug.traceback(self.thread))
end

return M
