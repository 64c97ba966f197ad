--- errors.lua - decides which errors of an HTTP route become responses, and what the client may learn from
--- them. Any other error crashes the connection's process.

local core = require "dozor.core"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"
local log = require "dozor.log"
local util = require "dozor.runtime.util"

local M = {}

local DEFAULTS = {
  invalid_input = 400,
  not_found = 404,
  not_started = 404,
  already_finished = 409,
  too_large = 413,
  id_conflict = 422,
  overloaded = 503,
  noconnection = 503,
  store_unavailable = 503,
  timeout = 504,
}
local LOG_EVERY_MS = 10000

--- These replace dozor's own messages, which name pids, nodes and records.
local MESSAGES = {
  id_conflict = "the request id was already used for a different request",
  noconnection = "a server was lost, and the request may or may not have taken effect",
  overloaded = "the service is overloaded; try again later",
  store_unavailable = "the database is unavailable; try again later",
  timeout = "the request timed out, and may still take effect",
  too_large = "the request is too large",
}

local error_meta = debug.getregistry()["dozor.error"]

--- Validates `routes.errors`, and adds the defaults.
---@param given? table<string, integer|false>
---@return table<string, integer|false> statuses by error code
function M.statuses(given)
  if given ~= nil and type(given) ~= "table" then
    check.fail("routes.errors", "a table that maps error codes to statuses", given)
  end
  for code, status in pairs(given or {}) do
    if type(code) ~= "string" then check.fail("a key of routes.errors", "an error code (a string)", code) end
    if status ~= false and not util.is_integer(status, 400, 599) then
      check.fail("routes.errors." .. code, "a status from 400 to 599, or false", status)
    end
  end
  return util.merge(util.merge({}, DEFAULTS), given)
end

--- Creates an `invalid_input` error.
---@param message string
---@param field? string
---@return dozor.Error
function M.invalid_input(message, field)
  return setmetatable({ code = "invalid_input", message = message, field = field }, error_meta)
end

--- Returns the name of a parameter, or of a field of the body, that `dozor.address` rejects as an id.
local function invalid_id_in(request)
  local is_object = type(request.json) == "table" and request.json[1] == nil
  for _, values in ipairs { request.params, request.query, is_object and request.json or nil } do
    for _, name in ipairs(util.sorted_keys(values)) do
      local value = values[name]
      if type(value) == "string" and (value == "" or #value > 255 or value:find "%z") then return name end
    end
  end
end

--- Converts a `bad_argument` error to `invalid_input` if the argument normally comes from the client. An id
--- that is not even a string is a bug in the route, such as a misspelt parameter or a missing schema.
local function blame_client(err, request)
  if err.argument == "options.after" then return M.invalid_input "the cursor is not valid" end
  if err.argument == "options.limit" then
    return M.invalid_input("limit must be " .. err.expected, "limit")
  end
  if err.is_reply and (err.argument == "start" or err.argument == "value") then -- a workflow has refused it
    return M.invalid_input(("the %s must be %s"):format(err.argument, err.expected))
  end
  if err.field then return M.invalid_input(("the value for %s is not valid"):format(err.field), err.field) end
  local is_string = type(err.got) == "string" and (err.got == "a string" or err.got:sub(1, 1) == '"')
  if not is_string then return err end
  if err.argument == "options.id" then return M.invalid_input "the request id must have 1 to 255 bytes" end
  if err.argument ~= "id" then return err end
  local field = invalid_id_in(request)
  return M.invalid_input(("%s must have 1 to 255 bytes, and no NUL byte"):format(field or "an id"), field)
end

--- A message handler for xpcall. Returns a table with the error's fields and its traceback, so that a crash
--- report shows the route's line even after the error has been raised again.
---@return table
function M.with_traceback(err)
  local reason = errors.reason(err, debug.traceback(nil, 2), false)
  return setmetatable(reason, type(err) == "table" and debug.getmetatable(err) or error_meta)
end

local logged_at = {} -- by error code, on this worker

--- Logs a server error, because its response omits the details and no crash is reported.
local function log_failure(err, request, status)
  local now = core.now()
  if now < (logged_at[err.code] or -math.huge) + LOG_EVERY_MS then return end
  logged_at[err.code] = now
  log.warn("a request failed", { route = request.route, status = status, reason = errors.text(err) })
end

local function string_or_nil(value) return type(value) == "string" and value or nil end

--- Returns the status and the body of the response to an error, or nil if the error has no status.
---@param statuses table<string, integer|false>
---@param err any
---@param request dozor.Request
---@return integer? status, table? body
function M.describe(statuses, err, request)
  if type(err) ~= "table" then return nil end
  if err.code == "bad_argument" then err = blame_client(err, request) end
  local has_lost_node = err.code == "call_failed" and err.reason == "noconnection"
  if has_lost_node and statuses.call_failed == nil then
    err = { code = "noconnection", message = err.message }
  end
  local status = statuses[err.code]
  if not status then return nil end
  local body = { code = err.code, message = MESSAGES[err.code] }
  if status >= 500 then
    log_failure(err, request, status)
  elseif not body.message then
    body.message = string_or_nil(err.message)
    body.field = string_or_nil(err.field)
  end
  return status, body
end

return M
