--- turn.lua - what an activation (activation.lua) knows about its running turn. Most turns need no such
--- record, so `activation.turn` is nil until something has to be noted. commit.lua removes it when the turn
--- has finished.

local M = {}

---@alias dozor.durable.TurnKind
---| "handler" # a call, a cast or another message from the mailbox
---| "alarm"
---| "delivery" # a durable message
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
---@field message? dozor.durable.Message for a delivery
---@field name? string for an alarm, like the next two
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

--- Whether the running turn is that of an alarm or a durable message, which are retried if it fails.
---@param activation dozor.durable.Activation
---@return boolean
function M.is_retried(activation)
  local kind = M.kind(activation)
  return kind == "alarm" or kind == "delivery"
end

---@param activation dozor.durable.Activation
---@return boolean
function M.is_forgetting(activation) return activation.turn and activation.turn.is_forgetting or false end

return M
