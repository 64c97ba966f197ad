--- history.lua - `dozor history CHILD`: prints the history of an entity or a workflow.

local nodes = require "dozor.control.nodes"
local records = require "dozor.inspect.records"
local serve = require "dozor.control.serve"
local show = require("dozor.runtime.printer").show
local since = require "dozor.control.since"
local state = require "dozor.commands.state"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"
local workflow_records = require "dozor.inspect.workflow_records"
local workflow_view = require "dozor.inspect.workflow_view"

local M = {}

local SHOWN_BYTES, ERROR_BYTES = 100, 200 -- of one value, and of an error
local TRACE_DIGITS = 8 -- enough for `dozor logs`
local WORKFLOW_VALUES = { "input", "value", "result" }

--- The message for a child whose history has no rows. `%s` stands for the child's path.
M.NO_HISTORY = "%s has no history; an entity keeps one if it has the option history"

local function brief(value) return text.line(show(value, ""), SHOWN_BYTES) end

local function title_of(row)
  if not row.name then return row.type end
  local name = text.line(row.names and table.concat(row.names, " or ") or row.name, SHOWN_BYTES)
  return ("%s %s%s"):format(row.kind or row.type, name, row.index and ("[%d]"):format(row.index) or "")
end

local function outcome_of(row)
  local has_timed_out = row.kind == "wait" and row.status == "done" and not row.signal and row.result == nil
  local words = has_timed_out and "timed out" or row.status
  if row.began_at and row.ended_at then
    words = ("%s after %s"):format(words, text.duration(math.max(row.ended_at - row.began_at, 0)))
  end
  if (row.attempts or 0) > 1 then words = ("%s and %d attempts"):format(words, row.attempts) end
  return words
end

--- Returns the parts of the line for a workflow's row.
---@param label? string replaces the words "value" and "result"
local function workflow_parts(row, label)
  local parts = { title_of(row), outcome_of(row) }
  local function add(...) table.insert(parts, string.format(...)) end

  if row.type == "start" and row.run > 1 then add("run %d", row.run) end
  if row.from then add("from the step %s", text.line(row.from, SHOWN_BYTES)) end
  if row.signals then add("signals: %s", row.signals) end
  if row.to or row.supervisor then add("to %s", row.to or row.supervisor) end
  if row.items then add("%s", workflow_view.items_text(row.items)) end
  for _, field in ipairs(WORKFLOW_VALUES) do
    if row[field] ~= nil then add("%s %s", label or field, brief(row[field])) end
  end

  if row.error ~= nil then add("error: %s", workflow_records.error_text(row.error, ERROR_BYTES)) end
  if row.last_error then
    add("earlier error: %s", workflow_records.error_text(row.last_error, ERROR_BYTES))
  end

  if row.is_carried_over then add "from the previous run" end
  if row.unread_signals then add("%s never taken", text.plural(row.unread_signals, "signal")) end
  if row.cancellation == "requested" then add "a cancellation was never raised" end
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

--- Returns the changed fields of an entity's row, with their values as text.
local function changes_of(row)
  local changes = {}
  for i, name in ipairs(util.sorted_keys(row.changes)) do
    local change = row.changes[name]
    changes[i] = { name = text.line(name), old = brief(change.old), new = brief(change.new) }
  end
  return changes
end

local function entity_parts(row)
  local parts, changes = { cause_text(row) }, {}
  for i, change in ipairs(changes_of(row)) do
    changes[i] = ("%s %s -> %s"):format(change.name, change.old, change.new)
  end
  if changes[1] then table.insert(parts, table.concat(changes, ", ")) end

  if row.is_truncated then table.insert(parts, "(truncated)") end
  if row.sender then table.insert(parts, "from " .. text.line(row.sender)) end
  return parts
end

--- Returns the texts of a row for the dashboard.
---@param row table of an entity's history or a workflow's journal
function M.describe(row)
  local entry = { seq = row.seq, at = row.at, sender = row.sender, trace_id = row.trace_id }
  if records.is_of_workflow(row) then
    entry.notes = workflow_parts(row, row.name and text.line(row.name) .. " =") -- it is redacted by that name
    entry.title = table.remove(entry.notes, 1)
  else
    entry.title = cause_text(row)
    entry.changes = changes_of(row)
    entry.notes = { row.is_truncated and "(truncated)" or nil }
  end
  return entry
end

local function print_row(client, row)
  if client.options.json then return client.json(row) end
  local parts = records.is_of_workflow(row) and workflow_parts(row) or entity_parts(row)
  if row.trace_id then table.insert(parts, "trace " .. text.line(row.trace_id):sub(1, TRACE_DIGITS)) end
  client.out("%s  %s\n", text.clock(row.at), table.concat(parts, "   "))
end

---@param client dozor.control.Client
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

  local has_older = args.since
    and nodes.query_one("history_page", { path = record.path }, record.node).rows[1]
  if has_older then return client.out("%s has no history since %s\n", record.path, text.clock(args.since)) end
  serve.refuse(M.NO_HISTORY, record.path)
end

return M
