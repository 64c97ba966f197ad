--- groups.lua - process groups across the cluster, like Erlang's pg. A process leaves its groups when it ends or its node is
--- lost. Changes on another node arrive a moment later. behaviors/groups.lua does the work, in one process on each node that uses
--- groups.

local core = require "dozor.core"
local check = require "dozor.check"
local process = require "dozor.process"

local M = {}

local NAME, HIDDEN = "dozor.groups", 4

--- This node's service, started on first use.
local function service()
  local pid = process.whereis(NAME)
  if pid then return pid end
  local ok, err = pcall(function()
    if not core.spawn("groups", {}, NAME, nil, HIDDEN, 5000, 0, 0) then core.spawn_result(HIDDEN) end
  end)
  if not ok and err.code ~= "name_taken" then error(err, 0) end
  return process.whereis(NAME) or NAME
end

local function ask(op, group, pid)
  check.text("group", group)
  if pid == nil and op ~= "members" then pid = process.self() end
  local home = pid and process.node_of(pid) or core.node()
  if home == core.node() then return process.call(service(), { op = op, group = group, pid = pid }) end
  return process.call({ name = NAME, node = home }, { op = op, group = group, pid = pid })
end

--- Puts a process into a group. Joining twice is joining once.
---@param group string
---@param pid? dozor.Pid default: the calling process
function M.join(group, pid)
  ask("join", group, pid)
end

---@param group string
---@param pid? dozor.Pid default: the calling process
---@return boolean was_member
function M.leave(group, pid)
  return ask("leave", group, pid)
end

--- The members on all nodes that are connected, in no certain order.
---@param group string
---@return dozor.Pid[]
function M.members(group)
  return ask("members", group)
end

--- Sends a message to each member, the caller too if it is one.
---@param group string
---@param msg any
function M.send(group, msg)
  for _, pid in ipairs(M.members(group)) do process.send(pid, msg) end
end

return M
