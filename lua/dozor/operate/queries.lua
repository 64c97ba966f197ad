--- queries.lua - the questions that a command asks each node about itself. All answers are plain data.

local core = require "dozor.core"
local find = require "dozor.operate.find"
local coordinator = require "dozor.failover.coordinator"
local nodes = require "dozor.operate.nodes"
local process = require "dozor.process"
local records = require "dozor.operate.records"
local request = require "dozor.runtime.request"
local shared_view = require "dozor.operate.shared_view"
local supervisor = require "dozor.supervisor"
local child_path = require("dozor.runtime.path").join
local last_id = require("dozor.runtime.path").last

local M = {}

local LOOK_MS = 1400 -- how long one answer may take
local EXAMPLES = 3 -- children named of those in one state

local function history(types, since)
  return request.call(core.events(), request.HISTORY, { types = types, since = since })
end

--- The last event of this type, or an empty table.
local function last_event(event_type) return table.remove(history { event_type }) or {} end

local CACHE_MS = 60000
local cache, cache_since = {}, 0

--- The result of compute(), cached until an event comes for which concerns(event) is true. A page asks every
--- few seconds, and thousands of events take 10 ms to read.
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
local NAME_MS = 300 -- how long supervisors may take to say whose child one is

--- The top processes of each thread, asked for in parallel. A thread that is stuck in a turn is left out.
local function rank(args, marks)
  local threads = request.call(core.system(), request.STATS_HOST).workers
  local results = nodes.at_once(
    threads,
    function(thread)
      return request.call(
        core.system(),
        request.PROCESSES,
        { thread = thread.index, by = args.by, limit = args.limit, marks = marks and marks[thread.index] },
        LOOK_MS / 2
      )
    end,
    LOOK_MS / 2 + 50
  )
  local found = { count = 0, list = {}, silent = 0, marks = {} }
  for i, thread in ipairs(threads) do
    local result = results[i]
    if result and result.ok then
      found.count, found.marks[thread.index] = found.count + result.value.count, result.value.marks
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

--- Totals of the processes of each behaviour.
---@return table<string, { processes: integer, messages: integer, bytes: integer }>
function M.behaviors()
  local host = request.call(core.system(), request.STATS_HOST)
  local results = nodes.at_once(
    host.workers,
    function(thread)
      return request.call(
        core.system(),
        request.PROCESSES,
        { thread = thread.index, by = "behavior", limit = 1 },
        LOOK_MS / 2
      )
    end,
    LOOK_MS / 2 + 50
  )
  local sums = {}
  for _, result in pairs(results) do
    for name, found in pairs(result.ok and result.value or {}) do
      local sum = sums[name] or { processes = 0, messages = 0, bytes = 0 }
      for key, count in pairs(found) do
        sum[key] = sum[key] + count
      end
      sums[name] = sum
    end
  end
  return sums
end

--- How many of the looks found each process at work.
local function sample()
  local looks, seen = 0, {}
  local until_ms = core.now() + BUSY_MS
  while core.now() < until_ms do
    for _, pid in ipairs(request.call(core.system(), request.RUNNING)) do
      seen[pid] = (seen[pid] or 0) + 1
    end
    looks = looks + 1
    process.sleep(1)
  end
  return seen, looks
end

