--- class.lua - `dozor.entity`: makes a durable behaviour from a class. See _meta/dozor.lua.
---
--- The state is the table `self`, which contains only the saved fields, so it can be saved and sent as it is.
--- Its metatable has the id and the unsaved fields, and refuses any name that the class has not declared.

local core = require "dozor.core"
local backoff = require "dozor.runtime.backoff"
local behaviors = require "dozor.runtime.behaviors"
local check = require "dozor.check"
local record = require "dozor.durable.record"
local durable_options = require "dozor.store.durable_options"
local errors = require "dozor.runtime.errors"
local diagnostics = require "dozor.runtime.diagnostics"
local operations = require "dozor.durable.operations"
local activations = require "dozor.durable.activation"
local paths = require "dozor.runtime.path"
local redaction = require "dozor.runtime.redaction"
local refusals = require "dozor.durable.refusals"
local schema = require "dozor.runtime.schema"
local spelling = require "dozor.runtime.spelling"
local turns = require "dozor.durable.turn"
local util = require "dozor.runtime.util"

local refuse = activations.refuse

local M = {}

local getmetatable, rawset, select, type, xpcall = getmetatable, rawset, select, type, xpcall
local parse, advice = operations.parse, operations.advice

local MAX_DEPTH = 32
local CALLBACKS = { "init", "upgrade", "restored", "before_move", "terminate", "handle_info" }
local OPTIONS =
  util.append({ "accepts", "backoff", "created_by", "history", "indexes", "unsaved", "version" }, CALLBACKS)

--- The errors with which dozor itself answers a call in the called child's name. They are not refusals.
local NOT_REFUSALS =
  util.set_of { "bad_argument", "call_failed", "id_conflict", "outcome_unknown", "unhandled_call" }

M.none = setmetatable({ print }, {
  __unsendable = "dozor.none only declares a field in a class; write nil instead",
  __tostring = function() return "dozor.none" end,
})

-- ---------------------------------------------------------------------------------------------- the class --

local function fail(argument, text, ...)
  errors.raise(
    "bad_argument",
    ("dozor.entity: %s: "):format(argument) .. text:format(...),
    { argument = argument }
  )
end

--- Returns the class's members, including those that it inherits through `__index`.
local function members_of(class, depth)
  local meta = getmetatable(class)
  local parent = type(meta) == "table" and rawget(meta, "__index")
  local inherits = type(parent) == "table" and parent ~= class and depth < MAX_DEPTH
  local members = inherits and members_of(parent, depth + 1) or {}

  for name, value in pairs(class) do
    if type(name) ~= "string" then fail("class", "the key %s is not a name", tostring(name)) end
    if name == "id" then
      fail("class", "self.id is the entity's id, so no field or operation can have that name")
    end
    if not name:find "^__" then members[name] = value end
  end
  return members
end

---@return any
local function copy(value, depth)
  if type(value) ~= "table" then return value end
  if value == M.none then return nil end
  if depth > MAX_DEPTH then
    fail("class", "a field contains itself, or is nested more than 32 levels deep")
  end

  local result = {}
  for key, item in pairs(value) do
    result[key] = copy(item, depth + 1)
  end
  return setmetatable(result, debug.getmetatable(value))
end

local function check_known(argument, name, known, noun)
  if util.contains(known, name) then return end
  if type(name) ~= "string" then
    check.fail(argument, ("the name of one of the class's %ss"):format(noun), name)
  end
  fail(argument, "the class has no %s '%s'; %s", noun, name, advice(name, known, noun .. "s"))
end

--- Returns an option that lists operations or fields as a set.
local function read_names(argument, list, known, noun)
  if list == nil then return {} end

  check.list(argument, list, ("a list of %ss"):format(noun))
  for i, name in ipairs(list) do
    check_known(("%s[%d]"):format(argument, i), name, known, noun)
  end
  return util.set_of(list)
end

--- Refuses methods that are named like callbacks. A method with the name of a callback would be an operation
--- that nobody calls. `upgrade` and `terminate` are plausible operations too, so they only get the warnings
--- that this function returns.
local function check_callback_names(methods, options)
  local warnings = {}
  for _, name in ipairs(CALLBACKS) do
    if methods[name] then
      local text = "the method '%s' is an operation, and does not run as a callback; write "
        .. "dozor.entity(Class, { %s = function ... end }), or give the operation another name"
      if name ~= "upgrade" and name ~= "terminate" then fail("class", text, name, name) end
      if not options[name] then table.insert(warnings, text:format(name, name)) end
    end
  end
  return warnings
end

