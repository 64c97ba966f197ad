--- query_fields.lua - finds the fields of a query that no child saves. This node's code alone cannot decide
--- that: an older version, a newer one on another node, or a child that was added at run time may save other
--- fields. A field is therefore valid if any record has it.

local client = require "dozor.store.client"
local durable = require "dozor.store.durable"
local ensured = require "dozor.failover.caller.ensured"
local log = require "dozor.log"
local spelling = require "dozor.runtime.spelling"
local util = require "dozor.runtime.util"

local M = {}

local MAX_COMPARED = 1000 -- a client may choose the fields

local is_compared, compared_count = {}, 0

--- Returns the fields that the supervisor's children save with this node's code, or nil if those are unknown.
---@return table<string, true>?
local function declared_fields(name)
  local supervisor = ensured.get(name)
  if not supervisor then return nil end
  local children, fields = { supervisor.template }, {}
  for _, child in pairs(supervisor.children) do
    children[#children + 1] = child
  end
  for _, child in ipairs(children) do
    if child.is_durable ~= false then
      local behavior = ensured.behavior_of(child)
      if not behavior or type(behavior.durable) ~= "table" then return nil end
      util.merge(fields, util.set_of(behavior.durable))
    end
  end
  return next(fields) and fields
end

--- Returns the state of the last record in the order of a field, or of the ids. Absent values come first.
---@param order_by? string[]
---@return boolean is_known false if the store has not answered, or the record is damaged
---@return any state nil if there is no record
local function last_state(query, order_by)
  local last =
    { supervisor = query.supervisor, where = {}, order_by = order_by, descending = true, limit = 1 }
  last.timeout_ms = query.timeout_ms
  local has_run, page = pcall(client.query, "query", last)
  if not has_run or not page then return false end
  if not page.rows[1] then return true end
  local is_valid, saved = pcall(durable.decode, page.rows[1].value)
  return is_valid, is_valid and saved.fields or nil
end

local function is_in_no_record(query, field)
  local is_known, state = last_state(query, field)
  return is_known and durable.field_of(state, field) == nil
end

--- Returns the field of a saved state of which `field` is probably a misspelling.
---@return string?
local function namesake_in(state, field)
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

--- Nothing lists the fields of `durable = true` or the nested ones, so each is compared once with a record.
local function warn_if_misspelt(field, name, query)
  local text = table.concat(field, ".")
  local key = text .. " " .. name
  if is_compared[key] or compared_count == MAX_COMPARED then return end
  local _, state = last_state(query)
  if state == nil or is_compared[key] or compared_count == MAX_COMPARED then return end
  is_compared[key] = true
  compared_count = compared_count + 1
  local meant = namesake_in(state, field)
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
  local declared = declared_fields(name)
  if declared and not declared[field[1]] then
    if is_in_no_record(query, field) then
      durable.fail_unsaved(argument, field[1], util.sorted_keys(declared))
    end
  elseif not declared or field[2] then
    warn_if_misspelt(field, name, query)
  end
end

return M
