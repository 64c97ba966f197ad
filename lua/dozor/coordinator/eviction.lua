--- eviction.lua - makes room on a node that has reached `max_children`. It finds the child that has been idle
--- longest, and puts that child to sleep.
---
--- Only the child itself knows when it was last used. For each supervisor, the coordinator keeps a heap of
--- *candidates*, the children that could be put to sleep. The heap is ordered by `used_at`, oldest first.
--- `used_at` is the time of the last use that the coordinator knows of, so the child may have been used
--- later. The first candidate is asked to sleep, on condition that it has not been used since the second
--- candidate's `used_at`. If the first candidate has been used since then, it replies with the time of its
--- last use, and is put back into the heap with that time.
---
--- Whenever a child needs room in order to start, that start runs its own search for a candidate. At most
--- MAX_SEARCHES searches run at once, and the other starts wait in line. The limit has two reasons. First,
--- concurrent searches take turns, so in a large burst no search would end until all searches had made their
--- attempts. Second, a child that does not answer a request to sleep within REPLY_MS counts as busy. With too
--- many requests queued, even idle children would answer too late.

local core = require "dozor.core"
local claims = require "dozor.coordinator.claims"
local coordinator = require "dozor.routing.coordinator"
local peers = require "dozor.coordinator.peers"
local process = require "dozor.process"
local tasks = require "dozor.runtime.tasks"
local waiting_line = require "dozor.coordinator.waiting_line"

local M = {}

local EXACT_ATTEMPTS = 32 -- after this many candidates, a search accepts any idle child
local MAX_ATTEMPTS = 256 -- for one search; busy children go to the back, so the next search tries others
local MAX_SEARCHES = 256
local REPLY_MS = 1000 -- an idle child replies at once, unless a message has just reached it
local FIRST_MESSAGE_MS = coordinator.FIRST_MESSAGE_MS

---@class dozor.coordinator.Searches the searches for an idle child of one supervisor
---@field count integer how many are running
---@field ended table a condition that is signalled when a search ends
---@field line dozor.coordinator.WaitingLine the starts that wait to search
---@field futile_attempts integer the total attempts of all searches that have failed since the last success

local heaps = {} -- a supervisor's name -> its heap, which is built when the limit is first reached
local in_progress = {} ---@type table<string, dozor.coordinator.Searches> by a supervisor's name
local woken_at = {} -- a supervisor's name -> when the start of one of its children last began or ended

local function precedes(a, b) return a.used_at < b.used_at or a.used_at == b.used_at and a.key < b.key end

local function push(heap, unit)
  local i = #heap + 1
  while i > 1 and precedes(unit, heap[math.floor(i / 2)]) do
    heap[i] = heap[math.floor(i / 2)]
    i = math.floor(i / 2)
  end
  heap[i] = unit
end

local function pop(heap)
  local first, last = heap[1], table.remove(heap)
  if last == first then return first end

  local i = 1
  while 2 * i <= #heap do
    local child = 2 * i
    if child < #heap and precedes(heap[child + 1], heap[child]) then child = child + 1 end
    if not precedes(heap[child], last) then break end
    heap[i] = heap[child]
    i = child
  end
  heap[i] = last
  return first
end

local function is_candidate(unit)
  if unit.state == "gone" then return false end
  return unit.used_at and unit.mode == "on_demand"
end

local function heap_of(name)
  if heaps[name] then return heaps[name] end

  local heap = {}
  for _, claim in claims.each() do
    if is_candidate(claim) and claim.registration.name == name then push(heap, claim) end
  end
  heaps[name] = heap
  return heap
end

--- Records that the start of a unit has begun.
---@param name string the supervisor
function M.note_start(name) woken_at[name] = core.now() end

--- Records that an on-demand unit has started.
---@param unit dozor.coordinator.Unit
function M.add(unit)
  unit.used_at = core.now()
  local name = unit.registration.name
  woken_at[name] = unit.used_at

  local heap = heaps[name]
  if not heap then return end
  push(heap, unit)

  -- Units that are gone stay in the heap. If they are the majority, `heap_of` builds a new one.
  local is_mostly_gone = #heap > 2 * claims.count_units(name)
  if is_mostly_gone then heaps[name] = nil end
end

--- Returns the reply of `alarms.sleep_if_unused`, or "busy".
local function request_sleep(unit, unused_since)
  local pid = unit.pid
  if unit.state ~= "running" or unit.operation then return "busy" end

  local has_replied, info = pcall(process.info, pid) -- its worker may be blocked
  if not has_replied or not info or info.status ~= "idle" then return "busy" end
  -- A child that has just started is probably about to get the message for which it was woken.
  if info.handled == 0 and core.wall_ms() - info.started_at < FIRST_MESSAGE_MS then return "busy" end

  local ok, reply = pcall(peers.call_activation, pid, { unused_since = unused_since }, REPLY_MS)
  if not ok then return "busy" end
  return reply
end

---@return boolean has_room
---@return integer attempts
local function evict_one(name)
  local heap, busy, attempts, has_room = heap_of(name), {}, 0, false
  while heap[1] and not has_room and attempts < MAX_ATTEMPTS do
    local unit = pop(heap)
    if is_candidate(unit) then
      attempts = attempts + 1
      local unused_since = attempts <= EXACT_ATTEMPTS and heap[1] and heap[1].used_at or math.huge
      local reply = request_sleep(unit, unused_since)
      if reply == "sleeping" then
        has_room = true
      elseif reply == "busy" then
        table.insert(busy, unit)
      elseif reply ~= "never" then
        unit.used_at = reply
        push(heap, unit)
      end
    end
  end

  -- The busy children return to the heap only now, so that this search examines each of them once.
  for _, unit in ipairs(busy) do
    unit.used_at = core.now()
    push(heap, unit)
  end
  return has_room, attempts
end

--- Called when a search has ended. Normally lets the next start in line begin its search. The exception
--- depends on `futile_attempts`, which counts how often searches have tried a child in vain since the last
--- success. Once that count reaches the number of the supervisor's children on this node, further searches
--- would only try the same children again. This function then refuses all the starts in line.
---@param searches dozor.coordinator.Searches
local function pass_on(searches, name)
  local line = searches.line
  if searches.futile_attempts >= claims.count_units(name) then
    while not line:is_empty() do
      line:wake_first(false)
    end
  end

  if not line:is_empty() then return line:wake_first(true) end
  searches.count = searches.count - 1
  searches.futile_attempts = 0
end

--- Puts one idle child of the supervisor to sleep, and returns false if there is none. Does not wait for the
--- child's `terminate` or for the store, so the node may briefly have more children than the limit.
---@param name string the supervisor
---@return boolean
function M.make_room(name)
  local searches = in_progress[name]
    or { count = 0, ended = {}, line = waiting_line.new(), futile_attempts = 0 }
  in_progress[name] = searches
  if searches.count > 0 and not heap_of(name)[1] then -- other starts have taken all the candidates
    tasks.wait(searches.ended)
    return false
  end

  if searches.count < MAX_SEARCHES then
    searches.count = searches.count + 1
  elseif not searches.line:wait() then
    return false
  end

  local has_room, attempts = evict_one(name)
  searches.futile_attempts = has_room and 0 or searches.futile_attempts + attempts
  pass_on(searches, name)

  if has_room then M.note_start(name) end
  tasks.wake(searches.ended)
  return has_room
end

--- Whether a child of the supervisor has been woken so recently that it will probably be idle soon.
---@param name string
---@return boolean
function M.expects_room(name) return core.now() - (woken_at[name] or -math.huge) < FIRST_MESSAGE_MS end

return M
