--- query.lua - `dozor.query`, `dozor.count` and `dozor.history`: checks their arguments, and converts rows
--- and cursors. _meta/dozor.lua documents them, and store/common/query_sql.lua writes the SQL of the first
--- two.

local core = require "dozor.core"
local check = require "dozor.check"
local store = require "dozor.store.client"
local crypto = require "dozor.crypto"
local durable_options = require "dozor.store.durable_options"
local saved_state = require "dozor.store.saved_state"
local shared_specs = require "dozor.routing.shared_specs"
local errors = require "dozor.runtime.errors"
local history_pages = require "dozor.store.common.history_pages"
local home_process = require "dozor.routing.home_process"
local json = require "dozor.json"
local one_file = require "dozor.store.one_file"
local store_operations = require "dozor.store.common.operations"
local paths = require "dozor.runtime.path"
local query_fields = require "dozor.routing.query_fields"
local core_request = require "dozor.runtime.request"
local util = require "dozor.runtime.util"

local M = {}

local DEFAULT_LIMIT, MAX_LIMIT = 100, 1000
local MAX_CONDITIONS, MAX_VALUES = 16, 1000
local MAX_CURSOR_BYTES = 4096
local TIMEOUT_MS, LONGEST_TIMEOUT_MS = 15000, 24 * 3600 * 1000
local OPTIONS = { "where", "order_by", "descending", "limit", "after", "timeout_ms" }
local HISTORY_OPTIONS = { "since", "descending", "limit", "after", "timeout_ms" }
local OPERATORS = util.set_of { "=", "<", "<=", ">", ">=", "in" }
local VALUE = "a finite number, a boolean, or UTF-8 text of at most 512 bytes"

-- ---------------------------------------------------------------------------------------------- arguments --

--- True for a list of at most `most` items. Holes are refused, because a nil may have removed a condition.
local function is_short_list(list, most) return util.is_list(list) and #list <= most end

--- Raises `bad_argument` for a condition's value. The error's `field` shows `http.routes` that the value may
--- have come from a client.
local function fail_value(argument, field, expected, value)
  local _, err = pcall(check.fail, argument, expected, value) ---@type boolean, any
  err.message = ("%s (in the condition on %s)"):format(err.message, field)
  err.field = field
  error(err, 0)
end

local function check_values(argument, field, operator, value)
  if operator ~= "in" then
    if not saved_state.is_comparable(value) then fail_value(argument, field, VALUE, value) end
    return { value }
  end

  if not is_short_list(value, MAX_VALUES) then
    fail_value(argument, field, "a list of at most 1000 values", value)
  end
  for i, item in ipairs(value) do
    if not saved_state.is_comparable(item) then
      fail_value(("%s[%d]"):format(argument, i), field, VALUE, item)
    end
  end
  return value
end

local function check_where(argument, where)
  if not is_short_list(where, MAX_CONDITIONS) then
    check.fail(argument, 'a list of at most 16 conditions, as in { { "status", "=", "open" } }', where)
  end

  local conditions = {}
  for i, condition in ipairs(where) do
    local at = ("%s[%d]"):format(argument, i)
    if type(condition) ~= "table" or table.maxn(condition) > 3 then
      check.fail(at, "a condition { field, operator, value }", condition)
    end

    local field, operator = durable_options.parse_field(at .. "[1]", condition[1]), condition[2]
    if not OPERATORS[operator] then check.fail(at .. "[2]", "one of =, <, <=, >, >= and in", operator) end
    local values = check_values(at .. "[3]", condition[1], operator, condition[3])
    conditions[i] = { field = field, operator = operator, values = values }
  end
  return conditions
end

local function check_paging(options)
  if options.descending ~= nil and type(options.descending) ~= "boolean" then
    check.fail("options.descending", "true or false", options.descending)
  end
  if options.limit ~= nil and not util.is_integer(options.limit, 1, MAX_LIMIT) then
    check.fail("options.limit", "an integer from 1 to 1000", options.limit)
  end
