--- postgres.lua - the engine that keeps records in a PostgreSQL database, which several nodes share. See
--- operations.lua. The operations of one kind in a batch become one statement (postgres_sql.lua).
--- Every function raises { message =, fatal = }.

local common = require "dozor.store.operations"
local posix = require "dozor.store.posix"
local session = require "dozor.store.postgres_session"
local sql = require "dozor.store.postgres_sql"

local M = {}
M.__index = M

local UNDEFINED_TABLE = "42P01"
local CONFLICTS = { ["55P03"] = true, ["40P01"] = true, ["40001"] = true } -- lock timeout, deadlock, snapshot
local CONFLICTS_MS = 2000 -- conflicts that last longer are reported as a failure

local ORDER =
  { "look_up", "read", "find_request", "save", "set_reply", "mark", "release", "erase", "claim", "insert" }
local LAZY = { save = true, set_reply = true }
local ALWAYS_TRUE = { release = true, set_reply = true }
local NO_RECORD = { token = 0, lease = false, mark = false }
local TYPES = { bytes = "bytea", integer = "bigint", text = "text", boolean = "boolean" }

-- --------------------------------------------------------------------------------------------- statements --

local function expand(text, prefix, arguments)
  local own = { FORMAT = common.FORMAT, PAGE = common.PAGE, ARGUMENTS = arguments }
  local count
  repeat
    text, count = text:gsub("%$([%u_]+)", function(name) return assert(own[name] or sql.FRAGMENTS[name]) end)
  until count == 0
  return (text:gsub("dozor_", prefix .. "_"):gsub("%s+", " "))
end

--- The subqueries hide the arrays' lengths from the planner, which would scan the table for long ones.
local function compile_keyed(statement, prefix)
  local names, columns, arrays = {}, {}, {}
  for source, name, kind in statement.columns:gmatch "(%S-)([%w_]+):(%S+)" do
    local n = #names + 1
    names[n] = name
    arrays[n] = ("(SELECT $%d::%s[])"):format(n, TYPES[kind])
    columns[n] = { kind = kind, field = source == "" and n + 1 or name }
  end
  local text = "unnest(%s) WITH ORDINALITY AS n (%s, position)"
  local arguments = text:format(table.concat(arrays, ", "), table.concat(names, ", "))
  return { sql = expand(statement.sql, prefix, arguments), columns = columns }
end

local function compile_all(statements, compile, prefix)
  local compiled = {}
  for name, statement in pairs(statements) do
    compiled[name] = compile(statement, prefix)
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

local function by_key(a, b)
  if a.key == b.key then return a.place < b.place end
  return a.key < b.key
end

