--- multipart.lua - splits a multipart/form-data body (RFC 7578) into its parts while the body is arriving.

local M = {}

local MAX_HEAD_BYTES = 16384 -- for the headers of one part, and for the text before the first part
local MAX_BOUNDARY_BYTES = 70 -- RFC 2046, section 5.1.1
local BARE_LF = "has lines that end with LF, but they must end with CRLF"
local IS_ENCODING = { base64 = true, ["quoted-printable"] = true }

--- The headers of a part, as the client has sent them.
---@class dozor.http.Part
---@field field string the name of the form's field
---@field name? string the file's name; nil for a text field
---@field content_type? string

local function refuse(problem) error({ code = "invalid_input", message = "the form " .. problem }, 0) end

-- ------------------------------------------------------------------------------------------------ headers --

--- True if another parameter, or nothing more, follows the semicolon at this position.
local function is_between_parameters(value, at)
  local from = value:match("^;[ \t]*[%w*-]+=()", at)
  if not from then return value:find("^[; \t]*$", at) end
  return value:find('^"', from) or value:find('^[^";]*;', from)
end

--- Returns the positions of the quote that ends a quoted value, and of the semicolon after it. Browsers write
--- a quote as %22 and leave a backslash as it is, whereas some libraries write a quote as \". A quote after a
--- backslash therefore ends a value only if the parameter ends there too.
local function find_closing_quote(value, from)
  local quote, stop = value:find('"[ \t]*;', from)
  if not quote then refuse "has a header with an unclosed quote" end

  local is_escaped = value:sub(quote - 1, quote - 1) == "\\" and not is_between_parameters(value, stop)
  if is_escaped then return find_closing_quote(value, stop) end
  return quote, stop
end

--- Returns the parameters of a header's value, by lower-case name.
---@param value string
---@return table<string, string>
local function parameters_of(value)
  value = value .. ";"
  local parameters, at = {}, value:find(";", 1, true)
  while at and at < #value do
    local name, from = value:match("^;[ \t]*([%w*-]+)=()", at)
    if name and value:sub(from, from) == '"' then
      local quote, stop = find_closing_quote(value, from + 1)
      parameters[name:lower()] = value:sub(from + 1, quote - 1):gsub('\\"', '"'):gsub("%%22", '"')
      at = stop
    else
      if name then parameters[name:lower()] = value:match("^[^; \t]*", from) end
      at = value:find(";", at + 1, true)
    end
  end
  return parameters
end

--- Returns the boundary of a form, or nil for any other type. Raises `invalid_input` if a form has none.
---@param content_type? string
---@return string?
function M.boundary_of(content_type)
  if not content_type or content_type:match("^[^; \t]*"):lower() ~= "multipart/form-data" then return nil end

  local boundary = parameters_of(content_type).boundary or ""
  if #boundary < 1 or #boundary > MAX_BOUNDARY_BYTES then
    refuse "has no valid boundary in its Content-Type"
  end
  return boundary
end

local function byte_of(hex) return string.char(tonumber(hex, 16)) end

--- Some libraries send a name that is not ASCII as `filename*` (RFC 8187).
local function file_name_of(parameters)
  local encoded = (parameters["filename*"] or ""):match "^[Uu][Tt][Ff]%-8'[^']*'(.*)$"
  return encoded and encoded:gsub("%%(%x%x)", byte_of) or parameters.filename
end

---@param head string the rest of the boundary's line, and the headers, each after a CRLF
---@return dozor.http.Part
local function part_of(head)
  if not (head .. "\r\n"):find "^[ \t]*\r\n" then refuse "contains its boundary" end

  local headers = {}
  for name, value in head:gmatch "\r\n([%w-]+):[ \t]*([^\r]*)" do
    headers[name:lower()] = value
  end
  if IS_ENCODING[(headers["content-transfer-encoding"] or ""):lower()] then
    refuse "has a part with a Content-Transfer-Encoding; send its bytes as they are"
  end

  local parameters = parameters_of(headers["content-disposition"] or "")
  if not parameters.name then refuse "has a part without a name" end

  -- The obsolete RFC 2388 put all the files of one field into a single part of the type multipart/mixed. Such
  -- a part is refused, because it would otherwise be treated as a text field.
  local name, content_type = file_name_of(parameters), headers["content-type"]
  if not name and (content_type or ""):lower():find "^multipart/mixed" then
    refuse "has several files in one part; send each as a part of its own"
  end
  return { field = parameters.name, name = name, content_type = content_type }
