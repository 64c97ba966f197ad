--- request_ids.lua - calls with a request id. The store keeps a *receipt* for each id: the packed list
--- { ok, reply or error, digest of the message }. commit.lua saves it in the same statement as the state.
---
--- An *automatic* id is one that a reference generates (routing/address.lua). It is saved only if its call
--- changes something. The first attempt with an automatic id needs no look-up, because no retry can overtake
--- it. If the retry goes to the same process, the mailbox keeps the two in order. If the retry goes to a
--- later process of the child, the earlier process, which has the first attempt, can no longer save.
---
--- Any other call is looked up, unless known_ids.lua shows that its id is new. The receipt of a first attempt
--- with an automatic id usually stays in the record (receipts.lua). Every other receipt is a row.
---
--- A handler may *defer* a call, by returning without a reply. If that turn has changed nothing, the call
--- gets no receipt, and the caller repeats the call if the process exits. If the turn has changed something,
--- it saves a provisional receipt with the error REPLY_NOT_SAVED. The turn that replies later saves the real
--- receipt. A repeat that arrives before the reply *joins* the call, and gets the same reply.
---
--- A successful reply to a deferred call counts as a change, both for the deferred call and for the call
--- whose turn sends the reply. The reason is that such a turn can pass a value from one caller to the other
--- while it leaves the state as it was.

local core = require "dozor.core"
local automatic_id = require("dozor.runtime.request").automatic_id
local store = require "dozor.store.client"
local commit = require "dozor.durable.commit"
local identified_calls = require("dozor.runtime.request").identified_calls
local known_ids = require "dozor.durable.known_ids"
local diagnostics = require "dozor.runtime.diagnostics"
local marks = require "dozor.durable.marks"
local old_digests = require "dozor.store.old_digests"
local operations = require "dozor.durable.operations"
local process = require "dozor.process"
local record = require "dozor.durable.record"
local record_receipts = require "dozor.durable.receipts"
local refusals = require "dozor.durable.refusals"
local turns = require "dozor.durable.turn"

local M = {}

local pack = core.pack
local NOREPLY = core.NOREPLY

M.UNHANDLED_CALL = { code = "unhandled_call", message = "the behaviour did not handle the call" }
local REPLY_NOT_SAVED = {
  code = "call_failed",
  message = "a call with this request id was already handled, but its reply was deferred and is not saved",
  reason = "reply_lost",
}
local ID_EXPIRED = {
  code = "outcome_unknown",
  message = "the call was first sent so long ago that its request id may have expired",
}

local KEEP_IDS_MS = require("dozor.store.common.operations").KEEP_IDS_MS
local LOOK_AHEAD = 1000 -- the number of waiting messages whose ids are looked up together
local LOOK_AHEAD_BYTES = 4096 -- a larger receipt is fetched when its call is handled
local TOO_LARGE = ""
local FIRST_SWEEP_AT = 64

--- NOT_APPLIED is saved in place of a receipt when a call from a workflow's step is deferred without a
--- change. It proves that the call has had no effect, even after both the caller and the callee have been
--- lost. A repeat may therefore run the handler, even if the id is so old that the repeat would otherwise
--- fail with `outcome_unknown`.
local NOT_APPLIED, KEEP_NOT_APPLIED_MS = "\192", 366 * 24 * 3600 * 1000

---@class dozor.durable.IdentifiedRequest a call with a request id, as its caller sends it
---@field message any
---@field id? string
---@field slot? string the first attempt with an automatic id has `slot` and `number` instead of `id`
---@field number? integer
---@field keep_ms? integer the lifetime of an automatic id
---@field first_sent_at? number Unix ms
---@field caller? string the caller's path, for the history
---@field is_step? true the caller is a workflow's step
---@field saves_refusal? true save the receipt even if the call is refused, so that a delayed earlier attempt
---   of the step cannot succeed afterwards
---@field fits_schema? true the code on the step's node accepts the message; see refusals.of_schema
---@field sender? string describes the calling code, for a diagnostic. Set only if that code may run again
---   after a failure, and would then repeat the call with a new id
---@field works? dozor.durable.Work[] the work that the call is part of; only with an automatic id

