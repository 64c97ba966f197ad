--- memory.lua - the engine that keeps records in the host's memory: they outlive processes, but not the host.
--- See operations.lua.

local common = require "dozor.store.operations"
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
    waking = {}, -- key -> record, only for the records that `due` may return
    requests = {}, -- key -> id -> { reply, at }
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
end

local function delete(self, key)
  self.records[key] = nil
  self.waking[key] = nil
  self.requests[key] = nil
end

local function first_page(rows)
  table.sort(rows, function(a, b) return a.key < b.key end)
  for i = #rows, common.PAGE + 1, -1 do
    rows[i] = nil
  end
  return rows
end

local operations = {}

function operations.store_id(self) return self.id end

function operations.look_up(self, key)
  local record = self.records[key]
  if not record then return { token = 0, lease = false, mark = false } end
  local lease = existing_lease(self, record)
  return { token = record.token, lease = lease, mark = record.mark, last_lease = record.lease }
end

function operations.claim(self, key, lease, token_seen)
  local record = self.records[key]
  if (record and record.token or 0) ~= token_seen then return false end
  record = record
    or { version = 0, value = false, alarms = false, alarm_at = false, mark = false, args = false }
  self.token = self.token + 1
  self.records[key] = record
  record.lease = lease
  record.token = self.token
  return self.token
end

function operations.read(self, key)
  if not self.records[key] then return false end
  return util.merge({}, self.records[key])
end

---@param save dozor.store.Save
local function run_save(self, save)
  local key, version, added = save.key, save.version, save.requests
  local record = held(self, key, save.lease, save.token)
  if not record or version ~= record.version + 1 and version ~= record.version then return false end
  record.version = version
  record.value = save.value or false
  record.alarms = save.alarms or false
  record.alarm_at = save.alarm_at or false
  index(self, key, record)
  if not added then return true end
  local requests = self.requests[key] or {}
  self.requests[key] = requests
  for i = 1, #added, 2 do
    requests[added[i]] = requests[added[i]] or { reply = added[i + 1], at = save.at }
  end
  return true
end

function operations.set_reply(self, key, id, reply)
  local request = self.requests[key] and self.requests[key][id]
  if request then request.reply = reply end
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
  end
  index(self, key, record)
  return true
end

function operations.release(self, key, lease, token)
  local record = held(self, key, lease, token)
  if not record then return true end
  record.lease = false
  if is_empty(self, key, record) then delete(self, key) end
  return true
end

function operations.erase(self, key, lease, token)
  if held(self, key, lease, token) then delete(self, key) end
  return self.records[key] == nil
end

function operations.find_request(self, key, id, max_bytes)
  local request = self.requests[key] and self.requests[key][id]
  return request and common.limit_reply(request.reply, max_bytes) or false
end

function operations.due(self, now_ms, after)
  local rows = {}
  for key, record in pairs(self.waking) do
    local is_due = record.mark == "always" or record.alarm_at <= now_ms
    if is_due and key > after and not existing_lease(self, record) then
      rows[#rows + 1] = { key = key, mark = record.mark }
    end
  end
  return first_page(rows)
end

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
  return first_page(rows)
end

--- Deletes everything at once: a limit would make the result depend on the order of `pairs`, and all
--- simulated hosts must get the same records from the same operations.
function operations.prune(self, age_ms, now_ms)
  local count = 0
  for key, requests in pairs(self.requests) do
    for id, request in pairs(requests) do
      if request.at < now_ms - age_ms then
        requests[id] = nil
        count = count + 1
      end
    end
    if not next(requests) then self.requests[key] = nil end
  end
  for key, record in pairs(self.records) do
    if is_empty(self, key, record) and not existing_lease(self, record) then
      delete(self, key)
      count = count + 1
    end
  end
  return count
end

--- Deletes all records. Only this engine has the operation, which `dozor test` runs between tests.
function operations.clear(self)
  self.records = {}
  self.waking = {}
  self.requests = {}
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
