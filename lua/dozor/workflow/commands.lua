--- commands.lua - turns the arguments of a step into a *command*, which is what `run` asks of its workflow.
--- Each kind of step has up to three functions, which raise for a wrong use:
---
---   identify   computes what a replay compares with the saved step
---   prepare    checks the arguments of a step that has not ended
---   check_new  checks a step that has not begun against the code of the workflow or of its receiver

local core = require "dozor.core"
local backoff = require "dozor.runtime.backoff"
local behaviors = require "dozor.runtime.behaviors"
local check = require "dozor.check"
local definitions = require "dozor.workflow.definition"
local shared_specs = require "dozor.routing.shared_specs"
local errors = require "dozor.runtime.errors"
local diagnostics = require "dozor.runtime.diagnostics"
local operations = require "dozor.durable.operations"
local outbox = require "dozor.durable.outbox"
local old_digests = require "dozor.store.old_digests"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local times = require "dozor.runtime.times"
local util = require "dozor.runtime.util"
local values = require "dozor.workflow.values"

local M = {}

local CONCURRENCY, MAX_CONCURRENCY = 10, 1000
local STARTS_BYTES = 2 * 1024 * 1024 -- of the inputs that one turn enqueues

---@alias dozor.workflow.StepKind "step"|"call"|"enqueue"|"sleep"|"wait"|"map"|"child"|"children"

---@class dozor.workflow.Command
---@field kind dozor.workflow.StepKind|"end"|"continue"|"bug"|"unfinished"
---@field name? string
---@field names? string[]
---@field hash? integer
---@field is_cancellable? boolean
---@field interruptible? boolean
---@field fn? function
---@field list? any[] the items, or the inputs of the children
---@field supervisor? string
---@field address? dozor.Address
---@field to? string the path of that address
---@field message? any
---@field wait_ms? number
---@field timeout_ms? number
---@field backoff? dozor.Backoff
---@field max_attempts? integer
---@field max_concurrency? integer
---@field max_failures? number
---@field max_starts? integer in one turn
---@field status? "done"|"failed"|"cancelled" for the end
---@field value? any the result or the error of the end, the input of the next run, or the bug
---@field is_uncaught? true the end is an error that `run` has not handled

local function raise(err) errors.raise(err.code, err.message, { field = err.field }) end

local function fail(text, ...) errors.raise("bad_argument", text:format(...)) end

local function measure(value, name, limit)
  local bytes, err = values.measure(value, name, limit)
  return bytes or raise(err)
end

local function check_name(argument, name)
  if not definitions.is_name(name) then check.fail(argument, "a string of 1 to 100 bytes", name) end
end

local function check_list(argument, list)
  if type(list) ~= "table" then check.fail(argument, "a list", list) end
  if not util.is_list(list) then check.fail(argument, "a list without holes or other keys", list) end
end

--- Hashes a list item by item. A list may be larger than the largest value that can be packed.
local function digest_of(list, supervisor, known_hosts)
  local digest = core.digest(supervisor)
  for _, item in ipairs(list) do
    digest = core.digest({ digest, item }, false, known_hosts)
  end
  return digest
end

--- True if dozor 1.2.0 or earlier may have computed `hash` for the command's arguments. Those versions hashed
--- some pids and refs differently (store/old_digests.lua).
---@param command dozor.workflow.Command
---@param hash integer
---@return boolean
function M.has_old_hash(command, hash)
  local value = command.list or { command.address, command.message }
  local function hash_with(known_hosts)
    if command.list then return digest_of(value, command.supervisor, known_hosts) end
    return core.digest(value, false, known_hosts)
  end
  return old_digests.matches(hash, value, hash_with)
end

--- A negative time counts as 0, because it is usually the time until a deadline that has passed.
local function time_to_wait(argument, ms)
  local is_past = type(ms) == "number" and ms < 0
  if not is_past then times.check_duration(argument, ms) end
  times.check_delay(argument, ms)
  return math.max(ms, 0)
end

local function check_count(argument, count, min, max)
  if count == math.huge and max == math.huge or util.is_integer(count, min, max) then return end
  local expected = max < math.huge and ("an integer from %d to %d"):format(min, max)
    or "an integer >= " .. min
  check.fail(argument, expected, count)
end

