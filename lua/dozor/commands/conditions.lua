--- conditions.lua - parses the conditions that an operator types, after --where or in the dashboard's search:
--- `status=held seats>2`, or `where owner = 'Ann Lee' and balance > 5800`.

local json = require "dozor.json"
local saved_state = require "dozor.store.saved_state"
local serve = require "dozor.control.serve"
local util = require "dozor.runtime.util"

local M = {}

local OPERATORS = util.set_of { "=", "<", "<=", ">", ">=" }
local NEXT_CONDITION = "%f[%s]%s+[%w_.-]+%s*[!~]?[<>=]"

local function trimmed(text) return text:match "^%s*(.*%S)" or "" end

--- Splits a line before each field that an operator follows, except inside a quoted value. So a value may
--- have spaces without quotes. A blank line is one condition, which is invalid.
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

--- Parses a JSON number, boolean or string, or a string in single quotes. Other unquoted text is a string.
local function value_of(text)
  local is_json, value = pcall(json.decode, text)
  local kind = is_json and type(value)
  if kind == "number" or kind == "boolean" or kind == "string" then return value end
  if not text:find "^['\"]" then return text end
  return text:match "^'([^']*)'$"
end

--- Returns the condition, or nil and what is wrong with it.
---@return dozor.Condition?, string?
local function condition_of(text)
  local field, operator, rest = text:match "^([^<>=!~]*)([<>=!~]+)%s*(.*)$"
  if not OPERATORS[operator] or trimmed(field):lower() == "and" then
    return nil, "expected a field, one of = < <= > >=, and a value, as in status=held"
  end
  if not pcall(saved_state.parse_field, "field", trimmed(field)) then
    return nil, "a field consists of letters, digits and _, or is nested, as in a.b"
  end

  if rest == "" and operator ~= "=" then return nil, "a value must follow " .. operator end
  if rest:find "^%-?%d+,%d[%d,.]*$" then
    return nil, "write a number without commas, as in 5800 or 5.8, or quote the value if it is text"
  end

  local value = value_of(rest)
  if not saved_state.is_comparable(value) then
    return nil,
      "the value must be a finite number, true, false, or text of at most 512 bytes with balanced quotes"
  end
  return { trimmed(field), operator, value }
end

--- Returns the conditions in a line, and the text of each. Raises a usage error that quotes a wrong one.
---@param line string
---@param prefix string precedes the quoted condition in an error
---@return dozor.Condition[]
---@return string[] texts
function M.parse(line, prefix)
  local conditions, texts = {}, split(line)
  for i, text in ipairs(texts) do
    if texts[i + 1] and text:lower():find "%sor$" then
      serve.refuse('%s%s: "or" is not supported, because all conditions must match', prefix, trimmed(line))
    end

    local condition, problem = condition_of(text)
    conditions[i] = condition or serve.refuse("%s%s: %s", prefix, text, problem)
  end
  return conditions, texts
end

--- Returns the conditions in all values of --where.
---@param values string[]
---@return dozor.Condition[]
function M.of_option(values)
  local conditions = {}
  for _, line in ipairs(values) do
    util.append(conditions, (M.parse(line, "--where ")))
  end
  return conditions
end

return M
