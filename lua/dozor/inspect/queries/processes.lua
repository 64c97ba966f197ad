--- processes.lua - the queries that rank this node's processes and show what its threads are doing.

local core = require "dozor.core"
local child_path = require("dozor.runtime.path").join
local common = require "dozor.inspect.queries.common"
local deadlock = require "dozor.runtime.deadlock"
local nodes = require "dozor.control.nodes"
local process = require "dozor.process"
local core_request = require "dozor.runtime.request"
local supervisor = require "dozor.supervisor"
local supervisor_queries = require "dozor.inspect.queries.supervisors"
local util = require "dozor.runtime.util"

local M = {}

local BUSY_MS = 400 -- the time over which processes are sampled
local LONG_TURN = "in a long turn"
local NAME_MS = 300 -- the timeout for looking up the paths of processes in their supervisors

--- Sends a PROCESSES request to all threads in parallel. Returns the threads and their replies.
local function scan_threads(by, limit, marks)
  local threads = core_request.call(core.system(), core_request.STATS_HOST).workers

  local function scan(thread)
    local args = { thread = thread.index, by = by, limit = limit, marks = marks and marks[thread.index] }
    return core_request.call(core.system(), core_request.PROCESSES, args, common.QUERY_MS / 2)
  end

  return threads, nodes.try_all(threads, scan, common.QUERY_MS / 2 + 50)
end

