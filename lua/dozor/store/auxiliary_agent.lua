--- auxiliary_agent.lua - the behaviour of a process that runs single operations on agents of its own, so that
--- they neither wait for commits nor delay them. An agent that does not reply in time is killed, so a late
--- reply never arrives.
---
--- The process for leases has a worker of its own. If the coordinator is late with a renewal, for example
--- during a long garbage collection, this process repeats the last one for a while.

local core = require "dozor.core"
local buffer = require "string.buffer"
local connection = require "dozor.store.connection"
local frame = require "dozor.store.common.frame"
local location = require "dozor.store.location"
local process = require "dozor.process"

local M = {}

---@alias dozor.store.Role "leases"|"scans"|"queries"|"listings"|"indexes"|"enqueues"|"timelines"

--- How many agents each role may have, and how long an agent without work is kept.
local ROLES = {
  leases = { agents = 1 },
  scans = { agents = 1 },
  timelines = { agents = 1, idle_ms = 10000 },
  queries = { agents = 4, idle_ms = 60000 },
  listings = { agents = 2, idle_ms = 60000 },
  indexes = { agents = 1, idle_ms = 1000 },
  enqueues = { agents = 1, idle_ms = 60000 },
}

--- The time that a new agent has to connect. This may take longer than an operation, because a URL can list
--- servers that are down.
local CONNECT_MS = 30000

---@class dozor.store.Slot the place of one agent
---@field timer any runs for the request's timeout, or for the agent's idle time
---@field agent? { pipe: table, kill: function, started_ms: number, is_ready: boolean? }
---@field request? table the call that the slot is serving

---@class dozor.store.StandIn the terms on which a renewal is repeated; the last argument of `renew`
---@field generation integer of the lease
---@field after_ms number the pause after each reply
---@field valid_ms number how long a renewal is trusted from the time at which it was sent
---@field ends_at number on the clock of `core.boot_ms`

local start_agent, take_next, begin

local function close_agent(slot)
  slot.agent.kill()
  slot.agent.pipe:close()
  slot.agent = nil
end

local function repeat_renewal(state, slot)
  local renewal = state.renewal
  local terms, now = renewal.terms, core.boot_ms()
  if now > terms.ends_at or terms.generation ~= core.lease_generation() then return end
  begin(state, slot, { operation = renewal.operation, timeout_ms = renewal.timeout_ms, sent_at = now })
end

--- Keeps the last renewal of the coordinator that the store has accepted, and applies the result of a repeat.
local function note_renewal(state, request, result)
  local operation, last = request.operation, state.renewal
  if operation[1] == "expire" then return end

  local is_renewed = operation[1] == "renew" and result and result.renewed
  state.renewal = nil
  if is_renewed and request.from and operation[5] then
    local timeout_ms = request.timeout_ms
    state.renewal =
      { operation = operation, terms = operation[5], timeline = result.timeline, timeout_ms = timeout_ms }
  elseif is_renewed and not request.from and result.timeline == last.timeline then
    state.renewal = last
    core.extend_lease(last.terms.generation, request.sent_at + last.terms.valid_ms)
  end
end

local function finish(state, slot, reply)
  local request, idle_ms = slot.request, ROLES[state.role].idle_ms
  slot.request = nil
  slot.timer:stop()

  if request and request.from then connection.give_results(request.from, request.pid, reply) end
  if request and state.role == "leases" then note_renewal(state, request, reply[1]) end

  if state.renewal then
    slot.timer:start(state.renewal.terms.after_ms, 0, function() repeat_renewal(state, slot) end)
  end
  if idle_ms and slot.agent then slot.timer:start(idle_ms, 0, function() close_agent(slot) end) end

  take_next(state, slot)
end

local function send(state, slot)
  if not slot.request or not slot.agent.is_ready then return end
  local operation = slot.request.operation
  if operation[1] == "enter" then state.lease = operation[2] end
  connection.write_to(slot.agent.pipe, frame.encode(operation))
end

--- Kills the agent. A lease agent that was ready is replaced at once, because only a running agent can end
--- the lease when the host dies. Otherwise the next operation starts a new agent.
local function drop_agent(state, slot, cause, is_fatal)
  local must_replace = state.role == "leases" and slot.agent.is_ready
  close_agent(slot)
  finish(state, slot, { message = cause, fatal = is_fatal })
  if must_replace and not slot.agent then start_agent(state, slot) end
end

local function on_frame(state, slot, value)
  if slot.agent.is_ready then return finish(state, slot, value) end
  if value ~= true then return drop_agent(state, slot, value.message, value.fatal) end

  slot.agent.is_ready = true
  send(state, slot)
end

function start_agent(state, slot)
  local settings = location.settings()
  settings.role = state.role
  settings.lease = state.lease
  local ok, pipe, kill = pcall(location.start_agent, settings)
  if not ok then return finish(state, slot, { message = pipe.message or tostring(pipe) }) end

  local agent, input = { pipe = pipe, kill = kill, started_ms = core.now() }, buffer.new()
  slot.agent = agent
  pipe:read_start(function(failure, part)
    if slot.agent ~= agent then return end
    if failure or not part then
      return drop_agent(state, slot, ("the agent for %s has exited"):format(state.role))
    end

    input:put(part)
    for bytes in frame.next, input do
      if slot.agent == agent then on_frame(state, slot, frame.decode(bytes)) end
    end
  end)
end

local function on_timeout(state, slot)
  local cause = ("the store has not responded for %g s"):format(slot.request.timeout_ms / 1000)
  -- An agent that is still connecting is kept until CONNECT_MS; only the request fails.
  if slot.agent.is_ready or core.now() - slot.agent.started_ms > CONNECT_MS then
    return drop_agent(state, slot, cause)
  end
  finish(state, slot, { message = cause })
end

function begin(state, slot, request)
  slot.request = request
  slot.timer:start(request.timeout_ms, 0, function() on_timeout(state, slot) end)
  if not slot.agent then return start_agent(state, slot) end
  send(state, slot)
end

--- Gives a free slot the oldest request whose caller is still waiting.
function take_next(state, slot)
  while not slot.request and state.first <= state.last do
    local request = state.waiting[state.first]
    state.waiting[state.first] = nil
    state.first = state.first + 1
    if process.is_waiting(request.from) then begin(state, slot, request) end
  end
end

---@param role dozor.store.Role
function M.init(role)
  local slots = {}
  for i = 1, ROLES[role].agents do
    slots[i] = { timer = require("dozor.uv").new_timer() }
  end
  return { role = role, slots = slots, waiting = {}, first = 1, last = 0 }
end

--- Replies { result } or { message =, fatal =, is_permanent = }, in pieces if necessary (connection.lua).
---@param request { operation: any[], timeout_ms: integer, pid: dozor.Pid, piece: integer?, from: any }
function M.handle_call(request, state, from)
  if request.piece then return connection.piece { piece = request.piece, pid = request.pid } end

  request.from = from
  state.last = state.last + 1
  state.waiting[state.last] = request

  for _, slot in ipairs(state.slots) do
    take_next(state, slot)
  end
  return process.NOREPLY
end

return M
