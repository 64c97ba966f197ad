--- suspects.lua - lets the *suspects* of a node take turns. A suspect is a durable message whose attempts
--- keep ending without an outcome, so it may be what kills the host. A crash counts against every message in
--- progress, and would otherwise use up the attempts (MAX_INTERRUPTIONS) of the innocent ones too.
---
--- One process of the node gives each suspect a *slot*, in which no other suspect begins. A slot ends when
--- the message's turn is committed, when its process exits, or after a time limit, because a handler may
--- wait.

local core = require "dozor.core"
local commit = require "dozor.durable.commit"
local process = require "dozor.process"
local spawn = require "dozor.runtime.spawn"

local M = {}

local NAME = "$suspects"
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
  return { queues = queues }
end

local function begin_next_slot(state)
  for rank, queue in ipairs(state.queues) do
    while not state.slot and queue.first <= queue.last do
      local waiter = queue[queue.first]
      queue[queue.first] = nil
      queue.first = queue.first + 1
      if process.is_waiting(waiter.from) then
        local ref = process.monitor(waiter.pid)
        process.send_after(SLOTS_MS[rank], core.self(), { ref = ref })
        process.reply(waiter.from, ref)
        state.slot = ref
      end
    end
  end
end

local function end_slot(state, ref)
  if ref ~= state.slot then return false end
  process.demonitor(ref)
  state.slot = nil
  begin_next_slot(state)
  return true
end

--- Replies to { rank, pid } when that process's slot begins. The reply is the `ref` that ends the slot.
function server.handle_call(request, state, from)
  if request.ref then return end_slot(state, request.ref) end
  local queue = state.queues[request.rank]
  queue.last = queue.last + 1
  queue[queue.last] = { from = from, pid = request.pid }
  begin_next_slot(state)
  return process.NOREPLY
end

--- Handles the monitor or the timer of a slot.
function server.handle_info(message, state) end_slot(state, message.ref) end

-- ---------------------------------------------------------------------------------------- for activations --

local function request_slot(rank)
  local pid = core.whereis_dest(NAME)
    or spawn.unless_running(server, nil, { name = NAME, rank = "service", timeout_ms = "infinity" })
  return process.call(pid, { rank = rank, pid = core.self() }, "infinity")
end

--- Waits for a slot, runs `handle(activation, message)`, and commits it. A stop does not wait for the slot.
---@param activation dozor.durable.Activation
---@param message dozor.durable.Message has had at least two attempts
---@param handle function
function M.handle_in_slot(activation, message, handle)
  commit.commit_finished_turns(activation)
  core.set_interruptible(true)
  local has_slot, ref
  repeat -- the call fails only if the server's worker is lost
    has_slot, ref = pcall(request_slot, math.min(message.attempts - 1, #SLOTS_MS))
    if not has_slot then process.sleep(SLOTS_MS[1]) end
  until has_slot
  core.set_interruptible(false)

  handle(activation, message)
  commit.commit_finished_turns(activation)
  pcall(process.call, NAME, { ref = ref }) -- a cast would be held back until the next commit
end

return M
