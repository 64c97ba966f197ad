--- places.lua - implements `max_steps_per_worker`. An attempt needs one of its supervisor's places on this
--- worker. A workflow that finds none joins a queue, and gets a message when it has been given one. Nothing
--- here is saved: a workflow that sleeps or moves joins a queue again at its next alarm.

local core = require "dozor.core"
local metrics = require "dozor.runtime.metrics"
local core_request = require "dozor.runtime.request"
local spawn = require "dozor.runtime.spawn"

local M = {}

M.GIVEN = "$place"

--- The places of one supervisor. It is also the head of a circular list of the waiting tickets.
---@class dozor.workflow.Queue
---@field labels { supervisor: string }
---@field limit integer that of the latest request, because a reload may change it
---@field taken integer
---@field dispatcher? dozor.Pid
---@field token? number wakes the dispatcher
---@field next table
---@field previous table

--- The places of one workflow's process.
---@class dozor.workflow.Ticket
---@field queue dozor.workflow.Queue
---@field pid dozor.Pid
---@field held integer
---@field used integer the held places that have an attempt
---@field next? table set while the workflow waits
---@field previous? table

local queues = {} -- by the supervisor's path
local waiting -- a gauge, so that `dozor status` needs no reply from this worker

local function join(ticket)
  if ticket.next then return end
  local queue = ticket.queue
  ticket.previous, ticket.next = queue.previous, queue
  ticket.previous.next, queue.previous = ticket, ticket
  waiting:inc(1, queue.labels)
end

local function leave(ticket)
  if not ticket.next then return end
  ticket.previous.next, ticket.next.previous = ticket.next, ticket.previous
  ticket.previous, ticket.next = nil, nil
  waiting:dec(1, ticket.queue.labels)
end

local function hold(ticket, count)
  ticket.queue.taken = ticket.queue.taken + count - ticket.held
  ticket.held = count
end

local function has_dispatcher(queue) return queue.dispatcher and core.alive_local(queue.dispatcher) end

--- Gives free places to the workflows that have waited longest, until none waits. This needs its own process,
--- because an exit hook can wake a process but cannot send a message.
local function dispatch(queue)
  if has_dispatcher(queue) then return end -- another workflow has started one at the same time
  queue.dispatcher, queue.token = core.self(), core.await_token()

  while queue.next ~= queue do
    if queue.taken < queue.limit then
      local first = queue.next
      leave(first)
      hold(first, first.held + 1)
      core.send(first.pid, M.GIVEN)
    else
      core.await_park(queue.token)
      core.result()
    end
  end

  queue.dispatcher = nil
end

--- Keeps a place for each running attempt, and frees the workflow's other places.
---@param ticket dozor.workflow.Ticket
---@param running integer
---@param is_waiting? boolean the workflow needs another place
function M.settle(ticket, running, is_waiting)
  ticket.used = running
  hold(ticket, running)
  if is_waiting then
    join(ticket)
  else
    leave(ticket)
  end

  local queue = ticket.queue
  if has_dispatcher(queue) then
    core.await_wake(queue.dispatcher, queue.token)
  elseif is_waiting then
    core_request.without_flush(spawn.hidden, function() dispatch(queue) end)
  end
end

--- Returns a ticket for the running process, whose exit frees its places.
---@param supervisor string
---@return dozor.workflow.Ticket
function M.new_ticket(supervisor)
  waiting = waiting
    or metrics.define("gauge", "dozor_workflow_steps_waiting", {
      help = "Steps of workflows that are waiting to begin an attempt.",
      labels = { "supervisor" },
    })

  if not queues[supervisor] then
    local queue = { labels = { supervisor = supervisor }, limit = 0, taken = 0 }
    queue.previous, queue.next = queue, queue
    queues[supervisor] = queue
  end

  local ticket = { queue = queues[supervisor], pid = core.self(), held = 0, used = 0 }
  core.at_end(function() M.settle(ticket, 0) end)
  return ticket
end

--- Takes a place for one attempt, or returns false. The turn must end with `settle`.
---@param ticket dozor.workflow.Ticket
---@param limit integer
---@return boolean
function M.take(ticket, limit)
  local queue = ticket.queue
  queue.limit = limit

  if ticket.used == ticket.held then
    -- A free place goes to the workflows that are already waiting.
    if queue.taken >= limit or queue.next ~= queue then return false end
    hold(ticket, ticket.held + 1)
  end

  ticket.used = ticket.used + 1
  return true
end

return M