local function read_operations(methods, options)
  local names, accepts = util.sorted_keys(methods), options.accepts or {}
  if type(accepts) ~= "table" then
    check.fail("options.accepts", "a table of schemas, by operation", accepts)
  end
  for name in pairs(accepts) do
    check_known("options.accepts", name, names, "operation")
  end

  local creates = read_names("options.created_by", options.created_by, names, "operation")
  if options.created_by and not next(creates) then
    check.fail("options.created_by", "a list of at least one operation", options.created_by)
  end

  local by_name = {}
  for name, method in pairs(methods) do
    local operation = { run = method }
    if options.created_by then operation.creation = creates[name] and "creates" or "requires" end
    if accepts[name] ~= nil then
      operation.error_of = schema.checker(accepts[name], "options.accepts." .. name, "the argument")
    end
    by_name[name] = operation
  end

  return by_name, names
end

---@class dozor.entity.Shape the members of a class
---@field methods table<string, function>
---@field saved table<string, any> the initial value of each saved field, which may be `dozor.none`
---@field unsaved table<string, any>
---@field names string[] of all members, sorted

---@return dozor.entity.Shape
local function shape_of(class, options)
  local members = members_of(class, 1)
  local shape = { methods = {}, saved = {}, unsaved = {}, names = util.sorted_keys(members) }
  for name, value in pairs(members) do
    local group = type(value) == "function" and shape.methods or shape.saved
    group[name] = value
  end

  for name in pairs(read_names("options.unsaved", options.unsaved, util.sorted_keys(shape.saved), "field")) do
    shape.unsaved[name] = shape.saved[name]
    shape.saved[name] = nil
  end
  return shape
end

-- ---------------------------------------------------------------------------------------------- the state --

local function describe_undeclared(shape, key)
  local near = spelling.suggestion(key, util.append({ "id" }, shape.names))
  local hint = "declare it in the class, as dozor.none if it has no initial value"
  if near then hint = ("did you mean '%s'?"):format(near) end
  return ("the entity has no field '%s'; %s"):format(key:sub(1, 64), hint)
end

--- Returns the metamethods of a state, which see only the fields that are nil or are not saved.
local function accessors(shape)
  local methods, saved, unsaved = shape.methods, shape.saved, shape.unsaved

  local function get(self, key)
    if saved[key] ~= nil then return nil end
    if methods[key] then return methods[key] end
    if key == "id" then return getmetatable(self).id end
    if unsaved[key] ~= nil then return getmetatable(self).unsaved[key] end
    if type(key) == "string" then error(describe_undeclared(shape, key), 2) end
  end

  local function set(self, key, value)
    if saved[key] ~= nil then
      rawset(self, key, value)
    elseif unsaved[key] ~= nil then
      getmetatable(self).unsaved[key] = value
    elseif key == "id" then
      error("self.id is read-only", 2)
    elseif methods[key] then
      error(("'%s' is an operation, and cannot be assigned to; give the field another name"):format(key), 2)
    else
      error(describe_undeclared(shape, tostring(key)), 2)
    end
  end

  return get, set
end

local function initializer(shape, init)
  local get, set = accessors(shape)
  local has_unsaved = next(shape.unsaved) ~= nil

  return function(...)
    local key = activations.current().key
    local meta = { __index = get, __newindex = set, id = key and paths.last(key) }
    if has_unsaved then meta.unsaved = copy(shape.unsaved, 0) end
    local self = setmetatable(copy(shape.saved, 0), meta)
    if init then init(self, ...) end
    return self
  end
end

--- A field that the class does not declare would silently be dropped, so `upgrade` must not add one.
local function checked_upgrade(shape, upgrade)
  return function(fields, version)
    local old_names = type(fields) == "table" and util.merge({}, fields) or {}
    local upgraded = upgrade(fields, version)

    local result = upgraded == nil and fields or upgraded
    if type(result) == "table" then
      for name in pairs(result) do
        if shape.saved[name] == nil and old_names[name] == nil then
          local hint = advice(tostring(name), util.sorted_keys(shape.saved), "saved fields")
          error(("upgrade sets '%s', which is not a saved field; %s"):format(tostring(name), hint), 0)
        end
      end
    end

    return upgraded
  end
end

-- --------------------------------------------------------------------------------------------- operations --

local function is_refusal(err)
  return type(err) == "table" and rawget(err, "is_reply") and not NOT_REFUSALS[err.code]
end
M.is_refusal = is_refusal

--- Keeps the traceback of an error that `finish` raises again.
local function with_traceback(err)
  if is_refusal(err) then return err end
  return errors.reason(err, debug.traceback(nil, 2), false)
end

local function fail_second_result(operation, name)
  local where = debug.getinfo(operation.run, "S")
  local text = "%s:%d: the operation '%s' has returned a second result; return one table, or refuse with "
    .. "`return dozor.reject(err)`"
  error(text:format(where.short_src, where.linedefined, name), 0)
end

local function finish(operation, name, ok, reply, ...)
  if not ok then
    if is_refusal(reply) then return refuse(reply) end
    error(reply, 0)
  end

  if select("#", ...) > 0 then fail_second_result(operation, name) end
  if operation.creation == "creates" then
    record.allow_creation(activations.current(), reply ~= core.NOREPLY)
  end
  return reply
