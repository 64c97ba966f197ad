--- messages.lua - reads the durable messages in this node's store for operators. It never writes, and it does
--- not open a store on a node that cannot have one.

local core = require "dozor.core"
local store = require "dozor.store.client"
local nodes = require "dozor.control.nodes"
local store_operations = require "dozor.store.common.operations"
local parking = require "dozor.durable.parking"
local records = require "dozor.inspect.records"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local LAST_SEQ = 2 ^ 53 - 1
local LISTED = 100 -- the maximum number of messages in a listing
local BRIEF_PAGES, BRIEF_MS = 2, 800

---@class dozor.inspect.Message
---@field receiver string a path
---@field id string
---@field seq integer
---@field sender? string the path of the durable child that has enqueued the message, if one has
---@field status "failing"|"blocked"|"waiting" "blocked" is behind a failing message of the same sender
---@field age_ms integer
---@field attempts integer
---@field retry_at? number Unix ms
---@field cause? string
---@field body? any set by queue.lua
---@field is_damaged? boolean the body cannot be decoded, so `body` is its bytes

---@class dozor.inspect.Backlog
---@field count integer
---@field failing integer
---@field is_partial boolean both counts are lower bounds
---@field messages dozor.inspect.Message[] the first few, failing ones first

---@class dozor.inspect.QueueTotals: dozor.store.QueueTotals
---@field old_snapshot? dozor.store.OldSnapshot
---@field is_partial boolean the counts and the age are lower bounds
---@field is_shared boolean

---@param row dozor.store.ListedMessage
---@return dozor.inspect.Message
local function describe(row, is_parked)
  local status = "waiting"
  if row.retry_at and (row.cause or row.attempts >= 2) then
    status = "failing"
  elseif is_parked and not row.retry_at then
    status = "blocked"
  end

  return {
    receiver = row.key,
    id = row.id,
    seq = row.seq,
    sender = row.sender ~= row.id and row.sender or nil,
    status = status,
    age_ms = math.max(row.age_ms, 0),
    attempts = row.attempts,
    retry_at = row.retry_at or nil,
    cause = row.cause or nil,
  }
end

--- Returns the first key, and the key after the last one, of a child, a supervisor or all receivers.
local function range_of(path)
  if not path then return "", ("\255"):rep(256) end
  if path:find "/" then return path, path .. "\0" end
  return path .. "/", path .. "0" -- "0" is the byte after "/"
end