local check_option = { backoff = backoff.check }

function check_option.timeout_ms(argument, ms)
  times.check_duration(argument, ms)
  times.check_delay(argument, ms)
end

function check_option.max_attempts(argument, count) check_count(argument, count, 1, math.huge) end

function check_option.max_failures(argument, count) check_count(argument, count, 0, math.huge) end

function check_option.max_concurrency(argument, count) check_count(argument, count, 1, MAX_CONCURRENCY) end

function check_option.cancellable(argument, value)
  if type(value) ~= "boolean" then check.fail(argument, "true or false", value) end
end

check_option.interruptible = check_option.cancellable

local function read_options(command, options, known)
  if options ~= nil and not known then
    check.fail("options", "absent, because this step always completes, and exactly once", options)
  end

  command.is_cancellable = known ~= nil
  for name, value in pairs(check.options("options", options, known)) do
    check_option[name]("options." .. name, value)
    command[name] = value
  end
  if options and options.cancellable == false then command.is_cancellable = false end

  if command.interruptible and not command.is_cancellable then
    fail "a step that is not cancellable cannot be interruptible"
  end
end

local function prepare_list(command)
  command.max_concurrency = command.max_concurrency or CONCURRENCY
  command.max_failures = command.max_failures or 0
end

-- ----------------------------------------------------------------------------------------------- messages --

local function identify_message(command)
  local address = paths.to_address(command.address)
  if not paths.parse_address(address) then check.fail("address", paths.expected_address(address), address) end

  command.address = address
  command.to = paths.of_address(address)
  command.hash = core.digest { address, command.message }
end

local function prepare_message(command) measure(command.message, "the message", values.LIMITS.message) end

--- Returns this node's code of a supervisor's child. Another node may have a supervisor that this one lacks,
--- so only a name that is close to a known one is a mistake.
---@param id? string nil for the supervisor's template
---@return table? behavior
---@return dozor.routing.SharedChild? child
local function receiver_of(name, id)
  local supervisor = shared_specs.get(name)
  if not supervisor then
    local hint = shared_specs.hint(name)
    if hint ~= "" then
      errors.raise("supervisor_not_found", ("there is no supervisor '%s'%s"):format(name, hint))
    end
    return nil
  end

  local child = id and supervisor.children[id] or supervisor.template
  return shared_specs.behavior_of(child), child
end

--- Returns the error with which the receiver would refuse the message before any of its code runs.
local function refusal_of(command)
  local behavior, child = receiver_of(paths.parse_address(command.address))
  if child and child.is_durable == false then
    fail("%s is not durable, so a step cannot reach it", command.to)
  end
  if not behavior or not child then return nil end

  local workflow, entity = behavior[behaviors.WORKFLOW], behavior[behaviors.ENTITY]
  if not workflow then return entity and operations.error_of(entity, child.behavior, command.message) end
  local request, err = definitions.read(workflow, command.message)
  if request and (request.operation == "await" or request.operation == "result") then
    fail("a workflow cannot call '%s' of another; use flow.child to wait for its result", request.operation)
  end
  return err
end

--- Whether this node has the code of a call's receiver, and that code accepts the message.
---@param command dozor.workflow.Command
---@return boolean
function M.fits_schema(command)
  local ok, err = pcall(refusal_of, command)
  return ok and not err and receiver_of(paths.parse_address(command.address)) ~= nil
end

-- ----------------------------------------------------------------------------------------------- children --

local function prepare_children(command)
  -- This call only validates the supervisor's name.
  process.address(command.supervisor, "child")

  local largest = 1
  for i, input in ipairs(command.list) do
    local name = command.kind == "child" and "input" or ("inputs[%d]"):format(i)
    if type(input) ~= "table" then check.fail(name, "a table", input) end
    largest = math.max(largest, measure(input, name, values.LIMITS.input))
  end

  command.max_starts = math.floor(STARTS_BYTES / largest)
  prepare_list(command)
end