end

-- --------------------------------------------------------------------------------------------------- body --

---@class dozor.http.FormInput
---@field read fun(): string?
---@field text string the latest piece, after any bytes that were left of the previous one
---@field at integer the first byte of `text` that is not parsed yet

--- Appends the next piece to the unparsed bytes. Usually there are none, and the piece is not copied.
---@param input dozor.http.FormInput
local function read_more(input)
  local rest = input.text:sub(input.at)
  input.text, input.at = rest, 1 -- so that a stalled client does not keep the previous piece in memory

  local piece = input.read() or refuse "ends before its last boundary"
  input.text = rest == "" and piece or rest .. piece
end

--- Finds the longest suffix of `text` that is a prefix of `marker` and starts at or after `at`. Returns the
--- position of that suffix, or `#text + 1` if there is none.
local function find_partial(text, at, marker)
  local first = marker:sub(1, 1)
  local from = text:find(first, math.max(at, #text - #marker + 2), true)
  while from and text:sub(from) ~= marker:sub(1, #text - from + 1) do
    from = text:find(first, from + 1, true)
  end
  return from or #text + 1
end

--- Passes the buffered bytes before the marker to `take`. Returns true if it has also skipped the marker.
---@param input dozor.http.FormInput
local function pass_buffered(input, marker, take)
  local text, at = input.text, input.at
  local found = text:find(marker, at, true)
  local stop = found or find_partial(text, at, marker)

  input.at = found and found + #marker or stop
  if stop > at then take(stop - at == #text and text or text:sub(at, stop - 1)) end
  return found ~= nil
end

local function pass_until(input, marker, take)
  while not pass_buffered(input, marker, take) do
    read_more(input)
  end
end

--- Returns the bytes before the marker, which are `what` in the error if they are too many.
local function read_until(input, marker, what)
  local text = ""
  pass_until(input, marker, function(data)
    if #text + #data > MAX_HEAD_BYTES then refuse("has more than 16 KiB of " .. what) end
    text = text .. data
  end)
  return text
end

--- Skips the text if it comes next, and returns whether it has. The form must have that many bytes left.
local function skip(input, text)
  while #input.text - input.at + 1 < #text do
    read_more(input)
  end

  local is_next = input.text:sub(input.at, input.at + #text - 1) == text
  if is_next then input.at = input.at + #text end
  return is_next
end

--- Skips the preamble and the first boundary. Refuses the form if that boundary does not begin a line,
--- because the first part would otherwise be mistaken for the preamble.
local function skip_preamble(input, boundary)
  local preamble = read_until(input, "--" .. boundary, "text before its first boundary")
  if preamble == "" or preamble:sub(-2) == "\r\n" then return end
  refuse(
    preamble:sub(-1) == "\n" and BARE_LF or "has other bytes, such as a BOM, on its first boundary's line"
  )
end

--- Reads a whole form. Calls `on_part` for each part, and the function that it returns for each piece of that
--- part, which is never empty. Raises `invalid_input` for a malformed form, and any error of the functions.
---@param read fun(): string? returns the body's next bytes, or nil at its end
---@param boundary string
---@param on_part fun(part: dozor.http.Part): fun(data: string)
function M.parse(read, boundary, on_part)
  local input, delimiter = { read = read, text = "", at = 1 }, "\r\n--" .. boundary
  skip_preamble(input, boundary)

  while not skip(input, "--") do
    if skip(input, "\n") then refuse(BARE_LF) end
    local head = read_until(input, "\r\n\r\n", "headers in one part")
    if head:find(delimiter, 1, true) then refuse "has a part without an empty line after its headers" end

    -- If a part has no body, the line break of the empty line is also that of the delimiter.
    local take = on_part(part_of(head))
    if not skip(input, "--" .. boundary) then pass_until(input, delimiter, take) end
  end

  repeat
    local epilogue = read()
  until not epilogue
end

return M
