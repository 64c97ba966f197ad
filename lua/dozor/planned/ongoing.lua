--- ongoing.lua - what a node knows about the cluster's planned operations: when the last one was in
--- progress, and which children a command has interrupted here.
---
--- A command that restarts children registers with the process "@operations" of every node. That process runs
--- only while such a command is running. When the process ends, it stores the current time in a runtime
--- setting, which a health check can read without waiting. The command waits at most PEERS_MS for the nodes,
--- so it may fail to register with a slow node.

local core = require "dozor.core"
local cluster = require "dozor.cluster"
local process = require "dozor.process"
local runtime_settings = require "dozor.runtime.settings"
local spawn = require "dozor.runtime.spawn"
local tasks = require "dozor.runtime.tasks"
local util = require "dozor.runtime.util"

local M = {}

local NAME = "$operations"
local PEERS_MS = 1000 -- how long a command waits for the nodes
local FIRST_REQUEST_MS = 5000 -- the node of the command may be lost before its request
local DEPARTURE_MS = 1000 -- from a stopping node's last announcement to the end of its connections

-- -------------------------------------------------------------------------------------------------- times --

--- Notes whether this node is starting the supervisors of its config.
---@param is_starting boolean
function M.set_starting(is_starting) runtime_settings.set("is_starting", is_starting) end

--- Whether this node is still starting the supervisors of its config. Works on any worker.
---@return boolean
function M.is_starting() return runtime_settings.get "is_starting" == true end

local stop_ends = {} ---@type table<string, number> by the id of a stopping peer, on the clock of `core.now`

--- Notes that a peer is stopping gracefully. Only the coordinator may call this.
---@param node string its id
---@param is_leaving? boolean the stop has reached its last step
function M.note_stopping(node, is_leaving)
  local now, last_end = core.now(), 0
  stop_ends[node] = now + (is_leaving and DEPARTURE_MS or core.shutdown_timeout_ms)

  for other, ends_at in pairs(stop_ends) do
    last_end = math.max(last_end, ends_at)
    if ends_at < now then stop_ends[other] = nil end
  end
  runtime_settings.set("stops_end_at", last_end)
end

--- Whether a command or the graceful stop of a node has been in progress at or after this time.
---@param since number on the clock of `core.now`
---@return boolean
function M.has_run_since(since)
  if core.expects_stop() or core.whereis_dest(NAME) then return true end

  local commands_ended_at = runtime_settings.get "commands_ended_at" or -math.huge
  local stops_end_at = runtime_settings.get "stops_end_at" or -math.huge
  return math.max(commands_ended_at, stops_end_at) >= since
end

-- ----------------------------------------------------------------------------------------------- commands --

--- Calls `fn(node_id)` for the nodes that respond, at the same time, and ignores its errors.
local function on_each_node(fn)
  tasks.each(cluster.nodes(), function(node)
    if node.status ~= "suspect" then pcall(fn, node.id) end
  end, nil, PEERS_MS)
end

--- The process has its own worker, because the command may be meant for a child that blocks another one.
local function register(node, command)
  local options = { name = NAME, node = node, own_worker = not core.simulated, timeout_ms = "infinity" }
  local pid = spawn.unless_running("@operations", nil, options)
  return pcall(process.call, pid, { begins = command }, "infinity")
end

--- Tells all nodes that the calling process begins a command. The command lasts until `finish`, or until that
--- process exits. Waits for at most a second.
function M.begin()
  local command = core.self()
  on_each_node(function(node)
    -- The first try fails if the process is just exiting after another command.
    if not register(node, command) then register(node, command) end
  end)
end

--- Ends the command of the calling process. Waits for at most a second.
---@return string[] paths of the children that any operation has interrupted since `begin`, sorted
function M.finish()
  local command, is_interrupted = core.self(), {}
  on_each_node(
    function(node)
      util.merge(is_interrupted, process.call({ name = NAME, node = node }, { ends = command }, PEERS_MS))
    end
  )
  return util.sorted_keys(is_interrupted)
end

--- Tells the running commands that these children are about to be stopped while they are busy.
---@param paths string[]
function M.note_interrupted(paths)
  local pid = core.whereis_dest(NAME)
  if pid then process.send(pid, { interrupted = paths }) end
end

--- The call to "@operations". The reply to `ends` is the set of the paths that have been interrupted.
---@class dozor.planned.CommandNotice
---@field begins? dozor.Pid the process of a command
---@field ends? dozor.Pid

--- Handles one message of "@operations".
---@param commands table<dozor.Pid, table<string, true>> the paths that each command has interrupted
---@param message table
local function handle(commands, message)
  local request = message.type == "call" and message.message or {} ---@type dozor.planned.CommandNotice
  if request.begins then
    commands[request.begins] = {}
    process.monitor(request.begins)
    process.reply(message.from, true)
  elseif request.ends then
    process.reply(message.from, commands[request.ends] or {})
    commands[request.ends] = nil
  elseif message.type == "down" then
    commands[message.pid] = nil
  else
    for _, is_interrupted in pairs(commands) do
      util.merge(is_interrupted, util.set_of(message.interrupted))
    end
  end
end

--- The body of "@operations".
function M.run()
  local commands, message = {}, process.receive(FIRST_REQUEST_MS)
  while message do
    handle(commands, message)
    message = next(commands) and process.receive()
  end
  runtime_settings.set("commands_ended_at", core.now())
end

return M
