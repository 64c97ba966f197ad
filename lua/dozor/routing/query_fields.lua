--- query_fields.lua - detects a query that uses a field which no child saves. This node's code is not enough
--- to decide that, because other fields may be saved by an older version, by a newer version on another node,
--- or by a child that was added at run time. A field is therefore valid if any record has it.

local behaviors = require "dozor.runtime.behaviors"
local location = require "dozor.store.location"
local store = require "dozor.store.client"
local durable_options = require "dozor.store.durable_options"
local saved_state = require "dozor.store.saved_state"
local shared_specs = require "dozor.routing.shared_specs"
local errors = require "dozor.runtime.errors"
local log = require "dozor.log"
local spelling = require "dozor.runtime.spelling"
local util = require "dozor.runtime.util"

local M = {}

--- The most fields that are checked for misspellings. A limit is needed because a client may choose the
--- fields.
local MAX_CHECKED_FIELDS = 1000

--- The fields of dozor.WorkflowStatus.
local STATUS_FIELDS = {
  "status",
  "step",
  "result",
  "error",
  "failures",
  "items",
  "parent",
  "cancellation",
  "began_at",
  "ended_at",
}

M.STATUSES = { "running", "waiting", "paused", "done", "failed", "cancelled" }
local IS_EXACT = util.set_of { "=", "in" }

local is_checked, checked_count = {}, 0

--- Returns the behaviours of the supervisor's durable children. Returns nil if this node does not have the
--- supervisor, or cannot load one of the behaviours.
---@return table[]?
local function durable_behaviors(name)
  local supervisor = shared_specs.get(name)
  if not supervisor then return nil end

  local children, list = { supervisor.template }, {}
  for _, child in pairs(supervisor.children) do
    children[#children + 1] = child
  end

  for _, child in ipairs(children) do
    if child.is_durable ~= false then
      local behavior = shared_specs.behavior_of(child)
      if not behavior then return nil end
      list[#list + 1] = behavior
    end
  end
  return list
end

--- Returns the fields that these behaviours save, or nil if those are unknown.
---@return table<string, true>?
local function declared_fields(list)
  local fields = {}
  for _, behavior in ipairs(list) do
    if type(behavior.durable) ~= "table" then return nil end
    util.merge(fields, util.set_of(behavior.durable))
  end
  return next(fields) and fields
end

local function are_workflows(list)
  for _, behavior in ipairs(list) do
    if not behavior[behaviors.WORKFLOW] then return false end
  end
  return list[1] ~= nil
end

--- Raises `bad_argument` if `name` has the form "workflow.X", and X is not a field of a workflow's status.
--- Used for the queries and the indexes of workflows.
---@param argument string
---@param name any such as "workflow.status"
function M.check_status_field(argument, name)
  local field = type(name) == "string" and name:match "^workflow%.([^.]*)"
  if not field or util.contains(STATUS_FIELDS, field) then return end

  local advice = spelling.hint(field, STATUS_FIELDS)
  if advice == "" then advice = "; the fields are " .. table.concat(STATUS_FIELDS, ", ") end
  local text = ("%s: workflow has no field '%s'%s"):format(argument, field, advice)
  errors.raise("bad_argument", text, { argument = argument })
end

--- Raises `bad_argument` if a condition compares a workflow's status with a word that is not a status.
---@param condition { field: string[], operator: string, values: any[] }
---@param name string the supervisor
function M.check_status_values(condition, name)
  local field = condition.field
  if field[1] ~= "workflow" or field[2] ~= "status" or not IS_EXACT[condition.operator] then return end
  if not are_workflows(durable_behaviors(name) or {}) then return end

  for _, value in ipairs(condition.values) do
    if type(value) == "string" and not util.contains(M.STATUSES, value) then
      local text = "'%s' is not a status of a workflow; the statuses are %s"
      errors.raise("bad_argument", text:format(value:sub(1, 64), table.concat(M.STATUSES, ", ")))
    end
  end
end

--- Returns the state of the record that sorts last by the field `order_by`, or by id without that argument.
--- Records that lack the field sort first, so if the last record lacks it, all records do.
---@param order_by? string[]
---@return boolean is_known false if the store has not answered, or the record is damaged
---@return any state nil if there is no record
local function last_state(query, order_by)
  local last =
    { supervisor = query.supervisor, where = {}, order_by = order_by, descending = true, limit = 1 }
  last.timeout_ms = query.timeout_ms

  if location.shared_file() and not store.may_exist() then return true end -- a query creates no such file
  local has_run, page = pcall(store.query, "query", last)
  if not has_run or not page then return false end
  if not page.rows[1] then return true end

  local is_valid, saved = pcall(saved_state.decode, page.rows[1].value)
  return is_valid, is_valid and saved.fields or nil
end

local function is_in_no_record(query, field)
  local is_known, state = last_state(query, field)
  return is_known and saved_state.field_of(state, field) == nil
end

--- Returns the field of a saved state of which `field` is probably a misspelling.
---@return string?
local function similar_field_in(state, field)
  local depth = 1
  while type(state) == "table" and depth < #field and state[field[depth]] ~= nil do
    state = state[field[depth]]
    depth = depth + 1
  end

  local word, names = field[depth], {}
  if type(state) ~= "table" or state[word] ~= nil then return nil end
  for key in pairs(state) do
    if type(key) == "string" then names[#names + 1] = key end
  end

  local meant = util.first(field, #field)
  meant[depth] = spelling.meant(word, names)
  return meant[depth] and table.concat(meant, ".")
end

--- Logs a warning if no record has the field, and a saved state has a field with a similar name. The names to
--- compare with come from a sample record, because a behaviour never declares its nested fields, and with
--- `durable = true` it declares no fields at all. Each field of each supervisor is checked only once.
local function warn_if_misspelt(field, name, query)
  local text = table.concat(field, ".")
  local key = text .. " " .. name
  if is_checked[key] or checked_count == MAX_CHECKED_FIELDS then return end

  -- `last_state` waits for the store, and another process may check the same field meanwhile.
  local _, state = last_state(query)
  if state == nil or is_checked[key] or checked_count == MAX_CHECKED_FIELDS then return end
  is_checked[key] = true
  checked_count = checked_count + 1

  local meant = similar_field_in(state, field)
  if not meant or not is_in_no_record(query, field) then return end
  local warning = "a query uses the field '%s', which no record has; did you mean '%s'?"
  log.warn(warning:format(text, meant), { supervisor = name })
end

--- Raises `bad_argument` if the field is certainly not saved, and warns if it is probably misspelt. Waits for
--- the store, unless the field is one that this node's code lists.
---@param argument string
---@param field string[]
---@param name string the supervisor
---@param query dozor.store.Query
function M.check(argument, field, name, query)
  local known = durable_behaviors(name) or {}
  if are_workflows(known) then M.check_status_field(argument, table.concat(field, ".")) end

  local declared = declared_fields(known)
  if declared and not declared[field[1]] then
    if is_in_no_record(query, field) then
      durable_options.fail_unsaved(argument, field[1], util.sorted_keys(declared))
    end
  elseif not declared or field[2] then
    warn_if_misspelt(field, name, query)
  end
end

return M