--- The processes that compute, in per cent of one core.
local function busiest()
  local seen, looks = sample()
  local found = { count = #process.processes(), list = {}, silent = 0 }
  local pids = {}
  for pid in pairs(seen) do
    pids[#pids + 1] = pid
  end
  -- One whose turn does not end does not answer.
  local infos = nodes.at_once(pids, process.info, BUSY_MS)
  for i, pid in ipairs(pids) do
    local info = infos[i] and infos[i].ok and infos[i].value or { status = LONG_TURN }
    info.pid, info.score = pid, math.floor(seen[pid] * 100 / looks + 0.5)
    found.list[#found.list + 1] = info
  end
  return found
end

--- Adds each child's path. A process that is stuck in a turn cannot name its supervisor.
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

--- The processes with the most of `by`: mailbox, memory, handled (messages a second) or cpu.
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
  for i = #found.list, args.limit + 1, -1 do
    found.list[i] = nil
  end
  name_children(found.list)
  return found
end

-- -------------------------------------------------------------------------------------------- supervisors --

--- Calls visit(stats, pid) for each supervisor of this node; false when time has run out before the last. One
--- that ends meanwhile is left out.
local function each_supervisor(deadline, visit)
  for _, pid in ipairs(supervisor.list()) do
    if core.now() > deadline then return false end
    local ok, err = pcall(function() visit(supervisor.stats(pid), pid) end)
    if not ok and not find.GONE[err.code] then error(err, 0) end
  end
  return true
end

--- Those of one state: how many, and some of them with the cause.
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

local function by_time(a, b)
  if a.timestamp ~= b.timestamp then return a.timestamp < b.timestamp end
  return a.seq < b.seq
end

local MOVE_MS = 60000 -- the time in which the children of a lost node have moved, if they can
local moves = {} -- the final figures of each such loss: they take thousands of events to work out
local HISTORY_CHILDREN = 8000 -- as in core/host/history.h

--- How many children of supervisors here moved from that node since then, how long that took, and whether
--- there may be more than the kept events tell.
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

--- Nodes that were lost within a day and have not come back, as seen from here; those that left in order are
--- not missed.
local function lost_nodes()
  local lost, list = {}, {}
  for _, event in ipairs(history({ "node_up", "node_down" }, core.wall_ms() - DAY_MS)) do
    lost[event.node_id] = event.type == "node_down" and event.reason ~= "goodbye" and event or nil
  end
  for node, event in pairs(lost) do
    local count, took, more = moved_from(node, event.timestamp)
    list[#list + 1] = {
      node = node,
      at = event.timestamp,
      reason = event.reason,
      moved = count,
      moved_ms = took,
      more = more,
    }
  end
  return list
end

--- The records of this node's root supervisors that have ended and do not run again on any node.
local function ended_roots()
  local list, registrations = {}, nil
  for _, root in ipairs(request.call(core.events(), request.ENDED_ROOTS)) do
    registrations = registrations or (shared_view.status() or { registrations = {} }).registrations
    local name = root.named and last_id(root.path)
    if not (name and (registrations[name] or core.global_whereis(name))) then list[#list + 1] = root end
  end
  return list
end

--- How each root ended within the last day, the oldest first. `missed` is true for one that gave up, was
--- killed or was stopped by hand.
local function recent_ends()
  local list = {}
  for _, root in ipairs(ended_roots()) do
    local reason = type(root.reason) == "table" and root.reason or {}
    root.missed = root.gave_up or root.reason == "killed" or reason.by_hand
    root.reason, root.by_hand = reason.cause or root.reason, reason.by_hand
    local counts = root.missed or root.named and root.reason ~= "superseded"
    if counts and root.at >= core.wall_ms() - DAY_MS then list[#list + 1] = root end
  end
  table.sort(list, function(a, b) return a.at < b.at end)
  return list
end

function M.missed_roots()
  local list = {}
  for _, root in ipairs(recent_ends()) do
    if root.missed then list[#list + 1] = root end
  end
  return list
end

local function store_error()
  local ok, err = pcall(require("dozor.store.client").current_error)
  return ok and err or nil
end

--- Totals, and the supervisors that have something to tell.
function M.summary()
  local deadline = core.now() + LOOK_MS
  local host = request.call(core.system(), request.STATS_HOST)
  local found = {
    processes = host.processes,
    uptime_ms = host.uptime_ms,
    workers_lost = host.workers_lost,
    memory_bytes = host.memory_bytes,
    supervisors = 0,
    children = 0,
    running = 0,
    stopped = 0,
    by_node = {},
    awaits_seeds = host.cluster.awaits_seeds,
    notable = {},
  }
  found.complete = each_supervisor(deadline, function(stats, pid)
    local by = stats.children_by_status
    found.supervisors = found.supervisors + 1
    found.children = found.children + stats.child_count
    found.running = found.running + (by.running or 0)
    found.stopped = found.stopped + (by.stopped or 0)
    for node, count in pairs(stats.children_by_node) do
      found.by_node[node] = (found.by_node[node] or 0) + count
    end
    local entry = {
      path = stats.path,
      is_local_supervisor = stats.part,
      restarts = stats.total_restarts,
      left = stats.restarts_left,
      most = stats.max_restarts,
      within_ms = stats.within_ms,
    }
    local is_notable = stats.restarts_left ~= nil and stats.restarts_left < stats.max_restarts
    for _, status in ipairs { "pending", "restarting", "stopped" } do
      if by[status] then
        local ok, some = pcall(examples, pid, status, by[status])
        entry[status], is_notable = ok and some or nil, true
      end
    end
    if is_notable then found.notable[#found.notable + 1] = entry end
  end)
  found.fullest = M.processes({ by = "mailbox", limit = 1 }).list[1]
  found.lost, found.ended = lost_nodes(), recent_ends()
  found.store = store_error()
  found.shared = shared_view.report(found.store)
  found.store_since = found.store and last_event("store_unavailable").timestamp
  found.worker_lost = host.workers_lost > 0 and last_event "worker_stuck" or nil
  found.long_turns = {}
  for _, worker in ipairs(host.workers) do
    found.long_turns[#found.long_turns + 1] = worker.long_turn
  end
  return found
end

--- What `dozor nodes` shows of this node.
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

--- The supervisors of this node with their children, at most `fold` of each.
local function trees_of(args)
  local deadline, trees = core.now() + LOOK_MS, {}
  each_supervisor(deadline, function(stats, pid)
    local tree = {
      path = stats.path,
      id = stats.id,
      pid = pid,
      is_local_supervisor = stats.part,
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

--- This node's report on shared supervisors.
function M.shared() return { shared = shared_view.report(store_error()) } end

function M.trees(args) return { trees = trees_of(args), shared = M.shared().shared } end

--- Both at once, with the restarts and moves of the last day, for the dashboard.
function M.board(args)
  local counts = request.call(
    core.events(),
    request.HISTORY,
    { counts = true, since = math.floor(core.wall_ms() - DAY_MS) }
  )
  local summary = M.summary()
  return { summary = summary, trees = trees_of(args), shared = summary.shared, counts = counts }
end

--- The metrics of the servers, the store and the program. A lease expires only in a shared store.
function M.metrics()
  local metrics = require "dozor.runtime.metrics"
  if require("dozor.store.client").are_used() then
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

function M.pulse(server) return require("dozor.operate.pulse").keep(server) end

--- The supervisors that have children on the node, except parts: their coordinator moves their children.
---@param node string
function M.supervisors_of(node)
  local list = {}
  each_supervisor(core.now() + LOOK_MS, function(stats, pid)
    if stats.children_by_node[node] and not stats.part then
      list[#list + 1] = { pid = pid, path = stats.path }
    end
  end)
  -- parents first: their subtrees move with them
  table.sort(list, function(a, b) return #a.path < #b.path end)
  return list
end

--- This node's root supervisors whose trees have children on other nodes, which would end with this node.
--- A shared supervisor would start again elsewhere.
function M.roots_reaching_out()
  local roots, reaches_out = {}, {}
  each_supervisor(core.now() + LOOK_MS, function(stats)
    local root = stats.path:match "^[^/]*"
    if root == stats.path then roots[#roots + 1] = root end
    for node in pairs(stats.children_by_node) do
      if node ~= core.node() then reaches_out[root] = true end
    end
  end)
  local paths, registrations = {}, (shared_view.status() or { registrations = {} }).registrations
  for _, root in ipairs(roots) do
    if reaches_out[root] and not registrations[last_id(root)] then paths[#paths + 1] = root end
  end
  return paths
end

--- The last record of a root supervisor that does not run, or nil.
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

--- This node's coordinator, if it has one.
---@return dozor.Pid?
function M.coordinator() return coordinator.runs() and coordinator.pid() or nil end

--- Returns the coordinator, which has to be told, too. One that starts later sees the node's status.
---@param on boolean
function M.drain(on)
  request.call(core.system(), request.DRAIN, on)
  return M.coordinator()
end

-- --------------------------------------------------------------------------------------------- behaviours --

function M.has_behavior(name) return require("dozor.runtime.behaviors").has(name) end

--- Does a changed file of this behaviour load?
---@param name string
function M.check_behavior(name)
  local behaviors = require "dozor.runtime.behaviors"
  if not behaviors.has(name) then
    return {
      error = ("there is no behaviour '%s'; use the file name without its directory and .lua"):format(name),
    }
  end
  local readable, source, path = pcall(behaviors.changed_file, name)
  if not readable then return { error = source.message } end
  if not source then return { changed = false } end
  local chunk, err = loadstring(source, "@" .. tostring(path))
  return { changed = chunk ~= nil, error = not chunk and err or nil }
end

--- The files of changed modules, except the behaviour's own, which a module may be, too.
---@param name string
function M.changed_modules(name)
  local kind, _, own = core.behavior_find(name)
  local uv, paths = require "dozor.uv", {}
  own = kind == "file" and uv.fs_realpath(own)
  for _, path in ipairs(require("dozor.runtime.settings").changed_modules()) do
    if uv.fs_realpath(path) ~= own then paths[#paths + 1] = path end
  end
  return paths
end

--- `changed` is also true when a restart or an unfinished reload has loaded the file already.
---@param name string
function M.load_behavior(name)
  local ok, result = pcall(require("dozor.runtime.behaviors").reload, name)
  local before = require("dozor.runtime.settings").outdated(name)
  return ok and { changed = before ~= nil, before = before } or { error = tostring(result) }
end

M.settle_behavior = require("dozor.runtime.settings").settle

--- Children that crash start again with the code from before the last load_behavior.
---@param args { name: string, source: string }
function M.restore_behavior(args)
  core.behavior_replace(args.name, args.source)
  require("dozor.runtime.settings").renew(args.name, args.source)
end

--- The supervisors of this node.
M.supervisors = supervisor.list

-- ----------------------------------------------------------------------------------------------- children --

--- Finds the supervisors, children and registered processes of this node that are called `word`, and the
--- units that `shared_view.find` finds.
---@param args { word: string, id: string?, only_running: boolean? }
function M.find(args)
  local word, known, pid = args.word, {}, nil
  local found = args.only_running and {} or shared_view.find(word, args.id)
  for _, entry in ipairs(found) do
    entry.child = find.plain(entry.child)
  end
  local ok, named = pcall(core.whereis_dest, word)
  if ok and named and core.alive_local(named) then pid = named end
  each_supervisor(core.now() + LOOK_MS, function(stats, sup)
    if stats.path == word or stats.id == word or sup == pid then
      known[sup] = true
      found[#found + 1] =
        { path = stats.path, sup = sup, is_supervisor = true, is_local_supervisor = stats.part }
    end
    local child = request.call(sup, request.CHILD, word, "infinity")
    if not child and pid then child = request.call(sup, request.CHILD, pid, "infinity") end
    if child then
      if child.pid then known[child.pid] = true end
      found[#found + 1] = { path = child_path(stats.path, child.id), sup = sup, child = find.plain(child) }
      found[#found].unit = stats.part and { name = stats.id, id = child.id, kind = "units" } or nil
    end
  end)
  if pid and not known[pid] then found[#found + 1] = { path = word, pid = pid } end
  return found
end

-- -------------------------------------------------------------------------------------------------- store --

M.record, M.records = records.read, records.page

function M.evaluate(source) return require("dozor.operate.call").evaluate(source) end

function M.live_state(pid) return require("dozor.operate.state").live(pid) end

--- A child's saved state as text. It opens no store where none is used.
function M.saved_text(path)
  local record = require("dozor.store.client").are_used() and records.read(path)
  return record and record.behavior and require("dozor.operate.call").show(record.state, "") or nil
end

-- -------------------------------------------------------------------------------------- what has happened --

--- The process at which this node's events are subscribed to.
M.event_hub = core.events

--- The events this node keeps, in order.
---@param args { since: number, types?: string[], limit?: integer }
function M.history(args)
  local events = history(args.types, args.since)
  table.sort(events, by_time)
  for _ = 1, #events - (args.limit or #events) do
    table.remove(events, 1)
  end
  return events
end

--- The children that were restarted most often within the last hour, as far as their events are kept.
---@param args { limit: integer }
function M.restarts(args)
  local by_path, list = {}, {}
  for _, event in ipairs(history({ "child_restarted" }, core.wall_ms() - 3600000)) do
    local entry = by_path[event.path]
    if not entry then
      entry = { path = event.path, score = 0 }
      by_path[event.path], list[#list + 1] = entry, entry
    end
    entry.score, entry.reason = entry.score + 1, event.reason
  end
  table.sort(list, function(a, b) return a.score > b.score end)
  for i = #list, args.limit + 1, -1 do
    list[i] = nil
  end
  return { count = #list, list = list, silent = 0 }
end

--- The last restart of each of a supervisor's children, the newest first.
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

local TRACE_MS = 300 -- how long a thread may take to say where it is

--- The state of every thread, with tracebacks of the running turns.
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

--- The last `limit` events of a child whose supervisor, or a part of it, runs here.
---@param args { supervisor: string, child: string, limit: integer }
function M.past(args)
  local types = { "child_restarted", "child_migrated", "child_stopped", "child_pending" }
  local sup, child = args.supervisor, args.child
  local function is_its(event) return event.supervisor_id == sup and event.child_id == child end
  return cached(args.limit .. " " .. child_path(args.supervisor, args.child), types, is_its, function()
    local events = {}
    for _, event in ipairs(history(types)) do
      if is_its(event) then events[#events + 1] = event end
    end
    for _ = 1, #events - args.limit do
      table.remove(events, 1)
    end
    return events
  end)
end

--- The history of a name that is gone: a root supervisor's end, and the events of children that were called
--- so.
---@param args { word: string, limit: integer }
function M.departed(args)
  local events, word = {}, args.word
  local ended = M.ended(word:match "^[^/]+" or word)
  for _, past in ipairs(history { "child_restarted", "child_migrated", "child_stopped", "child_pending" }) do
    if past.child_id == word or past.path == word or past.supervisor_id == word then
      events[#events + 1] = past
    end
  end
  if not ended and #events > 0 then ended = M.ended(events[#events].path:match "^[^/]*") end
  for _ = 1, #events - args.limit do
    table.remove(events, 1)
  end
  return { events = events, ended = ended }
end

--- How these processes crashed, those of them that lived here.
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

--- "c-1" is not meant by "c-17".
local function holds(line, word)
  local from, to = line:find(word, 1, true)
  while from do
    if not line:sub(from - 1, from - 1):find "[%w_-]" and not line:sub(to + 1, to + 1):find "[%w_-]" then
      return true
    end
    from, to = line:find(word, from + 1, true)
  end
  return false
end

local function holds_one(line, words)
  for _, word in ipairs(words) do
    if holds(line, word) then return true end
  end
  return #words == 0
end
M.holds_one = holds_one

local DISORDER_MS = 60000 -- by so much a line may seem younger than the next

--- When each line was written, in ms since 1970 that never go back. Lines have UTC, and as text no date: then
--- it is the last day that fits the next line.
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

--- The log lines that hold one of the words, with their times. `after` has the `total` of earlier answers by
--- their `host`, which is another one when a node has started again.
---@param args { words: string[], after?: table<string, integer> }
function M.log(args)
  local host = tostring(core.system())
  local reply, all, lines, times =
    request.call(core.system(), request.LOG_LINES, args.after and args.after[host] or 0), {}, {}, {}
  for line in reply.text:gmatch "[^\n]+" do
    all[#all + 1] = line
  end
  for i, at in ipairs(M.times_of(all, core.wall_ms())) do
    if holds_one(all[i], args.words) then
      lines[#lines + 1], times[#times + 1] = all[i], at
    end
  end
  return { lines = lines, times = times, total = reply.total, host = host }
end

return M
