--- queries.lua - the queries that commands run on each node (see nodes.lua). All results are plain data.

local core = require "dozor.core"
local alarms = require "dozor.inspect.alarms"
local child_path = require("dozor.runtime.path").join
local coordinator = require "dozor.routing.coordinator"
local deadlock = require "dozor.runtime.deadlock"
local escape = require("dozor.runtime.path").escape
local find = require "dozor.inspect.find"
local flagged = require "dozor.inspect.flagged"
local last_id = require("dozor.runtime.path").last
local losses = require "dozor.inspect.losses"
local lost_children = require "dozor.inspect.lost_children"
local messages = require "dozor.inspect.messages"
local nodes = require "dozor.control.nodes"
local process = require "dozor.process"
local records = require "dozor.inspect.records"
local recurrence = require "dozor.inspect.recurrence"
local request = require "dozor.runtime.request"
local root_of = require("dozor.runtime.path").root_of
local settings = require "dozor.runtime.settings"
local shared_view = require "dozor.inspect.shared_view"
local sql = require "dozor.inspect.sql"
local supervisor = require "dozor.supervisor"
local text = require "dozor.control.text"
local timeline = require "dozor.control.timeline"
local timings = require "dozor.inspect.timings"
local util = require "dozor.runtime.util"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

local QUERY_MS = 1400 -- the time budget of one query
local OVERLOAD_MS = 10000 -- how long an overload is reported; its event is repeated twice as often
local EXAMPLES = 3 -- how many children are named for each status

local function history(types, since)
  return request.call(core.events(), request.HISTORY, { types = types, since = since })
end

--- Returns the last event of this type, or an empty table.
local function last_event(event_type) return table.remove(history { event_type }) or {} end

local CACHE_MS = 60000
local cache, cache_since = {}, 0

--- Returns the result of compute(), cached until an event occurs for which concerns(event) is true. The
--- dashboard polls every few seconds, and reading thousands of events takes 10 ms.
local function cached(key, types, concerns, compute)
  local now = core.wall_ms()
  if core.now() - cache_since > CACHE_MS then
    cache, cache_since = {}, core.now()
  end
  local known = cache[key]
  local valid = known and known.at <= now
  for _, event in ipairs(valid and history(types, known.at) or {}) do
    valid = valid and not concerns(event)
  end
  local value = valid and known.value or compute()
  cache[key] = { at = now, value = value }
  return value
end

-- ---------------------------------------------------------------------------------------------- processes --

local BUSY_MS = 400 -- the time over which processes are sampled
local LONG_TURN = "in a long turn"
local NAME_MS = 300 -- the timeout for looking up the paths of processes in their supervisors

--- Sends a PROCESSES request to all threads in parallel. Returns the threads and the results of at_once.
local function scan_threads(by, limit, marks)
  local threads = request.call(core.system(), request.STATS_HOST).workers
  local function scan(thread)
    local args = { thread = thread.index, by = by, limit = limit, marks = marks and marks[thread.index] }
    return request.call(core.system(), request.PROCESSES, args, QUERY_MS / 2)
  end
  return threads, nodes.at_once(threads, scan, QUERY_MS / 2 + 50)
end

--- Collects the top processes of each thread. A thread that is stuck in a turn is counted in `silent`.
local function rank(args, marks)
  local threads, results = scan_threads(args.by, args.limit, marks)
  local found = { count = 0, list = {}, silent = 0, marks = {} }
  for i, thread in ipairs(threads) do
    local result = results[i]
    if result and result.ok then
      found.count = found.count + result.value.count
      found.marks[thread.index] = result.value.marks
      for _, entry in ipairs(result.value.list) do
        entry.info.score = entry.score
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
  local _, results = scan_threads("behavior", 1)
  local sums = {}
  for _, result in pairs(results) do
    for name, found in pairs(result.ok and result.value or {}) do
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
    for _, pid in ipairs(request.call(core.system(), request.RUNNING)) do
      seen[pid] = (seen[pid] or 0) + 1
    end
    samples = samples + 1
    process.sleep(1)
  end
  return seen, samples
end

