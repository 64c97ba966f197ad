--- references.lua - `dozor.ref` and `dozor.queue`. A reference is the list { address, options, function }, so
--- that every name is free for an operation. The function keeps it from being sent or saved. Whatever takes
--- an address converts a reference with the metamethod `__address`.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local check = require "dozor.check"
local shared_specs = require "dozor.routing.shared_specs"
local errors = require "dozor.runtime.errors"
local operations = require "dozor.durable.operations"
local paths = require "dozor.runtime.path"
local ports = require "dozor.runtime.ports"
local process = require "dozor.process"
local repeats = require "dozor.durable.repeats"
local core_request = require "dozor.runtime.request"

local M = {}

local getmetatable, setmetatable, type = getmetatable, setmetatable, type

--- Limits the cache, because a name may come from a client. A weak table would lose the methods in every
--- collection, and the calling code would then drop out of its compiled traces for good.
local MAX_CACHED_METHODS = 4096

local NEEDS_COLON = "write %s.%s(...):%s(...) with a colon, not a dot"
local ONE_ARGUMENT = "an operation has at most one argument; write :%s { a = ..., b = ... }"
local NO_ASSIGNMENT = "cannot assign to '%s' through a reference; call an operation that changes it"
local HAS_ID = "a reference with a request id cannot be used as an address, which has no id; use its methods"
local UNSENDABLE = "a reference cannot be sent or saved; use the id, and make a new reference from it"

--- The function that sends a message, for each kind of reference.
---@type table<"ref"|"queue", fun(address: dozor.Address, message: any, options: any): any>
local senders = {}

local function fail(text, ...) errors.raise("bad_argument", text:format(...), { argument = "argument" }) end

--- Raises if the options of a reference look like the third part of a path.
local function check_not_nested(options)
  if type(options) ~= "string" or options == "infinity" then return end
  check.fail("options", "a table, not an id: a reference cannot lead to a nested child", options)
end

local function message_of(name, argument)
  if argument == nil then return name end
  return { [name] = argument }
end

--- Returns the metatable for one kind of reference.
---@param kind "ref"|"queue"
local function new_kind(kind)
  local meta, cached = {}, 0

  local function new_method(methods, name)
    if type(name) ~= "string" then return nil end

    local function method(self, argument, extra)
      if getmetatable(self) ~= meta then fail(NEEDS_COLON, "dozor", kind, name) end
      if extra ~= nil then fail(ONE_ARGUMENT, name) end
      return senders[kind](self[1], message_of(name, argument), self[2])
    end

    if cached < MAX_CACHED_METHODS then
      cached = cached + 1
      methods[name] = method
    end
    return method
  end

  meta.__index = setmetatable({}, { __index = new_method })
  meta.__unsendable = UNSENDABLE

  function meta.__address(self)
    if type(self[2]) == "table" and self[2].id then fail(HAS_ID) end
    return self[1]
  end

  function meta.__newindex(_, name) fail(NO_ASSIGNMENT, tostring(name)) end

  function meta.__tostring(self) return ("dozor.%s %s"):format(kind, paths.of_address(self[1])) end

  return meta
end

-- -------------------------------------------------------------------------------------------------- calls --

--- Describes the running code if a failure may run it again, with new automatic ids for its calls.
---@return string? sender
---@return dozor.durable.Work[]? works nil if a repeat cannot be recognized
local function repeatable_sender()
  if core.is_holding() then
    local activation = ports.activation.find_current()
    return ("a handler of '%s'"):format(activation.class.name), repeats.works_of_turn(activation)
  end
  local attempt = next(core_request.attempts) and core_request.attempts[core.self()]
  if attempt then return ("the step '%s'"):format(attempt.name), repeats.works_of_step(attempt) end
end

function senders.ref(address, message, options)
  core.check_effect "dozor.ref"

  local timeout_ms = options or nil
  if type(options) == "table" then
    if options.retry or options.id then return process.call(address, message, options) end
    if options.retry == false then return process.call(address, message, options.timeout_ms) end
    timeout_ms = options.timeout_ms
  end

  local sender, works = repeatable_sender()
  return ports.address.call_once(address, message, timeout_ms, sender, nil, works)
end

local Ref = new_kind "ref"

---@param supervisor string
---@param id string
---@param options? dozor.Time|dozor.CallOptions
function M.ref(supervisor, id, options, extra)
  check_not_nested(options)
  if extra ~= nil then check.fail("argument #4", "absent in dozor.ref(supervisor, id, options)", extra) end

  local address = process.address(supervisor, id)
  if type(options) == "table" then
    local is_checked_by_call = options.retry or options.id
    if not is_checked_by_call then ports.address.check_options(options, address) end
  elseif options ~= nil then
    check.time("options", options)
  end

  return setmetatable({ address, options or false, print }, Ref)
end

-- --------------------------------------------------------------------------------------- durable messages --

--- Raises if this node's code of the receiver would never accept the message.
local function check_message(address, message)
  local name, id = paths.parse_address(address)
  local supervisor = shared_specs.get(assert(name))
  local child = supervisor and (supervisor.children[id] or supervisor.template)
  if not child then return end

  local behavior = shared_specs.behavior_of(child)
  local entity = behavior and behavior[behaviors.ENTITY]
  local err = entity and operations.error_of(entity, child.behavior, message)
  if err then errors.raise(err.code, err.message, { field = err.field, dest = address }) end
end

function senders.queue(address, message, options)
  core.check_effect "dozor.queue"
  check_message(address, message)
  process.enqueue(address, message, options or nil)
end

local Queue = new_kind "queue"

---@param supervisor string
---@param id string
---@param options? dozor.EnqueueOptions
function M.queue(supervisor, id, options, extra)
  check_not_nested(options)
  if extra ~= nil then check.fail("argument #4", "absent in dozor.queue(supervisor, id, options)", extra) end
  return setmetatable({ process.address(supervisor, id), options or false, print }, Queue)
end

-- ---------------------------------------------------------------------------------------------- workflows --

--- Returns the reference of `flow.ref` or `flow.queue`.
---@param kind "ref"|"queue"
---@param address dozor.Address
---@param send fun(address: dozor.Address, message: any): any runs a step
---@param misuse fun(err: dozor.Error) reports a bug, and does not return
function M.of_workflow(kind, address, send, misuse)
  local function report(text, ...) misuse(core.make_error("bad_argument", text:format(...))) end

  local function method(reference, name)
    return function(self, argument, extra)
      if self ~= reference then report(NEEDS_COLON, "flow", kind, name) end
      if extra ~= nil then report(ONE_ARGUMENT, name) end
      return send(address, message_of(name, argument))
    end
  end

  local function assign(_, name) report(NO_ASSIGNMENT, tostring(name)) end

  return setmetatable({ print }, {
    __index = method,
    __newindex = assign,
    __address = function() return address end,
    __unsendable = UNSENDABLE,
  })
end

return M
