--- state_where.lua - `dozor state ls SUPERVISOR --where CONDITION`, which is a `dozor.query`.

local saved_state = require "dozor.store.saved_state"
local json = require "dozor.json"
local paths = require "dozor.runtime.path"
local query = require "dozor.query"
local serve = require "dozor.control.serve"
local show = require("dozor.runtime.printer").show
local store = require "dozor.store.client"
local text = require "dozor.control.text"

local M = {}

local PAGE, STATE_BYTES = 1000, 100
local OPERATORS = { ["="] = true, ["<"] = true, ["<="] = true, [">"] = true, [">="] = true }

--- Parses a word as a JSON number, boolean or string. Any other unquoted word is a string.
local function value_of(word)
  local is_json, value = pcall(json.decode, word)
  local kind = is_json and type(value)
  if kind == "number" or kind == "boolean" or kind == "string" then return value end
  if not word:find '^"' then return word end
end

---@return dozor.Condition
local function condition_of(word)
  local field, operator, rest = word:match "^([^<>=!~]*)([<>=!~]+)%s*(.*)$"
  field = field and field:gsub("^%s+", ""):gsub("%f[%s]%s+$", "")
  if not OPERATORS[operator] then
    serve.refuse("--where %s: expected a field, one of = < <= > >=, and a value, as in status=held", word)
  end
  if not pcall(saved_state.parse_field, "--where", field) then
    serve.refuse("--where %s: a field consists of letters, digits and _, or is nested, as in a.b", word)
  end

  local value = value_of(rest)
  if not saved_state.is_comparable(value) then
    local expected = "a finite number, true, false, or text of at most 512 bytes with balanced quotes"
    serve.refuse("--where %s: the value must be %s", word, expected)
  end
  return { field, operator, value }
end

--- Parses the values of --where.
---@param words string[]
---@return dozor.Condition[]
function M.conditions(words)
  local conditions = {}
  for i, word in ipairs(words) do
    conditions[i] = condition_of(word)
  end
  return conditions
end

--- Like `dozor.query`, but a mistake in the query is a usage error.
---@param name string
---@param options dozor.QueryOptions
---@return dozor.Row[] rows
---@return string? cursor
function M.read_page(name, options)
  local ok, rows, cursor = pcall(query.query, name, options) ---@type boolean, any, string?
  if ok then return rows, cursor end
  if rows.code == "bad_argument" or rows.code == "supervisor_not_found" then
    serve.refuse("%s", rows.message)
  end
  error(rows, 0)
end

local function print_rows(client, path, rows, is_first)
  local lines = { is_first and { "path", "version", "state" } or nil }
  for _, row in ipairs(rows) do
    local child = paths.join(path, row.id)
    if client.options.json then
      client.json { path = child, version = row.version, state = row.state }
    else
      lines[#lines + 1] = { child, row.version, text.line(show(row.state, ""), STATE_BYTES) }
    end
  end
  if not client.options.json then client.out(text.columns(lines)) end
end

---@param client dozor.control.Client
---@param path? string
function M.list(client, path)
  if not path or path:find "/" then
    return serve.refuse "--where requires a root supervisor, as in: dozor state ls orders --where status=held"
  end

  local options, count = { where = M.conditions(client.options.where), limit = PAGE }, 0
  local has_more = store.may_exist()
  while has_more do
    local rows, cursor = M.read_page(paths.unescape(path), options)
    if #rows > 0 then print_rows(client, path, rows, count == 0) end
    count = count + #rows
    options.after = cursor
    has_more = cursor ~= nil
  end

  if count == 0 and not client.options.json then client.out "no saved state matches\n" end
end

return M
