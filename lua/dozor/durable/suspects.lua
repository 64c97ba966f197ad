--- suspects.lua - lets the *suspects* of a node take turns. A suspect is a durable message whose attempts
--- keep ending without an outcome, so it may be what kills the host. A crash counts against every message in
--- progress, and would otherwise use up the attempts (MAX_INTERRUPTIONS) of the innocent ones too.
---
--- One process of the node gives each suspect a *slot*, in which no other suspect begins. A slot ends when
--- the message's turn is committed, when its process exits, or after a time limit, because a handler may
--- wait. Until its slot, a suspect is treated like a message whose retry is not due yet, so its process keeps
--- handling its mailbox.

local core = require "dozor.core"
local commit = require "dozor.durable.commit"
local process = require "dozor.process"
local spawn = require "dozor.runtime.spawn"

local M = {}

local NAME = "$suspects"
local DELIVER = core.constants().ACTIVATION_DELIVER
--- The time limits of a slot after 2, 3 and 4 interruptions, and after more. A message gets more time as it
--- runs out of attempts, and has nothing left to lose afterwards. The *rank* is the index in this list. The
--- lowest rank goes first, because the guilty message is interrupted most often.
local SLOTS_MS = { 200, 800, 2000, 200 }

-- -------------------------------------------------------------------------------------------- the process --

local server = {}

function server.init()
  local queues = {}
  for rank = 1, #SLOTS_MS do
    queues[rank] = { first = 1, last = 0 }
  end
  return { queues = queues, waiters = {} }
end

--- Gives the slot to a request, and returns the `ref` that ends it.
local function begin_slot(state, request)
  if state.ref then process.demonitor(state.ref) end
  state.holder, state.ref = request.pid, process.monitor(request.pid)
  process.send_after(SLOTS_MS[request.rank], core.self(), { ref = state.ref })
  return state.ref
end

local function take_waiter(state)
  for _, queue in ipairs(state.queues) do
    local waiter = queue[queue.first]
    if waiter then
      queue[queue.first], state.waiters[waiter.pid] = nil, nil
      queue.first = queue.first + 1
      return waiter
    end
  end
end

local function end_slot(state, ref)
  if ref ~= state.ref then return false end
  process.demonitor(ref)
  state.holder, state.ref = nil, nil

  local waiter = take_waiter(state)
  if waiter and waiter.from then
    process.reply(waiter.from, begin_slot(state, waiter))
  elseif waiter then
    begin_slot(state, waiter)
    core.notify_activation(waiter.pid, DELIVER)
  end
  return true
end

--- Handles { rank, pid, waits }. If the slot is free, or is that process's already, its time begins now, and
--- the reply is the `ref` that ends it. Otherwise the process joins the queue. It then gets that reply later
--- if it `waits`; if not, it gets false now and a wakeup later.
function server.handle_call(request, state, from)
  if request.ref then return end_slot(state, request.ref) end
  if not state.holder or state.holder == request.pid then return begin_slot(state, request) end

  if not state.waiters[request.pid] then
    local queue = state.queues[request.rank]
    queue.last = queue.last + 1
    queue[queue.last], state.waiters[request.pid] = request, request
  end
  if not request.waits then return false end
  state.waiters[request.pid].from = from
  return process.NOREPLY
end

--- Handles the monitor or the timer of a slot.
function server.handle_info(message, state) end_slot(state, message.ref) end

-- ---------------------------------------------------------------------------------------- for activations --

local function call_server(request)
  local pid = core.whereis_dest(NAME)
    or spawn.unless_running(server, nil, { name = NAME, rank = "service", timeout_ms = "infinity" })
  return process.call(pid, request, "infinity")
end

local function request_slot(activation, message, waits)
  commit.commit_finished_turns(activation)
  local request = { rank = math.min(message.attempts - 1, #SLOTS_MS), pid = core.self(), waits = waits }
  while true do
    local ok, ref = pcall(call_server, request)
    if ok then return ref end
    process.sleep(SLOTS_MS[1]) -- the server's worker was lost
  end
end

--- Whether the process has the slot. If not, it gets a wakeup when its slot begins, and is free until then.
---@param activation dozor.durable.Activation
---@param message dozor.durable.Message has had at least two attempts
---@return boolean
function M.try_slot(activation, message) return request_slot(activation, message, false) ~= false end

--- Waits for the slot, runs `handle(activation, message)`, and commits it.
---@param activation dozor.durable.Activation
---@param message dozor.durable.Message has had at least two attempts
---@param handle function
function M.handle_in_slot(activation, message, handle)
  local ref = request_slot(activation, message, true)
  handle(activation, message)
  commit.commit_finished_turns(activation)
  pcall(process.call, NAME, { ref = ref }) -- a cast would be held back until the next commit
end

return M
