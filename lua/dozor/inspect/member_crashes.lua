--- member_crashes.lua - reads what a pool remembers about the abnormal exits of its members. Crash reports
--- cannot tell that: programs leave none, and the others are rate-limited.
---
--- The pool's state is read on its worker, because a call would count as the pool's work.

local core = require "dozor.core"
local live_state = require "dozor.inspect.live_state"
local nodes = require "dozor.control.nodes"
local process = require "dozor.process"

local M = {}

local READ_MS = 500

local function read(pid)
  local info = core.alive_local(pid) and process.info(pid)
  if not info or info.behavior ~= "pool" then return nil end

  local found = live_state.read(pid, "member_crashes")
  local crashes = found and found.state
  if crashes then crashes.reason = core.redact(crashes.reason) end
  return crashes
end

--- The query. It omits the processes that are not pools of this node, and the pools on a busy worker.
---@param pids dozor.Pid[]
---@return table<integer, dozor.pool.MemberCrashes> by the index of the pid
function M.of_node(pids) return nodes.try_all(pids, read, READ_MS) end

--- Like `of_node`, for the processes of any node.
---@param pids dozor.Pid[]
---@param only? table<string, boolean> the nodes that may be asked
---@return table<integer, dozor.pool.MemberCrashes>
function M.of(pids, only)
  local wanted, found = {}, {}
  for _, pid in ipairs(pids) do
    local node = process.node_of(pid)
    wanted[node] = not only or only[node]
  end

  for _, reply in ipairs((nodes.query("member_crashes", pids, wanted, true))) do
    for i, crashes in pairs(reply.value) do
      found[i] = crashes
    end
  end
  return found
end

return M