---@class dozor.durable.IdentifiedCall
---@field activation dozor.durable.Activation
---@field id string a first attempt with an automatic id sets this only when the call is deferred, or its
---   receipt needs a row
---@field digest? integer the message's digest; nil if the id is automatic
---@field keep_ms integer
---@field from dozor.From
---@field receipt? string set by the first reply
---@field saves_refusal? true
---@field fits_schema? true
---@field uses_id? boolean the first reply must be saved even if nothing has changed
---@field is_read? true the call only reads, so if its id is automatic, its deferred reply is not saved
---@field deferred_at? number on the clock of `core.now`
---@field has_changed? boolean the turn that has deferred the call has changed something
---@field needs_receipt? boolean the receipt is saved even if the turn that replies changes nothing
---@field repeats? dozor.From[] the attempts that have joined the call
---@field marks? dozor.durable.Mark[] one for each of the request's `works`
local Call = {}
Call.__index = Call

---@class dozor.durable.Deferred an activation's calls whose handlers have returned without a reply
---@field calls table<string, dozor.durable.IdentifiedCall> by id
---@field pid dozor.Pid the activation's process
---@field count integer
---@field sweep_at integer the count at which abandoned calls are removed

---@class dozor.durable.LookAhead the results of one look-up for the calls in an activation's mailbox
---@field receipts table<string, string|false> by id; updated whenever the activation gives an id a receipt
---@field calls integer how many of the calls that were looked up have yet to be handled

local function update_look_ahead(activation, id, receipt)
  if not activation.look_ahead then return end
  activation.look_ahead.receipts[id] = #receipt <= LOOK_AHEAD_BYTES and receipt or TOO_LARGE
end

local function refuse(from, err)
  core.reply_error(from, err)
  return NOREPLY
end

-- ----------------------------------------------------------------------------------------- deferred calls --

--- Forgets a deferred call, after its reply or when its callers have abandoned it. A repeat of an abandoned
--- call runs the handler again, with the same id. The entry in `identified_calls` is therefore removed too,
--- so that a late reply to the abandoned call does not become the receipt of that repeat.
local function remove_deferred(call)
  identified_calls[call.from] = nil

  local deferred = call.activation.deferred
  if deferred.calls[call.id] ~= call then return end
  deferred.calls[call.id] = nil
  deferred.count = deferred.count - 1
end

--- Records the first reply to the call. Raises `bad_message` for a value that cannot be sent.
---@param ok boolean
---@param value any the reply, or the error
function Call:on_reply(ok, value)
  self.receipt = pack({ ok, value, self.digest }, "reply")
  self.uses_id = self.digest ~= nil and (ok or self.saves_refusal and value.code ~= "unhandled_call")
  identified_calls[self.from] = nil
  if not self.deferred_at then return end

  local activation = self.activation
  remove_deferred(self)
  if self.digest or not self.is_read then
    self.needs_receipt = ok or self.has_changed or self.uses_id
    activation.answered = activation.answered or {}
    activation.answered[self.id] = self
    update_look_ahead(activation, self.id, self.receipt)
  end

  local send = ok and core.reply or core.reply_error
  for _, from in ipairs(self.repeats or {}) do
    send(from, value)
  end
end

local function has_waiting_attempt(call)
  for _, from in ipairs(call.repeats or {}) do
    if core.awaits(from) then return true end
  end
  return core.awaits(call.from)
end

--- Whether any attempt of the call is still waiting for the reply. If none is, also forgets the deferred
--- call. Once a behaviour has learnt that nobody is waiting, it will probably never reply, so a later repeat
--- must run the handler instead of joining this call.
---@return boolean
function Call:is_awaited()
  if has_waiting_attempt(self) then return true end
  if self.deferred_at and self.activation.deferred.pid == core.self() then remove_deferred(self) end
  return false
end

--- Forgets the deferred calls for which no attempt is waiting any more. Each call is kept for at least the
--- lifetime of its id, because the caller may repeat it within that time.
local function sweep(deferred)
  for _, call in pairs(deferred.calls) do
    local has_expired = core.now() - call.deferred_at > call.keep_ms
    if has_expired and not has_waiting_attempt(call) then remove_deferred(call) end
  end
  deferred.sweep_at = math.max(2 * deferred.count, FIRST_SWEEP_AT)
