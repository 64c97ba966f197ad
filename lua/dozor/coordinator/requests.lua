--- requests.lua - a request to find, start, restart or change a unit, and its outcome.
---
--- A request has two parts. Its own fields say what was asked, and never change after `new`. Its field
--- `progress` holds what has been learnt and done so far, and is written by directory.lua and mover.lua. A
--- peer that serves the request gets a copy of both parts. The peer's changes to `progress` therefore do not
--- come back, unless the outcome carries them.

local util = require "dozor.runtime.util"

local table_new = require "table.new"

local M = {}

---@class dozor.coordinator.UnitName identifies a unit
---@field name string the supervisor
---@field id string|false the child's id, or false for a whole tree

---@alias dozor.coordinator.MoveCause "drain"|"shutdown"|"rebalance"|"update"|"restart_child"

---@class dozor.coordinator.Asked: dozor.coordinator.UnitName what a request asks for; never changes
---@field origin? string the node that made the request, for the selector
---@field nested_ids? string[] find the process at this path below the child
---@field only_if_running? boolean find the unit, but do not start it
---@field only_for_work? boolean start an on-demand unit only if it has a durable message or a due alarm
---@field is_failover? boolean the scan has found an always-on unit without a node
---The request is for a message, so it needs a live process. A start then does not return the pid of a process
---that has already exited.
---@field needs_process? boolean
---@field has_no_caller? boolean made by the scan, so it may wait for the store even after the lease is lost
---@field always_on? boolean mark the record, so that the unit runs without being called
---@field with? any[]|dozor.ChildSpec the arguments or the spec of a dynamic child; read it with `with_of`
---@field is_manual? boolean start the unit even if it is marked as stopped
---This node's spec lists the child, so start it even if an update has marked its record as removed. With
---"undo", a child that was already stopped before its removal stays stopped.
---@field revives? true|"undo"
---@field change? "terminate"|"stop"|"forget"|"remove" for the operation "change"
---@field purpose? "restart"|"move" the command that has asked for a restart
---@field to? string the only node that may start the unit
---@field from_node? string for a move: the node that the unit leaves; see also `departure_of`
---@field cause? dozor.coordinator.MoveCause for a move: why the unit leaves that node
---@field weight? integer for a move: the room to reserve, which may include the weights of descendants

---@class dozor.coordinator.Request: dozor.coordinator.Asked
---@field progress dozor.coordinator.Progress the only part of a request that changes

---@alias dozor.coordinator.Stage
---| "direct" the node that made the request looks for the unit itself
---| "delegated" that node has passed the request to a directory node, which must not pass it on again
---| "transferring" the unit's old node has stopped it, and keeps its claim until the new node has replied

---@class dozor.coordinator.Progress the progress of a request
---@field stage dozor.coordinator.Stage
---@field scanned? table the scan's row for the free record, which takes the place of the first `look_up`
---The token with which to claim the record: the token that the record had when it was seen to be free, or in
---a transfer the old node's token. If it is nil, the claim looks the record up first. If it is "blind", the
---claim is made without a look-up (claims.lua).
---@field token? integer|"blind"
---@field was_released? boolean the process that had `token` has ended gracefully, and not in a crash
---@field lost_node? string the node whose ended lease the record still named
---@field is_dynamic? boolean the child was added at run time, so any node can start it from `with_of`
---Set when a supervisor has replied that it will not start the child. It is "template" if that supervisor has
---a template, and "list" if it has a list of children.
---@field spec_kind? "template"|"list"|false
---@field starts_tree? boolean the child's shared tree was not running, so the last attempt has started it
---@field saved_spec? any[]|dozor.ChildSpec read from a dynamic child's record, if the request has no `with`
---@field spec_updated_at? number the latest `updated_at` of the registrations whose selectors have run
---The selector has found no node among those that keep running, so the nodes that are shutting down are
---candidates too.
---@field is_last_resort? boolean
---The request has been sent to a node other than `to`. If the unit is later found on `to`, it has moved there
---meanwhile, and must not be restarted again.
---@field was_elsewhere? boolean

