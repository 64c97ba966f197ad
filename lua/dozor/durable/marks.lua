--- marks.lua - keeps repeated work (repeats.lua) from changing this entity twice.
---
--- If a call from such work changes the entity, the same save adds a *mark*: a request row for that work and
--- that operation. A mark has no ordinal, because the attempts need not make the same calls. A call that
--- finds the mark of another attempt never runs. It gets the saved reply if all of these hold:
---
---   - that attempt has made one change with the operation, and with the same argument;
---   - the entity has saved nothing since. An equal state would not be enough, because a lock may have been
---     released, and taken by somebody else;
---   - the reply is nil, or cannot have caused the repeat. A limiter's saved "no" would fail every retry.
---
--- Otherwise the call fails. Either way its marks are saved again, so they last while the attempts go on.

local core = require "dozor.core"
local store = require "dozor.store.client"
local commit = require "dozor.durable.commit"
local known_ids = require "dozor.durable.known_ids"
local diagnostics = require "dozor.runtime.diagnostics"
local old_digests = require "dozor.store.old_digests"
local operations = require "dozor.durable.operations"
local repeats = require "dozor.durable.repeats"
local util = require "dozor.runtime.util"

local M = {}

local KEEP_IDS_MS = require("dozor.store.common.operations").KEEP_IDS_MS
local REPEATED = "%s runs again, and its earlier attempt has already changed another entity (the operation "
  .. "'%s' of '%s'); that change stays. For new work, use dozor.queue in a handler, flow.ref outside a step, "
  .. "or an id; use retry = true if the operation may run again"

---@class dozor.durable.SavedMark the contents of a mark's row. It has only a nonce if its reply is unusable
---@field nonce integer of the attempt that has made the change, or has last been given its reply
---@field receipt? string the reply; see request_ids.lua
---@field digest? integer of the message
---@field version? integer the record's version after the save that has written the mark

---@class dozor.durable.Mark the mark of one work, for one call
---@field id string
---@field work dozor.durable.Work
---@field keep_ms number
---@field saved? dozor.durable.SavedMark what the store had before the call

--- Fills in `saved` of the marks that exist. Waits for the store, unless all their ids are known to be new.
---@param activation dozor.durable.Activation
---@param marks dozor.durable.Mark[]
local function read_saved(activation, marks)
  local reads, wanted = {}, {}
  for _, mark in ipairs(marks) do
    if not known_ids.is_new(activation, mark.id) then
      table.insert(reads, { "find_request", activation.key, mark.id })
      table.insert(wanted, mark)
    end
  end
  if not wanted[1] then return end

  commit.commit_finished_turns(activation) -- so that the store has every mark, and the version is final
  local page = known_ids.next_read(activation)
  if page then table.insert(reads, page) end
  local results = store.call_all(reads)
  core.hold_outgoing()

  if page and results[#reads] then known_ids.note_page(activation.known_ids, page, results[#reads]) end
  for i, mark in ipairs(wanted) do
    mark.saved = results[i] and core.unpack(results[i]) or nil
  end
end

--- Returns a mark for each work of a call, or nil if its operation is safe to repeat. May wait for the store.
---@param activation dozor.durable.Activation
---@param request dozor.durable.IdentifiedRequest
---@return dozor.durable.Mark[]?
function M.find(activation, request)
  local repeatable = activation.class.repeatable
  if repeatable and repeatable[operations.name_of(request.message)] then return nil end

  local marks, keep_ms = {}, activation.keep_ids_ms or KEEP_IDS_MS
  for i, work in ipairs(request.works) do
    marks[i] = { id = repeats.mark_id(work, request.message), work = work, keep_ms = work.keep_ms or keep_ms }
  end

  known_ids.prepare(activation, keep_ms)
  read_saved(activation, marks)
  return marks
end

--- Checks whether another attempt has made a call's change.
---@param activation dozor.durable.Activation
---@param request dozor.durable.IdentifiedRequest
---@param marks dozor.durable.Mark[]
---@return boolean is_repeat
---@return string? receipt the reply to a repeat; nil if the repeat must fail
function M.judge(activation, request, marks)
  local receipt
  for _, mark in ipairs(marks) do
    local saved = mark.saved
    if saved and saved.nonce ~= mark.work.nonce then
      -- A save is "due" if `upgrade` or `restored` has changed the state.
      local is_current = saved.version == activation.version and activation.first_save ~= "due"
      local is_same = saved.digest == core.digest(request.message)
        or old_digests.matches(saved.digest, request.message)
      if not (is_current and is_same) then return true, nil end
      receipt = saved.receipt
    end
  end
  return receipt ~= nil, receipt
end

--- Returns the error for a repeat that cannot be answered, and logs it once.
---@param activation dozor.durable.Activation
---@param request dozor.durable.IdentifiedRequest
---@return { code: string, reason: string, message: string }
function M.report_repeat(activation, request)
  local message = REPEATED:format(request.sender, operations.name_of(request.message), activation.class.name)
  diagnostics.warn_once(message)
  return { code = "outcome_unknown", reason = "repeated", message = message }
end

--- Adds a mark to `rows`, which are as in dozor.store.Save.
---@param rows any[]
---@param mark dozor.durable.Mark
---@param saved dozor.durable.SavedMark
local function add_row(rows, mark, saved) util.append(rows, { mark.id, core.pack(saved), mark.keep_ms }) end

--- Returns the rows that renew the saved marks of a call that has failed as a repeat.
---@param marks dozor.durable.Mark[]
---@return any[]
function M.rows_of_renewal(marks)
  local rows = {}
  for _, mark in ipairs(marks) do
    if mark.saved then add_row(rows, mark, mark.saved) end
  end
  return rows
end

--- Adds to `rows` the marks that attribute a change to the calling attempts, for the activation's next save.
--- Returns the rows that must replace them if a later turn changes the entity in that same save.
---@param rows any[]
---@param activation dozor.durable.Activation
---@param request dozor.durable.IdentifiedRequest
---@param marks dozor.durable.Mark[]
---@param receipt string the call's receipt
---@param is_repeat boolean the call has been given a saved reply, so its change is not a further one
---@return any[] outdated
function M.add_rows(rows, activation, request, marks, receipt, is_repeat)
  local ok, reply = unpack(core.unpack(receipt), 1, 2)
  local digest, version, outdated = core.digest(request.message), activation.version + 1, {}

  for _, mark in ipairs(marks) do
    local nonce, earlier = mark.work.nonce, mark.saved
    local is_only_change = not earlier or is_repeat and earlier.receipt ~= nil
    local is_usable = ok and is_only_change and (reply == nil or mark.work.is_only_interrupted)

    local unusable = { nonce = nonce }
    local usable = { nonce = nonce, receipt = receipt, digest = digest, version = version }
    add_row(rows, mark, is_usable and usable or unusable)
    add_row(outdated, mark, unusable)
  end
  return outdated
end

return M