end

--- Refuses an unknown operation, and reports it unless it was a call. A caller gets an error, which it may
--- catch. Any other sender would never learn of its mistake. During a rehearsed deployment, old code may get
--- a durable message or an alarm that is meant for new code.
local function refuse_unknown(entity, message)
  local current = activations.current()
  local text = operations.describe_unknown(entity, current.class.name, message)
  local is_for_new_code = turns.is_retried(current) and core.sim_is_deploying()
  if not core.handled_from() and not is_for_new_code then diagnostics.report(text) end
  return refuse { code = "unhandled_call", message = text }
end

local function refuse_missing(self)
  return refuse { code = "not_found", message = ("%s does not exist"):format(self.id or "the entity") }
end

--- Runs the operation that a message names, and returns its reply.
---@param entity dozor.durable.Declaration
---@param context any the call's `from`, the delivery or the alarm
local function dispatch(entity, self, message, context)
  local name, argument = parse(message)
  local operation = entity.operations[name]
  if not operation then return refuse_unknown(entity, message) end

  local err = operation.error_of and operation.error_of(argument)
  if err then return refuse(refusals.of_schema(err)) end
  if operation.creation == "requires" and record.is_missing(activations.current()) then
    return refuse_missing(self)
  end

  return finish(operation, name, xpcall(operation.run, with_traceback, self, argument, context))
end

--- Any process can send a message that looks like an alarm, but only a real one may run an operation.
local function is_alarm(message)
  if type(message) ~= "table" or message.type ~= "alarm" then return false end
  return turns.kind(activations.current()) == "alarm"
end

local function info_handler(entity, handle_info)
  return function(message, self)
    if is_alarm(message) then
      dispatch(entity, self, message.message == nil and message.name or message.message, message)
    elseif record.is_missing(activations.current()) then
      refuse_missing(self)
    elseif handle_info then
      handle_info(self, message)
    else
      local text = "the entity '%s' has dropped a message from send, a timer or a monitor; such messages "
        .. "need the option handle_info"
      diagnostics.report(text:format(activations.current().class.name))
    end
  end
end

--- The core makes a call's `from` only for a handler that takes it, and a direct call needs none.
local function call_handler(entity)
  for _, operation in pairs(entity.operations) do
    local info = debug.getinfo(operation.run, "u")
    if info.isvararg or info.nparams >= 3 then
      return function(message, self, from) return dispatch(entity, self, message, from) end
    end
  end
  return function(message, self) return dispatch(entity, self, message) end
end

-- ------------------------------------------------------------------------------------------------- public --

local function read_options(options)
  options = check.options("options", options, OPTIONS)
  for _, name in ipairs(CALLBACKS) do
    if options[name] ~= nil then check.func("options." .. name, options[name]) end
  end
  backoff.check("options.backoff", options.backoff)
  return options
end

---@param class table
---@param options? dozor.EntityOptions
---@return dozor.Behavior
function M.entity(class, options)
  if type(class) ~= "table" then check.fail("class", "a table of fields and operations", class) end
  options = read_options(options)

  local shape = shape_of(class, options)
  local initial = copy(shape.saved, 0)
  core.pack(initial, "class") -- raises for a value that cannot be saved

  local entity = { must_be_created = options.created_by ~= nil, initial_digest = core.digest(initial) }
  entity.warnings = check_callback_names(shape.methods, options)
  entity.operations, entity.names = read_operations(shape.methods, options)

  if options.history ~= nil then
    durable_options.check_history("options.history", options.history)
    local declared = util.append(util.sorted_keys(shape.saved), entity.names)
    redaction.check_names(options.history.redact, declared, options.accepts or {})
    if not options.handle_info then -- whose messages may have any name
      read_names("options.history.except", options.history.except, entity.names, "operation")
    end
  end

  local behavior = {
    [behaviors.ENTITY] = entity,
    [behaviors.IDLE_TIMEOUT] = behaviors.DEFAULT_IDLE_TIMEOUT_MS,
    operations = {},
    durable = util.sorted_keys(shape.saved),
    indexes = options.indexes,
    history = options.history,
    version = options.version,
    init = initializer(shape, options.init),
    upgrade = options.upgrade and checked_upgrade(shape, options.upgrade),
    restored = options.restored,
    before_move = options.before_move,
    backoff = options.backoff,
    handle_call = call_handler(entity),
    handle_cast = function(message, self, delivery) dispatch(entity, self, message, delivery) end,
    handle_info = info_handler(entity, options.handle_info),
  }

  local terminate = options.terminate
  if terminate then behavior.terminate = function(reason, self) terminate(self, reason) end end
  for _, name in ipairs(entity.names) do
    behavior.operations[name] = { accepts = options.accepts and options.accepts[name] }
  end

  return behavior
end

return M