--- Calls `visit(message)` for the parked or the ready messages, until it returns true or `max_pages` have
--- been read. Returns true if it has reached their end.
local function each(path, is_parked, max_pages, visit)
  if not store.may_exist() then return true end

  local after, before = range_of(path)
  local after_seq = 0
  for _ = 1, max_pages do
    local rows = records.inspect("list_messages", core.wall_ms(), is_parked, after, after_seq, before)
    for _, row in ipairs(rows) do
      if visit(describe(row, is_parked)) then return false end
    end

    if #rows < store_operations.PAGE then return true end
    after = rows[#rows].key
    after_seq = rows[#rows].seq
  end
  return false
end

--- Calls `visit(message)` for the store's examples of failing messages. They are found through an index, so
--- a large backlog cannot hide them.
local function each_example(path, visit)
  local first, before = range_of(path)
  for _, row in ipairs(records.inspect("queue_totals", core.wall_ms()).examples) do
    if row.key >= first and row.key < before then visit(describe(row, true)) end
  end
end

--- Counts and lists the messages of a child, of a supervisor's children, or of all receivers.
---@param path? string
---@param max_pages? integer how many pages to read of the ready messages, and how many of the parked ones
---@return dozor.inspect.Backlog
function M.backlog(path, max_pages)
  max_pages = max_pages or store_operations.MAX_COUNTED / store_operations.PAGE
  local by_status, is_seen = { failing = {}, blocked = {}, waiting = {} }, {}
  local backlog = { count = 0, failing = 0 }

  local function add(message)
    if is_seen[message.seq] then return end
    is_seen[message.seq] = true

    backlog.count = backlog.count + 1
    if message.status == "failing" then backlog.failing = backlog.failing + 1 end
    local list = by_status[message.status]
    if #list < LISTED then list[#list + 1] = message end
  end

  -- A ready message may be parked meanwhile, but never the reverse, so this order misses none.
  local has_all_ready = each(path, false, max_pages, add)
  local has_all_parked = each(path, true, max_pages, add)
  if not has_all_parked then each_example(path, add) end
  backlog.is_partial = not (has_all_ready and has_all_parked)

  local all = util.append(util.append(by_status.failing, by_status.blocked), by_status.waiting)
  backlog.messages = require("dozor.json").list(util.first(all, LISTED))
  return backlog
end

--- Like `backlog`, but reads little and waits only briefly. Returns nil if there are no messages, or if the
--- store does not reply in time.
---@param path string
---@return dozor.inspect.Backlog?
function M.brief_backlog(path)
  if not store.is_open() then return nil end
  local backlog = nodes.try(function() return M.backlog(path, BRIEF_PAGES) end, path, BRIEF_MS)
  if backlog and backlog.count > 0 then return backlog end
end

--- Returns the number of a child's messages.
---@param path string
---@return integer
function M.count(path) return store.may_exist() and records.inspect("count_messages", path) or 0 end

--- Returns a child's message with this id, or nil.
---@param path string
---@param id string
---@return dozor.inspect.Message?
function M.find(path, id)
  local found
  local function is_wanted(message)
    if message.id == id then found = message end
    return found
  end

  for _, is_parked in ipairs { false, true } do
    if not found then each(path, is_parked, math.huge, is_wanted) end
  end
  return found
end

--- Returns the bytes of a message's body, and whether they are JSON. Returns nil if the message is gone.
---@param message dozor.inspect.Message
---@return string? bytes
---@return boolean? is_json
function M.body(message)
  local row = records.inspect("find_message", message.receiver, message.seq)
  if row and row.id == message.id then return row.body, row.is_json end
end

--- Returns an iterator over the paths of the receivers that have parked messages.
---@param path string a child or a supervisor
---@return fun(): string?
function M.parked_receivers(path)
  local after, before = range_of(path)
  local after_seq, rows, at = 0, {}, 1

  return function()
    while rows[at] and rows[at].key == after do
      at = at + 1
    end

    if not rows[at] and store.may_exist() then
      rows = records.inspect("list_messages", core.wall_ms(), true, after, after_seq, before)
      at = 1
    end
    if not rows[at] then return nil end

    after = rows[at].key
    after_seq = LAST_SEQ
    return after
  end
end

--- Returns the totals of this node's store, which must be open. Raises if it is unavailable.
---@return dozor.inspect.QueueTotals
function M.totals()
  local totals = records.inspect("queue_totals", core.wall_ms())
  totals.old_snapshot = store.old_snapshot()
  totals.is_partial = totals.count >= store_operations.MAX_COUNTED
  totals.is_shared = store.shared()
  return totals
end

--- Returns this node's id if it can read the totals on behalf of all nodes.
---@return string?
function M.reader() return store.shared() and store.is_open() and core.node() or nil end

--- Returns "3 durable messages are waiting", or "at least 2,000 durable messages are waiting".
---@param count integer
---@param is_partial? boolean
function M.waiting_text(count, is_partial)
  local subject = text.plural(count, "durable message is", "durable messages are")
  return ("%s%s waiting"):format(is_partial and "at least " or "", subject)
end

--- Returns "has failed 3 times: CAUSE", or "cannot be delivered: CAUSE".
---@param message { attempts: integer, cause: string|false|nil }
---@param most? integer the maximum length of the cause
function M.failure_text(message, most)
  local cause = message.cause and ": " .. text.line(message.cause, most) or ""
  if message.attempts == 0 then return "cannot be delivered" .. cause end
  return ("has failed %s%s"):format(text.plural(parking.failures_of(message), "time"), cause)
end

--- Prints a line about the messages that a command has left in place, if there are any.
---@param out fun(template: string, ...: any)
---@param path string
---@param count integer
---@param is_partial? boolean
function M.print_left(out, path, count, is_partial)
  if count == 0 then return end
  local form = "  %s for %s; see dozor queue ls %s\n"
  out(form, M.waiting_text(count, is_partial), text.name(path), text.quoted(path))
end

return M
