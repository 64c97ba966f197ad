--- memory_queue.lua - the messages of the memory engine. See operations.lua.

local common = require "dozor.store.operations"
local util = require "dozor.runtime.util"

local M = {}
M.__index = M

--- The methods that are operations of the store.
M.READS = {
  "read_messages",
  "find_message",
  "count_messages",
  "list_messages",
  "queue_totals",
  "due_messages",
  "due_retries",
}

local function by_time_and_key(a, b) return a.at < b.at or a.at == b.at and a.key < b.key end

--- Returns a collector for the result of a `due_` operation. It keeps at most two pages of rows.
---@param after_at integer
---@param after_key string
---@return { add: fun(at: integer, key: string), rows: fun(): table[] }
function M.due_page(after_at, after_key)
  local rows, last = {}, nil
  local function first_page()
    table.sort(rows, by_time_and_key)
    rows = util.first(rows, common.PAGE)
    return rows
  end
  local function add(at, key)
    if at < after_at or at == after_at and key <= after_key then return end
    if last and (at > last.at or at == last.at and key > last.key) then return end
    rows[#rows + 1] = { at = at, key = key }
    if #rows == 2 * common.PAGE then last = first_page()[common.PAGE] end
  end
  return { add = add, rows = first_page }
end

-- A receiver's ready messages, and each of its lanes, are a doubly linked list in the order of `seq`.

local function append(list, message)
  message.list = list
  message.previous = list.last
  message.next = nil
  if list.last then list.last.next = message end
  list.first = list.first or message
  list.last = message
end

local function unlink(receiver, message)
  local list, previous, following = message.list, message.previous, message.next
  if previous then previous.next = following end
  if following then following.previous = previous end
  if list.first == message then list.first = following end
  if list.last == message then list.last = previous end
  if list ~= receiver.ready and not list.first then receiver.lanes[message.sender] = nil end
end

function M.new() return setmetatable({ seq = 0, receivers = {} }, M) end

-- ------------------------------------------------------------------------------------------------ changes --

function M:add(key, sender, id, body, now_ms)
  local receiver = self.receivers[key] or { ready = {}, lanes = {}, by_seq = {}, count = 0 }
  self.receivers[key] = receiver
  self.seq = self.seq + 1
  local message =
    { key = key, seq = self.seq, sender = sender, id = id, body = body, attempts = 0, at = now_ms }
  receiver.by_seq[message.seq] = message
  receiver.count = receiver.count + 1
  append(receiver.ready, message)
end

---@param save dozor.store.Save
function M:send(save)
  local sent = save.sent or {}
  for i = 1, #sent, 3 do
    self:add(sent[i], save.key, sent[i + 1], sent[i + 2], save.at)
  end
end

local NO_MESSAGES = { ready = {}, lanes = {}, by_seq = {}, count = 0 }

local function receiver_of(self, key) return self.receivers[key] or NO_MESSAGES end

local function has_all(receiver, handled, parked)
  for i = 1, #handled, 2 do
    if (receiver.by_seq[handled[i]] or {}).id ~= handled[i + 1] then return false end
  end
  for _, parking in ipairs(parked) do
    if (receiver.by_seq[parking.seq] or {}).id ~= parking.id then return false end
  end
  return true
end

local function park(receiver, parking)
  local message = receiver.by_seq[parking.seq]
  message.attempts = parking.attempts
  message.retry_at = parking.retry_at
  message.cause = parking.cause
  if message.list ~= receiver.ready then return end
  unlink(receiver, message)
  receiver.lanes[message.sender] = receiver.lanes[message.sender] or {}
  append(receiver.lanes[message.sender], message)
end

local function make_due(receiver, includes_failed)
  for _, lane in pairs(receiver.lanes) do
    local head = lane.first
    if head.attempts == 0 then
      head.retry_at = head.seq
    elseif includes_failed then
      head.retry_at = common.LONG_AGO_MS
    end
  end
end

--- Applies a save's changes to its own messages. Changes nothing, and returns false, if one of them is gone.
---@param save dozor.store.Save
---@return boolean
function M:change(save)
  local receiver, handled, parked = receiver_of(self, save.key), save.handled or {}, save.parked or {}
  if not has_all(receiver, handled, parked) then return false end
  for i = 1, #handled, 2 do
    unlink(receiver, receiver.by_seq[handled[i]])
    receiver.by_seq[handled[i]] = nil
    receiver.count = receiver.count - 1
  end
  for _, parking in ipairs(parked) do
    park(receiver, parking)
  end
  if save.retries_now or save.resumes then make_due(receiver, save.retries_now) end
  if receiver.count == 0 then self.receivers[save.key] = nil end
  return true
end

-- -------------------------------------------------------------------------------------------------- reads --

function M:has_postponed(key)
  for _, lane in pairs(receiver_of(self, key).lanes) do
    local head = lane.first
    if head.attempts == 0 and (head.retry_at or 0) > head.seq then return true end
  end
  return false
end

local function to_deliver(message)
  local row = { seq = message.seq, id = message.id, sender = message.sender, attempts = message.attempts }
  row.body = #message.body <= common.INLINE_BYTES and message.body
  row.is_json = false
  row.enqueued_at = math.floor(message.at)
  row.cause = message.cause or false
  row.retry_at = message.retry_at or false
  return row
end

local function by_retry_and_seq(a, b)
  return a.retry_at < b.retry_at or a.retry_at == b.retry_at and a.seq < b.seq
end

local function due_lanes(receiver, now_ms, from_ms)
  local heads = {}
  for _, lane in pairs(receiver.lanes) do
    local retry_at = lane.first.retry_at or math.huge
    if retry_at >= from_ms and retry_at <= now_ms then heads[#heads + 1] = lane.first end
  end
  table.sort(heads, by_retry_and_seq)
  return heads
end

function M:read_messages(key, now_ms, from_ms)
  local receiver, ready, retries = receiver_of(self, key), {}, {}
  local message = receiver.ready.first
  while message and #ready < common.MESSAGE_PAGE do
    ready[#ready + 1] = to_deliver(message)
    ready[#ready].is_behind = receiver.lanes[message.sender] ~= nil
    message = message.next
  end
  for _, parked in ipairs(due_lanes(receiver, now_ms, from_ms or 0)) do
    while parked and #retries <= common.MESSAGE_PAGE do
      retries[#retries + 1] = to_deliver(parked)
      parked = parked.next
    end
  end
  return { ready = ready, retries = retries }
end

function M:find_message(key, seq)
  local receiver = receiver_of(self, key)
  local message = receiver.by_seq[seq]
  if not message then return false end
  local row, following = to_deliver(message), message.list ~= receiver.ready and message.next or {}
  row.body = message.body
  row.next_seq = following.seq or false
  row.next_id = following.id or false
  return row
end

function M:count_messages(key) return receiver_of(self, key).count end

---@return dozor.store.ListedMessage
local function to_list(message, now_ms)
  return {
    key = message.key,
    seq = message.seq,
    id = message.id,
    sender = message.sender,
    age_ms = math.floor(now_ms - message.at),
    attempts = message.attempts,
    retry_at = message.retry_at or false,
    cause = message.cause or false,
  }
end

function M:list_messages(now_ms, is_parked, after, after_seq, before)
  local rows = {}
  for _, key in ipairs(util.sorted_keys(self.receivers)) do
    local receiver = self.receivers[key]
    local function is_wanted(message)
      return (message.list ~= receiver.ready) == is_parked and (key > after or message.seq > after_seq)
    end
    local is_in_range = key >= after and key < before
    for _, message in ipairs(is_in_range and util.sorted_values(receiver.by_seq, "seq", is_wanted) or {}) do
      rows[#rows + 1] = to_list(message, now_ms)
      if #rows == common.PAGE then return rows end
    end
  end
  return rows
end

function M:queue_totals(now_ms)
  local count, failing, oldest = 0, {}, nil
  local function note_age(message)
    if message and (not oldest or message.seq < oldest.seq) then oldest = message end
  end
  for _, receiver in pairs(self.receivers) do
    count = count + receiver.count
    note_age(receiver.ready.first)
    for _, lane in pairs(receiver.lanes) do
      note_age(lane.first)
      if lane.first.cause or lane.first.attempts >= 2 then failing[#failing + 1] = lane.first end
    end
  end
  table.sort(failing, by_retry_and_seq)
  local examples = {}
  for i, message in ipairs(util.first(failing, common.EXAMPLES)) do
    examples[i] = to_list(message, now_ms)
  end
  return {
    count = math.min(count, common.MAX_COUNTED),
    failing = math.min(#failing, common.MAX_COUNTED),
    oldest = oldest and { key = oldest.key, age_ms = math.floor(now_ms - oldest.at) } or false,
    examples = examples,
  }
end

function M:due_messages(_, after_at, after_key)
  local page = M.due_page(after_at, after_key)
  for key, receiver in pairs(self.receivers) do
    if receiver.ready.first then page.add(0, key) end
  end
  return page.rows()
end

function M:due_retries(now_ms, after_at, after_key)
  local page = M.due_page(after_at, after_key)
  for key, receiver in pairs(self.receivers) do
    for _, head in ipairs(due_lanes(receiver, now_ms, 0)) do
      page.add(head.retry_at, key)
    end
  end
  return page.rows()
end

return M
