--- batches.lua - runs a batch of operations on PostgreSQL, and converts the rows to the operations' results.
--- The operations of one kind become one statement (statements.lua), and all statements of a batch share one
--- round trip. The operations that a conflict or another operation's error has left without a result are
--- tried again. `self` is the engine (engine.lua). Every function raises { message =, fatal = }.

local store_operations = require "dozor.store.common.operations"
local posix = require "dozor.store.common.posix"
local query_sql = require "dozor.store.common.query_sql"
local session = require "dozor.store.postgres.session"
local sql = require "dozor.store.postgres.sql"
local store_statements = require "dozor.store.postgres.statements"
local util = require "dozor.runtime.util"

local table_new = require "table.new"

local GENERATED = store_statements.GENERATED
local SINGLE = store_statements.SINGLE
local expand = store_statements.expand
local keyed_transaction = store_statements.keyed_transaction
local rows_or_raise = store_statements.rows_or_raise
local single_transaction = store_statements.single_transaction
local transact = store_statements.transact

local M = {}

local CONFLICTS = { ["55P03"] = true, ["40P01"] = true, ["40001"] = true } -- lock timeout, deadlock, snapshot
local PLANS_VALID_MS = 500 -- a batch relies on plans that were checked at most this long ago
local CONFLICTS_MS = 2000 -- conflicts that last longer are reported as a failure
local SCHEMA_ERRORS = "42" -- the class of a missing table, column or privilege
local STALE_PLANS = { ["26000"] = true, ["0A000"] = true } -- a prepared statement is gone, or out of date

--- A save precedes the release and the next claim of its record. Reads come last, because their results may
--- be too large for the server's send buffer.
local ORDER = {
  "save",
  "enqueue",
  "set_desired_state",
  "release",
  "erase",
  "claim",
  "look_up",
  "read",
  "find_request",
  "list_requests",
  "read_messages",
  "find_message",
  "count_messages",
  "read_history",
}
local CHANGES_NO_RECORD = { enqueue = true, locked_messages = true }
local NO_RECORD = { token = 0, lease = false, desired_state = false }

-- -------------------------------------------------------------------------------------------------- pages --

local function by_key(a, b)
  if a.key == b.key then return a.place < b.place end
  return a.key < b.key
end