---@alias dozor.coordinator.OutcomeKind
---| "running" the unit has a process, or this request has started one: `pid`, `worker`, `lease` and `created`
---| "done" the change has been made
---| "absent" the unit is not running, and the request was not to start it
---| "declined" this node cannot run the unit, but another might: `cause`, `load_error` and `expects_room`
---| "paused" the unit is waiting for its next restart: `retry_in_ms` and `cause`
---| "unplaced" every node has declined the unit: `retry_in_ms`, `cause` and `full_nodes`
---| "retry_now" the record has changed hands, so look it up again; `seen` after a refused claim
---| "retry_later" try again when a node or a lease has changed; `cause` if it is known
---| "failed" the start has raised `cause`
---| "no_child" like "failed", but the child does not exist or is stopped, so another attempt is pointless

---@class dozor.coordinator.Outcome the reply to a request
---@field kind dozor.coordinator.OutcomeKind says which of the other fields are set
---@field seen? table the result of `look_up`
---@field pid? dozor.Pid the unit's process
---@field worker? integer the worker of that process
---@field lease? integer the lease under which the record is claimed
---@field is_durable? boolean the process saves its state, and can take durable messages
---@field created? boolean this request has started the unit
---@field exit_reason? any the exit reason, if the process that this request started has already exited
---In the reply to a delegated request: the peer's `progress.was_elsewhere`, which the requesting node keeps
---for its next attempt.
---@field was_elsewhere? boolean
---@field retry_in_ms? number how long the caller should wait before it asks again
---@field cause? any why the unit is not running
---@field full_nodes? string[] the nodes that had no room for the unit's weight
---@field is_harmless? boolean the messages that a router drops after this failure do not affect health
---@field expects_room? boolean the node is at `max_children`, but a child will probably be idle soon
---@field load_error? dozor.Error the behaviour's file does not load; raised if no other node starts the unit

--- Turns the table into a request that has made no progress yet.
---@param asked dozor.coordinator.Asked
---@return dozor.coordinator.Request
function M.new(asked)
  local progress = table_new(0, 8) -- preallocated, so that it need not grow while a child is woken
  progress.stage = "direct"

  local request = asked --[[@as dozor.coordinator.Request]]
  request.progress = progress
  return request
end

--- Returns a request like this one that any node may serve. It continues with the same progress.
---@param request dozor.coordinator.Request
---@return dozor.coordinator.Request
function M.for_any_node(request)
  local copy = util.merge({}, request)
  copy.to = nil
  return copy
end

--- Returns the arguments or the spec of a dynamic child: the request's own, or else those from its record.
---@param request dozor.coordinator.Request
---@return any[]|dozor.ChildSpec|nil
function M.with_of(request) return request.with or request.progress.saved_spec end

--- Whether the request may start a child for which the store has no saved arguments. If the supervisor has
--- `on_demand = false`, only `start_child`, `ensure_child` and a transfer may do that. A transfer is allowed
--- because its child was running a moment ago, and may still lack saved arguments: the child may be
--- temporary, or may have started before an update set `on_demand = false`.
---@param request dozor.coordinator.Request
---@param child dozor.coordinator.ChildInfo a listed child, or a template
---@return boolean
function M.may_create(request, child)
  return not child.must_be_added or request.always_on or request.progress.stage == "transferring"
end

--- Returns the node on which the unit ran before, and why it has left that node, if they are known.
---@param request dozor.coordinator.Request
---@return string? node
---@return dozor.coordinator.MoveCause|"node_down"|nil cause
function M.departure_of(request)
  local lost_node = request.progress.lost_node
  if lost_node then return lost_node, "node_down" end
  return request.from_node, request.cause
end

return M
