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
--- If a woken waiter has not taken the free slot by then, the next one is woken too.
local INVITATION_MS = 50

-- -------------------------------------------------------------------------------------------- the process --

local server = {}

function server.init()
  local queues = {}
  for rank = 1, #SLOTS_MS do
    queues[rank] = { first = 1, last = 0 }
  end
  return { queues = queues, waiters = {}, invited = {}, invitations = 0 }
end

--- Gives the slot to a request, and returns the `ref` that ends it.
local function begin_slot(state, request)
  if state.ref then process.demonitor(state.ref) end
  state.holder, state.ref = request.pid, process.monitor(request.pid)
  state.invited[request.pid] = nil
  process.send_after(SLOTS_MS[request.rank], core.self(), { ref = state.ref })
  return state.ref
end

--- Removes the next waiter that is still running. The scan starts a child again if it has gone to sleep.
local function take_waiter(state)
  for _, queue in ipairs(state.queues) do
    while queue[queue.first] do
      local waiter = queue[queue.first]
      queue[queue.first], state.waiters[waiter.pid] = nil, nil
      queue.first = queue.first + 1
      if process.alive(waiter.pid) then return waiter end
    end
  end
end

--- Offers the free slot to the next waiter. The slot is not reserved for one that must be woken, because that
--- process may be busy for longer than the slot lasts.
local function offer_slot(state)
  local waiter = take_waiter(state)
  if not waiter then
    state.invited = {} -- without a queue, any process may take the slot
  elseif waiter.from then
    process.reply(waiter.from, begin_slot(state, waiter))
  else
    state.invited[waiter.pid] = true
    state.invitations = state.invitations + 1
    core.notify_activation(waiter.pid, DELIVER)
    process.send_after(INVITATION_MS, core.self(), { invitation = state.invitations })
  end
end

local function end_slot(state, ref)
  if ref ~= state.ref then return false end
  process.demonitor(ref)
  state.holder, state.ref = nil, nil
  offer_slot(state)
  return true
end

local function may_take_slot(state, pid)
  if state.holder then return state.holder == pid end
  return state.invited[pid] or next(state.waiters) == nil
end

--- Handles { rank, pid, mode }. If the process may have the slot, the reply is true for the mode "check", and
--- otherwise the `ref` of a slot that begins now. If it may not, it joins the queue. In the mode "wait" it
--- then gets its `ref` later; in the others, it gets false now and a wakeup later.
function server.handle_call(request, state, from)
  if request.ref then return end_slot(state, request.ref) end
  if may_take_slot(state, request.pid) then return request.mode == "check" or begin_slot(state, request) end

  if not state.waiters[request.pid] then
    local queue = state.queues[request.rank]
    queue.last = queue.last + 1
    queue[queue.last], state.waiters[request.pid] = request, request
    state.invited[request.pid] = nil
  end
  if request.mode ~= "wait" then return false end
  state.waiters[request.pid].from = from
  return process.NOREPLY
end

--- Handles the monitor or the timer of a slot, and the timer of an invitation.
function server.handle_info(message, state)
  if message.ref then
    end_slot(state, message.ref)
  elseif message.invitation == state.invitations and not state.holder then
    offer_slot(state)
  end
end

-- ---------------------------------------------------------------------------------------- for activations --

local function call_server(request)
  local pid = core.whereis_dest(NAME)
    or spawn.unless_running(server, nil, { name = NAME, rank = "service", timeout_ms = "infinity" })
  return process.call(pid, request, "infinity")
end

local function request_slot(activation, message, mode)
  commit.commit_finished_turns(activation)
  local request = { rank = math.min(message.attempts - 1, #SLOTS_MS), pid = core.self(), mode = mode }
  while true do
    local ok, ref = pcall(call_server, request)
    if ok then return ref end
    process.sleep(SLOTS_MS[1]) -- the server's worker was lost
  end
end

--- Whether the process may have the slot now. If not, it gets a wakeup when its turn has come.
---@param activation dozor.durable.Activation
---@param message dozor.durable.Message has had at least two attempts
---@param mode "check"|"take" "take" also begins the slot, so the message must run at once
---@return boolean
function M.try_slot(activation, message, mode) return request_slot(activation, message, mode) ~= false end

--- Waits for the slot, runs `handle(activation, message)`, and commits it.
---@param activation dozor.durable.Activation
---@param message dozor.durable.Message has had at least two attempts
---@param handle function
function M.handle_in_slot(activation, message, handle)
  local ref = request_slot(activation, message, "wait")
  handle(activation, message)
  commit.commit_finished_turns(activation)
  pcall(process.call, NAME, { ref = ref }) -- a cast would be held back until the next commit
end

return M
