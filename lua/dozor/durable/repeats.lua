--- repeats.lua - identifies the *work* that dozor may run more than once: a call with a request id, a durable
--- message, an alarm or a workflow's step. A plain reference sends the running work with each call, so that
--- the callee can recognize a change that an earlier attempt has made (marks.lua).
---
--- A callee passes on the work of its callers, in addition to its own. If it only forwards a change, it saves
--- nothing, so only the entity at the end of the chain can recognize the repeat.

local core = require "dozor.core"
local automatic_id = require("dozor.runtime.request").automatic_id
local operations = require "dozor.durable.operations"
local turns = require "dozor.durable.turn"
local util = require "dozor.runtime.util"

local M = {}

local KEEP_IDS_MS = require("dozor.store.common.operations").KEEP_IDS_MS

---@class dozor.durable.Work one attempt of some work
---@field id string the same in each attempt
---@field nonce integer differs between the attempts
---@field keep_ms? number the lifetime of its marks; by default that of the callee's explicit request ids
---@field is_only_interrupted? true the work is never repeated because it has failed, so a callee's reply
---   cannot be the reason for a repeat

--- Returns a 106-bit hash of up to four values. As a request id, it cannot be mistaken for a user's text.
---
--- It takes no `...`, because LuaJIT compiles `{ 1, ... }` into a chain of 100 traces that each fail.
---@return string
local function hash(a, b, c, d)
  local values = { 1, a, b, c, d }
  local first = core.digest(values)
  values[1] = 2
  return core.pack { "work", first, core.digest(values) }
end

--- Returns a new attempt of the work that the arguments identify.
---@return dozor.durable.Work
local function new_work(a, b, c, d) return { id = hash(a, b, c, d), nonce = core.random_id() } end

--- Returns the request id under which a callee saves the mark of this work, for this message's operation.
---@param work dozor.durable.Work
---@param message any
---@return string
function M.mark_id(work, message) return hash(work.id, (operations.parse(message)) or false) end

--- Returns the work of a call with a request id, followed by the work of its callers.
---@param activation dozor.durable.Activation
---@param request dozor.durable.IdentifiedRequest
---@return dozor.durable.Work[]
local function works_of_call(activation, request)
  local own
  if request.keep_ms then -- an automatic id
    own = new_work(activation.key, "call", request.id or automatic_id(request.slot, request.number))
    own.keep_ms = request.keep_ms
    own.is_only_interrupted = true
  else -- a refusal leaves an explicit id free for another message
    own = new_work(activation.key, "call", request.id, core.digest(request.message))
    own.keep_ms = activation.keep_ids_ms or KEEP_IDS_MS
  end

  -- The new id includes this entity and its operation. A step that has settled one order, and goes on with
  -- the next one in its second attempt, may credit the same account through each of them.
  local works = { own }
  for _, work in ipairs(request.works or {}) do
    local passed_on = util.merge({}, work)
    passed_on.id = hash(M.mark_id(work, request.message), activation.key)
    table.insert(works, passed_on)
  end
  return works
end

---@param activation dozor.durable.Activation
---@param turn dozor.durable.Turn
---@return dozor.durable.Work[]?
local function new_works(activation, turn)
  local key, message, alarm = activation.key, turn.message, turn.retry
  if message then return { new_work(key, "message", message.seq, message.id) } end
  if alarm then return { new_work(key, "alarm", turn.name, alarm.scheduled_at or alarm.occurrence) } end
  if activation.request then return works_of_call(activation, activation.request) end
end

--- Returns the work that the running turn is part of, or nil if dozor cannot identify a repeat of the turn.
--- The turn owns the list.
---@param activation dozor.durable.Activation
---@return dozor.durable.Work[]?
function M.works_of_turn(activation)
  if not activation.key then return nil end

  local turn = turns.of(activation)
  turn.works = turn.works or new_works(activation, turn)
  return turn.works
end

--- Returns the work of a step's attempt, which owns the list.
---@param attempt dozor.workflow.Attempt
---@return dozor.durable.Work[]
function M.works_of_step(attempt)
  attempt.works = attempt.works or { new_work(attempt.workflow, "step", attempt.key) }
  return attempt.works
end

return M
