--- occupancy.lua - tracks how full a worker's router is, and decides which messages the router accepts and
--- when senders must pause.
---
--- A *route* is the router's state for one address, including the queued messages (router.lua). A route is
--- either *working* or *stuck*. The router has a limited amount of *room* for queued messages. The room that
--- stuck routes do not use is available to the working routes, and senders pause while more than half of the
--- available room is filled. No sender pauses for a stuck route. A route becomes stuck when both of these
--- conditions hold:
---   - The route has delivered nothing for `core.stuck_ms`.
---   - The route's child has failed to start, or no other route's backlog has moved in that time.
---
--- Stuck routes may queue messages until the router holds LIMIT bytes. Only working routes may use the
--- RESERVE bytes above that limit, so the backlog of one child does not cause the messages for other children
--- to be dropped.
---
--- When a process exits, its unhandled messages come back to the router. The router always accepts these
--- returned messages, and they do not reduce the room for new messages. Their total size is still bounded,
--- because they come from mailboxes, which have limits.

local core = require "dozor.core"
local progress = require "dozor.routing.progress"

local M = {}

local LIMIT, MAX_MESSAGES = 256 * 1024 * 1024, 1000000
if core.worker_memory_mb > 0 then -- the queues must leave most of the memory to the worker's processes
  LIMIT = math.min(LIMIT, core.worker_memory_mb * 1024 * 1024 / 4)
end
local RESERVE = LIMIT / 4

--- The router *resolves* a route by looking up or starting the route's process. This is the largest number of
--- routes that the router may be resolving at once.
M.MAX_RESOLVING = 100000

-- All sizes are in bytes. A message counts as at least SMALLEST_MESSAGE, and a route that is being resolved
-- counts as RESOLVING_SIZE. The limit on the total size thus also limits the number of messages and of such
-- routes.
local SMALLEST_MESSAGE = math.max(math.floor(LIMIT / MAX_MESSAGES), 256)
local RESOLVING_SIZE = math.floor((LIMIT + RESERVE) / M.MAX_RESOLVING)

-- A delivery counts as progress of a route's backlog only if the route has been taking up room in the router
-- for at least this long. A message that only passes through the router does not show that a backlog is
-- moving.
local BACKLOG_AGE_MS = 1000
-- Children that start concurrently share the CPU, so when many children start at once, even the first one is
-- ready late. For each start that is under way, the routes therefore get this much extra time before they
-- count as stuck.
local MS_PER_START = 0.3

--- This module owns the following fields of a route. They are nil or 0 while the route takes up no room in
--- the router.
---@class dozor.routing.Occupant
---@field size? number the bytes of its messages, plus RESOLVING_SIZE while it is being resolved
---@field returned_size? number the part of `size` that is for messages that came back from an exited process
---@field moved_at? number the time of the route's last delivery while the queues were more than half full
---@field since? number the time of `core.now` at which the route began to take room
---@field is_stuck? true

local total, stuck, returned = 0, 0, 0 -- `stuck` and `returned` are parts of `total`, and may overlap
local length = 0 -- the queued messages, without those that have come back
local moved_count = 0 -- the messages that have left a backlog
local backlogs ---@type dozor.routing.Progress? while the working routes fill more than half of their room
local allowance_ms = 0 -- MS_PER_START for each start that was under way when `backlogs` was created

---@param route dozor.routing.Occupant
---@param change number
local function resize(route, change)
  total = total + change
  if route.is_stuck then stuck = stuck + change end

  route.size, route.since = (route.size or 0) + change, route.since or core.now()
  if route.size == 0 then
    route.size, route.since = nil, nil
    if route.is_stuck or route.moved_at then
      route.is_stuck, route.moved_at = nil, nil
    end
  end
end

