--- leases.lua - the behaviour of the process that runs lease operations on a shared store. It has a separate
--- agent, so that no commit delays a renewal. An agent that does not reply in time is killed and replaced, so
--- a late reply never arrives.

local core = require "dozor.core"
local buffer = require "string.buffer"
local frame = require "dozor.store.frame"
local location = require "dozor.store.location"
local process = require "dozor.process"

local M = {}

--- How long an operation may take.
M.TIMEOUT_MS = 2000

--- The time that a new agent has to connect. This may take longer than an operation, because a URL can list
--- servers that are down.
local CONNECT_MS = 30000

local start_agent

local function finish(state, reply)
  local request = state.request
  state.request = nil
  state.timer:stop()
  if request then process.reply(request.from, reply) end
end

local function send(state)
  if not state.request or not state.agent.is_ready then return end
  local operation = state.request.operation
  if operation[1] == "enter" then state.lease = operation[2] end
  state.agent.pipe:write(frame.encode(operation))
end

--- Kills the agent. If it was ready, it is replaced at once, because only a running agent can end the lease
--- when the host dies. Otherwise the next operation starts a new agent.
local function drop_agent(state, cause)
  local agent = state.agent
  state.agent = nil
  agent.kill()
  agent.pipe:close()
  finish(state, { message = cause })
  if agent.is_ready then start_agent(state) end
end

local function on_frame(state, value)
  if state.agent.is_ready then return finish(state, value) end
  if value ~= true then return drop_agent(state, value.message) end
  state.agent.is_ready = true
  send(state)
end

function start_agent(state)
  local settings = location.settings()
  settings.only_leases = true
  settings.lease = state.lease
  local ok, pipe, kill = pcall(location.start_agent, settings)
  if not ok then return finish(state, { message = pipe.message or tostring(pipe) }) end
  local agent, input = { pipe = pipe, kill = kill, started_ms = core.now() }, buffer.new()
  state.agent = agent
  pipe:read_start(function(failure, part)
    if state.agent ~= agent then return end
    if failure or not part then return drop_agent(state, "the lease agent has exited") end
    input:put(part)
    for bytes in frame.next, input do
      if state.agent == agent then on_frame(state, buffer.decode(bytes)) end
    end
  end)
end

local function on_timeout(state)
  local cause = ("the store has not responded for %g s"):format(M.TIMEOUT_MS / 1000)
  if state.agent.is_ready or core.now() - state.agent.started_ms > CONNECT_MS then
    return drop_agent(state, cause)
  end
  finish(state, { message = cause })
end

function M.init() return { timer = require("dozor.uv").new_timer() } end

--- Replies { result } or { message = }.
function M.handle_call(operation, state, from)
  if state.request then return { message = "another lease operation is in progress" } end
  state.request = { operation = operation, from = from }
  state.timer:start(M.TIMEOUT_MS, 0, function() on_timeout(state) end)
  if state.agent then
    send(state)
  else
    start_agent(state)
  end
  return process.NOREPLY
end

return M
