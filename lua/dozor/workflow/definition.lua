--- definition.lua - checks the argument of `dozor.workflow`, and the messages that such a workflow gets.

local core = require "dozor.core"
local backoff = require "dozor.runtime.backoff"
local check = require "dozor.check"
local entity_class = require "dozor.entity.class"
local errors = require "dozor.runtime.errors"
local operations = require "dozor.durable.operations"
local query_fields = require "dozor.routing.query_fields"
local redaction = require "dozor.runtime.redaction"
local schema = require "dozor.runtime.schema"
local times = require "dozor.runtime.times"
local util = require "dozor.runtime.util"
local values = require "dozor.workflow.values"

local M = {}

local OPTIONS = {
  "run",
  "input",
  "state",
  "signals",
  "cancellable",
  "backoff",
  "history",
  "keep_ms",
  "indexes",
  "version",
  "max_steps_per_worker",
}
local BUILT_IN = { "start", "get", "await", "result", "cancel", "pause", "resume", "retry", "forget" }
local KEEP_HISTORY_MS = 30 * 24 * 3600 * 1000
local MAX_NAME_BYTES = 100

--- The key that names one of dozor's own messages to a workflow. JSON has no such key.
M.INTERNAL = true

---@class dozor.workflow.Definition
---@field run function
---@field version number
---@field max_steps_per_worker? integer
---@field is_cancellable boolean
---@field backoff? dozor.Backoff
---@field keep_ms? number
---@field keep_history_ms number
---@field redact? string[]
---@field input_fields? table<string, any> nil if the input may have any field
---@field check_input? fun(input: table): dozor.Error?
---@field initial table the declared fields of the state that have a value
---@field fields? table<string, true> all fields of the state; nil if they are not declared
---@field signals? table<string, true|fun(value: any): dozor.Error?> nil if any name is accepted
---@field operations table<string, { error_of: function }> as in dozor.durable.Declaration, like `names`
---@field names string[]
---@field needs_last_turn? fun(state: table): boolean for durable/activation.lua; see driver.lua

---@class dozor.workflow.Request a message that has been checked
---@field operation string a built-in operation, or "signal"
---@field name? string of the signal, of the field that `await` waits for, or of the step for `retry`
---@field signals? "again"|"drop" whether the new run of `retry` gets the signals that the repeated steps took
---@field after? string the revision whose end `await` waits for
---@field value? any the input, or the signal's value
---@field bytes? integer the size of `value`
---@field parent? string the path of the workflow that is starting this one

---@param name any
---@return boolean
function M.is_name(name) return type(name) == "string" and #name >= 1 and #name <= MAX_NAME_BYTES end

local function refusal(code, text, ...) return { code = code, message = text:format(...) } end

-- ----------------------------------------------------------------------------------------------- messages --

local function invalid_field(field, problem)
  field = tostring(field):sub(1, MAX_NAME_BYTES)
  return { code = "invalid_input", message = ("%s is not allowed; %s"):format(field, problem), field = field }
end

--- Returns the size of a workflow's input, or nil and why the workflow refuses it.
---@param definition dozor.workflow.Definition
---@param input any
---@return integer? bytes
---@return table? err
function M.measure_input(definition, input)
  if type(input) ~= "table" then return nil, refusal("invalid_input", "the input must be an object") end
  if rawget(input, "workflow") ~= nil then return nil, invalid_field("workflow", "it belongs to dozor") end

  local bytes, err = values.measure(input, "the input", values.LIMITS.input)
  if not bytes then return nil, err end
  err = definition.check_input and definition.check_input(input)
  if err then return nil, err end

  local known = definition.input_fields
  if not known then return bytes end
  for field in pairs(input) do
    if known[field] == nil then
      return nil, invalid_field(field, operations.advice(tostring(field), util.sorted_keys(known), "fields"))
    end
  end
  return bytes
end

local function read_start(definition, input)
  if input == nil then input = {} end
  local bytes, err = M.measure_input(definition, input)
  return bytes and { operation = "start", value = input, bytes = bytes }, err
end

local function read_signal(definition, name, value)
  local check_value = definition.signals and definition.signals[name]
  if type(check_value) == "function" then
    if value == nil then return nil, refusal("invalid_input", "the signal '%s' needs a value", name) end
    local err = check_value(value)
    if err then return nil, err end
  end

  if value == nil then value = true end
  local bytes, err = values.measure(value, "the signal's value", values.LIMITS.input)
  if not bytes then return nil, err end
  return { operation = "signal", name = name, value = value, bytes = bytes }
end