end

--- Records that the handler has returned without a reply.
local function defer(call, has_changed)
  local deferred = call.activation.deferred
    or { calls = {}, count = 0, sweep_at = FIRST_SWEEP_AT, pid = core.self() }
  call.activation.deferred = deferred
  if deferred.count >= deferred.sweep_at then sweep(deferred) end

  deferred.calls[call.id] = call
  deferred.count = deferred.count + 1
  call.deferred_at = core.now()
  call.has_changed = has_changed
  if not has_changed then core.mark_repeatable(call.from) end
end

local function join(call, from)
  local repeats = { from }
  for _, earlier in ipairs(call.repeats or {}) do
    if core.awaits(earlier) then table.insert(repeats, earlier) end
  end
  call.repeats = repeats
  if not call.has_changed then core.mark_repeatable(from) end
  return NOREPLY
end

-- ------------------------------------------------------------------------------------------------ repeats --

--- Looks up an id together with the ids of the calls in the mailbox, whose results go to
--- `activation.look_ahead`. Returns the id's receipt, or false.
local function look_up(activation, id)
  commit.commit_finished_turns(activation) -- so that the store has every id that this process has handled
  local ids, page = core.waiting_ids(LOOK_AHEAD), known_ids.next_read(activation)
  if not ids and not page then return store.call("find_request", activation.key, id) end

  local reads, receipts = { page }, { [id] = false }
  for _, other in ipairs(ids or {}) do
    if receipts[other] == nil and not known_ids.is_new(activation, other) then
      table.insert(reads, { "find_request", activation.key, other, LOOK_AHEAD_BYTES })
    end
    receipts[other] = false
  end
  table.insert(reads, { "find_request", activation.key, id })

  local results = store.call_all(reads)
  if page and results[1] then known_ids.note_page(activation.known_ids, page, results[1]) end
  for i = page and 2 or 1, #reads do
    receipts[reads[i][3]] = results[i]
  end

  if ids then activation.look_ahead = { receipts = receipts, calls = #ids } end
  return receipts[id]
end

--- Returns the id's receipt, or false.
local function find_receipt(activation, id)
  local look_ahead = activation.look_ahead
  local receipt = look_ahead and look_ahead.receipts[id]
  if receipt == nil then
    if look_ahead then activation.look_ahead = nil end
    return not known_ids.is_new(activation, id) and look_up(activation, id)
  end

  look_ahead.calls = look_ahead.calls - 1
  if look_ahead.calls == 0 then activation.look_ahead = nil end
  if receipt ~= TOO_LARGE then return receipt end

  commit.commit_finished_turns(activation)
  return store.call("find_request", activation.key, id)
end

local function refuse_conflict(call)
  local text = "the request id %q was already used for a different message to %s"
  return refuse(
    call.from,
    { code = "id_conflict", message = text:format(call.id, call.activation.key), id = call.id }
  )
end

--- Returns the saved reply to a repeated call, or fails the call with the saved error.
local function replay(call, request, receipt)
  local ok, value, digest = unpack(core.unpack(receipt), 1, 3)
  local is_same = digest == call.digest or call.digest ~= nil and old_digests.matches(digest, request.message)
  if not is_same then return refuse_conflict(call) end
  if ok then return value end
  return refuse(call.from, value or REPLY_NOT_SAVED)
end

--- Whether the call may have had an effect whose receipt has expired. The margin allows for the difference
--- between the caller's clock and the store's.
local function may_have_expired(call, request)
  if not request.first_sent_at or core.wall_ms() - request.first_sent_at <= 0.9 * call.keep_ms then
    return false
  end
  local reads = call.activation.class.reads
  return not (reads and reads[operations.name_of(request.message)])
end

--- Checks whether an earlier attempt has used the call's id. Returns false if the handler must run. Otherwise
--- returns true and the reply, which is NOREPLY if the call has been failed, or has joined a deferred
--- attempt. The id's age is checked last, because the id may expire while the look-up waits for the store.
local function reply_to_repeat(call, request)
  local activation, id = call.activation, call.id
  if activation.key and call.digest then known_ids.prepare(activation, call.keep_ms) end
  local receipt = not call.digest and record_receipts.find(activation, id)
    or activation.key and find_receipt(activation, id)
  core.hold_outgoing()

  local pending = activation.deferred and activation.deferred.calls[id]
  if pending and pending.digest ~= call.digest then return true, refuse_conflict(call) end
  if pending then return true, join(pending, call.from) end

  local answered = activation.answered and activation.answered[id]
  if answered then receipt = answered.receipt end
  if receipt == NOT_APPLIED then return false end
  if receipt then return true, replay(call, request, receipt) end
  if may_have_expired(call, request) then return true, refuse(call.from, ID_EXPIRED) end
  return false
end

-- -------------------------------------------------------------------------------------------------- turns --

local function report_nested_change(activation, request)
  local text = "%s changes another entity with dozor.ref (the operation '%s' of '%s'), and would change it "
    .. "again or fail if it were repeated; use dozor.queue or flow.ref, or give the reference an id or retry"
  diagnostics.report(text:format(request.sender, operations.name_of(request.message), activation.class.name))
end

local function id_of(request) return request.id or automatic_id(request.slot, request.number) end

--- Ends the turn of a call that has a change to mark (marks.lua).
---@param call dozor.durable.IdentifiedCall
---@param request dozor.durable.IdentifiedRequest
---@param receipt string
---@param value? string the encoded state; nil if the handler has not run, because the call is a repeat
---@param entry? any[] keeps the receipt inside the record; without it the receipt gets a row, like the marks
local function finish_marked(call, request, receipt, reply, value, entry)
  local activation, rows = call.activation, {}
  if not entry then
    rows = { id_of(request), receipt, call.keep_ms }
    update_look_ahead(activation, rows[1], receipt)
  end

  local outdated = marks.add_rows(rows, activation, request, assert(call.marks), receipt, value == nil)
  reply = commit.end_turn(activation, reply, value, rows, entry)
  commit.amend_at_next_change(activation, outdated)
  return reply
end

--- Checks whether an earlier attempt of the call's work has made its change. Returns false if the handler
--- must run. Otherwise ends the turn, and returns true and the value that `handle_call` must return.
---@param call dozor.durable.IdentifiedCall
---@param request dozor.durable.IdentifiedRequest
local function finish_if_repeated_work(call, request)
  local activation = call.activation
  call.marks = marks.find(activation, request)
  if not call.marks then return false end

  local is_repeat, receipt = marks.judge(activation, request, call.marks)
  if not is_repeat then return false end
  turns.of(activation).kind = "skipped"

  -- The marks now pass to this attempt, so a retry of this very call needs a receipt of its own.
  if receipt then return true, finish_marked(call, request, receipt, replay(call, request, receipt)) end

  refuse(call.from, marks.report_repeat(activation, request))
  return true, commit.end_turn(activation, NOREPLY, nil, marks.rows_of_renewal(call.marks))
end

--- Ends the turn of a refused call. The id gets a receipt only if the caller asked for refusals to be saved
--- (`saves_refusal`), or if the turn has already sent a successful reply.
local function finish_refused(call, request)
  local activation = call.activation
  local reply = process.reply_error(call.from, refusals.take(activation))
  if not (call.uses_id or activation.turn.has_replied) then return commit.end_turn(activation, reply) end

  call.id = id_of(request)
  update_look_ahead(activation, call.id, call.receipt)
  return commit.end_turn(activation, reply, nil, { call.id, call.receipt, call.keep_ms })
end

--- Commits a turn together with its request id. A call that fails without a change does not use up its id, so
--- it can be tried again.
---@param call dozor.durable.IdentifiedCall
---@param request dozor.durable.IdentifiedRequest
---@param ... any the results of `handle_call`
local function finish(call, request, ...)
  local activation = call.activation
  local reply, state = ...
  activation.request = false
  if state ~= nil then turns.take_state(activation, state, "handle_call") end
  if activation.turn and activation.turn.refusal then return finish_refused(call, request) end

  if call.receipt then
    reply = NOREPLY
  elseif select("#", ...) == 0 then
    reply = process.reply_error(call.from, M.UNHANDLED_CALL)
  end

  local value = record.encode(activation)
  local has_changed = value ~= activation.value or record.has_effects(activation)
  local is_nested_change = has_changed and request.sender and record.has_changed(activation, value)
  if is_nested_change then report_nested_change(activation, request) end
  local needs_marks = is_nested_change and call.marks

  local receipt, has_replied = call.receipt, activation.turn and activation.turn.has_replied
  if reply == NOREPLY and not receipt then
    -- The reply is deferred. If the turn has changed something, the receipt is an error until the reply
    -- replaces it.
    has_changed = has_replied or has_changed and record.has_changed(activation, value)
    call.id = id_of(request)
    defer(call, has_changed)
    if not has_changed then
      local marker = request.is_step and not call.is_read and { call.id, NOT_APPLIED, KEEP_NOT_APPLIED_MS }
      return commit.end_turn(activation, reply, value, marker or nil)
    end
    receipt = pack { false, REPLY_NOT_SAVED, call.digest }
  else
    identified_calls[call.from] = nil
    local uses_explicit_id = call.uses_id or call.digest and not receipt
    local needs_receipt = has_changed or has_replied or uses_explicit_id
    if not needs_receipt then return commit.end_turn(activation, reply, value) end
    receipt = receipt or pack({ true, reply, call.digest }, "reply")

    if request.slot and #receipt <= record_receipts.MAX_BYTES then
      local entry = record_receipts.new_entry(request, receipt)
      if needs_marks then return finish_marked(call, request, receipt, reply, value, entry) end
      return commit.end_turn(activation, reply, value, nil, entry)
    end
    call.id = id_of(request)
  end

  if needs_marks then return finish_marked(call, request, receipt, reply, value) end
  update_look_ahead(activation, call.id, receipt)
  return commit.end_turn(activation, reply, value, { call.id, receipt, call.keep_ms })
end

--- Notes that the running handler defers a call that only reads. The caller will repeat the call if the
--- process moves, and the reply to a call with an automatic id is not saved as a receipt.
---@param from dozor.From
function M.defer_read(from)
  if identified_calls[from] then identified_calls[from].is_read = true end
  core.mark_repeatable(from)
end

local function refuse_not_durable(request, from)
  local text = "options.id: the called process is not durable, so it cannot remember request ids"
  if request.keep_ms then
    text = "the called process is not durable, so its reference needs the option retry (true or false)"
  end
  return refuse(from, { code = "bad_argument", message = text })
end

--- Runs the turn for a call with a request id, unless an earlier attempt has run it. Returns the reply.
---@param activation dozor.durable.Activation
---@param request dozor.durable.IdentifiedRequest
---@param from dozor.From
function M.handle_call(activation, request, from)
  local accepts_ids = activation.layout and (activation.key or activation.class.operations)
  if not accepts_ids then return refuse_not_durable(request, from) end
  local handler = activation.class.handlers.call
  if not handler then return refuse(from, M.UNHANDLED_CALL) end

  local call = { activation = activation, id = request.id, from = from, keep_ms = request.keep_ms }
  -- Only a request with an automatic id has `keep_ms`. For an explicit id, keep a digest of the message, to
  -- detect a reuse of the id for another message.
  if not request.keep_ms then
    call.keep_ms = activation.keep_ids_ms or KEEP_IDS_MS
    call.digest = core.digest(request.message)
    call.saves_refusal = request.saves_refusal
    call.fits_schema = request.fits_schema
  end

  if request.slot then
    record_receipts.note_call(request.slot, request.number)
  else
    local is_answered, reply = reply_to_repeat(call, request)
    if is_answered then
      turns.of(activation).kind = "skipped"
      return commit.end_turn(activation, reply)
    end
  end

  if request.works and activation.key then
    local is_answered, reply = finish_if_repeated_work(call, request)
    if is_answered then return reply end
  end

  activation.request = request
  identified_calls[from] = setmetatable(call, Call)
  return finish(call, request, handler(request.message, activation.state, from))
end

return M
