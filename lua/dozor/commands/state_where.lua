--- state_where.lua - `dozor state ls SUPERVISOR --where CONDITION`, which is a `dozor.query`.

local conditions = require "dozor.commands.conditions"
local paths = require "dozor.runtime.path"
local query = require "dozor.query"
local serve = require "dozor.control.serve"
local show = require("dozor.runtime.printer").show
local store = require "dozor.store.client"
local text = require "dozor.control.text"

local M = {}

local PAGE, STATE_BYTES = 1000, 100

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

  local options, count = { where = conditions.of_option(client), limit = PAGE }, 0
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
