--- upload.lua - implements a route's `upload`: takes the body from the connection piece by piece (see
--- core/serve/upload.h), and turns it into `request.files` and `request.form` before the handler runs.

local core = require "dozor.core"
local check = require "dozor.check"
local core_request = require "dozor.runtime.request"
local errors = require "dozor.runtime.errors"
local forms = require "dozor.http.forms"
local http_errors = require "dozor.http.errors"
local json = require "dozor.json"
local log = require "dozor.log"
local multipart = require "dozor.http.multipart"
local project_path = require "dozor.runtime.project_path"
local runtime_settings = require "dozor.runtime.settings"
local spool = require "dozor.http.spool"
local util = require "dozor.runtime.util"

local M = {}

local OPTIONS = { "folder", "max_bytes", "min_free_bytes" }
local DEFAULTS = { max_bytes = 100 * 2 ^ 20, min_free_bytes = 256 * 2 ^ 20 }
local FORM_LIMITS = { parts = 1000, files = 100, text_bytes = 2 ^ 20 }
local MAX_NAME_BYTES = 255
local BYTES_PER_CHECK = 2 ^ 20 -- the free space is checked again after this much of a body

--- One request's upload.
---@class dozor.http.Receipt
---@field options { folder: string, max_bytes: integer, min_free_bytes: integer }
---@field request dozor.Request
---@field folder string an absolute path
---@field spooled dozor.http.SpoolFile[] released when the handler returns
---@field unwritten string[] the latest bytes of the last file in `spooled`

-- ------------------------------------------------------------------------------------------------- limits --

---@param receipt dozor.http.Receipt
local function check_size(receipt, bytes)
  local limit = receipt.options.max_bytes
  if bytes > limit then error(http_errors.too_large(("the upload exceeds %.0f bytes"):format(limit)), 0) end
end

---@param receipt dozor.http.Receipt
local function check_room(receipt, bytes)
  if spool.free_bytes(receipt.folder) - bytes < receipt.options.min_free_bytes then
    errors.raise("no_space", ("an upload would leave less than min_free_bytes in %s"):format(receipt.folder))
  end
end

-- ----------------------------------------------------------------------------------------------- the body --

