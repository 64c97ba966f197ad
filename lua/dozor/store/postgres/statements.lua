--- statements.lua - turns operations into transactions for session.lua: fills in the templates of
--- postgres/sql.lua, and encodes the operations' arguments as parameters. A *page* is a list of operations of
--- one kind, which share a statement. `self` is the engine (engine.lua). Every function raises
--- { message =, fatal = }.

local core = require "dozor.core"
local store_operations = require "dozor.store.common.operations"
local posix = require "dozor.store.common.posix"
local query_sql = require "dozor.store.common.query_sql"
local session = require "dozor.store.postgres.session"
local sql = require "dozor.store.postgres.sql"
local util = require "dozor.runtime.util"

local table_new = require "table.new"

local M = {}

local NOT_ALLOWED, CANCELLED, TRANSACTION_TIMEOUT = "42501", "57014", "25P04"
local LOCK_TIMEOUT = "250ms"
--- The reads that complete a write. They wait for a lock, because they cannot be repeated alone.
local FOLLOWS_WRITE = { read = true, has_version = true }
local MAX_PROBES = 100 -- in one statement, whose result must stay small (sql.lua)
local MAX_PROBED_MESSAGES = 1000 -- each probe searches all messages that its statement adds
--- A lost claim would give a record two owners, so only these may use the server's asynchronous commit.
local FOLLOWS_SERVER = util.set_of { "save", "has_version", "find_request", "enqueue" }
local IS_LAZY = { insert = true, locked = true, locked_messages = true } -- the claim flushes the insert
local HAS_WATERMARK = { read = true, read_messages = true }
local INDEXES_VALID_MS = 500 -- a query may overlook an index whose build began at most this long ago
local QUERY_PERIOD_MS, UNPREPARED_RUNS, COUNTED_QUERY_BYTES = 1000, 3, 64 * 1024 -- see is_frequent_query
local NOTHING = {}

-- ---------------------------------------------------------------------------------------------- compiling --

local function expand(text, prefix, own)
  return query_sql.expand(text, prefix, setmetatable(own or {}, { __index = sql.FRAGMENTS }))
end

--- Returns the columns of a keyed statement, and its $ARGUMENTS, whose parameters follow the first `offset`.
--- The parameters are arrays, or with `is_one_row`, plain values. `unnest` is in the select list, because in
--- FROM it would copy each array into a temporary table.
local function compile_arguments(description, offset, is_one_row)
  local columns, items = { is_one_row = is_one_row }, {}
  local form = is_one_row and "$%d::%s AS %s" or "unnest($%d::%s[]) AS %s"
  for source, name, kind in description:gmatch "(%.?)([%w_]+):(%S+)" do
    local n = #items + 1
    items[n] = form:format(offset + n, sql.TYPES[kind], name)
    columns[n] = { kind = kind, field = source == "" and n + 1 or name }
  end

  local position = is_one_row and "1" or ("generate_subscripts($%d, 1)"):format(offset + 1)
  return columns, ("(SELECT %s, %s::bigint AS position) n"):format(table.concat(items, ", "), position)
end

local function compile_keyed(statement, prefix, own)
  local columns, arguments = compile_arguments(statement.columns, 0)
  local text = expand(statement.sql, prefix, util.merge({ ARGUMENTS = arguments }, own))
  return { sql = text, columns = columns }
end

