--- conditions.lua - parses the conditions that an operator types. Each value of --where is one condition. The
--- dashboard's search takes several conditions in one line, such as
--- `where owner = 'Ann Lee' and balance > 5800`.

local json = require "dozor.json"
local durable_options = require "dozor.store.durable_options"
local saved_state = require "dozor.store.saved_state"
local serve = require "dozor.control.serve"
local util = require "dozor.runtime.util"

local M = {}

local OPERATORS = util.set_of { "=", "<", "<=", ">", ">=" }
local NEXT_CONDITION = "%f[%s]%s+[%w_.-]+%s*[!~]?[<>=]"
local EXPECTED = "expected a field, one of = < <= > >=, and a value, as in status=held"
local TAKEN_AS_TEXT = "dozor: --where compares %s with the text `%s`; give each condition its own --where, "
  .. "write a number without commas, and put text in double quotes\n"

local function trimmed(text) return text:match "^%s*(.*%S)" or "" end

--- Splits a line into conditions. A new condition begins at each field name that is followed by an operator,
--- except inside a quoted value. A space alone does not end a condition, so an unquoted value may contain
--- spaces. For a blank line, the result is a single invalid condition.
---@return string[]
local function split(line)
  local texts, at = {}, line:lower():match "^%s*where%s+()[%a_]" or 1
  local without_escapes = line:gsub('\\[\\"]', "__")
  repeat
    local value_at = line:match("^[^<>=]*[<>=]+()", at) or #line + 1
    local after_quotes = without_escapes:match('^%s*%b""()', value_at) or line:match("^%s*%b''()", value_at)
    local stop = line:find(NEXT_CONDITION, after_quotes or value_at)

    local text = line:sub(at, stop and stop - 1)
    if stop then text = text:gsub("%s[Aa][Nn][Dd]$", ""):gsub(",$", "") end
    table.insert(texts, trimmed(text))
    at = stop
  until not at
  return texts
end

--- Decodes `text` if it is a JSON number, boolean or string. Any other text is returned unchanged, unless it
--- begins with a double quote, in which case the result is nil.
local function value_of(text)
  local is_json, value = pcall(json.decode, text)
  local kind = is_json and type(value)
  if kind == "number" or kind == "boolean" or kind == "string" then return value end
  if not text:find '^"' then return text end
end

--- Parses one condition. If the text is invalid, returns nil and a message that says why.
---@return dozor.Condition?, string?
local function condition_of(text)
  local field, operator, rest = text:match "^([^<>=!~]*)([<>=!~]+)%s*(.*)$"
  if not OPERATORS[operator] then return nil, EXPECTED end
  if not pcall(durable_options.parse_field, "field", trimmed(field)) then
    return nil, "a field consists of letters, digits and _, or is nested, as in a.b"
  end

  local value = value_of(rest)
  if not saved_state.is_comparable(value) then
    return nil,
      "the value must be a finite number, true, false, or text of at most 512 bytes with balanced quotes"
  end
  return { trimmed(field), operator, value }
end

--- Converts one condition from the syntax of the dashboard's search to the syntax of --where. The search
--- accepts single quotes around a value, but --where accepts only double quotes. Returns nil and a message
--- for a likely mistake, such as the number `5,800`, which --where would silently treat as a string.
---@return string?, string?
local function option_of(text, is_first, is_last)
  local head, rest = text:match "^([^<>=]*[<>=]+%s*)(.*)$"
  if not head or not is_first and head:lower():find "^and%s*[<>=]" then return nil, EXPECTED end

  if not is_last and rest:lower():find "%sor$" then
    return nil, '"or" is not supported, because all conditions must match'
  end
  if rest == "" and head:find "[<>]" then return nil, "a value must follow " .. head:match "[<>=]+" end
  if rest:find "^%-?%d+,%d[%d,.]*$" then
    return nil, "write a number without commas, as in 5800 or 5.8, or quote the value if it is text"
  end
  if not rest:find "^'" then return text end

  local quoted = rest:match "^'([^']*)'$"
  if not quoted then return nil, "the value must have balanced quotes" end
  return ('%s"%s"'):format(head, (quoted:gsub('[\\"]', "\\%0")))
end

--- Parses a line of the dashboard's search. Returns its conditions, and the same conditions written as values
--- of --where. If a condition is invalid, raises a usage error that quotes that condition.
---@param line string
---@return dozor.Condition[]
---@return string[] options
function M.of_search(line)
  local conditions, options, texts = {}, {}, split(line)
  for i, text in ipairs(texts) do
    local option, problem = option_of(text, i == 1, i == #texts)
    if option then
      options[i], conditions[i], problem = option, condition_of(option)
    end
    if problem then serve.refuse("%s: %s", text, problem) end
  end
  return conditions, options
end

--- Parses the values of --where. Each value is exactly one condition. All the text after the first operator
--- is the operand, even if it looks like another condition, because a script that runs the command may pass
--- arbitrary text as the operand. Prints a warning if the dashboard's search would parse the same text
--- differently.
---@param client dozor.control.Client
---@return dozor.Condition[]
function M.of_option(client)
  local conditions = {}
  for i, text in ipairs(client.options.where or {}) do
    local condition, problem = condition_of(text)
    conditions[i] = condition or serve.refuse("--where %s: %s", text, problem)

    local field, _, value = unpack(conditions[i])
    local is_valid, searched = pcall(M.of_search, text)
    if not is_valid or searched[1][3] ~= value then client.err(TAKEN_AS_TEXT, field, value) end
  end
  return conditions
end

return M