--- Updates the totals for a message that joins a route's queues (`sign` is 1) or leaves them (`sign` is -1).
---@param route dozor.routing.Occupant
---@param message { bytes: string, pid?: dozor.Pid } only a message that has come back has a `pid`
---@param sign 1|-1
function M.count_message(route, message, sign)
  local change = sign * math.max(#message.bytes, SMALLEST_MESSAGE)
  resize(route, change)
  if message.pid then
    returned = returned + change
    route.returned_size = (route.returned_size or 0) + change
  else
    length = length + sign
  end
end

--- Updates the totals when the resolution of a route begins (`sign` is 1) or ends (`sign` is -1).
---@param route dozor.routing.Occupant
---@param sign 1|-1
function M.count_resolving(route, sign) resize(route, sign * RESOLVING_SIZE) end

---@param route dozor.routing.Occupant a route that takes room
---@param is_stuck true?
function M.set_stuck(route, is_stuck)
  if route.is_stuck == is_stuck then return end
  stuck = stuck + (is_stuck and route.size or -route.size)
  route.is_stuck = is_stuck
end

--- Notes that a route has delivered a message. Call this function before `count_message` subtracts that
--- message.
---@param route dozor.routing.Occupant
function M.note_delivery(route)
  M.set_stuck(route, nil)
  if not backlogs then return end

  route.moved_at = core.now()
  if route.moved_at - route.since >= BACKLOG_AGE_MS then moved_count = moved_count + 1 end
end

--- True if the queued messages exceed LIMIT, and so use the reserve. A stuck route must then drop messages.
---@return boolean
function M.is_over_limit() return total - returned > LIMIT end

--- True if a new message may be queued.
---@param route? dozor.routing.Occupant
---@return boolean
function M.admits(route)
  if total - returned < LIMIT then return true end
  if route and route.is_stuck then return false end

  -- Some senders cannot pause, and could fill the whole reserve with messages for one address. The size of
  -- each route is therefore limited too.
  local own_size = route and (route.size or 0) - (route.returned_size or 0) or 0
  return total - returned < LIMIT + RESERVE and own_size < RESERVE * 7 / 8
end

--- Returns the fraction of the available room that the working routes fill, from 0 to about 1.
---@return number
function M.fill()
  local left = math.max(LIMIT + RESERVE - stuck, RESERVE)
  return (total - stuck) / math.min(left, LIMIT)
end

--- Tells the core whether senders must pause. Returns true if the working routes fill more than half of their
--- room. As long as this function returns true, the router must keep calling it regularly, and must look for
--- routes that have become stuck.
---
--- This function also passes `length`, the number of queued messages, to the core. Each time that `length`
--- falls, the core lets a pausing sender add one message. `length` leaves out the messages that have come
--- back from an exited process. If they were counted, a sender would add a new message whenever one of them
--- was delivered again, and each crash of a receiver would grow the queues by a whole mailbox.
---@param resolving integer the routes that are being resolved
---@return boolean
function M.report(resolving)
  local fill = M.fill()
  if fill <= 0.5 then
    if backlogs then core.set_router_queues(0) end
    backlogs = nil
    return false
  end

  if not backlogs then
    backlogs, allowance_ms = {}, resolving * MS_PER_START
  end
  local is_slow, is_nearly_full = progress.is_slow(backlogs, moved_count), fill > 0.75
  core.set_router_queues((is_nearly_full or not is_slow) and length or 0, is_nearly_full)
  return true
end

--- True if a working route has become stuck.
---@param route dozor.routing.Occupant
---@param is_unavailable boolean the route's child has failed to start, or cannot run at the moment
---@return boolean
function M.has_become_stuck(route, is_unavailable)
  if not (backlogs and route.size) or route.is_stuck then return false end
  if core.now() - (route.moved_at or route.since) < core.stuck_ms then return false end
  return is_unavailable or progress.is_stuck(backlogs, moved_count, allowance_ms)
end

--- Raises an error unless the totals equal the sums over the routes.
---@param routes table<string, dozor.routing.Occupant>
function M.check(routes)
  local sum, stuck_sum = 0, 0
  for _, route in pairs(routes) do
    sum = sum + (route.size or 0)
    stuck_sum = stuck_sum + (route.is_stuck and route.size or 0)
  end
  assert(
    sum == total and stuck_sum == stuck and returned <= total,
    "the room must equal the sum over all routes"
  )
end

return M