--- Splits operations of one kind into pages with sorted keys. A statement can change a row only once, so a
--- second write to the same record begins a new page.
local function add_pages(jobs, name, list)
  table.sort(list, by_key)
  local writes_records = not common.READS[name] and name ~= "set_reply"
  local page
  for i, operation in ipairs(list) do
    local is_rewrite = page and writes_records and operation.key == list[i - 1].key
    if not page or #page == common.PAGE or is_rewrite then
      page = { name = name }
      jobs[#jobs + 1] = page
    end
    page[#page + 1] = operation
    page.has_ids = page.has_ids or operation.requests
  end
end

--- Appends three parameters to the statement: the keys, ids and replies of the saves' requests.
local function add_requests(statement, saves)
  local rows = {}
  for _, save in ipairs(saves) do
    local requests = save.requests
    for i = 1, requests and #requests or 0, 2 do
      rows[#rows + 1] = { save.key, requests[i], requests[i + 1] }
    end
  end
  for column = 1, 3 do
    statement[#statement + 1] = session.array("bytes", rows, column)
  end
end

local function keyed_transaction(self, name, page)
  local has_ids = name == "save" and page.has_ids
  local compiled = self.keyed[has_ids and "save_with_ids" or name]
  local statement = { compiled.sql }
  for i, column in ipairs(compiled.columns) do
    statement[i + 1] = session.array(column.kind, page, column.field)
  end
  if has_ids then add_requests(statement, page) end
  if common.READS[name] then return { statement } end
  -- A lost claim would give a record two owners, so only saves may use the server's asynchronous commit.
  local flushes = name ~= "locked" and (self.flush or not LAZY[name])
  return { { self.settings.write, boolean(flushes) }, statement }
end

--- Calls visit(operation) for each position that a statement has returned.
local function each_position(page, positions, visit)
  for i = 1, positions and #positions or 0, 2 do
    local high, low = positions:byte(i, i + 1)
    visit(page[high * 256 + low])
  end
end

local function take_keyed(page, rows, results)
  local name = page.name
  for _, operation in ipairs(page) do
    results[operation.place] = ALWAYS_TRUE[name] or name == "look_up" and NO_RECORD
  end
  if common.READS[name] then
    for _, row in ipairs(rows) do
      local place = page[row.position].place
      results[place] = row.reply or row
      row.position = nil
    end
  elseif rows[1] then
    local result = rows[1].token or true
    each_position(page, rows[1].positions, function(operation) results[operation.place] = result end)
  end
end

-- -------------------------------------------------------------------------------------- single operations --

local integer = session.integer

local function always_true() return true end

--- Converts the rows of `renew` to its result. If there are no leases, there is one row, whose id is NULL.
local function leases_of(rows)
  local reply = { renewed = rows[1].renewed, timeline = rows[1].timeline, leases = {} }
  for i, row in ipairs(rows[1].id and rows or {}) do
    reply.leases[i] = { id = row.id, holder = row.holder, beat = row.beat, cut = common.split_ids(row.cut) }
  end
  return reply
end

--- For each operation, `parameters` converts its arguments to those of its statement, and `result` converts
--- the statement's rows. The default result is the rows themselves.
local SINGLE = {
  due = { parameters = function(now_ms, after) return integer(now_ms), after end },
  list = { parameters = function(after, before) return after, before end },
  prune = { parameters = integer, result = function(rows) return rows[1].count end },
  enter = {
    parameters = function(id, holder, is_alone) return integer(id), holder, boolean(is_alone) end,
    result = always_true,
  },
  renew = {
    parameters = function(id, holder, cut) return integer(id), holder, common.join_ids(cut) end,
    result = leases_of,
  },
  expire = {
    parameters = function(id, beat) return integer(id), integer(beat) end,
    result = function(rows) return #rows == 1 end,
  },
  leave = { parameters = integer, result = always_true },
}

local function single_transaction(self, name, operation)
  local statement = { self.single[name], SINGLE[name].parameters(unpack(operation, 2)) }
  if common.LEASES[name] then return { { self.settings.lease }, statement } end
  if common.READS[name] then return { { self.settings.scan }, statement } end
  return { { self.settings.write, boolean(false) }, statement }
end

-- ------------------------------------------------------------------------------------------------ batches --

--- Groups the batch's operations that have no result yet into *jobs*. A job lists the operations of one
--- statement.
local function jobs_of(self, batch, results)
  local lists, jobs = {}, {}
  for place, operation in ipairs(batch) do
    local name = operation[1]
    if name == "store_id" then
      results[place] = self.id
    elseif results[place] == nil and SINGLE[name] then
      jobs[#jobs + 1] = { operation, name = name }
    elseif results[place] == nil then
      if name == "claim" and operation[4] == 0 then name = "insert" end
      lists[name] = lists[name] or {}
      table.insert(lists[name], operation)
    end
  end
  for _, name in ipairs(ORDER) do
    if lists[name] then add_pages(jobs, name, lists[name]) end
  end
  return jobs
end

--- Gives the result LOCKED to the writes whose records another session has locked, so that the other writes
--- can proceed. Only the keys in `self.suspects` are checked: those of statements that have had a conflict.
local function skip_locked(self, batch, results)
  local suspects, pages = {}, {}
  for place, operation in ipairs(batch) do
    if results[place] == nil and common.WRITES[operation[1]] and self.suspects[operation.key] then
      suspects[#suspects + 1] = operation
    end
  end
  add_pages(pages, "locked", suspects)
  for _, page in ipairs(pages) do
    local rows = transact(self, keyed_transaction(self, "locked", page))
    for _, operation in ipairs(page) do
      self.suspects[operation.key] = nil
    end
    each_position(page, rows[1].positions, function(operation)
      self.suspects[operation.key] = true
      results[operation.place] = common.LOCKED
    end)
  end
end

local function run_job(self, job)
  if SINGLE[job.name] then return self.session:run(single_transaction(self, job.name, job[1])) end
  if job.name == "release" then
    local outcome = self.session:run_prepared(keyed_transaction(self, "delete_empty", job))
    if outcome.sqlstate then return outcome end
  end
  return self.session:run_prepared(keyed_transaction(self, job.name, job))
end

--- Runs the operations that have no result yet. If a statement has had a conflict and must be retried,
--- returns its error.
local function attempt(self, batch, results)
  if next(self.suspects) then skip_locked(self, batch, results) end
  local conflict
  for _, job in ipairs(jobs_of(self, batch, results)) do
    local outcome = run_job(self, job)
    if CONFLICTS[outcome.sqlstate] then
      conflict = outcome
      for _, operation in ipairs(SINGLE[job.name] and {} or job) do
        self.suspects[operation.key] = true
      end
    elseif SINGLE[job.name] then
      local rows, convert = rows_or_raise(outcome), SINGLE[job.name].result
      results[job[1].place] = rows
      if convert then results[job[1].place] = convert(rows) end
      if job.name == "renew" then self.timeline = outcome[1].timeline end -- a pooler may change servers
    else
      take_keyed(job, rows_or_raise(outcome), results)
    end
  end
  return conflict
end

local function apply(self, batch, results)
  local deadline = posix.now_ms() + CONFLICTS_MS
  repeat
    local conflict = attempt(self, batch, results)
    if conflict and posix.now_ms() > deadline then error(conflict, 0) end
  until not conflict
end

-- ------------------------------------------------------------------------------------------------- engine --

local function create_tables(self)
  local transaction = { { expand(sql.SCHEMA_LOCK, self.prefix) } }
  for _, statement in ipairs(sql.SCHEMA) do
    transaction[#transaction + 1] = { expand(statement, self.prefix) }
  end
  transact(self, transaction)
end

--- Switches to the writable server with the latest timeline, and returns its row of the store's table. This
--- is needed because an old primary may still accept writes after a standby was promoted, and libpq picks the
--- first writable server.
local function find_latest_server(self, store, read_store)
  for _, server in ipairs(self.session:later_servers()) do
    local other = session.new(self.session.url)
    local ok, rows = pcall(function()
      other:connect(server)
      return other:run(read_store)
    end)
    local found = ok and rows[1]
    if found and found.id == store.id and found.timeline > store.timeline then
      local previous = self.session
      self.session = other
      other = previous
      store = found
    end
    other:close()
  end
  return store
end

--- Connects and checks the store. Missing tables are created only if this host has not used the store before.
local function connect(self)
  self.session:connect()
  local read_store = { { expand(sql.STORE, self.prefix) } }
  local outcome = self.session:run(read_store)
  if outcome.sqlstate == UNDEFINED_TABLE and not self.id then
    create_tables(self)
    outcome = transact(self, read_store)
  end
  local store = rows_or_raise(outcome)[1] or {}
  common.check_format("PostgreSQL", store.format)
  common.check_id("PostgreSQL", store.id, self.id)
  store = find_latest_server(self, store, read_store)
  if store.timeline < self.min_timeline then
    local text = "PostgreSQL: the server is on timeline %d, but the cluster has moved on to timeline %d; "
      .. "stop the old primary, and make sure that the URL leads to the new one"
    error({ message = text:format(store.timeline, self.min_timeline), fatal = false }, 0)
  end
  self.id = store.id
  self.timeline = store.timeline
  self.is_ready = true
  if self.on_connect then self.on_connect() end
end

--- Opens the engine and tries to connect. Raises only fatal errors; if the database is down, each commit
--- tries to connect again.
---@param settings dozor.store.Settings
function M.open(settings)
  local prefix = settings.prefix or "dozor"
  local self = setmetatable({
    session = session.new(settings.url),
    prefix = prefix,
    flush = settings.flush,
    id = settings.id,
    min_timeline = settings.timeline or 0,
    keyed = compile_all(sql.KEYED, compile_keyed, prefix),
    single = compile_all(sql.SINGLE, expand, prefix),
    settings = compile_all(sql.SETTINGS, expand, prefix),
    suspects = {},
  }, M)
  local ok, err = pcall(connect, self)
  if not ok and (type(err) ~= "table" or err.fatal) then error(err, 0) end
  return self
end

function M:close() self.session:close() end

--- Runs a batch. After any failure the engine reconnects, because the server may have become a standby. The
--- first failure is not reported, because the loss of an idle connection is not an outage.
---@param batch table[]
---@return any[] results
function M:commit(batch)
  local results = {}
  for place, operation in ipairs(batch) do
    operation.key = common.key_of(operation)
    operation.place = place
  end
  local name, _, _, _, timeline = unpack(batch[1])
  if name == "renew" and timeline then self.min_timeline = math.max(self.min_timeline, timeline) end
  local is_current = self.is_ready and self.timeline >= self.min_timeline
  if is_current and pcall(apply, self, batch, results) then return results end
  self.is_ready = false
  connect(self)
  apply(self, batch, results)
  return results
end

return M
