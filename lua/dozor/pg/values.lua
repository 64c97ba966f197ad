--- values.lua - converts between Lua values and PostgreSQL's text format. behaviors/postgres.lua documents
--- the conversions.

local core = require "dozor.core"
local check = require "dozor.check"
local json = require "dozor.json"

local M = {}

local MAX_DIMENSIONS = 6 -- PostgreSQL's limit

---@class dozor.pg.Type
---@field decode? fun(text: string): any if absent, the value stays a string
---@field element? dozor.pg.Type for an array
---@field delimiter? string for an array

-- ------------------------------------------------------------------------------------------------ results --

--- Converts the text to a number if a double can represent all of its digits. Otherwise returns the text.
local function exact_number(text)
  local value = tonumber(text) --[[@as number]]
  if not text:find(".", 1, true) then return math.abs(value) < 2 ^ 53 and value or text end
  -- A double preserves any decimal number with up to 15 significant digits.
  return #text:gsub("%f[0]0+$", ""):gsub("%D", ""):gsub("^0+", "") <= 15 and value or text
end

--- The position of the quote that closes the string that opens at `at`. A backslash escapes one character.
local function closing_quote(text, at)
  at = text:find('["\\]', at + 1)
  while text:sub(at, at) == "\\" do
    at = text:find('["\\]', at + 2)
  end
  return at
end

--- Decodes a JSON value. The server allows deeper nesting than dozor.json does, so such a value stays a
--- string.
local function decode_json(text)
  local ok, result = pcall(core.json_decode_trusted, text)
  if ok then return result end

  local code = type(result) == "table" and result.code
  if code == "bad_argument" then return text end
  -- `overloaded` would tell the caller that the statement has not been executed.
  error(code == "overloaded" and core.make_error("too_large", result.message) or result, 0)
end

local NUMBER, EXACT, JSON = { decode = tonumber }, { decode = exact_number }, { decode = decode_json }

--- The type of values that stay strings.
M.TEXT = {}

--- The types that need no lookup, by their OID in pg_type.
---@type table<integer, dozor.pg.Type>
M.TYPES = {
  [16] = { decode = function(text) return text == "t" end },
  [17] = { decode = function(text) return core.hex_decode(text:sub(3)) or text end },
  [20] = EXACT,
  [21] = NUMBER,
  [23] = NUMBER,
  [25] = M.TEXT,
  [26] = NUMBER,
  [114] = JSON,
  [700] = NUMBER,
  [701] = NUMBER,
  [1700] = EXACT,
  [3802] = JSON,
}

--- Reads the element or inner array at `at`. Returns its value and the position after it. The format is in
--- the PostgreSQL manual, "Array Input and Output Syntax".
local function read_element(array, text, at)
  local first = text:sub(at, at)
  local value
  if first == "{" then
    local list = json.list()
    if text:sub(at + 1, at + 1) == "}" then return list, at + 2 end
    repeat
      list[#list + 1], at = read_element(array, text, at + 1)
    until text:sub(at, at) == "}"
    return list, at + 1
  elseif first == '"' then
    local last = closing_quote(text, at)
    value = text:sub(at + 1, last - 1):gsub("\\(.)", "%1")
    at = last + 1
  else
    value = text:match(array.unquoted, at)
    at = at + #value
    if value == "NULL" then return json.null, at end
  end

  if array.element.decode then value = array.element.decode(value) end
  return value, at
end

---@param element dozor.pg.Type
---@param delimiter string pg_type's typdelim
---@return dozor.pg.Type
function M.array_of(element, delimiter)
  local array = { element = element, delimiter = delimiter }
  array.unquoted = "^[^}" .. delimiter:gsub("%p", "%%%0") .. "]+"

  function array.decode(text)
    local start = text:find("{", 1, true) -- skip any bounds, such as [0:2]=
    return (read_element(array, text, start))
  end

  return array
end

-- --------------------------------------------------------------------------------------------- parameters --

--- Encodes a string as a bytea parameter. Without this, the server would interpret backslashes in the string
--- as escapes.
---@param bytes string
---@return string
function M.bytes(bytes)
  if type(bytes) ~= "string" then check.fail("bytes", "a string", bytes) end
  return "\\x" .. core.hex_encode(bytes)
end

local function scalar_text(argument, value)
  local kind = type(value)
  if value == nil or kind == "userdata" and value == json.null then return nil end
  if kind == "number" then return core.format_number(value) end
  if kind == "boolean" then return tostring(value) end
  if kind == "table" then return json.encode(value) end
  if kind == "cdata" then return (tostring(value):gsub("U?LL$", "")) end

  if kind ~= "string" or value:find("\0", 1, true) then
    check.fail(argument, "a value with no NUL bytes (use postgres.bytes for bytea)", value)
  end
  return value
end

local function array_text(argument, list, array, dimension)
  if dimension > MAX_DIMENSIONS then check.fail(argument, "an array of at most 6 dimensions", list) end

  local items = {}
  for _ in pairs(list) do
    local position = #items + 1
    local value = list[position]
    if value == nil then
      check.fail(argument, "a list without gaps or named keys (use dozor.json.null for NULL)", list)
    elseif type(value) == "table" and array.element ~= JSON then
      items[position] = array_text(argument, value, array, dimension + 1)
    else
      local text = scalar_text(argument, value)
      items[position] = text and '"' .. text:gsub('["\\]', "\\%0") .. '"' or "NULL"
    end
  end

  return "{" .. table.concat(items, array.delimiter) .. "}"
end

--- True if the value is a list. A list is encoded as an array or as JSON, depending on the type that the
--- statement expects.
---@param value any
function M.is_list(value)
  if type(value) ~= "table" then return false end
  return next(value) == nil or table.maxn(value) > 0
end

--- The text of a parameter, or nil for NULL. Raises `bad_argument`.
---@param position integer
---@param value any
---@param expected? dozor.pg.Type the parameter's type in the statement; needed only for a list
---@return string?
function M.encode(position, value, expected)
  local argument = "parameter $" .. position
  if expected and expected.element then return array_text(argument, value, expected, 1) end
  return scalar_text(argument, value)
end

return M
