--- memory.lua - the engine that keeps records in the host's memory: they outlive processes, but not the host.
--- See operations.lua.

local common = require "dozor.store.operations"
local memory_history = require "dozor.store.memory_history"
local memory_query = require "dozor.store.memory_query"
local memory_queue = require "dozor.store.memory_queue"
local util = require "dozor.runtime.util"

local M = {}
M.__index = M

---@param id? string the store's id
function M.open(id)
  return setmetatable({
    id = id or "memory",
    token = 0,
    leases = {}, -- id -> { id, holder, beat, cut }
    records = {}, -- key -> record
    waking = {}, -- key -> record, only for the records that the scan may have to start
    failing = {}, -- key -> record, only for the records that `list_failing` counts
    requests = {}, -- key -> id -> { reply, expires_at }
    queue = memory_queue.new(),
    histories = memory_history.new(),
  }, M)
end

--- Returns the record, if it has this lease and token.
local function held(self, key, lease, token)
  local record = self.records[key]
  if record and record.lease == lease and record.token == token then return record end
end

local function existing_lease(self, record) return self.leases[record.lease] and record.lease or false end

local function is_empty(self, key, record)
  return not (record.value or record.alarms or record.mark or self.requests[key])
end

local function index(self, key, record)
  local may_wake = record.mark == "always" or record.alarm_at and record.mark ~= "stopped"
  self.waking[key] = may_wake and record or nil
  self.failing[key] = record.failing_alarms and record.mark ~= "stopped" and record or nil
end

local function delete(self, key)
  self.records[key] = nil
  self.waking[key] = nil
  self.failing[key] = nil
  self.requests[key] = nil
end

local function by_key(a, b) return a.key < b.key end

local operations = {}

function operations.store_id(self) return self.id end

function operations.look_up(self, key)
  local record = self.records[key]
  if not record then return { token = 0, lease = false, mark = false } end
  local lease = existing_lease(self, record)
  return { token = record.token, lease = lease, mark = record.mark, last_lease = record.lease }
end

function operations.read(self, key)
  if not self.records[key] then return false end
  local record = { has_messages = self.queue:count_messages(key) > 0 }
  record.has_postponed = self.queue:has_postponed(key)
  return util.merge(record, self.records[key])
end

local function new_record()
  return {
    version = 0,
    value = false,
    alarms = false,
    alarm_at = false,
    failing_alarms = false,
    mark = false,
    args = false,
  }
end

local function is_claimable(record, token_seen, is_blind)
  if not is_blind then return (record and record.token or 0) == token_seen end
  if not record then return true end
  return not record.lease and record.token <= token_seen and record.mark ~= "stopped"
end

function operations.claim(self, key, lease, token_seen, is_blind)
  local record = self.records[key]
  if not is_claimable(record, token_seen, is_blind) then return false end
  record = record or new_record()
  self.token = self.token + 1
  self.records[key] = record
  record.lease = lease
  record.token = self.token
  return operations.read(self, key)
end

--- Returns false if the id was saved before.
local function set_request(self, key, id, reply, expires_at)
  local requests = self.requests[key] or {}
  self.requests[key] = requests
  requests[id] = { reply = reply, expires_at = expires_at }
end

local function drop_history(record)
  record.history_id = nil
  record.history_seq = nil
end

---@param change dozor.store.HistoryChange
local function save_history(self, record, change, now_ms)
  self.histories:apply(change, now_ms)
  if change.source then drop_history(self.records[change.source.key]) end
  if change.is_retired then return drop_history(record) end
  record.history_id = change.id
  record.history_seq = change.last_seq
end

---@param save dozor.store.Save
local function run_save(self, save)
  local key, version, added = save.key, save.version, save.requests
  local record = held(self, key, save.lease, save.token)
  if not record or version ~= record.version + 1 and version ~= record.version then return false end
  if version == record.version then return true end
  local source = save.history and save.history.source
  if source and not held(self, source.key, save.lease, source.token) then return false end
  if save.handled or save.parked or save.retries_now or save.resumes then
    if not self.queue:change(save) then return false end
  end
  if save.sent then self.queue:send(save) end
  if save.history then save_history(self, record, save.history, save.at) end
  record.version = version
  record.value = save.value or false
  record.alarms = save.alarms or false
  record.alarm_at = save.alarm_at or false
  record.failing_alarms = save.failing_alarms or false
  if save.unmarks then
    record.mark = false
    record.args = false
  end
  index(self, key, record)
  for i = 1, added and #added or 0, 3 do ---@cast added -?
    set_request(self, key, added[i], added[i + 1], save.at + added[i + 2])
  end
  return true
end

function operations.mark(self, key, lease, token, mark, args, clear_alarms)
  local record = held(self, key, lease, token)
  if not record then return false end
  record.mark = mark or false
  record.args = args or false
  if clear_alarms then
    record.alarms = false
    record.alarm_at = false
    record.failing_alarms = false
  end
  index(self, key, record)
  return true
end

function operations.release(self, key, lease, token, has_crashed)
  local record = held(self, key, lease, token)
  self.token = self.token + 1
  if not record then return self.token end
  record.lease = has_crashed and 0 or false
  record.token = self.token
  if not has_crashed and is_empty(self, key, record) then delete(self, key) end
  return self.token
end

function operations.erase(self, key, lease, token)
  local record = held(self, key, lease, token)
  if record and record.history_id then self.histories:apply(common.retirement(record.history_id), 0) end
  if record then delete(self, key) end
  return self.records[key] == nil
end

function operations.find_request(self, key, id, max_bytes)
  local request = self.requests[key] and self.requests[key][id]
  return request and common.limit_reply(request.reply, max_bytes) or false