end

---@return dozor.store.Query
local function new_query(supervisor, conditions, timeout_ms)
  if type(supervisor) ~= "string" or #supervisor > 255 or not supervisor:find "^[^<%z][^%z]*$" then
    check.fail("supervisor", "the name of a supervisor", supervisor)
  end
  if timeout_ms ~= nil then check.time("options.timeout_ms", timeout_ms) end
  if core.is_clustered() and not store.shared() then
    local text =
      "in a cluster, a query requires a store that all nodes share, as supervisor.start_shared does"
    errors.raise("bad_argument", text, { call = "query" })
  end

  timeout_ms = timeout_ms == "infinity" and math.huge or timeout_ms or TIMEOUT_MS
  timeout_ms = math.max(1, math.ceil(math.min(timeout_ms, LONGEST_TIMEOUT_MS)))
  return { supervisor = paths.escape(supervisor), where = conditions, timeout_ms = timeout_ms }
end

-- ------------------------------------------------------------------------------------------------ cursors --

--- A cursor is the packed list { order, id, sort value }. It names neither the supervisor nor a condition, so
--- a forged one can only choose where the caller's own query continues.
local function cursor_of(order, row, query)
  local value = query.order_by and saved_state.field_of(row.state, query.order_by)
  return crypto.base64url_encode(core.pack { order, row.id, value })
end

local function unpack_cursor(cursor)
  if type(cursor) ~= "string" or #cursor > MAX_CURSOR_BYTES then return nil end
  return core.unpack(crypto.base64url_decode(cursor))
end

local function position_of(cursor, order, query)
  local is_packed, list = pcall(unpack_cursor, cursor)
  if is_packed and type(list) == "table" and list[1] == order and type(list[2]) == "string" then
    local value = list[3]
    if value == nil or query.order_by and saved_state.is_comparable(value) then
      return { key = paths.join(query.supervisor, list[2]), value = value }
    end
  end

  check.fail("options.after", "a cursor from a query with the same order_by and descending", cursor)
end

-- ---------------------------------------------------------------------------------------------- functions --

--- Whether the cluster has no SQLite file yet, which a query must not create. Raises `store_unavailable` if
--- the supervisor's saved state is, or may be, in a file that this node does not use.
local function is_nothing_saved(query)
  local root = paths.root_of(query.supervisor)
  local left_behind = one_file.left_behind(root)
  if left_behind then errors.raise("store_unavailable", left_behind) end
  return home_process.is_nothing_saved(root, query.timeout_ms)
end

local function query_store(operation, query)
  if is_nothing_saved(query) then return { rows = {}, count = 0 } end
  return store.query(operation, query)
end

local function is_known(name, query)
  if shared_specs.get(name) or core.whereis_dest(name) then return true end
  if require("dozor.routing.shared_supervisor").find(name) then return true end

  local any_record = { supervisor = query.supervisor, where = {}, limit = 1, timeout_ms = query.timeout_ms }
  local page = query_store("query", any_record)
  return not page or page.rows[1] ~= nil
end

--- Raises `supervisor_not_found` for an unknown name. A name that no node knows, and that has no records, is
--- probably misspelt.
local function check_known(name, query)
  if is_known(name, query) then return end
  local text = "no such supervisor: " .. name .. shared_specs.hint(name)
  errors.raise("supervisor_not_found", text, { supervisor = name })
end

--- Runs a query, and checks its supervisor and fields. A field that is not saved is probably misspelt too.
local function run_now(operation, name, query)
  for _, condition in ipairs(query.where) do
    query_fields.check_status_values(condition, name)
  end

  local result = query_store(operation, query)
  if not result then
    local text = ("the query of %s has not finished within %d ms"):format(name, query.timeout_ms)
    errors.raise("timeout", text, { timeout_ms = query.timeout_ms })
  end

  local is_empty = result.count == 0 or result.rows and not result.rows[1]
  if is_empty then -- a match proves that the fields are saved
    check_known(name, query)
    for _, condition in ipairs(query.where or {}) do
      query_fields.check("the field of a condition", condition.field, name, query)
    end
  end
  if query.order_by then query_fields.check("options.order_by", query.order_by, name, query) end
  return result
