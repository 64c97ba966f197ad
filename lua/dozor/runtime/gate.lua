--- gate.lua - commits a process's finished turns before any operation that may wait. A durable process with a
--- backlog saves several turns together (durable/commit.lua), and nothing outside the process may act on a
--- turn that could still be lost.
---
--- This module replaces the functions of `dozor.core` that begin a wait, so boot.lua loads it first. Code
--- that acts or starts a timeout before it waits, such as a write to a socket, must call `pass` itself. If a
--- wait bypasses the gate, the core raises `cannot_wait`.

local core = require "dozor.core"
local ports = require "dozor.runtime.ports"

local must_commit = core.must_commit

--- The unwrapped core functions, for the hottest paths. If a commit is due, they do nothing and return
--- `nil, false`. The caller must then call `pass` and try again.
local M = { call = core.call, look = core.look, receive = core.receive, spawn = core.spawn }

--- Commits the running process's unsaved turns and sends their output. Does nothing if there are none, or
--- where Lua cannot wait.
---@return boolean has_waited
function M.pass()
  if not must_commit() then return false end
  ports.activation.commit_finished_turns()
  return true
end

local WAITS = "await_token call call_with look receive request send_control sleep spawn spawn_hidden "
  .. "spawn_share spawn_supervisor take wait_message"

for name in WAITS:gmatch "%S+" do
  local wait = core[name]
  core[name] = function(...)
    if must_commit() then M.pass() end
    return wait(...)
  end
end

return M