end

function operations.list_requests(self, key, after, limit)
  local page, ids = memory_queue.due_page(0, after), {}
  for id in pairs(self.requests[key] or {}) do
    page.add(0, id)
  end
  for i, row in ipairs(util.first(page.rows(), limit)) do
    ids[i] = row.key
  end
  return ids
end

function operations.enqueue(self, key, id, body, request_id, now_ms, digest)
  local ids_key, receipt = common.enqueue_key(key), common.enqueue_receipt(digest)
  local earlier = operations.find_request(self, ids_key, request_id)
  if earlier then return common.repeated_enqueue(earlier, digest) end
  set_request(self, ids_key, request_id, receipt, now_ms + common.KEEP_IDS_MS)
  self.queue:add(key, id, id, body, now_ms)
  return true
end

for _, name in ipairs(memory_queue.READS) do
  operations[name] = function(self, ...) return self.queue[name](self.queue, ...) end
end

local function with_tokens(self, rows)
  for _, row in ipairs(rows) do
    local record = self.waking[row.key]
    row.token = record.token
    row.last_lease = record.lease
  end
  return rows
end

function operations.due_always_on(self, _, after_at, after_key)
  local page = memory_queue.due_page(after_at, after_key)
  for key, record in pairs(self.waking) do
    if record.mark and not existing_lease(self, record) then page.add(record.lease or 0, key) end
  end
  return with_tokens(self, page.rows())
end

function operations.due_alarms(self, now_ms, after_at, after_key)
  local page = memory_queue.due_page(after_at, after_key)
  for key, record in pairs(self.waking) do
    local is_due = not record.mark and record.alarm_at <= now_ms
    if is_due and not existing_lease(self, record) then page.add(record.alarm_at, key) end
  end
  return with_tokens(self, page.rows())
end

function operations.query(self, query) return memory_query.query(self.records, query) end

function operations.count(self, query) return memory_query.count(self.records, query) end

--- This engine needs no indexes, because every query reads all records.
function operations.build_index() return true end

function operations.list(self, after, before)
  local rows = {}
  for key, record in pairs(self.records) do
    if key > after and key < before then
      local row = { key = key, mark = record.mark, alarm_at = record.alarm_at, value = record.value }
      row.args = record.args
      row.lease = existing_lease(self, record)
      rows[#rows + 1] = row
    end
  end
  table.sort(rows, by_key)
  return util.first(rows, common.PAGE)
end

function operations.list_failing(self)
  local page, total, rows = memory_queue.due_page(-1, ""), 0, {}
  for key, record in pairs(self.failing) do
    page.add(record.failing_alarms, key)
    total = total + record.failing_alarms
  end
  for i, row in ipairs(util.first(page.rows(), common.EXAMPLES)) do
    local alarms = self.records[row.key].alarms
    rows[i] = { key = row.key, count = row.at, total = total }
    rows[i].alarms = alarms and #alarms <= common.LISTED_ALARM_BYTES and alarms
  end
  return rows
end

function operations.list_overdue(self, until_ms)
  local page = memory_queue.due_page(-1, "")
  for key, record in pairs(self.waking) do
    if record.alarm_at and record.alarm_at <= until_ms then page.add(record.alarm_at, key) end
  end
  return page.rows()
end

--- Deletes everything at once: a limit would make the result depend on the order of `pairs`, and all
--- simulated hosts must get the same records from the same operations.
function operations.purge_requests(self, now_ms)
  for key, requests in pairs(self.requests) do
    for id, request in pairs(requests) do
      if request.expires_at < now_ms then requests[id] = nil end
    end
    if not next(requests) then self.requests[key] = nil end
  end
  return false
end

function operations.purge_records(self)
  for key, record in pairs(self.records) do
    if is_empty(self, key, record) and not existing_lease(self, record) then delete(self, key) end
  end
  return false
end

function operations.read_history(self, key, after_seq, limit, is_descending)
  local record = self.records[key]
  return self.histories:read(record and record.history_id, after_seq, limit, is_descending)
end

function operations.purge_histories(self, now_ms)
  self.histories:purge(now_ms)
  return false
end
operations.purge_rows = operations.purge_histories

--- Deletes all records, messages and histories. Only this engine has the operation, which `dozor test` runs
--- between tests.
function operations.clear(self)
  self.records = {}
  self.waking = {}
  self.failing = {}
  self.requests = {}
  self.queue = memory_queue.new()
  self.histories = memory_history.new()
  return true
end

function operations.enter(self, id, holder, alone)
  if alone then self.leases = { [id] = self.leases[id] } end
  self.leases[id] = self.leases[id] or { id = id, holder = holder, beat = 0, cut = {} }
  return true
end

function operations.renew(self, id, holder, cut)
  local mine = id and self.leases[id]
  if mine then self.leases[id] = { id = id, holder = holder, beat = mine.beat + 1, cut = cut or {} } end
  return { renewed = mine and true or false, leases = util.sorted_values(self.leases, "id") }
end

function operations.expire(self, id, beat)
  if not self.leases[id] or self.leases[id].beat ~= beat then return false end
  self.leases[id] = nil
  return true
end

function operations.leave(self, id)
  self.leases[id] = nil
  return true
end

---@param batch any[][]
---@return any[] results
function M:commit(batch)
  local results = {}
  for i, operation in ipairs(batch) do
    if operation[1] == "save" then
      results[i] = run_save(self, operation)
    else
      results[i] = operations[operation[1]](self, unpack(operation, 2))
    end
  end
  return results
end

return M