--- Writes the bytes that have been collected, with one operation.
---@param receipt dozor.http.Receipt
local function flush(receipt)
  local strings = receipt.unwritten
  if not strings[1] then return end

  receipt.unwritten = {}
  spool.append(receipt.spooled[#receipt.spooled], strings)
end

--- Returns the next piece of a body that is still with the connection, which is empty after the last.
---@return string[]
local function read_piece(from)
  local ok, piece = pcall(core_request.call, core.caller_of(from), core_request.READ_BODY)
  if ok then return piece or {} end

  if piece.code ~= "bad_format" and piece.code ~= "noproc" then error(piece, 0) end
  error(http_errors.invalid_input "the request body is incomplete or malformed")
end

--- Returns a function that returns the body's next bytes, or nil at its end, and enforces the limits. All
--- earlier bytes are written before it waits, so they do not pile up in memory.
---@param receipt dozor.http.Receipt
---@return fun(): string?
local function reader_of(receipt, from)
  local request = receipt.request
  local is_unread, piece = request.has_unread_body, { request.body ~= "" and request.body or nil }
  request.body, request.json, request.has_unread_body = "", nil, nil

  local total, checked = 0, 0
  return function()
    if is_unread and not piece[1] then
      flush(receipt)
      piece = read_piece(from)
    end
    local data = table.remove(piece, 1)
    if not data then return nil end

    total = total + #data
    check_size(receipt, total)
    if total - checked >= BYTES_PER_CHECK then
      check_room(receipt, #data)
      checked = total
    end
    return data
  end
end

--- Makes the connection log that a large body has been sent to a route without `upload`.
---@param from dozor.From
function M.note_refusal(from)
  pcall(core_request.call, core.caller_of(from), core_request.READ_BODY, { refuse = true })
end

--- Warns, once for each node, that a connection does not know about the upload routes of a wrapped router.
function M.warn_of_wrapper()
  runtime_settings.fixed("wrapped_uploads", function()
    log.warn(
      "routes with `upload` are wrapped in another function, so a body above max_message_bytes gets status "
        .. "413; make the routes the behaviour's handle_call, and move the wrapper's code into `before`"
    )
    return true
  end)
end

-- -------------------------------------------------------------------------------------------------- files --

--- A name often comes from the client, so a wrong one is the client's error.
local function check_name(name)
  if type(name) == "string" and #name <= MAX_NAME_BYTES and name:find "^[^./%c][^/%c]*$" then return end
  local rule = "a file's name must have 1 to 255 bytes, no slash, no control character and no leading dot"
  error(http_errors.invalid_input(rule))
end

--- Adds a file to the request, and returns a function that appends to it.
---@param receipt dozor.http.Receipt
---@param file table the file's `field`, `name` and `content_type`, which becomes a `dozor.UploadedFile`
---@return fun(data: string)
local function add_file(receipt, file)
  flush(receipt)
  local spooled, folder = spool.create(receipt.folder), receipt.folder
  table.insert(receipt.spooled, spooled)

  local function save(self, name)
    if self ~= file then check.fail("self", "the file; write file:save(name)", self) end
    if spooled.is_released then
      errors.raise("closed", "a file can be saved only until its handler returns")
    end
    check_name(name)
    return spool.save(spooled, folder, name)
  end

  -- The method is not a field, so that the file can be sent as JSON or in a message.
  file.bytes = 0
  table.insert(receipt.request.files, setmetatable(file, { __index = { save = save } }))

  return function(data)
    table.insert(receipt.unwritten, data)
    file.bytes = file.bytes + #data
  end
end

--- Returns false at the body's end. A loop's variable would keep the bytes alive while the client stalls.
local function copy_next(read, append)
  local data = read()
  if data then append(data) end
  return data ~= nil
end

---@param receipt dozor.http.Receipt
local function receive(receipt, from)
  local request = receipt.request
  local length, content_type =
    tonumber(request.headers["content-length"]) or 0, request.headers["content-type"]
  local boundary = multipart.boundary_of(content_type)
  check_size(receipt, length)

  receipt.folder = spool.prepare(receipt.options.folder)
  check_room(receipt, math.max(length, #request.body))

  local read = reader_of(receipt, from)
  request.files, request.form, request.form_lists = json.list(), {}, {}
  if boundary then
    local function on_file(part) return add_file(receipt, part) end
    request.form, request.form_lists = forms.receive(read, boundary, FORM_LIMITS, on_file)
  else
    local append = add_file(receipt, { content_type = content_type })
    repeat
      local has_more = copy_next(read, append)
    until not has_more
  end
  flush(receipt)
end

-- ---------------------------------------------------------------------------------------------- the route --

local function release_all(receipt, ok, ...)
  for _, spooled in ipairs(receipt.spooled) do
    spool.release(spooled)
  end

  if not ok then error((...), 0) end
  return ...
end

local function read_options(argument, given)
  local options = util.merge(util.merge({}, DEFAULTS), check.options(argument, given, OPTIONS))
  check.text(argument .. ".folder", options.folder)
  for name in pairs(DEFAULTS) do
    if not util.is_integer(options[name], 0) then
      check.fail(argument .. "." .. name, "an integer >= 0", options[name])
    end
  end

  options.folder = project_path.resolve(options.folder)
  return options
end

--- Returns a route's handler that receives the body before it calls `handler`. Raises `bad_argument` for
--- invalid options.
---@param argument string the name of the options in errors
---@param given dozor.UploadOptions
---@param handler dozor.RouteHandler
---@return dozor.RouteHandler
function M.receiving(argument, given, handler)
  local options = read_options(argument, given)

  local function run(receipt, state, from)
    receive(receipt, from)
    return handler(receipt.request, state, from)
  end

  return function(request, state, from)
    local receipt = { options = options, request = request, spooled = {}, unwritten = {} }
    return release_all(receipt, xpcall(run, http_errors.with_traceback, receipt, state, from))
  end
end

return M