local function unknown(definition, name, known, noun)
  local advice = operations.advice(name, known, noun .. "s")
  if noun == "operation" and not definition.signals then
    advice = advice .. " (a signal is an operation only if `signals` lists it)"
  end
  return refusal(
    "unhandled_call",
    "the workflow has no %s '%s'; %s",
    noun,
    name:sub(1, MAX_NAME_BYTES),
    advice
  )
end

--- Returns an error if the workflow declares its signals, but not this one.
---@param definition dozor.workflow.Definition
---@param name string
---@return table?
function M.unknown_signal(definition, name)
  if not definition.signals or definition.signals[name] then return nil end
  return unknown(definition, name, util.sorted_keys(definition.signals), "signal")
end

local function unknown_key(message, known)
  local ok, err = pcall(check.options, "the message", message, known)
  if not ok then return refusal("bad_argument", "%s", err.message) end
end

local function read_signal_form(definition, message)
  local name = message.signal
  local err = unknown_key(message, { "signal", "value" })
  if err then return nil, err end
  if not M.is_name(name) then
    return nil, refusal("bad_argument", "signal must be a name of 1 to 100 bytes")
  end

  local undeclared = M.unknown_signal(definition, name)
  if undeclared then return nil, undeclared end
  return read_signal(definition, name, message.value)
end

--- Returns `options[name]`, or nil unless `options` is a table with only that field.
local function only_option(options, name)
  if type(options) == "table" and next(options) == name and next(options, name) == nil then
    return options[name]
  end
end

local function read_retry(options)
  local others = type(options) == "table" and util.merge({}, options) or {}
  local signals = others.signals
  if signals == "again" or signals == "drop" then others.signals = nil end

  local from = only_option(others, "from")
  if M.is_name(from) then return { operation = "retry", name = from, signals = signals } end

  local text = "the argument of 'retry' must be { from = the name of a step }, "
    .. 'and may also have signals = "again" or "drop"'
  return nil, refusal("invalid_input", text)
end

local function read_await(definition, field)
  local after = only_option(field, "after")
  if type(after) == "string" then return { operation = "await", after = after } end
  if not M.is_name(field) then
    local text = "the argument of 'await' must be the name of a field of the state, or { after = a revision }"
    return nil, refusal("invalid_input", text)
  end

  if definition.fields and not definition.fields[field] then
    return nil, unknown(definition, field, util.sorted_keys(definition.fields), "field")
  end
  return { operation = "await", name = field }
end

local function read_operation(definition, name, argument)
  if name == "start" then return read_start(definition, argument) end
  if name == "retry" and argument ~= nil then return read_retry(argument) end
  if name == "await" and argument ~= nil then return read_await(definition, argument) end
  if definition.signals and definition.signals[name] then return read_signal(definition, name, argument) end

  if not definition.operations[name] then
    return nil, unknown(definition, name, definition.names, "operation")
  end
  if argument ~= nil then
    return nil, refusal("invalid_input", "the operation '%s' takes no argument", name)
  end
  if name == "cancel" and not definition.is_cancellable then
    return nil, refusal("not_cancellable", "the workflow cannot be cancelled")
  end

  return { operation = name }
end

--- Returns the request in a message, or nil and why the workflow refuses it in any state.
---@param definition dozor.workflow.Definition
---@param message any
---@return dozor.workflow.Request?
---@return table? err
function M.read(definition, message)
  local name, argument = operations.parse(message)
  if name and not (name == "signal" and argument ~= nil) then
    return read_operation(definition, name, argument)
  end

  if type(message) == "table" then
    if message.start ~= nil then return nil, unknown_key(message, { "start" }) end
    if message.signal ~= nil then return read_signal_form(definition, message) end
  end

  local text = 'a workflow takes "operation", { operation = argument } or { signal = name, value = value }'
  return nil, refusal("bad_argument", text)
end

-- --------------------------------------------------------------------------------------------- definition --

local function fail(argument, text, ...)
  errors.raise("bad_argument", argument .. ": " .. text:format(...), { argument = argument })
end

local function check_names(argument, map, expected)
  if type(map) ~= "table" then check.fail(argument, expected, map) end
  for name in pairs(map) do
    if not M.is_name(name) then check.fail(argument, expected, map) end
  end
end

local function read_signals(signals)
  check_names("definition.signals", signals, "a table that maps each name to a schema or to true")

  local is_reserved, checkers = util.set_of(BUILT_IN), {}
  for name, rule in pairs(signals) do
    local argument = "definition.signals." .. name
    if is_reserved[name] or name == "signal" then fail(argument, "every workflow has this operation") end
    checkers[name] = rule == true or schema.checker(rule, argument, "the signal's value")
  end
  return checkers
