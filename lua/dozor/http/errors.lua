--- errors.lua - decides which errors of an HTTP route become responses, and what the client may learn from
--- them. Any other error crashes the connection's process.

local core = require "dozor.core"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"
local log = require "dozor.log"
local paths = require "dozor.runtime.path"
local util = require "dozor.runtime.util"

local M = {}

local DEFAULTS = {
  invalid_input = 400,
  unauthenticated = 401,
  unauthorized = 403,
  not_found = 404,
  not_started = 404,
  already_finished = 409,
  not_cancellable = 409,
  too_many_signals = 429,
  too_large = 413,
  id_conflict = 422,
  overloaded = 503,
  noconnection = 503,
  no_available_node = 503,
  store_unavailable = 503,
  timeout = 504,
}
local LOG_EVERY_MS = 10000
local INVALID_ID = "%s must have 1 to 255 bytes, and no NUL byte"

--- These replace dozor's own messages, which name pids, nodes and records.
local MESSAGES = {
  id_conflict = "the request id was already used for a different request",
  no_available_node = "no server can take the request; try again later",
  noconnection = "a server was lost, and the request may or may not have taken effect",
  overloaded = "the service is overloaded; try again later",
  store_unavailable = "the database is unavailable; try again later",
  timeout = "the request timed out, and may still take effect",
  too_large = "the request is too large",
}

--- Returns a `too_large` error whose message is `text`. The client sees this message, which should name the
--- limit that the request has exceeded.
---@param text string
---@return table
function M.too_large(text) return { code = "too_large", message = text, message_for_client = text } end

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
  return setmetatable({ code = "invalid_input", message = message, field = field }, errors.META)
end

--- Returns the path of a string within the value that is not a valid id, and that `err` describes.
local function find_invalid_id(value, err)
  if type(value) == "string" then
    if paths.is_id(value) then return nil end
    local _, own_err = pcall(check.fail, "id", "", value) ---@type boolean, any
    return own_err.got == err.got and "" or nil
  end

  if type(value) ~= "table" then return end
  for _, key in ipairs(util.sorted_keys(value)) do
    local rest = find_invalid_id(value[key], err)
    -- The path is for a JSON client, so its indexes begin at 0.
    if rest then return (type(key) == "number" and ("[%d]"):format(key - 1) or "." .. key) .. rest end
  end
end

--- Returns an `invalid_input` error if the id that `dozor.address` has rejected is part of the request.
local function blame_id(err, request)
  for _, values in ipairs { request.params, request.query, request.json } do
    local found = find_invalid_id(values, err)
    if found then
      local field = found ~= "" and found:gsub("^%.", "") or nil
      return M.invalid_input(INVALID_ID:format(field or "the request body"), field)
    end
  end
end

--- An entity whose schema lacks the format "entity-id" crashes on an invalid id, which discards its changes.
local function is_crash_on_id(err)
  local reason = err.code == "call_failed" and err.reason
  return type(reason) == "table" and reason.code == "bad_argument" and reason.argument == "id"
end

--- Converts a `bad_argument` error to `invalid_input` if the argument normally comes from the client. An id
--- that is not even a string is a bug in the route, such as a misspelt parameter or a missing schema.
local function blame_client(err, request)
  if err.argument == "options.after" then return M.invalid_input "the cursor is not valid" end
  if err.argument == "options.limit" then
    return M.invalid_input("limit must be " .. err.expected, "limit")
  end
  if err.field then return M.invalid_input(("the value for %s is not valid"):format(err.field), err.field) end

  local is_string = type(err.got) == "string" and (err.got == "a string" or err.got:sub(1, 1) == '"')
  if not is_string then return err end
  if err.argument == "options.id" then return M.invalid_input "the request id must have 1 to 255 bytes" end
  if err.argument ~= "id" then return err end
  return blame_id(err, request) or M.invalid_input(INVALID_ID:format "an id")
end

--- A message handler for xpcall. Returns a table with the error's fields and its traceback, so that a crash
--- report shows the route's line even after the error has been raised again.
---@return table
function M.with_traceback(err)
  local reason = errors.reason(err, debug.traceback(nil, 2), false)
  return setmetatable(reason, type(err) == "table" and debug.getmetatable(err) or errors.META)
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
  if is_crash_on_id(err) then err = blame_id(err.reason, request) or err end
  local has_lost_node = err.code == "call_failed" and err.reason == "noconnection"
  if has_lost_node and statuses.call_failed == nil then
    err = { code = "noconnection", message = err.message }
  end
  -- If the call has failed because no node had room for the called child, report the lack of room.
  if errors.unplaced_weight(err.cause) then err = err.cause end

  local status = statuses[err.code]
  if not status then return nil end

  local body = { code = err.code, message = string_or_nil(err.message_for_client) or MESSAGES[err.code] }
  if status >= 500 then
    log_failure(err, request, status)
  elseif not body.message then
    body.message = string_or_nil(err.message)
    body.field = string_or_nil(err.field)
  end
  return status, body
end

return M