--- Collects the top processes of each thread. A thread that is stuck in a turn is counted in `silent`.
local function rank(args, marks)
  local threads, replies = scan_threads(args.by, args.limit, marks)

  local found = { count = 0, list = {}, silent = 0, marks = {} }
  for i, thread in ipairs(threads) do
    local reply = replies[i]
    if reply then
      found.count = found.count + reply.count
      found.marks[thread.index] = reply.marks
      for _, entry in ipairs(reply.list) do
        entry.info.score = entry.score
        entry.info.spawner, entry.info.is_durable, entry.info.sender_name = nil, nil, nil
        found.list[#found.list + 1] = entry.info
      end
    else
      found.silent = found.silent + 1
    end
  end
  return found
end

--- Returns the totals of processes, waiting messages and memory for each behaviour.
---@return table<string, { processes: integer, messages: integer, bytes: integer }>
function M.behaviors()
  local _, replies = scan_threads("behavior", 1)
  local sums = {}
  for _, reply in pairs(replies) do
    for name, found in pairs(reply) do
      sums[name] = util.add_counts(sums[name] or { processes = 0, messages = 0, bytes = 0 }, found)
    end
  end
  return sums
end

--- Samples the running processes for BUSY_MS. Returns the hits by pid, and the number of samples.
local function sample()
  local samples, seen = 0, {}
  local until_ms = core.now() + BUSY_MS
  while core.now() < until_ms do
    for _, pid in ipairs(core_request.call(core.system(), core_request.RUNNING)) do
      seen[pid] = (seen[pid] or 0) + 1
    end
    samples = samples + 1
    process.sleep(1)
  end
  return seen, samples
end

--- Adds each external program's memory or CPU time to the score of the dozor process that runs the program.
--- If some of these dozor processes are not in `list` yet, appends up to `limit` of them to `list`.
---@param scores table<dozor.Pid, number>
local function add_programs(list, scores, limit)
  for _, info in ipairs(list) do
    info.score = info.score + (scores[info.pid] or 0)
    scores[info.pid] = nil
  end

  local others = {}
  for pid, score in pairs(scores) do
    if score > 0 then table.insert(others, { pid = pid, score = score }) end
  end

  others = util.top(others, "score", limit)
  local infos = nodes.try_all(others, function(program) return process.info(program.pid) end, NAME_MS)
  for i, program in ipairs(others) do
    table.insert(list, util.merge(program, infos[i] or {}))
  end
end

--- Lists the processes that are using the CPU. The score is a percentage of one core.
local function busiest(limit)
  local program_usage = require "dozor.program.usage"
  local began, before = core.now(), program_usage.measure "seconds"
  local seen, samples = sample()
  local took_seconds, programs = (core.now() - began) / 1000, program_usage.measure "seconds"
  for pid, seconds in pairs(programs) do
    programs[pid] = math.max(0, math.floor((seconds - (before[pid] or 0)) * 100 / took_seconds + 0.5))
  end

  local found = { count = #process.processes(), list = {}, silent = 0 }
  local pids = util.sorted_keys(seen)

  -- A process that is stuck in a turn does not reply to process.info.
  local infos = nodes.try_all(pids, process.info, BUSY_MS)
  for i, pid in ipairs(pids) do
    local info = infos[i] or { status = LONG_TURN }
    info.pid = pid
    info.score = math.floor(seen[pid] * 100 / samples + 0.5)
    found.list[#found.list + 1] = info
  end

  add_programs(found.list, programs, limit)
  return found
end

--- Sets `child` to the path of each supervised process. A stuck process is searched for in all supervisors.
local function name_children(list)
  nodes.at_once(list, function(process_info)
    local sup, pid = process_info.supervisor, process_info.pid
    if not sup then
      local found = process_info.status == LONG_TURN
        and supervisor_queries.find { word = tostring(pid), only_running = true }[1]
      process_info.child = found and found.path or nil
      return
    end

    local child = core_request.call(sup, core_request.CHILD, pid, NAME_MS)
    if child then process_info.child = child_path(supervisor.stats(sup).path, child.id) end
  end, NAME_MS)
end

---@class dozor.inspect.RankedProcess: dozor.ProcessInfo
---@field score number
---@field child? string its path, if it is supervised

--- Returns the top processes, ranked by mailbox, memory, handled (messages per second) or cpu. An external
--- program's usage is attributed to the process that runs the program. In a ranking by memory, the result's
--- field `modules` says how many bytes each large Lua module or behaviour file keeps alive
--- (inspect/modules.lua).
---@param args { by: string, limit: integer }
---@return { count: integer, list: dozor.inspect.RankedProcess[], silent: integer, modules: table? }
function M.processes(args)
  local found
  if args.by == "cpu" then
    found = busiest(args.limit)
  else
    local deadline = core.now() + common.QUERY_MS - NAME_MS
    found = rank(args)
    if args.by == "memory" then
      local answered = util.sorted_keys(found.marks) -- only the threads that have replied have marks
      found.modules = require("dozor.inspect.modules").largest(answered, math.max(1, deadline - core.now()))
      add_programs(found.list, require("dozor.program.usage").measure "bytes", args.limit)
    elseif args.by == "handled" then
      -- The rate is the difference between two scans, scaled to one second.
      local began = core.now()
      process.sleep(BUSY_MS)
      local took = core.now() - began
      found = rank(args, found.marks)
      for _, info in ipairs(found.list) do
        info.score = math.floor(info.score * 1000 / took + 0.5)
      end
    end
  end

  found.marks = nil
  found.list = util.top(found.list, "score", args.limit)
  name_children(found.list)
  return found
end

local BACKLOGS = 10

--- Returns the processes with the longest mailboxes, longest first.
---@return dozor.inspect.RankedProcess[]
function M.longest_backlogs()
  local list = {}
  for _, info in ipairs(rank({ by = "mailbox", limit = BACKLOGS }).list) do
    if info.mailbox > 0 then table.insert(list, info) end
  end
  list = util.top(list, "mailbox", BACKLOGS)

  nodes.at_once(
    list,
    function(info) info.child = (deadlock.activity(info.pid, nil, NAME_MS) or {}).path end,
    NAME_MS
  )
  return list
end

local TRACE_MS = 300 -- how long to wait for the threads to report their tracebacks

---@class dozor.inspect.LongTurn
---@field worker integer
---@field pid dozor.Pid
---@field ms number
---@field traceback? string
---@field status string
---@field child? string the process's path, if it is supervised

--- Returns the state of every thread, with tracebacks of the running turns.
---@return { text: string, turns: dozor.inspect.LongTurn[] }
function M.dump()
  local began = core.wall_ms()
  local found = { text = core_request.call(core.system(), core_request.DUMP), turns = {} }
  process.sleep(TRACE_MS)

  for _, event in ipairs(common.history({ "long_turn" }, began)) do
    if event.pid ~= core.self() then
      found.turns[#found.turns + 1] = {
        worker = event.worker,
        pid = event.pid,
        ms = event.turn_ms,
        traceback = event.traceback,
        status = LONG_TURN,
      }
    end
  end

  name_children(found.turns)
  return found
end

return M
