--- deadlock.lua - finds and breaks cycles of calls. The core starts the detector for calls that have
--- waited for 250 to 500 ms inside a callback (core/vm/hooks/activity.h). Examining each call once is enough,
--- because the call that closes a cycle is the newest call in that cycle.
---
--- The first pass follows the waits from process to process, on any node, and builds a wait-for graph. The
--- processes reply at different times, so a cycle in the graph may not be real. The second pass queries every
--- member again. If each member is still in the same call, all members were blocked between the two passes.
--- The detector then refuses one call that no handler has seen. All detectors choose the same call, so only
--- one call fails.
---
--- Each process is queried by a separate helper process, so a busy worker or an unresponsive node delays only
--- the cycles that lead through it.

local core = require "dozor.core"
local paths = require "dozor.runtime.path"
local core_request = require "dozor.runtime.request"
local spawn = require "dozor.runtime.spawn"

local M = {}

local REQUEST_TIMEOUT_MS = 60000
local IN_TRANSIT_MS = 250 -- the delay before a call that was in transit is checked again
local NAMED_MEMBERS = 20 -- the error message lists at most this many processes

---@class dozor.runtime.Activity the reply to REQ_ACTIVITY
---@field pid dozor.Pid
---@field path? string
---@field callback? string nil if the process is idle or runs a plain function
---@field callback_ms? integer how long the callback has been running
---@field is_starting boolean
---@field exit_reason? string if the process is exiting
--- True if the process is a helper of `call_all`: it makes one of the calls on behalf of another process,
--- which has called `call_all` in a callback.
---@field is_helper boolean
---@field pause? "local"|"remote"|"router" the kind of busy destination that has made the process pause
---@field receiver? dozor.Pid the busy process; nil for the router, a vacant name, or a name on another node
---@field receiver_node? string the node of a busy name, if that is another node
---@field waits_for? "call"|"name"|"route"|"call_all"|"request"|"receive"|"sleep"|"await"|"link"|"socket"
---   |"network"|"store"
--- The target of the wait. This is a name and a node if `waits_for` is "name", an address for "route",
--- the list of helpers for "call_all", and otherwise a pid.
---@field target? any
---@field call? string identifies the call that the process is waiting on
---@field calls_address boolean
---@field progress? "queued"|"handling"|"deferred" the state of the call that was named in the request
---@field edges? string[] added by `explore`; not part of the reply

--- Returns what a process is doing; nil if it has ended, is unreachable, or is not a Lua process.
---@param dest dozor.Dest
---@param call? string a call to the process; the result reports its progress
---@param timeout_ms? number
---@return dozor.runtime.Activity?
function M.activity(dest, call, timeout_ms)
  local ok, activity =
    pcall(core_request.call, dest, core_request.ACTIVITY, { call = call }, timeout_ms or REQUEST_TIMEOUT_MS)
  return ok and activity or nil
end

-- ---------------------------------------------------------------------------------------------- the graph --

-- A graph maps key_of(dest) to a vertex, or to false while the process has not replied. A vertex is an
-- Activity whose `edges` are the keys of the processes that it is waiting for.

local function key_of(dest) return type(dest) == "table" and dest.node .. " " .. dest.name or dest end

--- Returns the destinations at which to look for a child that is stalled in `init`. The child may be starting
--- on any node, so the list has one destination for each node.
---@param child_path string
---@return dozor.Dest[]
function M.starting_dests(child_path)
  local dests, name = {}, core.starting_name(child_path)
  for i, node in ipairs(core_request.call(core.system(), core_request.CLUSTER_NODES)) do
    dests[i] = { name = name, node = node.id }
  end
  return dests
end

local function awaited_dests(activity)
  local waits_for = activity.waits_for
  if not activity.callback and not activity.is_helper then return {} end
  if waits_for == "call" or waits_for == "name" then return { activity.target } end
  if waits_for == "route" then return M.starting_dests(paths.of_address(activity.target)) end
  if waits_for == "call_all" then return activity.target end
  return {}
end

