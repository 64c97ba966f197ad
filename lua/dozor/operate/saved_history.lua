--- saved_history.lua - `dozor history CHILD`: prints the history of an entity or a workflow.

local store = require "dozor.store.client"
local excerpt = require "dozor.runtime.excerpt"
local history_pages = require "dozor.store.history_pages"
local nodes = require "dozor.operate.nodes"
local serve = require "dozor.operate.serve"
local show = require("dozor.operate.call").show
local since = require("dozor.operate.history").since
local state = require "dozor.operate.state"
local text = require "dozor.operate.text"
local util = require "dozor.runtime.util"

local M = {}

local PAGE_ROWS = 200
local SHOWN_BYTES = 100 -- of one value
local WORKFLOW_VALUES = { "input", "value", "result", "error" }

--- Only the rows of history_rows.lua have `changes`.
local function is_of_workflow(row) return row.changes == nil end

--- A workflow's rows are complete in the store, so its credentials are removed here. The name of a step or a
--- signal counts as the name of its value.
local function without_secrets(row)
  if not is_of_workflow(row) then return row end
  local copy = excerpt.of(nil, row, math.huge)
  copy.value = excerpt.of(row.name, row.value, math.huge)
  copy.result = excerpt.of(row.name, row.result, math.huge)
  return copy
end

--- Runs on the node that has the record.
---@param args { path: string, since: number?, after: integer? }
---@return { rows: dozor.HistoryRow[], after: integer? }
function M.page(args)
  local function read(...)
    local page, err = store.inspect("read_history", args.path, ...)
    return page or error(err, 0)
  end
  local rows, after = history_pages.read(read, { since = args.since, after = args.after, limit = PAGE_ROWS })
  for i, row in ipairs(rows) do
    rows[i] = without_secrets(row)
  end
  return { rows = rows, after = after }
end

local function brief(value) return text.line(show(value, ""), SHOWN_BYTES) end

--- Returns the parts of the line for a workflow's row.
local function workflow_parts(row)
  local parts = { row.name and ("%s %s"):format(row.type, text.line(row.name)) or row.type, row.status }
  for _, field in ipairs(WORKFLOW_VALUES) do
    if row[field] ~= nil then table.insert(parts, field .. " " .. brief(row[field])) end
  end
  return parts
end

local function cause_text(row)
  local words = {}
  if row.type ~= "call" or not row.operation then table.insert(words, row.type) end
  if row.alarm and row.alarm ~= row.operation then table.insert(words, text.line(row.alarm) .. ":") end
  if row.operation then table.insert(words, text.line(row.operation)) end
  if row.argument ~= nil then table.insert(words, brief(row.argument)) end
  return table.concat(words, " ")
end

local function entity_parts(row)
  local parts, changes = { cause_text(row) }, {}
  for i, name in ipairs(util.sorted_keys(row.changes)) do
    local change = row.changes[name]
    changes[i] = ("%s %s -> %s"):format(text.line(name), brief(change.old), brief(change.new))
  end
  if changes[1] then table.insert(parts, table.concat(changes, ", ")) end
  if row.is_cut then table.insert(parts, "(cut)") end
  if row.sender then table.insert(parts, "from " .. text.line(row.sender)) end
  return parts
end

local function print_row(client, row)
  if client.options.json then return client.json(row) end
  local parts = is_of_workflow(row) and workflow_parts(row) or entity_parts(row)
  client.out("%s  %s\n", text.clock(row.at), table.concat(parts, "   "))
end

---@param client dozor.operate.Client
function M.history(client)
  local args = { since = client.options.since and since(client) }
  local record = state.find_record(client, client.words[1])
  args.path = record.path
  local count = 0
  repeat
    local page = nodes.query_one("history_page", args, record.node)
    for _, row in ipairs(page.rows) do
      print_row(client, row)
    end
    count = count + #page.rows
    args.after = page.after
  until not args.after
  if count > 0 or client.options.json then return end
  if args.since then
    return client.out("%s has no history since %s\n", record.path, text.clock(args.since))
  end
  serve.refuse("%s has no history; an entity keeps one if it has the option history", record.path)
end

return M