--- Lists the processes that are using the CPU. The score is a percentage of one core.
local function busiest()
  local seen, samples = sample()
  local found = { count = #process.processes(), list = {}, silent = 0 }
  local pids = {}
  for pid in pairs(seen) do
    pids[#pids + 1] = pid
  end
  -- A process that is stuck in a turn does not reply to process.info.
  local infos = nodes.at_once(pids, process.info, BUSY_MS)
  for i, pid in ipairs(pids) do
    local result = infos[i] or {}
    local info = result.ok and result.value or { status = LONG_TURN }
    info.pid = pid
    info.score = math.floor(seen[pid] * 100 / samples + 0.5)
    found.list[#found.list + 1] = info
  end
  return found
end

--- Sets `child` to the path of each supervised process. A stuck process is searched for in all supervisors.
local function name_children(list)
  nodes.at_once(list, function(process_info)
    local sup, pid = process_info.supervisor, process_info.pid
    if not sup then
      local found = process_info.status == LONG_TURN
        and M.find { word = tostring(pid), only_running = true }[1]
      process_info.child = found and found.path or nil
      return
    end
    local child = request.call(sup, request.CHILD, pid, NAME_MS)
    if child then process_info.child = child_path(supervisor.stats(sup).path, child.id) end
  end, NAME_MS)
end

--- Returns the top processes, ranked by mailbox, memory, handled (messages per second) or cpu.
---@param args { by: string, limit: integer }
function M.processes(args)
  local found
  if args.by == "cpu" then
    found = busiest()
  else
    found = rank(args)
    if args.by == "handled" then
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
  table.sort(found.list, function(a, b) return a.score > b.score end)
  found.list = util.first(found.list, args.limit)
  name_children(found.list)
  return found
end

-- -------------------------------------------------------------------------------------------- supervisors --

--- Calls visit(stats, pid) for each supervisor of this node, skipping any that exits meanwhile. Returns false
--- if the deadline passed before all were visited.
local function each_supervisor(deadline, visit)
  for _, pid in ipairs(supervisor.list()) do
    if core.now() > deadline then return false end
    local ok, err = pcall(function() visit(supervisor.stats(pid), pid) end) ---@type boolean, any
    if not ok and not find.GONE[err.code] then error(err, 0) end
  end
  return true
end

--- Describes the children with one status: their count, and a few examples with their last errors.
local function examples(pid, status, count)
  local named = {}
  for _, child in ipairs(supervisor.children(pid, { status = status, limit = EXAMPLES })) do
    local known = supervisor.child(pid, child.id) or child
    named[#named + 1] = {
      id = child.id,
      failure = known.last_failure,
      exit = known.last_exit,
      held = known.held,
      retry_in_ms = known.retry_in_ms,
      since = known.down_since,
    }
  end
  return { count = count, children = named }
end

local DAY_MS = 24 * 3600 * 1000

local MOVE_MS = 60000 -- the children of a lost node are assumed to have moved within this time
local moves = {} -- the results of moved_from for losses older than MOVE_MS, which no longer change
local HISTORY_CHILDREN = 8000 -- the number of child events that a node retains (core/host/history.h)

--- Returns how many children of this node's supervisors have moved off `node` since the time `since`, how
--- long that took, and whether the count may be too low because older events were dropped.
local function moved_from(node, since)
  local key = node .. since
  if moves[key] then return unpack(moves[key]) end
  local function is_move(event) return event.type == "child_migrated" and event.from_node == node end
  local found = cached(key, { "child_migrated" }, is_move, function()
    local count, last, events = 0, since, history(nil, since)
    for _, event in ipairs(events) do
      if is_move(event) then
        count, last = count + 1, event.timestamp
      end
    end
    return { count, last - since, #events >= HISTORY_CHILDREN }
  end)
  if core.wall_ms() - since > MOVE_MS then moves[key] = found end
  return unpack(found)
end

local function is_forgotten(event) return settings.get("forgotten " .. event.node_id) == event.timestamp end

--- Lists the nodes that this node has lost, and that have neither returned nor been forgotten. One that
--- has been replaced is listed for a day.
local function lost_nodes()
  local list = losses.find(history { "node_up", "node_down" }, is_forgotten)
  local reported = {}
  for _, loss in ipairs(list) do
    if not loss.is_replaced or loss.at > core.wall_ms() - DAY_MS then
      loss.moved, loss.moved_ms, loss.more = moved_from(loss.node, loss.at)
      table.insert(reported, loss)
    end
  end
  return reported
end

--- Returns how many nodes the cluster lacks, as far as this node knows.
---@param expected integer the option `expect_nodes`, or 0
---@return integer
function M.missing_nodes(expected)
  local count = expected
  if expected > 0 then
    for _, node in ipairs(require("dozor.cluster").nodes()) do
      if node.status ~= "suspect" then count = count - 1 end
    end
    return math.max(count, 0)
  end
  for _, loss in ipairs(lost_nodes()) do
    if not loss.is_replaced then count = count + 1 end
  end
  return count
end

--- Makes this node forget the losses of the nodes with this name or id, and returns their ids.
---@param word string
---@return string[]
function M.forget_node(word)
  local ids = {}
  for _, loss in ipairs(lost_nodes()) do
    if loss.node == word or loss.node:match "^[^@]*" == word then
      settings.set("forgotten " .. loss.node, loss.at)
      ids[#ids + 1] = loss.node
    end
  end
  return ids
end

--- Lists this node's root supervisors that have exited and have not been started again on any node.
local function ended_roots()
  local list, registrations = {}, nil
  for _, root in ipairs(request.call(core.events(), request.ENDED_ROOTS)) do
    registrations = registrations or shared_view.registrations()
    local name = root.named and last_id(root.path)
    if not (name and (registrations[name] or core.global_whereis(name))) then list[#list + 1] = root end
  end
  return list
end

--- Lists the root supervisors that gave up, were killed or were stopped manually, and that no operator has
--- dismissed. Only the last exit of a path counts.
local function missed_roots()
  local by_path = {}
  for _, root in ipairs(ended_roots()) do
    local reason = type(root.reason) == "table" and root.reason or {}
    local is_missed = root.gave_up or root.reason == "killed" or reason.by_hand
    root.reason = reason.cause or root.reason
    root.by_hand = reason.by_hand
    by_path[root.path] = is_missed and settings.get("dismissed " .. root.path) ~= root.at and root or nil
  end
  return util.sorted_values(by_path, "path")
end

--- Stops reporting a root supervisor until its next exit. Returns false if it was not being reported.
---@param path string
function M.dismiss_root(path)
  for _, root in ipairs(missed_roots()) do
    if root.path == path then
      settings.set("dismissed " .. path, root.at)
      return true
    end
  end
  return false
end

local function store_error()
  local ok, err = pcall(require("dozor.store.client").current_error)
  return ok and err or nil
end

local MAX_STOPPED = 10000 -- for one supervisor

--- Returns which of these root supervisors this node runs, and the paths at or below them that are stopped.
---@param roots table<string, boolean>
---@return { running: table<string, boolean>, stopped: table<string, boolean> }
function M.root_states(roots)
  local running, stopped = {}, {}
  for name, registration in pairs(shared_view.registrations()) do
    local root = escape(name)
    running[root] = roots[root]
    if roots[root] and registration.kind == "tree" then
      stopped[root] = (records.read(root) or {}).desired_state == "stopped" or nil
    end
  end
  each_supervisor(core.now() + QUERY_MS, function(stats, pid)
    local root = root_of(stats.path)
    running[root] = roots[root]
    if not roots[root] or not stats.children_by_status.stopped then return end
    for _, child in ipairs(supervisor.children(pid, { status = "stopped", limit = MAX_STOPPED })) do
      stopped[child_path(stats.path, child.id)] = true
    end
  end)
  for _, root in ipairs(ended_roots()) do
    local is_by_hand = type(root.reason) == "table" and root.reason.by_hand
    if roots[root.path] and is_by_hand then stopped[root.path] = true end
  end
  return { running = running, stopped = stopped }
end

--- Whether this node must read the totals of its store, because no other node does.
local function reads_totals(reader)
  local store = require "dozor.store.client"
  return store.is_open() and (not store.shared() or not reader or reader == core.node())
end

local function in_parallel(functions)
  nodes.run_all(functions, function(run) run() end)
end

--- Returns the facts that decide whether this node is ready. Its cost does not depend on the children.
---@param host? table the reply to STATS_HOST
function M.readiness(host)
  host = host or request.call(core.system(), request.STATS_HOST)
  local found = {
    uptime_ms = host.uptime_ms,
    started_at = core.wall_ms() - host.uptime_ms,
    script_runs = host.script_runs,
    stated_readiness = settings.get "readiness",
    is_shutdown_announced = host.is_shutdown_announced,
    awaits_seeds = host.cluster.awaits_seeds,
    is_draining = (require("dozor.cluster").node(core.node()) or {}).status == "draining",
    coordinator = shared_view.status() or {},
    missed_roots = missed_roots(),
    store_error = store_error(),
  }
  found.store_since = found.store_error and last_event("store_unavailable").timestamp
  return found
end

--- Adds the counts of children, and `notable`: the supervisors that have recent restarts or children that are
--- not running. Returns false if the deadline has passed.
local function add_supervisors(found, deadline)
  util.merge(found, { supervisors = 0, children = 0, running = 0, stopped = 0, by_node = {}, notable = {} })
  return each_supervisor(deadline, function(stats, pid)
    local by = stats.children_by_status
    found.supervisors = found.supervisors + 1
    found.children = found.children + stats.child_count
    found.running = found.running + (by.running or 0)
    found.stopped = found.stopped + (by.stopped or 0)
    util.add_counts(found.by_node, stats.children_by_node)
    local entry = {
      path = stats.path,
      is_local_supervisor = stats.is_local_supervisor,
      restarts = stats.total_restarts,
      left = stats.restarts_left,
      most = stats.max_restarts,
      within_ms = stats.within_ms,
    }
    local is_notable = stats.restarts_left ~= nil and stats.restarts_left < stats.max_restarts
    for _, status in ipairs { "pending", "restarting", "stopped" } do
      if by[status] then
        local ok, some = pcall(examples, pid, status, by[status])
        entry[status] = ok and some or nil
        is_notable = true
      end
    end
    if is_notable then found.notable[#found.notable + 1] = entry end
  end)
end

local RECURRENCE_MS = 1800000 -- how far back restarts and crashes are read

local FEW_MESSAGES = 10
local IS_OPERATION = util.set_of { "handle_call", "handle_cast", "an alarm" }

--- A supervisor or an operator has stopped a child whose reason is "shutdown".
local function restarted_child(event) return event.reason ~= "shutdown" and event.path end

local function crashed_behavior(event) return event["in"] == "handle_call" and event.behavior end

--- Returns the recent restarts by child, and the crashed calls by behaviour. `exits` has the restarts without
--- a crash report, by root supervisor.
local function read_recurrences()
  local since, crash_of = core.wall_ms() - RECURRENCE_MS, {}
  local crashes, restarts = history({ "process_crashed" }, since), history({ "child_restarted" }, since)
  for _, crash in ipairs(crashes) do
    crash.path = crash.child
    crash_of[crash.pid] = crash
  end
  for _, restart in ipairs(restarts) do
    local crash = crash_of[restart.ended]
    restart.follows_work = crash and IS_OPERATION[crash["in"]] and crash.handled > FEW_MESSAGES
  end
  local function root_of_exit(event)
    return restarted_child(event) and not crash_of[event.ended] and root_of(event.path)
  end
  return {
    restarts = recurrence.group(restarts, restarted_child),
    crashed_calls = recurrence.group(crashes, crashed_behavior),
    exits = recurrence.group(restarts, root_of_exit),
  }
end

local BACKLOGS = 10

--- Returns the processes with the longest mailboxes, longest first, and what each is doing.
local function longest_backlogs()
  local list = {}
  for _, info in ipairs(rank({ by = "mailbox", limit = BACKLOGS }).list) do
    if info.mailbox > 0 then table.insert(list, info) end
  end
  table.sort(list, function(a, b) return a.mailbox > b.mailbox end)
  list = util.first(list, BACKLOGS)
  nodes.at_once(list, function(info)
    info.activity = deadlock.activity(info.pid, nil, NAME_MS)
    info.child = info.activity and info.activity.path
  end, NAME_MS)
  return list
end

--- Returns the worker with the largest live heap, or nil if there is no limit.
local function fullest_heap(workers)
  if core.worker_memory_mb == 0 then return nil end
  local fullest = { bytes = 0, limit_bytes = core.worker_memory_mb * 2 ^ 20 }
  for _, worker in ipairs(workers) do
    local bytes = math.min(worker.live_bytes, worker.memory_bytes) -- the second is more recent
    if bytes > fullest.bytes then util.merge(fullest, { bytes = bytes, worker = worker.index }) end
  end
  return fullest
end

--- Returns the hash of each behaviour file that this node has read, by name. A single node needs none.
local function code_hashes()
  local hashes = {}
  if require("dozor.cluster").status() ~= "running" then return hashes end
  for _, name in ipairs(core.behavior_names()) do
    hashes[name] = core.behavior_hash(name)
  end
  return hashes
end

--- Returns the part of `summary` that needs neither the store nor another node.
function M.local_summary(host)
  host = host or request.call(core.system(), request.STATS_HOST)
  local has_coordinator, found = coordinator.runs(), M.readiness(host)
  for _, field in ipairs { "processes", "workers_lost", "memory_bytes", "expect_nodes", "servers" } do
    found[field] = host[field]
  end
  found.certificates = host.cluster.certificates
  found.heap = fullest_heap(host.workers)
  found.code_hashes = code_hashes()
  if not add_supervisors(found, core.now() + QUERY_MS) then
    found.local_failure = "cannot check all supervisors in time"
  elseif has_coordinator and not found.coordinator.lease then
    found.local_failure = "cannot check its lease: the coordinator is not responding"
  end
  found.backlogs = longest_backlogs()
  found.overloads = history({ "child_overloaded" }, core.wall_ms() - OVERLOAD_MS)
  local types = { "process_crashed", "child_restarted" }
  util.merge(found, cached("recurrences", types, function() return true end, read_recurrences))
  found.outcomes = timings.outcomes(host)
  found.lost = lost_nodes()
  found.clock_offset_ms = settings.get "wall_offset_ms" or 0
  found.worker_lost = host.workers_lost > 0 and last_event "worker_stuck" or nil
  found.long_turns = {}
  for _, worker in ipairs(host.workers) do
    found.long_turns[#found.long_turns + 1] = worker.long_turn
  end
  found.shared = { registrations = {}, is_complete = false }
  return found
end

--- The facts that need a database. Only one node reads the totals of a shared store.
local STORED = {
  {
    field = "shared",
    subject = "shared supervisors",
    read = function(found) return shared_view.report(found.store_error) end,
  },
  { field = "slow_pools", subject = "SQL statements", read = function() return sql.slow_pools() end },
  {
    field = "store_blocker",
    subject = "locks",
    read = function(found) return sql.store_blocker(found.store_error ~= nil) end,
  },
  { field = "alarms", subject = "alarms", is_total = true, read = alarms.totals },
  { field = "queue", subject = "messages", is_total = true, read = messages.totals },
  { field = "flagged", subject = "records", is_total = true, read = flagged.totals },
  {
    field = "lost_children",
    subject = "child workflows",
    is_total = true,
    read = function(_, args) return lost_children.find(args.is_polled) end,
  },
}

--- Completes a `local_summary` with the facts of an earlier `summary`.
function M.copy_stored(found, earlier)
  for _, part in ipairs(STORED) do
    found[part.field] = earlier[part.field]
  end
  found.read_failure = earlier.read_failure
end

--- Returns all of this node's facts for the health checks. Those in a database are read concurrently, so that
--- a slow one does not use up the time of the others.
---@param args? { reader: string?, is_polled: boolean? } see `messages.reader` and `lost_children.find`
function M.summary(args)
  args = args or {}
  local deadline, found = core.now() + QUERY_MS, M.local_summary()
  local has_totals = not found.store_error and reads_totals(args.reader)
  local function read(part) return (has_totals or not part.is_total) and part.read(found, args) or nil end
  local results, failure = nodes.at_once(STORED, read, math.max(deadline - core.now(), 1)), nil
  for i, part in ipairs(STORED) do
    local result = results[i] or { value = "the store has not replied in time" }
    if result.ok then
      found[part.field] = result.value
    else
      failure = failure or ("cannot check %s: %s"):format(part.subject, text.reason(result.value))
    end
  end
  if not found.shared.is_complete then failure = failure or "cannot check shared supervisors in time" end
  if not found.store_error then found.read_failure = failure end
  return found
end

--- Returns this node's data for `dozor nodes`.
function M.node()
  local host = request.call(core.system(), request.STATS_HOST)
  return {
    processes = host.processes,
    memory_bytes = host.memory_bytes,
    uptime_ms = host.uptime_ms,
    lease = shared_view.lease(),
    lost = lost_nodes(),
  }
end

--- Lists the supervisors of this node, each with at most `args.fold` of its children.
local function trees_of(args)
  local deadline, trees = core.now() + QUERY_MS, {}
  each_supervisor(deadline, function(stats, pid)
    local tree = {
      path = stats.path,
      id = stats.id,
      pid = pid,
      is_local_supervisor = stats.is_local_supervisor,
      strategy = stats.strategy,
      count = stats.child_count,
      by_status = stats.children_by_status,
      by_node = stats.children_by_node,
      restarts = stats.total_restarts,
      node = core.node(),
      children = {},
    }
    for _, child in ipairs(supervisor.children(pid, { limit = args.fold })) do
      tree.children[#tree.children + 1] =
        { id = child.id, status = child.status, node = child.node_id, restarts = child.restart_count }
    end
    trees[#trees + 1] = tree
  end)
  return trees
end

--- Returns this node's report on shared supervisors.
function M.shared() return { shared = shared_view.report(store_error()) } end

function M.trees(args) return { trees = trees_of(args), shared = M.shared().shared } end

--- Returns the summary, the trees, the timings, the counts of restarts and moves in the last day, and the
--- supervisors that have workflows, for the dashboard.
function M.board(args)
  local since = math.floor(core.wall_ms() - DAY_MS)
  local counts = request.call(core.events(), request.HISTORY, { counts = true, since = since })
  local board = { counts = counts, timings = timings.of_node() }
  in_parallel {
    function() board.summary = M.summary(args) end,
    function() board.with_workflows = nodes.try(workflow_records.supervisors, true, QUERY_MS) or {} end,
  }
  board.trees = trees_of(args)
  board.shared = board.summary.shared
  return board
end

--- Returns the metrics of the servers, the store and the program. Only a shared store's lease can expire.
function M.metrics()
  local metrics = require "dozor.runtime.metrics"
  if require("dozor.store.client").is_open() then
    local left_ms = core.lease_left_ms()
    local help = "1 if this node's lease allows it to run durable processes, otherwise 0."
    metrics.define("gauge", "dozor_store_lease_valid", { help = help }):set(left_ms > 0 and 1 or 0)
    if left_ms < math.huge then
      help = "Time until this node's lease expires, unless it is renewed."
      metrics.define("gauge", "dozor_store_lease_left_seconds", { help = help }):set(left_ms / 1000)
    end
  end
  return metrics.read()
end

function M.pulse(server) return require("dozor.inspect.pulse").keep(server) end

--- Lists the supervisors with children on `node`, except local supervisors, which the coordinator drains.
---@param node string
function M.supervisors_of(node)
  local list = {}
  each_supervisor(core.now() + QUERY_MS, function(stats, pid)
    if stats.children_by_node[node] and not stats.is_local_supervisor then
      list[#list + 1] = { pid = pid, path = stats.path }
    end
  end)
  -- Parents come first, because their subtrees move with them.
  table.sort(list, function(a, b) return #a.path < #b.path end)
  return list
end

--- Lists this node's root supervisors that have descendants on other nodes. Stopping this node would stop
--- those descendants too. Shared supervisors are omitted, because they restart on another node.
function M.roots_reaching_out()
  local roots, reaches_out = {}, {}
  each_supervisor(core.now() + QUERY_MS, function(stats)
    local root = root_of(stats.path)
    if root == stats.path then roots[#roots + 1] = root end
    for node in pairs(stats.children_by_node) do
      if node ~= core.node() then reaches_out[root] = true end
    end
  end)
  local paths, registrations = {}, shared_view.registrations()
  for _, root in ipairs(roots) do
    if reaches_out[root] and not registrations[last_id(root)] then paths[#paths + 1] = root end
  end
  return paths
end

--- Returns the latest exit record of a root supervisor that is not running, or nil.
---@param path string
function M.ended(path)
  local last
  for _, root in ipairs(ended_roots()) do
    if root.path == path then last = root end
  end
  return last
end

---@param path string
function M.start_ended(path)
  local spec = request.call(core.events(), request.ENDED_ROOTS, path)
  return supervisor.start(spec)
end

--- Returns this node's coordinator, if it has one.
---@return dozor.Pid?
function M.coordinator() return coordinator.runs() and coordinator.pid() or nil end

--- Sets or clears this node's draining status. Returns the coordinator, which the caller must also notify. A
--- coordinator that starts later reads the status itself.
---@param on boolean
function M.drain(on)
  request.call(core.system(), request.DRAIN, on)
  return M.coordinator()
end

-- --------------------------------------------------------------------------------------------- behaviours --

function M.has_behavior(name) return require("dozor.runtime.behaviors").has(name) end

--- Returns the version of the behaviour with which this node starts children, or nil if it has no such one.
---@param name string
function M.behavior_version(name)
  if core.c_behavior(name) then return core.describe_native(name).version or 1 end
  local behaviors = require "dozor.runtime.behaviors"
  return behaviors.has(name) and (behaviors.get(name).version or 1) or nil
end

--- Checks whether the behaviour's file has changed and, if so, whether it compiles.
---@param name string
function M.check_behavior(name)
  local behaviors = require "dozor.runtime.behaviors"
  if not behaviors.has(name) then
    local form = "there is no behaviour '%s'; use the file name without its directory and .lua%s"
    return { error = form:format(name, behaviors.hint(name)) }
  end
  local readable, source, path = pcall(behaviors.changed_file, name) ---@type boolean, any
  if not readable then return { error = source.message } end
  if not source then return { changed = false } end
  local chunk, err = loadstring(source, "@" .. tostring(path))
  return { changed = chunk ~= nil, error = not chunk and err or nil }
end

--- Lists the files of loaded modules that have changed, except the behaviour's own file.
---@param name string
function M.changed_modules(name)
  local kind, _, own = core.behavior_find(name)
  local uv, paths = require "dozor.uv", {}
  own = kind == "file" and uv.fs_realpath(own)
  for _, path in ipairs(settings.changed_modules()) do
    if uv.fs_realpath(path) ~= own then paths[#paths + 1] = path end
  end
  return paths
end

--- Reloads a behaviour. `changed` is also true if a restart or an unfinished reload already loaded the file.
---@param name string
function M.load_behavior(name)
  local ok, result = pcall(require("dozor.runtime.behaviors").reload, name)
  local before = settings.outdated(name)
  return ok and { changed = before ~= nil, before = before } or { error = tostring(result) }
end

M.settle_behavior = settings.settle

--- Undoes load_behavior, so that children use the previous code when they next restart.
---@param args { name: string, source: string }
function M.restore_behavior(args) settings.renew(args.name, args.source, args.source) end

M.supervisors = supervisor.list

-- ----------------------------------------------------------------------------------------------- children --

--- Finds this node's supervisors, children and registered processes that are named `word`. Also finds the
--- units with that name, unless `only_running` is set.
---@param args { word: string, id: string?, only_running: boolean? }
function M.find(args)
  local word, known, pid = args.word, {}, nil
  local found = args.only_running and {} or shared_view.find(word, args.id)
  for _, entry in ipairs(found) do
    entry.child = find.plain(entry.child)
  end
  local ok, named = pcall(core.whereis_dest, word)
  if ok and named and core.alive_local(named) then pid = named end
  each_supervisor(core.now() + QUERY_MS, function(stats, sup)
    if stats.path == word or stats.id == word or sup == pid then
      known[sup] = true
      found[#found + 1] = {
        path = stats.path,
        sup = sup,
        is_supervisor = true,
        is_local_supervisor = stats.is_local_supervisor,
      }
    end
    local child = request.call(sup, request.CHILD, word, "infinity")
    if not child and pid then child = request.call(sup, request.CHILD, pid, "infinity") end
    if child then
      if child.pid then known[child.pid] = true end
      found[#found + 1] = { path = child_path(stats.path, child.id), sup = sup, child = find.plain(child) }
      found[#found].unit = stats.is_local_supervisor and { name = stats.id, id = child.id, kind = "units" }
        or nil
    end
  end)
  if pid and not known[pid] then found[#found + 1] = { path = word, pid = pid } end
  return found
end

-- -------------------------------------------------------------------------------------------------- store --

M.slow_pools = sql.slow_pools
M.record = records.read
M.records = records.page

function M.evaluate(source) return require("dozor.control.literal").evaluate(source) end

M.history_page = records.history_page

M.redacted_names = require("dozor.runtime.redaction").published_names

function M.remembered_work(path) return require("dozor.inspect.incident").remembered(path) end

function M.stored_work(path) return require("dozor.inspect.incident").stored(path) end

function M.live_state(pid) return require("dozor.inspect.live_state").read(pid) end

local STATE_BYTES, ALARMS = 16000, 25

--- Returns a child's record for the dashboard, or nil. Its state is text, which may be cut.
--- Does not open a store on a node that uses none.
function M.saved_state(path)
  local record = require("dozor.store.client").is_open() and records.read(path)
  if not record then return nil end
  if record.behavior then
    local state = workflow_records.without_run(record.state)
    record.state, record.is_cut = require("dozor.inspect.values").text(state, STATE_BYTES)
  end
  record.alarm_count = #(record.alarms or {})
  record.alarms = util.first(record.alarms or {}, ALARMS)
  return record
end

-- ---------------------------------------------------------------------------------------------- workflows --

M.workflow_supervisors = workflow_records.supervisors

function M.replay_workflows(step) return require("dozor.inspect.workflow_replayer").handle(step) end

--- Returns nil unless a reload would change the code of a workflow on this node. Otherwise returns the digest
--- of the new source, and the paths of the shared supervisors whose entities may have that behaviour.
---@param name string
---@return { digest: integer, supervisors: string[] }?
function M.workflow_reload(name)
  local behaviors = require "dozor.runtime.behaviors"
  local running = require("dozor.routing.shared_specs").behavior_of { behavior = name }
  if not (running and running[behaviors.WORKFLOW]) then return nil end
  local source = behaviors.changed_file(name)
    or settings.outdated(name) and select(2, core.behavior_find(name))
  return source and { digest = core.digest(source), supervisors = workflow_records.supervisors() } or nil
end

-- ---------------------------------------------------------------------------------------- events and logs --

--- Returns the process that manages the subscriptions to this node's events.
M.event_hub = core.events

--- Returns this node's retained events, oldest first.
---@param args { since: number, types?: string[], limit?: integer }
function M.history(args)
  local events = history(args.types, args.since)
  table.sort(events, timeline.by_time)
  return util.last(events, args.limit or #events)
end

--- Ranks the children by their restarts in the last hour. Only retained events are counted.
---@param args { limit: integer }
function M.restarts(args)
  local by_path, list = {}, {}
  for _, event in ipairs(history({ "child_restarted" }, core.wall_ms() - 3600000)) do
    local entry = by_path[event.path]
    if not entry then
      entry = { path = event.path, score = 0 }
      by_path[event.path] = entry
      list[#list + 1] = entry
    end
    entry.score = entry.score + 1
    entry.reason = event.reason
  end
  table.sort(list, function(a, b) return a.score > b.score end)
  list = util.first(list, args.limit)
  return { count = #list, list = list, silent = 0 }
end

--- Returns the last restart of each of a supervisor's children, newest first.
---@param args { supervisor: string, limit: integer }
function M.last_restarts(args)
  local events, seen, list = history { "child_restarted" }, {}, {}
  for i = #events, 1, -1 do
    local event = events[i]
    if event.supervisor_id == args.supervisor and not seen[event.path] and #list < args.limit then
      seen[event.path] = true
      list[#list + 1] =
        { path = event.path, id = event.child_id, at = event.timestamp, reason = event.reason }
    end
  end
  return list
end

local PAST_TYPES = { "child_restarted", "child_migrated", "child_stopped", "child_pending" }
local TRACE_MS = 300 -- how long to wait for the threads to report their tracebacks

--- Returns the state of every thread, with tracebacks of the running turns.
function M.dump()
  local began = core.wall_ms()
  local found = { text = request.call(core.system(), request.DUMP), turns = {} }
  process.sleep(TRACE_MS)
  for _, event in ipairs(history({ "long_turn" }, began)) do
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

--- Returns the last `limit` events of a child whose supervisor or local supervisor runs on this node.
---@param args { supervisor: string, child: string, limit: integer }
function M.past(args)
  local sup, child = args.supervisor, args.child
  local function is_about_child(event) return event.supervisor_id == sup and event.child_id == child end
  return cached(args.limit .. " " .. child_path(sup, child), PAST_TYPES, is_about_child, function()
    local events = {}
    for _, event in ipairs(history(PAST_TYPES)) do
      if is_about_child(event) then events[#events + 1] = event end
    end
    return util.last(events, args.limit)
  end)
end

--- Returns the history of a name that no longer exists: the exit record of its root supervisor, and the
--- events of the children that match the name.
---@param args { word: string, limit: integer }
function M.departed(args)
  local events, word = {}, args.word
  local ended = M.ended(word:match "^[^/]+" or word)
  for _, past in ipairs(history(PAST_TYPES)) do
    if past.child_id == word or past.path == word or past.supervisor_id == word then
      events[#events + 1] = past
    end
  end
  if not ended and #events > 0 then ended = M.ended(root_of(events[#events].path)) end
  return { events = util.last(events, args.limit), ended = ended }
end

--- Returns this node's crash events for the given processes.
---@param pids dozor.Pid[]
function M.crashes(pids)
  local wanted, found = {}, {}
  for _, pid in ipairs(pids) do
    wanted[pid] = true
  end
  for _, event in ipairs(history { "process_crashed" }) do
    if wanted[event.pid] then found[#found + 1] = event end
  end
  return found
end

--- True if the line contains `word` as a whole word: "c-1" does not match "c-17".
local function contains_word(line, word)
  local from, to = line:find(word, 1, true)
  while from do
    if not line:sub(from - 1, from - 1):find "[%w_-]" and not line:sub(to + 1, to + 1):find "[%w_-]" then
      return true
    end
    from, to = line:find(word, from + 1, true)
  end
  return false
end

--- `dozor history` shows only the first eight digits of a trace id.
local function has_trace(line, word)
  return #word >= 8 and word:find "^%x+$" and line:find('trace_id"?[=:]"?' .. word)
end

--- Ignores the field that names the line's writer, because a child may have the same name as a node.
function M.contains_any(line, words)
  line = line:gsub(" node=%S+$", ""):gsub(',"node":"[^"]*"}$', "")
  for _, word in ipairs(words) do
    if contains_word(line, word) or has_trace(line, word) then return true end
  end
  return #words == 0
end

local DISORDER_MS = 60000 -- how far the timestamps of consecutive log lines may be out of order

--- Returns the time of each log line in Unix ms, adjusted so that the times never decrease. Timestamps are in
--- UTC. A text line has no date, so it gets the latest date that puts it before the next line.
---@param lines string[]
---@param now number
function M.times_of(lines, now)
  local times, at = {}, now
  for i = #lines, 1, -1 do
    local date, rest = lines[i]:match '^{"time":"([%d-]+)T([^"]*)'
    local hour, minute, second, ms = (rest or lines[i]):match "^(%d%d):(%d%d):(%d%d)%.(%d%d%d)"
    if hour then
      local latest = at + DISORDER_MS
      local own = latest - (latest - ((hour * 60 + minute) * 60 + second) * 1000 - ms) % DAY_MS
      while date and own > 0 and os.date("!%Y-%m-%d", math.floor(own / 1000)) > date do
        own = own - DAY_MS
      end
      at = math.min(at, own)
    end
    times[i] = at
  end
  return times
end

--- Returns this node's recent timings, or only those of one root supervisor.
M.timings = timings.of_node

--- Returns the log lines that contain one of the words, with their times. To get only new lines, pass the
--- `total` of the previous reply in `after[host]`. The `host` of a node changes when the node restarts.
---@param args { words: string[], after?: table<string, integer> }
function M.log(args)
  local host = tostring(core.system())
  local reply = request.call(core.system(), request.LOG_LINES, (args.after or {})[host] or 0)
  local all, lines, times = {}, {}, {}
  for line in reply.text:gmatch "[^\n]+" do
    all[#all + 1] = line
  end
  for i, at in ipairs(M.times_of(all, core.wall_ms())) do
    if M.contains_any(all[i], args.words) then
      lines[#lines + 1] = all[i]
      times[#times + 1] = at
    end
  end
  return { lines = lines, times = times, total = reply.total, host = host }
end

return M