end

--- A query has no effects, so it does not release the messages that a durable handler is holding back.
local function run(...) return core_request.without_flush(run_now, ...) end

---@param supervisor string
---@param options? dozor.QueryOptions
---@return dozor.Row[] rows
---@return string? cursor
function M.query(supervisor, options)
  core.check_effect "dozor.query"
  options = check.options("options", options, OPTIONS)
  local where = options.where == nil and {} or check_where("options.where", options.where)
  local query = new_query(supervisor, where, options.timeout_ms)

  if options.order_by ~= nil then
    query.order_by = durable_options.parse_field("options.order_by", options.order_by)
  end
  check_paging(options)
  query.descending = options.descending
  query.limit = options.limit or DEFAULT_LIMIT

  local order = (options.descending and "-" or "+") .. (options.order_by or "")
  if options.after ~= nil then query.after = position_of(options.after, order, query) end

  local page, rows = run("query", supervisor, query), json.list {}
  for i, row in ipairs(page.rows) do
    local is_valid, saved = pcall(saved_state.decode, row.value)
    if not is_valid then errors.raise("bad_format", ("the saved state of %s is damaged"):format(row.key)) end
    rows[i] = { id = paths.last(row.key), version = saved.version, state = saved.fields }

    local workflow = type(saved.fields) == "table" and saved.fields.workflow
    if type(workflow) == "table" then -- rows are often passed on to clients
      workflow.dozor_run = nil
    end
  end

  return rows, page.has_more and cursor_of(order, rows[#rows], query) or nil
end

---@param supervisor string
---@param where? dozor.Condition[]
---@param options? { timeout_ms: dozor.Time? }
---@return integer
function M.count(supervisor, where, options)
  core.check_effect "dozor.count"
  options = check.options("options", options, { "timeout_ms" })
  local conditions = where == nil and {} or check_where("where", where)
  return run("count", supervisor, new_query(supervisor, conditions, options.timeout_ms)).count
end

local function read_history(supervisor, id, query, options)
  local key, deadline = paths.join(query.supervisor, id), core.now() + query.timeout_ms

  local function read(...)
    local page = store.run_until({ "read_history", key, ... }, deadline)
    if page then return page end

    local cause = store.current_error()
    if cause then errors.raise("store_unavailable", cause) end
    local text = ("the history of %s was not read within %d ms"):format(key, query.timeout_ms)
    errors.raise("timeout", text, { timeout_ms = query.timeout_ms })
  end

  local rows, cursor = {}, nil
  if not is_nothing_saved(query) then
    rows, cursor = history_pages.read(read, options)
  end
  if not rows[1] then check_known(supervisor, query) end
  return json.list(rows), cursor
end

---@param supervisor string
---@param id string
---@param options? dozor.HistoryPageOptions
---@return dozor.HistoryRow[] rows
---@return integer? cursor
function M.history(supervisor, id, options)
  core.check_effect "dozor.history"
  options = check.options("options", options, HISTORY_OPTIONS)
  local query = new_query(supervisor, {}, options.timeout_ms)
  if type(id) ~= "string" or #id < 1 or #id > 255 then check.fail("id", "a string of 1 to 255 bytes", id) end

  check_paging(options)
  if options.after ~= nil and not util.is_integer(options.after, 0, store_operations.LAST_SEQ) then
    check.fail("options.after", "the seq of a row", options.after)
  end
  if options.since ~= nil and (type(options.since) ~= "number" or options.since ~= options.since) then
    check.fail("options.since", "milliseconds since 1970", options.since)
  end

  options = util.merge({ limit = DEFAULT_LIMIT }, options)
  return core_request.without_flush(read_history, supervisor, id, query, options)
end

return M
