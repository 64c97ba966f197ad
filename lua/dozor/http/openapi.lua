--- openapi.lua - describes the routes of `dozor.http.routes` in an OpenAPI 3.1 document.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local expose = require "dozor.http.expose"
local json = require "dozor.json"
local util = require "dozor.runtime.util"

local M = {}

local METHODS = util.set_of { "DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT", "TRACE" }
local WORKFLOW_CODES = { "already_finished", "not_cancellable", "not_started", "too_many_signals" }
local STRING = { type = "string" }

--- The body of an exposed operation without an argument. Generated clients send the required content type
--- only with a body.
local EMPTY_OBJECT = { type = "object", additionalProperties = false }

local ERROR = {
  type = "object",
  required = { "code" },
  properties = { code = STRING, message = STRING, field = STRING },
}

local IDEMPOTENCY_KEY = {
  name = "Idempotency-Key",
  ["in"] = "header",
  description = "A repeat with the same key gets the first reply, and has no further effect.",
  schema = { type = "string", minLength = 1, maxLength = expose.MAX_KEY_BYTES },
}

--- The body of a route with `upload`: one file, or a form with any fields.
local BINARY = { type = "string", format = "binary" }
local UPLOAD = {
  required = true,
  content = {
    ["application/octet-stream"] = { schema = BINARY },
    ["multipart/form-data"] = { schema = { type = "object", additionalProperties = true } },
  },
}

local function json_content(schema) return { ["application/json"] = { schema = schema } } end

--- Copies a schema, so that an empty `required` is encoded as a list.
local function exported(schema)
  if type(schema) ~= "table" then return schema end

  local copy = util.merge({}, schema)
  copy.required = schema.required and util.append(json.list(), schema.required)
  copy.items = exported(schema.items)
  copy.additionalProperties = exported(schema.additionalProperties)

  copy.properties = schema.properties and {}
  for name, field in pairs(schema.properties or {}) do
    copy.properties[name] = exported(field)
  end
  return copy
end

local function request_body(schema)
  if schema ~= nil then return { required = true, content = json_content(exported(schema)) } end
end

--- Returns a response for each status of an error, whose description lists the causes.
---@param statuses table<string, integer|false> by code, or by another description of the cause
local function error_responses(statuses)
  local responses, content = {}, json_content { ["$ref"] = "#/components/schemas/Error" }
  for _, cause in ipairs(util.sorted_keys(statuses)) do
    if statuses[cause] then
      local status = tostring(statuses[cause])
      local earlier = responses[status] and responses[status].description .. ", " or ""
      responses[status] = { description = earlier .. cause, content = content }
    end
  end
  return responses
end

local function written_operation(route, statuses)
  local responses = error_responses(statuses)
  if route.protocols then
    responses["101"] = { description = "a WebSocket: " .. table.concat(route.protocols, ", ") }
  else
    responses["2XX"] = { description = "the route's response", content = json_content {} }
  end
  return { requestBody = route.upload and UPLOAD or request_body(route.body), responses = responses }
end

local function exposed_operation(target, statuses)
  local accepts = target.behavior.operations[target.operation].accepts
  local causes = { unauthenticated = 401, ["a content type other than application/json"] = 415 }
  causes["any other refusal by the operation"] = expose.REFUSAL_STATUS
  util.merge(causes, statuses)
  if not target.behavior[behaviors.WORKFLOW] then
    for _, code in ipairs(WORKFLOW_CODES) do
      causes[code] = nil
    end
  end

  local responses = error_responses(causes)
  responses["200"] = { description = "the operation's reply", content = json_content {} }
  local body = request_body(accepts == nil and EMPTY_OBJECT or accepts)
  return { parameters = { IDEMPOTENCY_KEY }, requestBody = body, responses = responses }
end

--- Returns the path template of a route, and its parameters. `values` replaces parameters with literal text.
local function template_of(path, values)
  local parameters = {}
  local template = path:gsub("[^/]+", function(segment)
    local name = segment == "*" and "rest" or segment:match "^:(.+)"
    if not name or values[name] then return util.percent_encode(name and values[name] or segment) end
    parameters[#parameters + 1] = { name = name, ["in"] = "path", required = true, schema = STRING }
    return "{" .. name .. "}"
  end)
  return template, parameters
end

--- OpenAPI forbids two paths that differ only in the names of their parameters, so the first names are used.
local function add(items, pattern, values, operation)
  local method, path = pattern:match "^(%u+) (.*)$"
  local template, parameters = template_of(path, values)
  local shape = template:gsub("%b{}", "{}")
  items[shape] = items[shape] or { template = template, item = { parameters = parameters[1] and parameters } }
  items[shape].item[method:lower()] = operation
end

local function add_exposed(items, route, statuses, spec_of, problems)
  for _, supervisor in ipairs(util.sorted_keys(route.exposed)) do
    local targets, mistakes = expose.survey(supervisor, spec_of(supervisor), route.exposed[supervisor])
    util.append(problems, mistakes)
    for _, target in ipairs(targets) do
      local values = { supervisor = supervisor, id = target.id, operation = target.operation }
      add(items, route.pattern, values, exposed_operation(target, statuses))
    end
  end
end

--- Returns the document, the mistakes in exposed operations, and the routes that OpenAPI cannot describe.
---@param title string
---@param version any
---@param router dozor.http.RouterSummary
---@param spec_of fun(supervisor: string): dozor.routing.SharedSpec
---@return table document, string[] problems, string[] omitted
function M.document(title, version, router, spec_of)
  local items, problems, omitted = {}, {}, {}
  local routes = util.sorted_values(router.routes, "pattern")

  for _, route in ipairs(routes) do
    if route.exposed then add_exposed(items, route, router.statuses, spec_of, problems) end
  end

  for _, route in ipairs(routes) do -- these come second, because a literal path takes precedence
    if not METHODS[route.pattern:match "^%u+"] then
      omitted[#omitted + 1] = route.pattern
    elseif not route.exposed then
      add(items, route.pattern, {}, written_operation(route, router.statuses))
    end
  end

  local document = {
    openapi = "3.1.0",
    info = { title = title, version = tostring(version) },
    paths = {},
    components = { schemas = { Error = ERROR } },
  }
  for _, entry in pairs(items) do
    document.paths[entry.template] = entry.item
  end
  return document, problems, omitted
end

--- Encodes a value with sorted keys and one entry on each line, so that two versions can be compared.
---@param value any
---@param indent? string
---@return string
function M.encode(value, indent)
  if type(value) ~= "table" or next(value) == nil then return core.json_encode_lossy(value) end

  indent = indent or "\n"
  local inner, is_list, entries = indent .. "  ", value[1] ~= nil, {}
  for i, key in ipairs(util.sorted_keys(value)) do
    local label = is_list and "" or core.json_encode_lossy(key) .. ": "
    entries[i] = inner .. label .. M.encode(value[key], inner)
  end
  return (is_list and "[%s%s]" or "{%s%s}"):format(table.concat(entries, ","), indent)
end

return M
