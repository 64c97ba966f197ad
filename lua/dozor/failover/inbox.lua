--- inbox.lua - delivers durable messages to an owner (owner.lua).
---
--- OWNER_DELIVER is only a hint. The owner commits its finished turns and then reads a page of its messages
--- from the store, so it never reads one that it has handled. Each message is a turn, whose save deletes the
--- message. The turns form a group (commit.lua), and give way to the mailbox after SLICE_MS.

local core = require "dozor.core"
local client = require "dozor.store.client"
local commit = require "dozor.failover.commit"
local json = require "dozor.json"
local log = require "dozor.log"
local operations = require "dozor.store.operations"
local parking = require "dozor.failover.parking"

local M = {}

local DELIVER = core.constants().OWNER_DELIVER
local PAGE = operations.MESSAGE_PAGE
local SLICE_MS = 10
local NO_HANDLER =
  { action = "postpone", cause = "the receiver's behaviour has no handle_cast", is_misdirected = true }

---@class dozor.failover.Inbox exists while an owner has a page of messages, or must read another one
---@field messages dozor.store.Message[]
---@field next integer the index of the next message to handle
---@field are_retries boolean the messages are parked, and the one after the first PAGE is not to be handled
---@field must_read boolean read again after this page

--- Makes the owner read its messages after those that are in its mailbox.
function M.hint() core.notify_owner(core.self(), DELIVER) end

--- Parks the messages whose sender has a lane, and returns the others.
local function park_blocked(owner, ready)
  local free, parked = {}, {}
  for _, message in ipairs(ready) do
    if message.is_behind then
      parked[#parked + 1] = parking.behind(message)
    else
      free[#free + 1] = message
    end
  end
  if parked[1] then commit.change_messages(owner, { parked = parked }) end
  return free
end

--- Reads the next page. Ready messages and retries take turns, and never share a page, because handling the
--- last message of a lane changes which ready messages are behind it.
---@return dozor.failover.Inbox
local function refill(owner, previous)
  commit.commit_finished_turns(owner)
  local page = client.call("read_messages", owner.key, core.wall_ms())
  local ready = page.ready
  local has_had_retries = previous and previous.are_retries
  if page.retries[1] and not (ready[1] and has_had_retries) then
    return { messages = page.retries, next = 1, are_retries = true, must_read = true }
  end
  local inbox = { messages = ready, next = 1, are_retries = false }
  inbox.must_read = #ready == PAGE or page.retries[1] ~= nil
  inbox.messages = park_blocked(owner, ready)
  return inbox
end

local function body_of(owner, message)
  local bytes = message.body
  if not bytes then
    commit.commit_finished_turns(owner)
    local whole = client.call("find_message", owner.key, message.seq)
    if not whole then core.exit_as "superseded" end
    bytes = whole.body
  end
  if message.is_json then return json.decode(bytes) end
  return core.unpack(bytes)
end

--- Runs the turn of one message. An attempt that might kill the host is counted before it begins.
local function handle(owner, inbox, message)
  if owner.follows_crash or message.attempts > 0 then
    commit.change_messages(owner, { parked = { parking.failed(message, message.cause or nil) } })
  end
  owner.delivering = message
  local body = body_of(owner, message)
  core.hold_outgoing()
  local delivery = { id = message.id, attempt = message.attempts + 1 }
  local state = owner.class.behavior.handle_cast(body, owner.state, delivery)
  if state ~= nil then commit.take_state(owner, state, "handle_cast") end
  local following = inbox.are_retries and inbox.messages[inbox.next]
  local has_successor = following and following.sender == message.sender
  commit.end_delivery(owner, message, has_successor and parking.promoted(following.seq, following.id) or nil)
end

--- Applies an edit to the owner's messages. Returns false if there was nothing to change.
---@param owner dozor.failover.Owner
---@param edit dozor.failover.Edit
---@return boolean
function M.edit(owner, edit)
  commit.commit_finished_turns(owner)
  owner.inbox = nil
  local change = parking.change_for(owner.key, edit)
  if not change then return false end
  commit.change_messages(owner, change)
  M.hint()
  return true
end

local function is_exhausted(inbox) return inbox.next > math.min(#inbox.messages, PAGE) end

--- Handles OWNER_DELIVER.
---@param owner dozor.failover.Owner
function M.on_hint(owner)
  if not owner.is_unit then return end -- delivery.lua reports that such a child cannot receive
  if not owner.class.behavior.handle_cast then return M.edit(owner, NO_HANDLER) end
  local inbox = owner.inbox
  if inbox and not is_exhausted(inbox) then
    inbox.must_read = true -- the hint may also stand for a new message
  else
    inbox = refill(owner, inbox)
    owner.inbox = inbox
  end
  local ends_at = core.now() + SLICE_MS
  while not is_exhausted(inbox) and core.now() <= ends_at do
    inbox.next = inbox.next + 1
    handle(owner, inbox, inbox.messages[inbox.next - 1])
  end
  local is_done = is_exhausted(inbox)
  if is_done and not inbox.are_retries and owner.follows_crash then owner.follows_crash = nil end
  if is_done and not inbox.must_read then owner.inbox = nil end
  commit.commit_unless_backlog(owner)
  if owner.inbox then M.hint() end
end

--- Saves the failure of a message whose turn the exit of the process has interrupted.
---@param owner dozor.failover.Owner
---@param reason any
function M.on_exit(owner, reason)
  local message = owner.delivering
  if not message then return end
  local sender = message.sender ~= message.id and message.sender or nil
  log.warn("a durable message has failed, and will be tried again", { id = message.id, sender = sender })
  commit.save_failure(owner, { parked = { parking.failed(message, reason) } })
end

return M