--- The vertices of the shortest cycle through `first`, in the order of their waits; nil if there is none.
local function find_cycle(graph, first)
  local queue, before = { first }, {}
  for _, vertex in ipairs(queue) do
    for _, key in ipairs(vertex.edges) do
      local next = graph[key]
      if next and not before[next] then
        before[next] = vertex
        queue[#queue + 1] = next
      end
    end
    if before[first] then break end
  end
  if not before[first] then return nil end

  local cycle = { before[first] }
  while cycle[1] ~= first do
    table.insert(cycle, 1, before[cycle[1]])
  end
  return cycle
end

-- ------------------------------------------------------------------------------------------------ a cycle --

local function next_member(cycle, i) return cycle[i % #cycle + 1] end

local function is_addressed(vertex) return vertex.calls_address or vertex.waits_for == "route" end

local function has_address(cycle)
  for _, vertex in ipairs(cycle) do
    if is_addressed(vertex) then return true end
  end
  return false
end

--- Checks again, in the second pass, whether `waiter` is blocked by `other`. Returns "queued" if no handler
--- has seen the call yet, and "held" if the waiter is blocked in any other way. Returns "in_transit" if the
--- call or its reply is on the way. Returns "over" if `other` has left the wait that the first pass saw, or
--- has deferred its reply.
local function check_wait(waiter, other)
  local is_sent = waiter.waits_for == "call" or waiter.waits_for == "name"
  local now = M.activity(other.pid, is_sent and waiter.call or nil)
  if not now or now.waits_for ~= other.waits_for or now.call ~= other.call then return "over" end

  if waiter.waits_for == "call_all" then return "held" end
  if waiter.waits_for == "route" then
    local is_same_start = now.is_starting and now.path == paths.of_address(waiter.target)
    return is_same_start and "queued" or "over"
  end

  if now.progress == "queued" then return "queued" end
  if now.progress == "handling" then return "held" end
  return now.progress == "deferred" and "over" or "in_transit"
end

--- True if the call of vertex `a` should be refused rather than the call of vertex `b`. Calls to addresses
--- are refused first.
local function is_better_victim(a, b)
  if is_addressed(a) ~= is_addressed(b) then return is_addressed(a) end
  return a.call < b.call
end

--- The names of the cycle's members, beginning and ending with the member at `first`. A helper of `call_all`
--- is represented by its caller.
local function names_of(cycle, first)
  local names = {}
  if cycle[first].is_helper then first = first - 1 end
  for i = first - 1, first + #cycle - 2 do
    local vertex = next_member(cycle, i)
    if not vertex.is_helper then names[#names + 1] = vertex.path or vertex.pid end
  end
  names[#names + 1] = names[1]
  return names
end

local function refuse(cycle, i)
  local victim, names = cycle[i], names_of(cycle, i)
  local text = table.concat(names, " -> ", 1, math.min(#names, NAMED_MEMBERS))
  if #names > NAMED_MEMBERS then text = ("%s -> ... -> %s"):format(text, names[1]) end
  local message = "the call was not handled, because it is part of a cycle of calls: " .. text
  local refusal = { call = victim.call, error = { code = "deadlock", message = message, cycle = names } }

  local holder = victim.waits_for == "route" and victim or next_member(cycle, i)
  local ok, is_refused =
    pcall(core_request.call, holder.pid, core_request.REFUSE_CALL, refusal, REQUEST_TIMEOUT_MS)
  if ok and is_refused then
    core.log("warn", "a call was refused to break a deadlock", { "child", "cycle" }, { names[1], text })
  end
end

--- Breaks the cycle if the second pass confirms it. Returns the index of the member whose edge to the next
--- member must be removed from the graph, or nil if the cycle must be checked again.
local function resolve(cycle)
  -- Only a cycle that includes a call to an address is broken. For any other cycle, drop an edge so that the
  -- search moves on.
  if not has_address(cycle) then return 1 end

  local victim
  for i, waiter in ipairs(cycle) do
    local state = check_wait(waiter, next_member(cycle, i))
    if state == "in_transit" then return nil end
    if state == "over" then return i end
    if state == "queued" and (not victim or is_better_victim(waiter, cycle[victim])) then victim = i end
  end

  if victim then refuse(cycle, victim) end
  return victim or 1
end

local function remove_edge(graph, from, to)
  for i = #from.edges, 1, -1 do
    if graph[from.edges[i]] == to then table.remove(from.edges, i) end
  end
end

--- Breaks every cycle through the vertex. Through `call_all`, a process can be a member of several cycles.
local function break_cycles(graph, vertex)
  for cycle in function() return find_cycle(graph, vertex) end do
    local i = resolve(cycle)
    if i then
      remove_edge(graph, cycle[i], next_member(cycle, i))
    else
      core.sleep(IN_TRANSIT_MS)
      core.result()
    end
  end
end

-- ----------------------------------------------------------------------------------------- the first pass --

--- Adds a process to the graph, followed by the processes that it is waiting for. A cycle is found when its
--- last member is added.
local function explore(graph, dest)
  local key = key_of(dest)
  if graph[key] ~= nil then return end
  graph[key] = false

  spawn.hidden(function()
    local vertex = M.activity(dest)
    if not vertex then return end

    local dests = awaited_dests(vertex)
    vertex.edges = {}
    for i, awaited in ipairs(dests) do
      vertex.edges[i] = key_of(awaited)
      explore(graph, awaited)
    end

    graph[key] = vertex
    break_cycles(graph, vertex)
  end)
end

--- The body of the process "@deadlock".
---@param pids dozor.Pid[] processes of this worker whose calls have stalled
function M.examine(pids)
  local graph = {}
  for _, pid in ipairs(pids) do
    explore(graph, pid)
  end
end

return M
