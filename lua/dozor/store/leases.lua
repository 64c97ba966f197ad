--- leases.lua - the behaviour of the process that runs lease operations on a shared store. It has an agent of
--- its own, so that no commit delays a renewal. An agent that does not answer in time is killed and replaced,
--- so a late answer never arrives.

local core = require "dozor.core"
local buffer = require "string.buffer"
local frame = require "dozor.store.frame"
local location = require "dozor.store.location"
local process = require "dozor.process"

local M = {}

--- How long an operation may take.
M.TIMEOUT_MS = 2000

--- A new agent connects before it takes operations. That may take longer than an operation: a URL can list
--- servers that are down.
local CONNECT_MS = 30000

local start_agent

local function finish(s, answer)
  local request = s.request
  s.request = nil
  s.timer:stop()
  if request then process.reply(request.from, answer) end
end

local function send(s)
  if not s.request or not s.agent.is_ready then return end
  local operation = s.request.operation
  if operation[1] == "enter" then s.lease = operation[2] end
  s.agent.pipe:write(frame.wrap(buffer.encode(operation)))
end

--- An agent that has worked is replaced at once, because only a running agent can end the lease of a host
--- that dies. Others are replaced at the next operation.
local function drop_agent(s, cause)
  local agent = s.agent
  s.agent = nil
  agent.kill()
  agent.pipe:close()
  finish(s, { message = cause })
  if agent.is_ready then start_agent(s) end
end

local function on_frame(s, value)
  if s.agent.is_ready then return finish(s, value) end
  if value ~= true then return drop_agent(s, value.message) end
  s.agent.is_ready = true
  send(s)
end

function start_agent(s)
  local settings = location.settings()
  settings.only_leases, settings.lease = true, s.lease
  local ok, pipe, kill = pcall(location.start_agent, settings)
  if not ok then return finish(s, { message = pipe.message or tostring(pipe) }) end
  local agent, input = { pipe = pipe, kill = kill, started_ms = core.now() }, buffer.new()
  s.agent = agent
  pipe:read_start(function(failure, part)
    if s.agent ~= agent then return end
    if failure or not part then return drop_agent(s, "the lease agent has exited") end
    input:put(part)
    for bytes in frame.next, input do
      if s.agent == agent then on_frame(s, buffer.decode(bytes)) end
    end
  end)
end

local function on_timeout(s)
  local cause = ("the store has not responded for %g s"):format(M.TIMEOUT_MS / 1000)
  if s.agent.is_ready or core.now() - s.agent.started_ms > CONNECT_MS then return drop_agent(s, cause) end
  finish(s, { message = cause })
end

function M.init() return { timer = require("dozor.uv").new_timer() } end

--- Replies { result } or { message = }.
function M.handle_call(operation, s, from)
  if s.request then return { message = "another lease operation is in progress" } end
  s.request = { operation = operation, from = from }
  s.timer:start(M.TIMEOUT_MS, 0, function() on_timeout(s) end)
  if s.agent then
    send(s)
  else
    start_agent(s)
  end
  return process.NOREPLY
end

return M