end

--- An input's schema allows other fields only if it says so.
local function read_input(definition, input)
  if input == nil then return end
  definition.check_input = schema.checker(input, "definition.input", "the input")

  local properties = type(input) == "table" and input.properties
  if not properties then return end
  if properties.workflow ~= nil then fail("definition.input", "the field 'workflow' belongs to dozor") end
  if not input.additionalProperties then definition.input_fields = properties end
end

local function read_state(definition, state, input)
  check_names("definition.state", state, "a table that maps each field to its initial value")
  if input ~= nil and not definition.input_fields then
    fail("definition.input", "with `state`, the schema must list all fields in `properties`")
  end

  definition.input_fields = definition.input_fields or {}
  definition.fields = util.set_of(util.sorted_keys(definition.input_fields))

  for field, value in pairs(state) do
    local argument = "definition.state." .. field
    if field == "workflow" then fail(argument, "this field belongs to dozor") end
    if definition.fields[field] then fail(argument, "the input already has this field") end
    definition.fields[field] = true
    if value ~= entity_class.none then definition.initial[field] = value end
  end

  local bytes, err = values.measure(definition.initial, "definition.state", values.LIMITS.result)
  if not bytes then fail("definition.state", "%s", err.message) end
end

local function read_history(definition, history)
  history = check.options("definition.history", history, { "keep_ms", "redact" })
  if history.keep_ms ~= nil then times.check_duration("definition.history.keep_ms", history.keep_ms) end
  definition.keep_history_ms = history.keep_ms or KEEP_HISTORY_MS

  if history.redact == nil then return end
  local expected = "a list of field names"
  check.list("definition.history.redact", history.redact, expected)
  for _, name in ipairs(history.redact) do
    if type(name) ~= "string" then check.fail("definition.history.redact", expected, history.redact) end
  end

  definition.redact = history.redact
end

--- Raises `bad_argument` if an index names a field "workflow.NAME" that a workflow's status does not have.
--- store/durable_options.lua checks everything else about the indexes.
local function check_indexes(indexes)
  if type(indexes) ~= "table" then return end
  for _, names in pairs(indexes) do
    if type(names) == "table" then
      for _, name in pairs(names) do
        query_fields.check_status_field("definition.indexes", name)
      end
    end
  end
end

local function add_operations(definition)
  definition.names = util.append(util.sorted_keys(definition.signals or {}), BUILT_IN)
  table.sort(definition.names)

  definition.operations = {}
  for _, name in ipairs(definition.names) do
    local function error_of(argument) return (select(2, read_operation(definition, name, argument))) end
    definition.operations[name] = { error_of = error_of }
  end
end

--- By default, steps of 1 MB can fill half of a worker. Returns nil if there is no limit.
local function read_max_steps(count)
  if count == nil then return core.worker_memory_mb > 0 and math.ceil(core.worker_memory_mb / 2) or nil end
  if not util.is_integer(count, 1) then
    check.fail("definition.max_steps_per_worker", "an integer >= 1", count)
  end
  return count
end

--- Raises `bad_argument`.
---@param given dozor.WorkflowDefinition
---@return dozor.workflow.Definition
function M.new(given)
  if type(given) ~= "table" then check.fail("definition", "a table with the function run", given) end
  check.options("definition", given, OPTIONS)
  check.func("definition.run", given.run)
  if given.keep_ms ~= nil then times.check_duration("definition.keep_ms", given.keep_ms) end
  backoff.check("definition.backoff", given.backoff)
  if given.cancellable ~= nil and type(given.cancellable) ~= "boolean" then
    check.fail("definition.cancellable", "true or false", given.cancellable)
  end
  check_indexes(given.indexes)

  local definition = { run = given.run, backoff = given.backoff, keep_ms = given.keep_ms, initial = {} }
  definition.version = given.version or 1
  definition.max_steps_per_worker = read_max_steps(given.max_steps_per_worker)
  definition.is_cancellable = given.cancellable ~= false

  if given.signals ~= nil then definition.signals = read_signals(given.signals) end
  read_input(definition, given.input)
  if given.state ~= nil then read_state(definition, given.state, given.input) end
  read_history(definition, given.history)
  add_operations(definition)

  local declared = util.append(util.sorted_keys(given.state or {}), util.sorted_keys(given.signals or {}))
  redaction.check_names(definition.redact, declared, util.merge({ given.input }, given.signals or {}))
  return definition
end

return M
