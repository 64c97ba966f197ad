--- durable_options.lua - checks the options that control how a behaviour's state is saved. Also checks the
--- field names that indexes and queries use.

local behaviors = require "dozor.runtime.behaviors"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"
local redaction = require "dozor.runtime.redaction"
local spelling = require "dozor.runtime.spelling"
local util = require "dozor.runtime.util"

local M = {}

local MAX_CHECKPOINT_MS = 3600000
local MAX_INDEXES, MAX_INDEX_FIELDS, MAX_FIELD_BYTES = 16, 3, 255

local function is_list_of_names(value)
  if not util.is_list(value) or #value == 0 then return false end
  for _, name in ipairs(value) do
    if type(name) ~= "string" then return false end
  end
  return true
end

--- Splits a field name of a query or an index, such as "address.city", at its dots. Raises `bad_argument` if
--- the name is invalid. Field names are written into SQL, which is safe only because of this check.
---@param argument string
---@param name any
---@return string[]
function M.parse_field(argument, name)
  local is_valid = type(name) == "string" and #name <= MAX_FIELD_BYTES
  if not is_valid or (name .. "."):gsub("[A-Za-z_][A-Za-z0-9_]*%.", "") ~= "" then
    check.fail(argument, 'the name of a field (letters, digits and _), or a nested one such as "a.b"', name)
  end
  return util.words(name, "[^.]+")
end

--- Raises `bad_argument`. The error says that a query or an index names `field`, which is not in `saved`, the
--- list of the state's saved fields.
---@param argument string
---@param field string the first component of the field's name
---@param saved string[]
function M.fail_unsaved(argument, field, saved)
  local expected = "one of the durable fields: " .. table.concat(saved, ", ")
  local text = ('%s must be %s, got "%s"%s'):format(argument, expected, field, spelling.hint(field, saved))
  errors.raise("bad_argument", text, { argument = argument, expected = expected, got = field })
end

local function check_indexes(what, behavior)
  local indexes, argument = behavior.indexes, what .. ": indexes"
  local expected = 'a list of at most 16 indexes, as in { { "customer", "created" } }'
  check.list(argument, indexes, expected)
  if #indexes > MAX_INDEXES then check.fail(argument, expected, indexes) end

  local is_saved = behavior.durable ~= true and util.set_of(behavior.durable)
  for i, names in ipairs(indexes) do
    local at = ("%s[%d]"):format(argument, i)
    if not is_list_of_names(names) or #names > MAX_INDEX_FIELDS then
      check.fail(at, "a list of 1 to 3 field names", names)
    end

    for j, name in ipairs(names) do
      local field_at = ("%s[%d]"):format(at, j)
      local field = M.parse_field(field_at, name)[1]
      if is_saved and not is_saved[field] then M.fail_unsaved(field_at, field, behavior.durable) end
    end
  end
end

local HISTORY_OPTIONS = { "keep_ms", "except", "redact" }

--- Raises `bad_argument` if `options`, the value of a behaviour's option `history`, is invalid.
---@param argument string
---@param options any
function M.check_history(argument, options)
  if type(options) ~= "table" then
    check.fail(argument, "a table with the optional fields keep_ms, except and redact", options)
  end
  check.options(argument, options, HISTORY_OPTIONS)

  if options.keep_ms ~= nil then check.time(argument .. ".keep_ms", options.keep_ms) end
  for _, name in ipairs { "except", "redact" } do
    local list = options[name]
    local is_empty = list == nil or type(list) == "table" and next(list) == nil
    if not is_empty and not is_list_of_names(list) then
      check.fail(argument .. "." .. name, "a list of names", list)
    end
  end
end

--- Raises `bad_argument` if the behaviour's `checkpoint_ms` is invalid, or is not allowed for this behaviour.
local function check_checkpoints(argument, behavior)
  local period_ms = behavior.checkpoint_ms
  if not util.is_integer(period_ms, 1, MAX_CHECKPOINT_MS) then
    check.fail(argument, ("a whole number of milliseconds from 1 to %d"):format(MAX_CHECKPOINT_MS), period_ms)
  end

  if behavior.durable == nil then
    check.fail(argument, "absent unless the behaviour has `durable`", period_ms)
  end
  if behavior[behaviors.ENTITY] or behaviors.has_history(behavior) then
    check.fail(argument, "absent in an entity, a workflow or a behaviour with a history", period_ms)
  end
end

--- Checks the fields of a behaviour that concern its saved state, and raises `bad_argument` if one is
--- invalid. Also makes the names in `history.redact` known to every worker, so that the dashboard can redact
--- the fields with those names.
---@param what string names the behaviour in the message
---@param behavior table
function M.check(what, behavior)
  local function fail_wrong_type(field, expected)
    local got = type(behavior[field])
    local text = ("%s: %s must be %s, got a %s"):format(what, field, expected, got)
    errors.raise("bad_argument", text, { argument = field, expected = expected, got = got })
  end

  if type(behavior.checkpoint_ms) == "number" then check_checkpoints(what .. ": checkpoint_ms", behavior) end
  local is_entity = behavior[behaviors.ENTITY] ~= nil -- an entity need not have any saved field
  if not is_entity and behavior.durable ~= true and not is_list_of_names(behavior.durable) then
    fail_wrong_type("durable", "true or a list of the state's fields")
  end

  if behavior.indexes ~= nil then check_indexes(what, behavior) end
  if behaviors.has_history(behavior) then
    M.check_history(what .. ": history", behavior.history)
    redaction.publish_names(behavior.history.redact)
  end

  local version = behavior.version
  -- A number minus itself is 0 unless it is infinite or NaN.
  if type(version) == "number" and version - version ~= 0 then
    fail_wrong_type("version", "a finite number")
  end
end

return M
