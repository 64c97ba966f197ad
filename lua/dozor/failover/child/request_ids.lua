--- request_ids.lua - calls with a request id. The store keeps a *receipt* for each id: the packed list
--- { ok, reply or error, digest of the message }. commit.lua saves it in the same statement as the state.
---
--- The receipt of a call whose reply is deferred contains an error at first. It is replaced when the reply is
--- sent.

local core = require "dozor.core"
local client = require "dozor.store.client"
local commit = require "dozor.failover.child.commit"
local identified_calls = require("dozor.runtime.request").identified_calls
local process = require "dozor.process"

local M = {}

local pack = core.pack

M.UNHANDLED_CALL = { code = "unhandled_call", message = "the behaviour did not handle the call" }
local REPLY_NOT_SAVED = {
  code = "call_failed",
  message = "a call with this request id was already handled, but its reply was deferred and is not saved",
  reason = "reply_lost",
}
local REPLY_PENDING = {
  code = "call_failed",
  message = "a call with this request id was already handled, and its deferred reply has not been sent yet",
  reason = "reply_pending",
}

local ID_EXPIRED = {
  code = "outcome_unknown",
  message = "the call was first sent so long ago that its request id may have expired",
}

local KEEP_IDS_MS = require("dozor.store.operations").KEEP_IDS_MS
local LOOK_AHEAD = 1000 -- the number of waiting messages whose ids are looked up together
local LOOK_AHEAD_BYTES = 4096 -- a larger receipt is fetched when its call is handled
local TOO_LARGE = ""
local FIRST_SWEEP_AT = 64
local ABANDONED_MS = 600000 -- a deferred call is kept at least this long, because its caller may retry

---@class dozor.failover.IdentifiedCall
---@field owner dozor.failover.Owner
---@field id string
---@field digest integer the message's digest
---@field from dozor.From
---@field receipt? string set by the first reply
---@field is_error? boolean the first reply is an error
local Call = {}
Call.__index = Call

---@class dozor.failover.Deferred an owner's calls whose handlers have returned without a reply
---@field calls table<dozor.failover.IdentifiedCall, number> the time at which each call was deferred
---@field count integer
---@field sweep_at integer the count at which abandoned calls are removed

---@class dozor.failover.LookAhead the results of one look-up for the calls in an owner's mailbox
---@field receipts table<string, string|false> by id; updated whenever the owner gives an id a receipt
---@field calls integer how many of those calls have yet to be handled

local function update_look_ahead(owner, id, receipt)
  if not owner.look_ahead then return end
  owner.look_ahead.receipts[id] = #receipt <= LOOK_AHEAD_BYTES and receipt or TOO_LARGE
end

--- Records the first reply to the call. Raises `bad_message` for a value that cannot be sent.
---@param ok boolean
---@param value any the reply, or the error
function Call:on_reply(ok, value)
  self.receipt = pack({ ok, value, self.digest }, "reply")
  self.is_error = not ok
  identified_calls[self.from] = nil
  local owner = self.owner
  local deferred = owner.deferred
  if not deferred or not deferred.calls[self] then return end
  deferred.calls[self] = nil
  deferred.count = deferred.count - 1
  update_look_ahead(owner, self.id, self.receipt)
  owner.late_receipts = owner.late_receipts or {}
  table.insert(owner.late_receipts, { "set_reply", owner.key, self.id, self.receipt })
end

local function sweep(deferred)
  for call, deferred_at in pairs(deferred.calls) do
    if core.now() - deferred_at > ABANDONED_MS and not core.awaits(call.from) then
      deferred.calls[call] = nil
      deferred.count = deferred.count - 1
    end
  end
  deferred.sweep_at = math.max(2 * deferred.count, FIRST_SWEEP_AT)
end

--- Records that the handler has returned without a reply. Returns the provisional receipt.
---@return string
function Call:defer()
  local deferred = self.owner.deferred or { calls = {}, count = 0, sweep_at = FIRST_SWEEP_AT }
  self.owner.deferred = deferred
  if deferred.count >= deferred.sweep_at then sweep(deferred) end
  deferred.calls[self] = core.now()
  deferred.count = deferred.count + 1
  return pack { false, REPLY_NOT_SAVED, self.digest }
end

local function refuse(from, err)
  core.reply_error(from, err)
  return core.NOREPLY
end

local function is_deferred(owner, id)
  for call in pairs(owner.deferred and owner.deferred.calls or {}) do
    if call.id == id then return true end
  end
  return false