--- Splits operations of one kind into pages with sorted keys. A statement can change a row only once, so a
--- second write to the same record begins a new page. An operation with `is_alone` gets a page of its own.
local function add_pages(groups, name, list)
  if name ~= "read" then table.sort(list, by_key) end -- the latest reads are the ones to be deferred

  local writes_records = not store_operations.READS[name] and not CHANGES_NO_RECORD[name]
  local page
  for i, operation in ipairs(list) do
    local is_rewrite = page and writes_records and operation.key == list[i - 1].key
    local is_closed = not page or #page == store_operations.PAGE or page[1].is_alone
    if is_closed or is_rewrite or operation.is_alone then
      page = { name = name }
      groups[#groups + 1] = page
    end
    page[#page + 1] = operation
  end
  return groups
end

-- ------------------------------------------------------------------------------------------------ results --

--- Calls visit(operation) for each position that a statement has returned.
local function each_position(page, positions, visit)
  for i = 1, positions and #positions or 0, 2 do
    -- Each position is a big-endian 16-bit integer; see $POSITIONS in postgres/sql.lua.
    local high, low = positions:byte(i, i + 1)
    visit(page[high * 256 + low])
  end
end

local function take_messages(self, page, rows, results)
  local last_position = rows[1] and rows[#rows].position
  for _, operation in ipairs(page) do
    results[operation.place] = { ready = table_new(1, 0), retries = {} }
  end

  for _, row in ipairs(rows) do
    local result = results[page[row.position].place]
    if row.is_parked then
      row.is_behind = nil
      table.insert(result.retries, row)
    else
      table.insert(result.ready, row)
    end
    row.position = nil
    row.is_parked = nil
  end

  -- The limit may have cut the last read short. A deferred read must not raise a low watermark.
  local first_deferred = #rows == store_operations.MESSAGE_ROWS and last_position or math.huge
  for position, read in ipairs(page) do
    if position < first_deferred then
      self.watermarks:note_messages(read.key, results[read.place].ready)
    else
      results[read.place] = { is_deferred = true }
    end
  end
end

local function take_request_ids(page, rows, results)
  for _, operation in ipairs(page) do
    results[operation.place] = {}
  end
  for _, row in ipairs(rows) do
    table.insert(results[page[row.position].place], row.id)
  end
end

local function take_history(page, rows, results)
  for _, operation in ipairs(page) do
    results[operation.place] = { rows = {}, has_more = false }
  end
  for _, row in ipairs(rows) do
    local result = results[page[row.position].place]
    if row.data then
      table.insert(result.rows, query_sql.history_row(row))
    else
      result.has_more = true
    end
  end
end

--- Only a `due_messages` that has seen every receiver says something about all of them.
local function take_receivers(self, operation, rows)
  if operation[4] == "" and #rows < store_operations.PAGE then self.watermarks:note_all_receivers(rows) end
  for _, row in ipairs(rows) do
    row.seq = nil
  end
end

local function take_keyed(page, rows, results)
  local name = page.name
  local default = name == "look_up" and NO_RECORD
  if name == "release" then default = rows[1].token end
  for _, operation in ipairs(page) do
    results[operation.place] = default
  end

  if store_operations.READS[name] then
    for _, row in ipairs(name == "read" and query_sql.with_values(rows) or rows) do
      results[page[row.position].place] = row.reply or row.result or row
      if name == "find_message" and not row.body then row.is_deferred = true end
      row.position = nil
    end
  elseif rows[1] then
    each_position(page, rows[1].positions, function(operation) results[operation.place] = true end)
  end
end

--- Each probe raises its receiver's low watermark as a read does. The receiver's own reads cannot do that for
--- it, because they may use another connection.
local function take_probes(self, page, row, results)
  for position, seq, is_alone in (row.firsts or ""):gmatch "%f[%d](%d+) (%d+) (%d)" do
    local save = page.probing[tonumber(position)]
    self.watermarks:note_messages(save.receiver, { { seq = tonumber(seq) } })
    if is_alone == "1" then results[save.place] = { tonumber(seq), row.enqueued_at } end
  end
end

--- A save that has changed nothing is either a repeat or rejected. It has no result until that is known.
local function take_saves(self, page, rows, results)
  each_position(page, rows[1].positions, function(save) results[save.place] = true end)
  take_probes(self, page, rows[1], results)
  if rows[1].positions and #rows[1].positions == 2 * #page then return end

  local missed = { name = "has_version" }
  for _, save in ipairs(page) do
    if not results[save.place] then missed[#missed + 1] = save end
  end
  take_keyed(missed, transact(self, keyed_transaction(self, "has_version", missed)), results)
end

--- An `enqueue` that has added nothing is a repeat. If its request id has just expired, it gets no result,
--- and is tried again.
local function take_enqueues(self, page, rows, results)
  if rows[1].oldest_version ~= self.oldest_version then -- the next connection checks the new value
    error({ message = "PostgreSQL: the store's oldest_version has changed", fatal = false }, 0)
  end

  each_position(page, rows[1].positions, function(enqueue) results[enqueue.place] = true end)

  local repeats = {}
  for _, enqueue in ipairs(page) do
    if not results[enqueue.place] then
      repeats[#repeats + 1] =
        { "find_request", store_operations.enqueue_key(enqueue.key), enqueue[5], of = enqueue }
    end
  end
  if not repeats[1] then return end

  for _, row in ipairs(transact(self, keyed_transaction(self, "find_request", repeats))) do
    local enqueue = repeats[row.position].of
    results[enqueue.place] = store_operations.repeated_enqueue(row.reply, enqueue[7])
  end
end

--- Gives each successful claim the record that was read after it. If the token was too small, as after a
--- promotion or a restore, raises the sequence and leaves the other claims without a result.
local function take_claims(self, page, claimed, records, results)
  local min_token, has_won = claimed.min_token, {}
  each_position(page, claimed.positions, function(claim) has_won[claim] = true end)
  for _, claim in ipairs(page) do
    min_token = math.max(min_token, claim[4])
  end

  if claimed.token <= min_token then
    transact(
      self,
      { { expand(sql.SCHEMA_LOCK, self.prefix) }, { self.raise_token, session.integer(min_token) } }
    )
  end

  for _, claim in ipairs(page) do
    if has_won[claim] or claimed.token > min_token then results[claim.place] = false end
  end

  for _, record in ipairs(records) do
    local claim = page[record.position]
    record.position = nil
    if has_won[claim] and record.token == claimed.token then
      results[claim.place] = query_sql.with_value(record)
    end
  end
end

-- ------------------------------------------------------------------------------------------------ batches --

--- Divides the batch's operations that have no result yet into *groups*. A group lists the operations of one
--- statement.
local function groups_of(self, batch, results)
  local lists, groups, singles = {}, {}, {}
  for place, operation in ipairs(batch) do
    local name = operation[1]
    if name == "store_id" then
      results[place] = { id = self.id, identity = self.identity }
    elseif results[place] == nil and GENERATED[name] then
      results[place] = GENERATED[name](self, operation[2])
    elseif results[place] == nil and SINGLE[name] then
      singles[#singles + 1] = { operation, name = name }
    elseif results[place] == nil then
      lists[name] = lists[name] or {}
      table.insert(lists[name], operation)
    end
  end

  for _, name in ipairs(ORDER) do
    if lists[name] then add_pages(groups, name, lists[name]) end
  end
  return util.append(groups, singles)
end

--- Returns { key, seq, place } of each message that the saves among these operations change.
local function changed_messages(operations)
  local messages = {}
  for _, save in ipairs(operations) do
    for i = 1, save.handled and #save.handled or 0, 2 do
      messages[#messages + 1] = { key = save.key, seq = save.handled[i], place = save.place }
    end
    for _, parking in ipairs(save.parked or {}) do
      messages[#messages + 1] = { key = save.key, seq = parking.seq, place = save.place }
    end
  end
  return messages
end

--- Gives the result LOCKED to the writes whose records or messages another session has locked, so that the
--- other writes can proceed. Only the keys in `self.suspects` are checked: those of statements that have had
--- a conflict.
local function skip_locked(self, batch, results)
  local suspects = {}
  for place, operation in ipairs(batch) do
    local changes_record = store_operations.WRITES[operation[1]] and operation[1] ~= "enqueue"
    if results[place] == nil and changes_record and self.suspects[operation.key] then
      suspects[#suspects + 1] = operation
    end
  end

  -- A key remains a suspect only if the check below finds it locked.
  for _, operation in ipairs(batch) do
    if store_operations.WRITES[operation[1]] and operation.key then self.suspects[operation.key] = nil end
  end

  local pages = add_pages(add_pages({}, "locked", suspects), "locked_messages", changed_messages(suspects))
  for _, page in ipairs(pages) do
    local rows = transact(self, keyed_transaction(self, page.name, page))
    each_position(page, rows[1].positions, function(item)
      self.suspects[item.key] = true
      results[item.place] = store_operations.LOCKED
    end)
  end
end

local function new_records(claims)
  local rows = {}
  for _, claim in ipairs(claims) do
    -- The items 4 and 5 are `token_seen` and `is_blind`. Only such claims may lack a record.
    if claim[4] == 0 or claim[5] then
      local supervisor, id = store_operations.names_of(claim.key)
      rows[#rows + 1] = { key = claim.key, supervisor = supervisor, id = id }
    end
  end
  return rows
end

--- Returns the transactions of the groups. Each group gets the range `first` to `last` of those that it needs
--- to succeed, and a claim also gets the index `reading` of the transaction that reads its records.
local function transactions_of(self, groups)
  local transactions = {}
  local function add(name, page) transactions[#transactions + 1] = keyed_transaction(self, name, page) end

  for _, group in ipairs(groups) do
    group.first = #transactions + 1
    local inserted = group.name == "claim" and new_records(group)
    if inserted and inserted[1] then add("insert", inserted) end
    if group.name == "release" then add("delete_empty", group) end

    if SINGLE[group.name] then
      transactions[#transactions + 1] = single_transaction(self, group.name, group[1])
    else
      add(group.name, group)
    end
    group.last = #transactions
  end

  -- The reads of the claimed records follow all writes; see ORDER.
  for _, group in ipairs(groups) do
    if group.name == "claim" then
      add("read", group)
      group.reading = #transactions
    end
  end
  return transactions
end

local function take_results(self, group, outcomes, results)
  local rows = outcomes[group.last]
  if group.name == "save" then return take_saves(self, group, rows, results) end
  if group.name == "read_messages" then return take_messages(self, group, rows, results) end
  if group.name == "read_history" then return take_history(group, rows, results) end
  if group.name == "list_requests" then return take_request_ids(group, rows, results) end
  if group.name == "due_messages" then take_receivers(self, group[1], rows) end
  if group.name == "enqueue" then return take_enqueues(self, group, rows, results) end
  if group.name == "claim" then
    return take_claims(self, group, rows[1], rows_or_raise(outcomes[group.reading]), results)
  end
  if not SINGLE[group.name] then return take_keyed(group, rows, results) end

  local convert = SINGLE[group.name].result
  results[group[1].place] = rows
  if convert then results[group[1].place] = convert(rows) end
  if group.name == "renew" then self.timeline = rows[1].timeline end -- a pooler may change servers
end

--- Whether one operation may have caused an error. Otherwise the store is unavailable, or the session must
--- reconnect.
local function may_blame_operation(self, failure)
  if not failure.is_permanent or failure.sqlstate:sub(1, 2) == SCHEMA_ERRORS then return false end
  return self.has_reconnected or not STALE_PLANS[failure.sqlstate]
end

--- Prepares another attempt at a group that has failed, or raises the error. If an operation may be at fault,
--- the page's operations are tried one by one, so that only the faulty one fails.
local function take_failure(self, group, failure, results)
  local first = group[1]
  if CONFLICTS[failure.sqlstate] then
    if not SINGLE[group.name] then
      for _, operation in ipairs(group) do
        if group.name == "enqueue" then
          results[operation.place] = store_operations.LOCKED
        elseif store_operations.WRITES[operation[1]] then
          self.suspects[operation.key] = true
        end
      end
    end
    return
  end
  if not may_blame_operation(self, failure) then error(failure, 0) end

  for _, operation in ipairs(group) do
    operation.is_alone = true
  end
  if #group > 1 then return end

  if group.name ~= "save" and group.name ~= "enqueue" then -- false would pass for "absent" or a lost claim
    if self.role then error(failure, 0) end -- such an agent reports the failure of each operation
    results[first.place] = { refused_because = failure.message }
    return
  end

  local text = ("the database has rejected a change of %s: %s"):format(first.key, failure.message)
  io.stderr:write(text:gsub("\n", "\\n") .. "\n")
  results[first.place] = false
end

--- Whether a group relies on the low watermarks.
local function reads_messages(group)
  if group.name == "save" then
    for _, save in ipairs(group) do
      if save.probes then return true end
    end
  end
  return group.name == "read_messages" or group.name == "due_messages"
end

--- Runs the groups. Returns the error of a conflict that has left a group without results.
local function attempt(self, groups, results)
  for _, group in ipairs(groups) do
    local is_empty = reads_messages(group) and self.watermarks:validate()
    if is_empty and group.name == "due_messages" and #groups == 1 then -- another group could add a message
      results[group[1].place] = {}
      return nil
    end
  end

  local transactions = transactions_of(self, groups)
  if transactions[1].is_frequent then self.session:check_plans(PLANS_VALID_MS) end
  local outcomes = self.session:run_all(transactions)

  local conflict
  for _, group in ipairs(groups) do
    local failure
    for i = group.first, group.last do
      if outcomes[i].sqlstate then failure = outcomes[i] end
    end

    if not failure then -- the reads that complete a write can fail too
      local ok, err = pcall(take_results, self, group, outcomes, results) ---@type boolean, any
      if not ok and not may_blame_operation(self, err) then error(err, 0) end
      failure = not ok and err
    end

    if failure then take_failure(self, group, failure, results) end
    if failure and CONFLICTS[failure.sqlstate] and group.name ~= "enqueue" then conflict = failure end
  end
  return conflict
end

local function apply(self, batch, results)
  local deadline = posix.now_ms() + CONFLICTS_MS
  while true do
    if next(self.suspects) then skip_locked(self, batch, results) end
    local groups = groups_of(self, batch, results)
    if #groups == 0 then return end

    local conflict = attempt(self, groups, results)
    if conflict and posix.now_ms() > deadline then error(conflict, 0) end
  end
end

M.PLANS_VALID_MS = PLANS_VALID_MS
M.apply = apply

return M