local function check_new_children(command)
  local behavior, child = receiver_of(command.supervisor)
  local workflow = behavior and behavior[behaviors.WORKFLOW]
  local is_unknown = not shared_specs.get(command.supervisor) or child and child.behavior and not behavior
  if is_unknown then return end
  if not workflow then return fail("the child_template of '%s' is not a workflow", command.supervisor) end

  for i, input in ipairs(command.list) do
    local _, err = definitions.measure_input(workflow, input)
    if err then
      local text = "'%s' would refuse input %d: %s"
      errors.raise(err.code, text:format(command.supervisor, i, err.message), { field = err.field })
    end
  end
end

local function identify_children(command)
  check_list("inputs", command.list)
  command.hash = digest_of(command.list, command.supervisor)
end

-- -------------------------------------------------------------------------------------------------- kinds --

local KINDS = {}

KINDS.step = {
  options = { "max_attempts", "timeout_ms", "backoff", "cancellable", "interruptible" },
  prepare = function(command) check.func("fn", command.fn) end,
}

KINDS.map = { options = util.append({ "max_concurrency", "max_failures" }, KINDS.step.options) }

function KINDS.map.identify(command)
  check_list("list", command.list)
  command.hash = digest_of(command.list)
end

function KINDS.map.prepare(command)
  check.func("fn", command.fn)
  prepare_list(command)
end

KINDS.call = { identify = identify_message, prepare = prepare_message }

--- An invalid argument may come from the workflow's data, so its refusal is an outcome that `run` can handle.
--- It is more often a typo, so it is also reported.
function KINDS.call.check_new(command)
  local err = refusal_of(command)
  if err and (err.code == "unhandled_call" or err.code == "bad_argument") then raise(err) end
  if not err or err.code ~= "invalid_input" then return end
  diagnostics.report(("the step '%s' has an invalid argument: %s"):format(command.name, err.message))
end

KINDS.enqueue = { identify = identify_message }

function KINDS.enqueue.prepare(command)
  prepare_message(command)
  outbox.encode(command.address, command.message)
end

function KINDS.enqueue.check_new(command)
  local err = refusal_of(command)
  if err then raise(err) end
end

KINDS.sleep = {
  options = { "cancellable" },
  prepare = function(command) command.wait_ms = time_to_wait("ms", command.wait_ms) end,
}

KINDS.wait = { options = { "cancellable" } }

function KINDS.wait.identify(command)
  local names = command.name
  if type(names) ~= "table" then return end
  check_list("names", names)
  if not names[1] then check.fail("names", "a list of at least one signal", names) end

  command.name = names[1]
  command.names = names[2] and util.first(names, #names)
end

function KINDS.wait.prepare(command)
  for i, name in ipairs(command.names or {}) do
    check_name(("names[%d]"):format(i), name)
  end
  if command.wait_ms ~= nil then command.wait_ms = time_to_wait("timeout_ms", command.wait_ms) end
end

function KINDS.wait.check_new(command, replay)
  for _, name in ipairs(command.names or { command.name }) do
    local err = definitions.unknown_signal(replay.definition, name)
    if err then raise(err) end
  end
end

KINDS.child = {
  options = { "cancellable" },
  identify = identify_children,
  prepare = prepare_children,
  check_new = check_new_children,
}

KINDS.children = util.merge({}, KINDS.child)
KINDS.children.options = { "max_concurrency", "max_failures", "cancellable" }

---@param command dozor.workflow.Command
function M.identify(command)
  local identify = KINDS[command.kind].identify
  if identify then identify(command) end
  if type(command.name) ~= "string" then check_name("name", command.name) end
end

---@param command dozor.workflow.Command
---@param options any
---@param replay dozor.workflow.Replay
function M.prepare(command, options, replay)
  local kind = KINDS[command.kind]
  check_name("name", command.name)

  command.backoff = replay.definition.backoff
  read_options(command, options, kind.options)
  kind.prepare(command)
  if kind.check_new and not replay.open_step then kind.check_new(command, replay) end
end

--- Checks the result or the error that ends a workflow, or the input of its next run.
---@param command dozor.workflow.Command
---@param replay dozor.workflow.Replay
function M.prepare_end(command, replay)
  if command.kind == "continue" then
    local _, err = definitions.measure_input(replay.definition, command.value)
    if err then errors.raise(err.code, "flow.continue_as_new: " .. err.message, { field = err.field }) end
  else
    measure(command.value, command.status == "done" and "the result" or "the error", values.LIMITS.result)
  end

  command.value = values.copy(command.value)
end

return M