end

--- Returns the saved reply to a repeated call, or fails the call with the saved error.
local function replay(owner, receipt, digest, id, from)
  local ok, value, saved_digest = unpack(core.unpack(receipt), 1, 3)
  if saved_digest and saved_digest ~= digest then -- version 0.1.0 saved no digest
    local text = "the request id %q was already used for a different message to %s"
    return refuse(from, { code = "id_conflict", message = text:format(id, owner.key), id = id })
  end
  if ok then return value end
  if is_deferred(owner, id) then return refuse(from, REPLY_PENDING) end
  return refuse(from, value or REPLY_NOT_SAVED)
end

--- Commits a turn together with its request id. A call that fails without a change does not use up its id, so
--- it can be tried again.
---@param call dozor.failover.IdentifiedCall
---@param ... any the results of `handle_call`
local function finish(call, ...)
  local owner = call.owner
  local reply, state = ...
  if state ~= nil then commit.take_state(owner, state, "handle_call") end
  if call.receipt then
    reply = core.NOREPLY
  elseif select("#", ...) == 0 then
    reply = process.reply_error(call.from, M.UNHANDLED_CALL)
  elseif reply ~= core.NOREPLY then
    call:on_reply(true, reply)
  end
  if call.is_error and not commit.has_changes(owner) then return commit.end_turn(owner, reply) end
  local receipt = call.receipt or call:defer()
  update_look_ahead(owner, call.id, receipt)
  return commit.end_turn(owner, reply, call.id, receipt)
end

--- Looks up an id together with the ids of the calls in the mailbox, whose results go to `owner.look_ahead`.
--- Returns the id's receipt, or false.
local function look_up(owner, id)
  commit.commit_finished_turns(owner) -- so that the store has every id that this process has handled
  if owner.look_ahead then owner.look_ahead = nil end
  local ids = core.waiting_ids(LOOK_AHEAD)
  if not ids then return client.call("find_request", owner.key, id) end
  local operations, receipts = {}, { [id] = false }
  for _, other in ipairs(ids) do
    if receipts[other] == nil then
      receipts[other] = false
      table.insert(operations, { "find_request", owner.key, other, LOOK_AHEAD_BYTES })
    end
  end
  table.insert(operations, { "find_request", owner.key, id })
  local results = client.call_all(operations)
  for i, operation in ipairs(operations) do
    receipts[operation[3]] = results[i]
  end
  owner.look_ahead = { receipts = receipts, calls = #ids }
  return receipts[id]
end

--- Returns the id's receipt, or false.
local function find_receipt(owner, id)
  local look_ahead = owner.look_ahead
  local receipt = look_ahead and look_ahead.receipts[id]
  if receipt == nil then return look_up(owner, id) end
  look_ahead.calls = look_ahead.calls - 1
  if look_ahead.calls == 0 then owner.look_ahead = nil end
  if receipt ~= TOO_LARGE then return receipt end
  commit.commit_finished_turns(owner)
  return client.call("find_request", owner.key, id)
end

--- The margin allows for the difference between the caller's clock and the store's.
local function may_have_expired(owner, first_sent_at)
  return core.wall_ms() - first_sent_at > 0.9 * (owner.keep_ids_ms or KEEP_IDS_MS)
end

--- Runs the turn for a call with a request id, unless the store has a receipt for that id. Returns the reply.
---@param owner dozor.failover.Owner
---@param request { id: string, message: any, first_sent_at: number? }
---@param from dozor.From
function M.handle_call(owner, request, from)
  local id, message = request.id, request.message
  if not owner.layout then
    local text = "options.id: the called process is not durable, so it cannot remember request ids"
    return refuse(from, { code = "bad_argument", message = text })
  end
  if not owner.class.behavior.handle_call then return refuse(from, M.UNHANDLED_CALL) end
  local digest = core.digest(message)
  local receipt = owner.key and find_receipt(owner, id)
  core.hold_outgoing()
  if receipt then return commit.end_unhandled_turn(owner, replay(owner, receipt, digest, id, from)) end
  if request.first_sent_at and may_have_expired(owner, request.first_sent_at) then
    return commit.end_unhandled_turn(owner, refuse(from, ID_EXPIRED))
  end
  local call = { owner = owner, id = id, digest = digest, from = from, receipt = nil, is_error = nil }
  identified_calls[from] = setmetatable(call, Call)
  return finish(call, owner.class.behavior.handle_call(message, owner.state, from))
end

return M
