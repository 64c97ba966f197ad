--- turn.lua - what an activation (activation.lua) knows about its running turn. Most turns need no such
--- record, so `activation.turn` is nil until something has to be noted. commit.lua removes it when the turn
--- has finished.

local core = require "dozor.core"

local M = {}

---@alias dozor.durable.TurnKind
---| "handler" # a call, a cast or another message from the mailbox
---| "alarm"
---| "delivery" # a durable message
---| "skipped" # the message has been refused, or has reached no handler
---| "internal" # saves what has changed outside a handler
---| "restoring" # the callback `restored`
---| "terminating"
---| "forgotten" # a turn that has called `dozor.forget` has finished, so the process is about to exit

---@class dozor.durable.Turn
---@field kind dozor.durable.TurnKind
---@field sent? { bytes: integer, [integer]: string } the messages that the turn has enqueued
---@field history? dozor.store.HistoryChange the turn's changes to the history; see history.lua
---@field cause? dozor.durable.Cause see history_rows.lua
---@field is_forgetting? boolean the turn has called `dozor.forget`
---@field may_create? true the turn runs an operation that `created_by` lists
---@field has_replied? true the turn has sent a successful reply to a deferred call
---@field refusal? { code: string, message: string } see refusals.lua
---@field called_at? number when an ordered call (work_scheduler.lua) was made, in Unix ms
---@field works? dozor.durable.Work[] see repeats.lua
---@field message? dozor.durable.Message for a delivery
---@field name? string the alarm's name; this field and the next two are set only in an alarm's turn
---@field retry? dozor.durable.Alarm replaces the alarm if the turn fails
---@field began_at? number in Unix ms

--- Returns the record of the running turn, which is created if necessary.
---@param activation dozor.durable.Activation
---@return dozor.durable.Turn
function M.of(activation)
  activation.turn = activation.turn or { kind = "handler" }
  return activation.turn
end

---@param activation dozor.durable.Activation
---@return dozor.durable.TurnKind
function M.kind(activation) return activation.turn and activation.turn.kind or "handler" end

--- Whether the running turn handles an alarm or a durable message. Both are retried if the turn fails.
---@param activation dozor.durable.Activation
---@return boolean
function M.is_retried(activation)
  local kind = M.kind(activation)
  return kind == "alarm" or kind == "delivery"
end

---@param activation dozor.durable.Activation
---@return boolean
function M.is_forgetting(activation) return activation.turn and activation.turn.is_forgetting or false end

--- Adopts the state that a callback has returned. A durable state that is a table changes only in place, so
--- that a result such as that of `return nil, "refused"` cannot replace the record by accident.
---@param activation dozor.durable.Activation
---@param state any not nil
---@param callback string the name of the callback, for the error message
function M.take_state(activation, state, callback)
  if
    activation.class.changes_in_place
    and type(activation.state) == "table"
    and not rawequal(state, activation.state)
  then
    local fn = debug.getinfo(activation.class.behavior[callback], "S")
    local text = "%s:%d: %s returned a %s as the new state, but a durable state that is a table can "
      .. "only be changed in place; return nothing instead, or refuse a call with dozor.reject { code = ... }"
    error(text:format(fn.short_src, fn.linedefined, callback, type(state)), 0)
  end

  activation.state = state
end

--- Adopts the results of `handle_cast` or `handle_info`, as `take_state` does. Raises if a durable handler
--- has returned `nil, err`. That Lua idiom must not count as success, because the turn's save would then
--- delete the durable message or the alarm.
---@param activation dozor.durable.Activation
---@param callback string
---@param state any
---@param err any
function M.take_results(activation, callback, state, err)
  if state == core.NOREPLY and activation.turn and activation.turn.refusal then return end
  if state ~= nil then return M.take_state(activation, state, callback) end
  if err == nil or not activation.layout then return end

  local fn = debug.getinfo(activation.class.behavior[callback], "S")
  local text = "%s:%d: %s returned nil and an error: %s; raise it to fail, or return nothing to succeed"
  error(text:format(fn.short_src, fn.linedefined, callback, tostring(err)), 0)
end

--- Returns the path of the child that enqueued the running turn's durable message. Returns nil if the turn
--- has no such message, or if the message was not enqueued by a child's turn.
---@param activation dozor.durable.Activation
---@return string?
function M.sender(activation)
  local message = activation.turn and activation.turn.message
  return message and message.sender ~= message.id and message.sender or nil
end

return M
