--- stage.lua - a child that reports its start, its node and its stop to the process with the cluster-wide name `board`. The cast
--- "crash" crashes the child, and the call "where" returns the name of its node.

local dozor = require "dozor"

local M = {}

local function node_name()
  return (dozor.node():match("^[^@]+"))
end

function M.init(title)
  dozor.call("board", ("[%s] Started on %s"):format(title, node_name()))
  return { title = title }
end

function M.handle_call(msg)
  if msg == "where" then return node_name() end
end

function M.handle_cast(msg, state)
  if msg == "crash" then error("crash of " .. state.title) end
end

function M.terminate(reason, state)
  local how = type(reason) == "table" and "Crashed" or "Stopped"
  dozor.call("board", ("[%s] %s"):format(state.title, how))
end

return M
