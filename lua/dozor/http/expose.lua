--- expose.lua - `dozor.http.expose`: a route that calls the listed operations of entities and workflows.
--- Whatever this node cannot check against its own code of the behaviour is refused.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local check = require "dozor.check"
local crypto = require "dozor.crypto"
local shared_specs = require "dozor.routing.shared_specs"
local entity_class = require "dozor.entity.class"
local http_errors = require "dozor.http.errors"
local diagnostics = require "dozor.runtime.diagnostics"
local operations = require "dozor.durable.operations"
local references = require "dozor.entity.references"
local schema = require "dozor.runtime.schema"
local util = require "dozor.runtime.util"

local M = {}

M.REFUSAL_STATUS = 409
M.MAX_KEY_BYTES = 255

local PARAMETERS = { "supervisor", "id", "operation" }
local OTHER_INPUT = { code = "already_started", message = "the workflow has started with another input" }

-- -------------------------------------------------------------------------------------------- definitions --

--- Validates the argument of `dozor.http.expose`, and returns it as sets of operations, by supervisor.
---@param lists table<string, string[]>
---@return table<string, table<string, true>>
function M.read(lists)
  local expected = 'lists of operations by supervisor, as in { accounts = { "get" } }'
  if type(lists) ~= "table" or next(lists) == nil then check.fail("operations", expected, lists) end

  local exposed = {}
  for supervisor, names in pairs(lists) do
    if type(supervisor) ~= "string" then check.fail("operations", expected, names) end
    local argument = "operations." .. supervisor
    check.list(argument, names, "a list of operations")
    if #names == 0 then check.fail(argument, "a list of operations", names) end
    for i, name in ipairs(names) do
      check.text(("%s[%d]"):format(argument, i), name)
    end

    exposed[supervisor] = util.set_of(names)
  end
  return exposed
end

--- Raises `bad_argument` unless an exposed route can have this key, and this `before`.
---@param pattern string
---@param before? function
function M.check_route(pattern, before)
  local expected = 'like "POST /api/:supervisor/:id/:operation", for dozor.http.expose'
  if not pattern:find "^POST " then check.fail("route", expected, pattern) end
  for _, name in ipairs(PARAMETERS) do
    if not (pattern .. "/"):find("/:" .. name .. "/", 1, true) then check.fail("route", expected, pattern) end
  end

  if not before then
    check.fail("routes.before", "a function that authenticates the client and sets request.client", before)
  end
end

local function describes_object(rule)
  if rule.type == nil then return rule.properties ~= nil or rule.required ~= nil end
  return rule.type == "object" or type(rule.type) == "table" and util.set_of(rule.type).object
end

--- Returns the path of an object's schema that does not state `additionalProperties`, if there is one.
local function find_open_object(rule, at)
  if type(rule) ~= "table" then return nil end
  if describes_object(rule) and rule.additionalProperties == nil then return at end

  for _, name in ipairs(util.sorted_keys(rule.properties or {})) do
    local found = find_open_object(rule.properties[name], at .. ".properties." .. name)
    if found then return found end
  end
  return find_open_object(rule.items, at .. ".items")
    or find_open_object(rule.additionalProperties, at .. ".additionalProperties")
end

--- Returns why an operation of this behaviour cannot be exposed, or nil.
local function problem_of(behavior, name)
  if not behavior then return "this worker cannot load its behaviour, which must be in a file" end
  if not (behavior[behaviors.ENTITY] or behavior[behaviors.WORKFLOW]) then
    return "its behaviour is not made by dozor.entity or dozor.workflow"
  end

  local operation = behavior.operations[name]
  if not operation then
    local advice = operations.advice(name, util.sorted_keys(behavior.operations), "operations")
    return "there is no such operation; " .. advice
  end

  local open = find_open_object(operation.accepts, "schema")
  return open and ("its %s describes an object, and must state additionalProperties"):format(open)
end

local function cannot_expose(supervisor, name, why)
  return ("dozor.http.expose cannot expose '%s' of '%s': %s"):format(name, supervisor, why)
end

---@class dozor.http.Target
---@field id? string a static child's id; nil for the supervisor's template
---@field operation string
---@field behavior table

