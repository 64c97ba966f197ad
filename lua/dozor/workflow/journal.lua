--- journal.lua - the rows of a workflow's current run, in the form that a replay needs. The same function
--- adds a row that has been read from the history and one that a turn has just appended.

local history = require "dozor.durable.history"
local util = require "dozor.runtime.util"

local M = {}

--- A row of the history. docs/look-up/workflow-rules.md lists the fields of each type.
---@class dozor.workflow.Row
---@field type "start"|"signal"|"step"|"item"|"cancel"|"pause"|"resume"|"retry"|"end"
---@field [string] any

---@class dozor.workflow.Journal
---@field start? dozor.workflow.Row
---@field steps dozor.workflow.Row[] the steps that have ended
---@field by_name table<string, integer[]> the indexes in `steps` that match each name
---@field signals table<integer, dozor.workflow.Row> by number
---@field waiting dozor.workflow.Row[] the signals that no wait has taken, oldest first
---@field items table<integer, dozor.workflow.Row> the items of the current step that have ended, by index
---@field items_of table<integer, table<integer, dozor.workflow.Row>> the same for each of `steps`
local Journal = {}
Journal.__index = Journal

---@return dozor.workflow.Journal
function M.new()
  return setmetatable(
    { steps = {}, by_name = {}, signals = {}, waiting = {}, items = {}, items_of = {} },
    Journal
  )
end

local add = {}

function add.start(journal, row) journal.start = row end

function add.signal(journal, row)
  journal.signals[row.number] = row
  table.insert(journal.waiting, row)
end

function add.item(journal, row) journal.items[row.index] = row end

local function remove_waiting(journal, number)
  for i, signal in ipairs(journal.waiting) do
    if signal.number == number then return table.remove(journal.waiting, i) end
  end
end

function add.step(journal, row)
  local index = #journal.steps + 1
  journal.steps[index] = row
  for _, name in ipairs(row.names or { row.name }) do
    journal.by_name[name] = journal.by_name[name] or {}
    table.insert(journal.by_name[name], index)
  end

  if row.signal then remove_waiting(journal, row.signal) end
  if not row.items then return end
  journal.items_of[index] = journal.items
  journal.items = {}
end

--- Takes back the last step, except for its items that have succeeded.
function add.retry(journal, row)
  if not row.name then return end

  for index, item in pairs(journal.items_of[#journal.steps] or {}) do
    if item.status == "done" then journal.items[index] = item end
  end

  journal.items_of[#journal.steps] = nil
  table.remove(journal.steps)
  table.remove(journal.by_name[row.name])
end

---@param row dozor.workflow.Row
function Journal:add(row)
  if add[row.type] then add[row.type](self, row) end
end

--- True if a finished step has run a list of children, and some but not all of those children have succeeded.
---@param step? dozor.workflow.Row|dozor.inspect.Step
---@return boolean
function M.is_partial_batch(step)
  local items = step and step.kind == "children" and step.items
  return items and items.done > 0 and items.done < items.total or false
end

--- Returns the run's last step if that step is called `name` and `is_partial_batch` is true for it. A retry
--- from that step keeps the results of the children that have succeeded. Keeping them is safe only for the
--- last step, because a later step could have undone the children's work.
---@param name string
---@return dozor.workflow.Row?
function Journal:partial_batch(name)
  local last = self.steps[#self.steps]
  if M.is_partial_batch(last) and last.name == name then return last end
end

--- Finds the last step with this name, and returns the rows that a replay needs for all earlier steps. If
--- `partial_batch` returns the named step, the rows of that step's successful children are included too. The
--- rows are shallow copies, for use in another run. Returns nil if no step has this name.
---@param name string
---@return dozor.workflow.Row[]?
function Journal:rows_before(name)
  local indexes, rows = self.by_name[name] or {}, {}
  if not indexes[1] then return nil end
  local function add_copy(row) table.insert(rows, util.merge({ is_carried_over = true }, row)) end

  for index = 1, indexes[#indexes] - 1 do
    local step, items = self.steps[index], self.items_of[index] or {}
    if step.signal then add_copy(self.signals[step.signal]) end
    for _, item in ipairs(util.sorted_keys(items)) do
      add_copy(items[item])
    end
    add_copy(step)
  end

  local items = self:partial_batch(name) and self.items_of[#self.steps] or {}
  for _, index in ipairs(util.sorted_keys(items)) do
    if items[index].status == "done" then add_copy(items[index]) end
  end
  return rows
end

--- Finds the last step with this name, and returns the signals that were taken by that step and all later
--- steps, in the order of the steps.
---@param name string of a step that exists
---@return dozor.workflow.Row[]
function Journal:signals_from(name)
  local indexes, signals = self.by_name[name], {}
  for index = indexes[#indexes], #self.steps do
    local number = self.steps[index].signal
    if number then table.insert(signals, self.signals[number]) end
  end
  return signals
end

--- Returns the rows that the record counts for its run, or nil if the history lacks some of them. Waits for
--- the store.
---@param key string
---@param run dozor.workflow.Run
---@param unsaved dozor.workflow.Row[] the last of those rows, which the store does not have yet
---@return dozor.workflow.Row[]?
function M.read_rows(key, run, unsaved)
  local rows, count = {}, run.rows - #unsaved
  while #rows < count do
    local page = history.read(key, run.first_seq + #rows - 1)
    if not page[1] then return nil end

    for i = 1, math.min(#page, count - #rows) do
      if page[i].seq ~= run.first_seq + #rows then return nil end
      rows[#rows + 1] = page[i].row
    end
  end

  return table.move(unsaved, 1, #unsaved, #rows + 1, rows)
end

---@param rows dozor.workflow.Row[]
---@return dozor.workflow.Journal
function M.of(rows)
  local journal = M.new()
  for _, row in ipairs(rows) do
    journal:add(row)
  end
  return journal
end

return M