--- Compiles the statement for saves that have the fields in the set `fields`.
local function compile_save(fields, prefix, is_one_row, flush)
  local own_columns, optional_parts =
    sql.SAVE.columns, util.append({ unpack(sql.SAVE_PARTS) }, sql.HISTORY_PARTS)
  for _, part in ipairs(optional_parts) do
    if fields[part.field] and part.is_of_save then own_columns = own_columns .. " " .. part.columns end
  end
  local columns, arguments = compile_arguments(own_columns, 0, is_one_row)

  local pieces = { BEFORE = "", SET = "", ONLY_IF = "", AFTER = "", RESULTS = "" }
  if flush then pieces.ONLY_IF = sql.SAVE.flush_condition end
  local parts, count = {}, #columns
  for _, part in ipairs(optional_parts) do
    if fields[part.field] and part.is_of_save then
      pieces.SET = pieces.SET .. part.SET
    elseif fields[part.field] then
      local its_columns, its_arguments = compile_arguments(part.columns, count)
      count = count + #its_columns
      parts[#parts + 1] = { field = part.field, width = part.width, columns = its_columns }
      for name, text in pairs(pieces) do
        pieces[name] = text .. (part[name] or ""):gsub("%$ARGUMENTS", its_arguments)
      end
    end
  end

  pieces.ARGUMENTS = arguments
  return { sql = expand(sql.SAVE.sql, prefix, pieces), columns = columns, parts = parts }
end

local function compile_all(statements, compile, prefix, own)
  local compiled = {}
  for name, statement in pairs(statements) do
    compiled[name] = compile(statement, prefix, own)
  end
  return compiled
end

local function boolean(value) return value and "\1" or "\0" end

local function rows_or_raise(outcome)
  if outcome.sqlstate then error(outcome, 0) end
  return outcome
end

local function transact(self, transaction) return rows_or_raise(self.session:run(transaction)) end

-- ---------------------------------------------------------------------------------------------- many keys --

local function add_parameters(statement, columns, rows)
  local encode = columns.is_one_row and session.first_value or session.array
  for _, column in ipairs(columns) do
    statement[#statement + 1] = encode(column.kind, rows, column.field)
  end
  return statement
end

--- Appends the rows of one part of a save. See SAVE_PARTS in postgres/sql.lua.
local function add_part_rows(rows, part, save)
  local items, columns = save[part.field], part.columns
  if items == true then return table.insert(rows, save) end

  for i = 1, #items, part.width or 1 do
    local row = part.width and table_new(0, 4) or items[i]
    row.key = save.key
    for column = 1, part.width or 0 do
      row[columns[column + 1].field] = items[i + column - 1]
    end
    rows[#rows + 1] = row
  end
end

local function add_item(items, item)
  items = items or {}
  items[#items + 1] = item
  return items
end

local function history_row(id, seq, body, keep_ms)
  local data, size = query_sql.row_to_json(body)
  return { id = id, seq = seq, data = data, size = size, keep_ms = keep_ms }
end

--- Gives a save the fields of HISTORY_PARTS in postgres/sql.lua.
local function spread_history(save)
  local history = save.history ---@type dozor.store.HistoryChange
  local id, saved_seq, source = history.id, history.last_seq - #history.rows, history.source
  save.history_id = not history.is_retired and id
  save.history_seq = history.last_seq

  for i, body in ipairs(history.rows) do
    save.added_rows = add_item(save.added_rows, history_row(id, saved_seq + i, body, history.keep_ms))
  end
  for seq, body in pairs(history.replaced or NOTHING) do
    save.replaced_rows = add_item(save.replaced_rows, history_row(id, seq, body))
  end

  for seq, keep_ms in pairs(history.expiries or NOTHING) do
    local field = keep_ms and "added_expiries" or "removed_expiries"
    save[field] = add_item(save[field], { id = id, seq = seq, keep_ms = keep_ms })
  end

  if source then save.sources = { { source = source.key, lease = save.lease, token = source.token } } end
end

--- Adds the fields of those parts that some save in the page has to a set. Returns their names.
local function note_parts(fields, parts, page)
  local signature = ""
  for _, part in ipairs(parts) do
    local field = part.field
    for i = 1, #page do
      if page[i][field] then fields[field] = true end
    end
    if fields[field] then signature = signature .. " " .. field end
  end
  return signature
end

--- Returns the compiled statement that has the parts which some save in the page needs.
local function compiled_save(self, page, has_history)
  local fields = {}
  local signature = note_parts(fields, sql.SAVE_PARTS, page)
  if has_history then signature = signature .. note_parts(fields, sql.HISTORY_PARTS, page) end
  if #page == 1 then signature = signature .. " one row" end

  self.saves[signature] = self.saves[signature] or compile_save(fields, self.prefix, #page == 1, self.flush)
  return self.saves[signature]
end

--- Chooses the saves whose probes run, at most one for each receiver, and lists them in `page.probing`.
local function prepare_probes(self, page)
  local message_count, is_probed = 0, {}
  for _, save in ipairs(page) do
    message_count = message_count + (save.sent and #save.sent / 3 or 0)
  end

  page.probing = {}
  for _, save in ipairs(page) do
    local has_room = #page.probing < MAX_PROBES and message_count <= MAX_PROBED_MESSAGES
    if save.probes and has_room and not is_probed[save.sent[1]] then
      save.receiver, save.watermark = save.sent[1], self.watermarks:get(save.sent[1])
      is_probed[save.receiver] = true
      table.insert(page.probing, save)
    elseif save.probes then
      save.probes = nil
    end
  end
end

local function save_statement(self, page)
  prepare_probes(self, page)

  local has_history = false
  for _, save in ipairs(page) do
    if save.value then
      save.header, save.state, save.size = core.record_to_json(save.value)
    end
    if save.history then
      has_history = true
      if not save.history_seq then spread_history(save) end -- an earlier attempt may have done that
    end
  end

  local compiled = compiled_save(self, page, has_history)
  local statement = add_parameters({ compiled.sql }, compiled.columns, page)

  for _, part in ipairs(compiled.parts) do
    local rows = {}
    for _, save in ipairs(page) do
      if save[part.field] then add_part_rows(rows, part, save) end
    end
    add_parameters(statement, part.columns, rows)
  end
  return statement
end

local function commit_mode(self, name)
  if IS_LAZY[name] then return "lazy" end
  return FOLLOWS_SERVER[name] and not self.flush and "default" or "flush"
end

--- An `enqueue` waits for any open transaction that has inserted its request id, and `skip_locked` cannot see
--- such a row. It therefore gives up almost at once; see store.enqueue.
local function lock_timeout(name, page)
  if name ~= "enqueue" then return LOCK_TIMEOUT end
  return #page == 1 and "1ms" or "10ms" -- a page is expensive to retry, so it waits for a brief lock
end

local function keyed_transaction(self, name, page)
  if HAS_WATERMARK[name] then
    for _, operation in ipairs(page) do
      operation.watermark = self.watermarks:get(operation.key)
    end
  end
  if name == "enqueue" then
    for _, enqueue in ipairs(page) do
      enqueue.seen_version = self.oldest_version
    end
  end
  if name == "read_history" then
    for _, read in ipairs(page) do
      read.max_bytes = math.floor(store_operations.READ_BYTES / #page)
    end
  end

  local compiled = self.keyed[name]
  local statement = compiled and add_parameters({ compiled.sql }, compiled.columns, page)
    or save_statement(self, page)

  -- find_request may write; see $CONFIRM
  local only_reads = store_operations.READS[name] and name ~= "find_request"
  local is_usual = only_reads and not FOLLOWS_WRITE[name] or name == "save"
  if is_usual and self.has_session_settings then return { statement, is_frequent = true } end

  if only_reads then return { { self.settings.keyed_read }, statement, is_frequent = true } end
  local settings = { self.settings.keyed_write, commit_mode(self, name), lock_timeout(name, page) }
  return { settings, statement, is_frequent = true }
end

-- -------------------------------------------------------------------------------------- single operations --

local integer = session.integer

local function always_true() return true end

local function due_parameters(now_ms, at, key) return integer(at), key, integer(now_ms) end

local function no_parameters() end

local function purge_parameters(_, from) return integer(from) end

local function next_of_full_page(rows) return rows[1].count == store_operations.PAGE and rows[1].last end

local function totals_of(rows)
  local first = rows[1] or { count = 0, failing = 0 }
  local totals = { count = first.count, failing = first.failing, examples = {} }
  totals.oldest = rows[1] and { key = first.oldest_key, age_ms = first.oldest_ms } or false

  if first.key then
    for i, row in ipairs(rows) do
      row.count = nil
      row.failing = nil
      row.oldest_key = nil
      row.oldest_ms = nil
      totals.examples[i] = row
    end
  end
  return totals
end

--- Converts the rows of `renew` to its result. If there are no leases, there is one row, whose id is NULL.
local function leases_of(rows)
  local reply = { renewed = rows[1].renewed, timeline = rows[1].timeline, leases = {} }
  reply.wall_ms = rows[1].wall_ms
  reply.oldest_version = rows[1].oldest_version

  if rows[1].id then
    for i, row in ipairs(rows) do
      reply.leases[i] = {
        id = row.id,
        holder = row.holder,
        renewals = row.renewals,
        unreachable = store_operations.split_ids(row.unreachable),
      }
    end
  end
  return reply
end

--- For each operation, `parameters` converts its arguments to those of its statement, and `result` converts
--- the statement's rows. The default result is the rows themselves.
local SINGLE = {
  due_always_on = { parameters = function(_, at, key) return integer(at), key end },
  due_alarms = { parameters = due_parameters },
  due_messages = { parameters = function(_, _, key) return key end }, -- and the low watermark
  due_retries = { parameters = due_parameters },
  list = { parameters = function(after, before) return after, before end, result = query_sql.listing },
  list_failing = { parameters = no_parameters },
  list_flagged = { parameters = function(flag, after) return flag, after end },
  list_overdue = { parameters = integer },
  list_messages = {
    parameters = function(_, is_parked, after, seq, before)
      return boolean(is_parked), after, integer(seq), before
    end,
  },
  queue_totals = { parameters = no_parameters, result = totals_of },
  old_snapshot = { parameters = no_parameters, result = function(rows) return rows[1] or false end },
  purge_requests = { parameters = purge_parameters, result = next_of_full_page },
  purge_rows = { parameters = purge_parameters, result = next_of_full_page },
  purge_histories = { parameters = purge_parameters, result = function(rows) return rows[1].next end },
  purge_records = { parameters = no_parameters, result = function(rows) return rows[1].has_more end },
  wall_ms = { parameters = no_parameters, result = function(rows) return rows[1].wall_ms end },
  enter = {
    parameters = function(id, holder, is_alone) return integer(id), holder, boolean(is_alone) end,
    result = always_true,
  },
  renew = {
    parameters = function(id, holder, ids) return integer(id), holder, store_operations.join_ids(ids) end,
    result = leases_of,
  },
  expire = {
    parameters = function(id, renewals) return integer(id), integer(renewals) end,
    result = function(rows) return #rows == 1 end,
  },
  leave = { parameters = integer, result = always_true },
}

local function single_transaction(self, name, operation)
  local statement = { self.single[name], SINGLE[name].parameters(unpack(operation, 2)) }
  if name == "due_messages" then statement[3] = integer(self.watermarks:get()) end

  if store_operations.LEASES[name] then return { { self.settings.lease }, statement } end
  if store_operations.READS[name] then return { { self.settings.scan }, statement } end
  return { { self.settings.write, "lazy", LOCK_TIMEOUT }, statement }
end

-- ------------------------------------------------------------------------------------ queries and indexes --

--- These operations write their own SQL, and always run alone. An error is part of their result, because a
--- new connection would not help.
local GENERATED = {}

local function query_transaction(self, query, text)
  return { { self.settings.query, ("%d"):format(query.timeout_ms or 0) }, { text } }
end

--- Whether the last name of a condition's field occurs in the expression of some index.
local function may_be_indexed(self, condition)
  return self.index_sql:find("'" .. condition.field[#condition.field] .. "'", 1, true) ~= nil
end

--- Marks the conditions whose fields are in no index. A wrong mark could only make the query slower. A query
--- whose fields are known to have indexes never waits for the catalogue.
local function mark_unindexed(self, query)
  for _, condition in ipairs(query.where) do
    if not may_be_indexed(self, condition) and posix.now_ms() > self.index_sql_valid_until then
      local text = expand(sql.INDEX_EXPRESSIONS, self.prefix)
      local row = self.session:run(query_transaction(self, query, text))[1]
      if not row then return end

      self.index_sql = row.sql or ""
      self.index_sql_valid_until = posix.now_ms() + INDEXES_VALID_MS
    end
    condition.is_unindexed = not may_be_indexed(self, condition)
  end
end

--- Counts a run of a query, and returns whether to prepare it. Planning costs more than running a small
--- query, but many queries have values or a cursor of their own. The counts and the prepared statements last
--- for only one period, because the best plan depends on the size of the table.
local function is_frequent_query(self, text)
  local recent = self.recent_queries
  if not recent or posix.now_ms() > recent.ends_at then
    self.session:forget_prepared()
    recent = { runs = {}, bytes = 0, ends_at = posix.now_ms() + QUERY_PERIOD_MS }
    self.recent_queries = recent
  end

  if not recent.runs[text] then
    if recent.bytes + #text > COUNTED_QUERY_BYTES then return false end
    recent.bytes = recent.bytes + #text
  end
  recent.runs[text] = (recent.runs[text] or 0) + 1
  return recent.runs[text] > UNPREPARED_RUNS
end

local function run_query(self, query, text, convert)
  local transaction = query_transaction(self, query, text)
  transaction.is_frequent = is_frequent_query(self, text)

  local outcome = self.session:run_all({ transaction })[1]
  if outcome.sqlstate == CANCELLED then return { has_timed_out = true } end
  return convert(rows_or_raise(outcome))
end

function GENERATED.query(self, query)
  mark_unindexed(self, query)
  local text =
    sql.QUERY_PAGE:format(store_operations.QUERY_BYTES, query_sql.select(sql.DIALECT, self.prefix, query))
  return run_query(self, query, text, function(rows)
    local page = query_sql.new_page(query.limit, store_operations.QUERY_BYTES, query_sql.with_value)
    for _, row in ipairs(rows) do
      if page.add(row) then break end
    end
    return page.result
  end)
end

function GENERATED.count(self, query)
  mark_unindexed(self, query)
  return run_query(self, query, query_sql.count(sql.DIALECT, self.prefix, query), unpack)
end

local function run_alone(self, text) return self.session:run { { text }, is_unguarded = true } end

--- Returns the outcome of a build, or nil if a time limit has cancelled it behind a pooler.
local function create_index(self, statement)
  local is_direct = self.session:is_direct()
  self.session.last_sqlstate = nil
  local ok, outcome = pcall(run_alone, self, statement)

  local sqlstate = self.session.last_sqlstate
  if not is_direct and (sqlstate == CANCELLED or sqlstate == TRANSACTION_TIMEOUT) then return nil end
  if not ok then error(outcome, 0) end
  return outcome
end

--- Returns false while another session is building an index, because two builds would deadlock. Returns
--- { statement = } if the role may not create the index, or has too little time for it.
function GENERATED.build_index(self, index)
  local name = query_sql.index_name(self.prefix, index)
  local state = transact(self, { { expand(sql.INDEX_STATE, self.prefix), name } })[1]
  if state.is_valid then return true end
  if state.is_building then return false end

  -- A concurrent build cannot share a transaction with a setting, and a pooler would pass on the session's.
  if self.session:is_direct() then
    transact(self, { { expand(sql.NO_TIME_LIMITS, self.prefix, { IS_LOCAL = "false" }) } })
  end

  -- A failed build leaves an invalid index, and `create` does nothing until that has been dropped.
  local create = query_sql.create_index(sql.DIALECT, self.prefix, index)
  local drop = "DROP INDEX CONCURRENTLY IF EXISTS " .. name
  local both = drop .. "; " .. create

  local dropped = state.is_present and run_alone(self, drop) or {}
  if dropped.sqlstate == NOT_ALLOWED then return { statement = both } end
  rows_or_raise(dropped)

  local created = create_index(self, create)
  if not created then
    local is_connected, outcome = pcall(run_alone, self, drop)
    return { statement = is_connected and not outcome.sqlstate and create or both }
  end

  if created.sqlstate == NOT_ALLOWED then return { statement = create } end
  rows_or_raise(created)
  return true
end

M.GENERATED = GENERATED
M.LOCK_TIMEOUT = LOCK_TIMEOUT
M.SINGLE = SINGLE
M.compile_all = compile_all
M.compile_keyed = compile_keyed
M.expand = expand
M.keyed_transaction = keyed_transaction
M.rows_or_raise = rows_or_raise
M.single_transaction = single_transaction
M.transact = transact

return M