--- Returns what clients can reach of a supervisor, and a message for each operation that no child can expose.
---@param supervisor string
---@param spec dozor.routing.SharedSpec
---@param names table<string, true> the exposed operations
---@return dozor.http.Target[] targets, string[] problems
function M.survey(supervisor, spec, names)
  local children = { spec.template and { child = spec.template } }
  for _, id in ipairs(util.sorted_keys(spec.children)) do
    children[#children + 1] = { id = id, child = spec.children[id] }
  end

  local targets, problems = {}, {}
  for _, name in ipairs(util.sorted_keys(names)) do
    local count = #targets
    local problem = "it has no children" ---@type string?
    for _, each in ipairs(children) do
      local behavior = shared_specs.behavior_of(each.child)
      problem = problem_of(behavior, name)
      if not problem then targets[#targets + 1] = { id = each.id, operation = name, behavior = behavior } end
    end
    if #targets == count then problems[#problems + 1] = cannot_expose(supervisor, name, problem) end
  end

  return targets, problems
end

-- ----------------------------------------------------------------------------------------------- requests --

--- Runs after `before`, and before the body is decoded. A browser sends a request with this content type to
--- another site only if that site allows it, which prevents cross-site request forgery.
---@param request dozor.Request
---@return integer? status, table? body the response that refuses the request
function M.admit(request)
  local client = request.client
  if not client or client == "" then return 401, { code = "unauthenticated" } end
  check.text("request.client", client)
  if (request.headers["content-type"] or ""):match("^[^;%s]*"):lower() ~= "application/json" then
    return 415, { code = "invalid_input", message = "the content type must be application/json" }
  end
end

--- The same response for an operation that is not exposed as for one that does not exist.
local function fail_not_found() error { code = "not_found", message = "there is no such operation" } end

local function refuse_argument(_, request)
  if request.body == "" or request.body:find "^%s*{%s*}%s*$" then return nil end
  return http_errors.invalid_input "this operation takes no argument; send {} or no request body"
end

local checkers = setmetatable({}, { __mode = "k" }) -- by entry of a behaviour's `operations`

--- Returns the function that checks an operation's argument, and raises if the operation cannot be exposed.
local function checker_of(supervisor, behavior, name)
  local known = behavior and behavior.operations
  local operation = known and known[name]
  if checkers[operation] then return checkers[operation] end

  if behavior and not operation then fail_not_found() end
  local problem = problem_of(behavior, name)
  if problem then error(cannot_expose(supervisor, name, problem), 0) end

  checkers[operation] = refuse_argument
  if operation.accepts ~= nil then
    checkers[operation] = schema.json_checker(operation.accepts, "accepts", "the request body")
  end
  return checkers[operation]
end

--- Returns the request id for the client's Idempotency-Key. The name's length separates it from the key, and
--- the hash bounds the size of the id.
local function request_id_of(request)
  local key = request.headers["idempotency-key"]
  if key == nil then return nil end
  if key == "" or #key > M.MAX_KEY_BYTES then
    error(http_errors.invalid_input("Idempotency-Key must have 1 to 255 bytes", "Idempotency-Key"))
  end

  local text = ("%d:"):format(#request.client) .. request.client .. key
  return "http:" .. crypto.hex_encode(crypto.sha256(text))
end

local function workflow_input(input)
  if input == nil then return {} end
  if type(input) ~= "table" or getmetatable(input) == core.json_list then
    error(http_errors.invalid_input "the request body must be an object")
  end
  if input.workflow ~= nil then error(http_errors.invalid_input("workflow is not allowed", "workflow")) end
  return input
end

--- Reduces `state.workflow` to its progress and error code. In the state, a result and an error's message and
--- cause may contain what a step has learnt from other systems.
local function hide_workflow_details(state)
  local workflow = type(state) == "table" and state.workflow
  if not workflow then return end

  state.workflow = { status = workflow.status, step = workflow.step, items = workflow.items }
  if workflow.error == nil then return end
  local code = type(workflow.error) == "table" and workflow.error.code
  state.workflow.error = { code = type(code) == "string" and code or nil }
end

--- Returns the response to `result` of a workflow that has failed. The error's text may name internals, and a
--- code such as `timeout` describes the workflow, so it must not invite the client to try again.
local function workflow_failure(statuses, code)
  local status = statuses[code]
  return status and status < 500 and status or M.REFUSAL_STATUS, { code = code }
end

local function call(behavior, request, argument)
  local params = request.params
  local is_workflow = behavior[behaviors.WORKFLOW]
  if is_workflow and params.operation == "start" then argument = workflow_input(argument) end

  local id = request_id_of(request)
  local reference = references.ref(params.supervisor, params.id, id and { id = id })
  local reply = reference[params.operation](reference, argument)
  if is_workflow and params.operation ~= "result" then hide_workflow_details(reply) end
  return reply
end

--- Returns the function that serves an admitted request. It returns the status and the value to send as
--- JSON, or raises an error for the router.
---@param exposed table<string, table<string, true>>
---@param statuses table<string, integer|false> by error code
---@return fun(request: dozor.Request): integer, any
function M.server(exposed, statuses)
  local is_surveyed = setmetatable({}, { __mode = "k" })

  --- The first request for a supervisor reports a mistake in any of its exposed operations.
  local function behavior_at(supervisor, id)
    local spec = shared_specs.get(supervisor)
    if not spec then
      error(("dozor.http.expose lists '%s', which this node has not started"):format(supervisor), 0)
    end

    if not is_surveyed[spec] then
      is_surveyed[spec] = true
      for _, problem in ipairs(select(2, M.survey(supervisor, spec, exposed[supervisor]))) do
        diagnostics.report(problem)
      end
    end

    return shared_specs.behavior_of(spec.children[id] or spec.template or fail_not_found())
  end

  return function(request)
    local supervisor, name = request.params.supervisor, request.params.operation
    if not (exposed[supervisor] and exposed[supervisor][name]) then fail_not_found() end
    local behavior = behavior_at(supervisor, request.params.id)

    local argument = request.json
    if argument == core.json_null then argument = nil end
    local invalid = checker_of(supervisor, behavior, name)(argument, request)
    if invalid then error(invalid) end
    if behavior.operations[name].accepts == nil then argument = nil end

    local ok, result = pcall(call, behavior, request, argument)
    local is_ignored = result == false and name == "start" and behavior[behaviors.WORKFLOW]
    if is_ignored then return M.REFUSAL_STATUS, OTHER_INPUT end
    if ok then return 200, result end

    local has_failed = behavior[behaviors.WORKFLOW] and name == "result" and result.is_reply
    if has_failed then return workflow_failure(statuses, result.code) end
    if not entity_class.is_refusal(result) or statuses[result.code] ~= nil then error(result, 0) end
    local status, body = http_errors.describe({ [result.code] = M.REFUSAL_STATUS }, result, request)
    return assert(status), body
  end
end

return M
