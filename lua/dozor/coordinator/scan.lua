--- scan.lua - starts the units that should be running but that no node owns: always-on units, and units with
--- a due alarm. It also finds the receivers of durable messages, whose wakeups may have been lost.
--- Every node with a lease scans the store once a second and whenever a lease ends, and starts
--- the units for which it is the directory node.
---
--- A *source* is one of the store's queries for work, such as the due alarms. Each source is scanned on its
--- own, and a *pass* reads all of its rows once. A supervisor's starts fall into two *categories*: first
--- attempts, and retries of work that has failed. Retries yield to first attempts. A *quota* counts and
--- limits the starts that one source has under way in one category.
---
--- A pass never waits for a full quota. It leaves the rest of that quota's rows to a *feeder*, a task that
--- reads the rows again and does wait. A large backlog therefore takes bounded memory, and delays neither the
--- other sources, nor the other supervisors, nor the starts that calls ask for.

local core = require "dozor.core"
local claims = require "dozor.coordinator.claims"
local cluster = require "dozor.cluster"
local store = require "dozor.store.client"
local delivery = require "dozor.coordinator.delivery"
local directory = require "dozor.coordinator.directory"
local errors = require "dozor.runtime.errors"
local failures = require "dozor.coordinator.failures"
local lease_driver = require "dozor.coordinator.lease_driver"
local store_operations = require "dozor.store.common.operations"
local paths = require "dozor.runtime.path"
local peers = require "dozor.coordinator.peers"
local process = require "dozor.process"
local requests = require "dozor.coordinator.requests"
local scan_outage = require "dozor.coordinator.scan_outage"
local tasks = require "dozor.runtime.tasks"
local util = require "dozor.runtime.util"

local M = {}

local EVERY_MS = 1000
local HORIZON_MS = 600000 -- a node with an exclusive lease looks this far ahead for alarms
local FIRST_PAUSE_MS, LONGEST_PAUSE_MS = 1000, 60000
--- A pass lets other tasks run after this many rows. Otherwise a start for a call would queue behind the
--- starts of a whole page. The number grows with the store's connections, because the claims of one turn are
--- divided among the connections, and small batches are expensive.
local ROWS_PER_TURN = 100 * math.min(core.store_connections, 4)
local EXPECT_MS = 5000 -- see `expect_work`
local REST_FACTOR, BACKLOG_REST_FACTOR, LONGEST_REST_MS = 10, 5, 10000 -- see `rest`
local RETRY_REST_FACTOR = 3 -- see `has_room`
local PURGE_EVERY_MS = 60000
local HISTORIES_EVERY_MS = 30000 -- a forgotten history must be deleted within a minute
local me = peers.me

---@class dozor.coordinator.Source
---@field operation string see store/common/operations.lua
---@field delivers? boolean each row names a receiver of durable messages
---@field limit integer the maximum number of starts under way for one supervisor
---@field quotas table<dozor.coordinator.Category, dozor.coordinator.Quota>
---@field state "idle"|"scanning"|"repeating" "repeating" if another pass must follow the current one
---@field cost_ms? number how long the store took to read the last page of rows
---@field previous_cost_ms? number the `cost_ms` of the previous pass

---@class dozor.coordinator.Category the first attempts or the retries of one supervisor, from all sources
---@field load dozor.coordinator.Load
---@field under_way integer
---@field room table a condition that is signalled when more starts may begin

---@class dozor.coordinator.Load the starts of one supervisor
---@field name string "" for unknown receivers
---@field first dozor.coordinator.Category
---@field retries dozor.coordinator.Category
---@field rested_at number from this time on, one retry may run even if the first attempts leave no room

---@class dozor.coordinator.Quota the starts that one source makes in one category
---@field source dozor.coordinator.Source
---@field category dozor.coordinator.Category
---@field under_way integer
---@field has_feeder boolean

---@return dozor.coordinator.Source
local function new_source(operation, limit, delivers)
  return { operation = operation, limit = limit, delivers = delivers, state = "idle", quotas = {} }
end

local ALWAYS_ON = new_source("due_always_on", 4000)
local RETRIES = new_source("due_retries", 500, true)
--- The limits for alarms and messages are low. Higher ones would hardly speed up a backlog, but would
--- lengthen the commits, which also carry the saves of calls. The limit for alarms is the lowest: a start for
--- an alarm needs no look-up, so fewer such starts are enough to fill a commit.
local SOURCES = {
  ALWAYS_ON,
  new_source("due_alarms", 250),
  new_source("due_messages", 400, true),
  RETRIES,
}

local due = {} -- a condition that starts a scan
local is_due, is_started = false, false
local is_purging = {} -- purge function -> true while it is running
local expected_until = -math.huge
local starting = {} -- keys whose start is under way
local backoffs = {} -- key -> { pause_ms, retry_at, cause, source, has_failed, full_nodes }
local loads = {} ---@type table<string, dozor.coordinator.Load>

--- The listed units that `start_shared` is still trying to start: key -> { cause }. They may have no record
--- yet.
M.unstarted = {}

local function is_ready(profile) return profile.is_ready and not profile.is_closed end

--- Returns the supervisor and the id of the unit with this key, or nothing if the key is not a unit's.
---@return string? name
---@return string|false? id
local function unit_of(key)
  local slash = key:find("/", 1, true)
  local name = paths.unescape(slash and key:sub(1, slash - 1) or key)
  local kind = peers.kinds[name]
  if kind == "tree" and not slash then return name, false end

  local is_child = slash and not key:find("/", slash + 1, true)
  if kind == "units" and is_child then return name, paths.unescape(key:sub(slash + 1)) end
end

---@return dozor.coordinator.Request
local function new_request(source, name, id)
  return requests.new {
    name = name,
    id = id,
    only_for_work = true,
    is_failover = source == ALWAYS_ON,
    has_no_caller = true,
    needs_process = source.delivers,
  }
end

---@param full_nodes? string[] see dozor.coordinator.Outcome
local function back_off(key, cause, source, full_nodes)
  local before = backoffs[key]
  local pause_ms = before and before.pause_ms or FIRST_PAUSE_MS
  -- `wake` sets `retry_at` to 0 to allow an early attempt. The failure of that attempt does not double the
  -- pause.
  local has_waited = before and before.retry_at > 0
  if has_waited then pause_ms = math.min(2 * pause_ms, LONGEST_PAUSE_MS) end

  backoffs[key] = { pause_ms = pause_ms, retry_at = core.now() + pause_ms, cause = cause, source = source }
  backoffs[key].has_failed = before and before.has_failed or delivery.is_own_failure(cause)
  backoffs[key].full_nodes = full_nodes
  failures.note_start(key, cause)
end

local function end_backoff(key)
  backoffs[key] = nil
  failures.clear_start(key)
end

--- Returns the error for a child that no connected node has in its spec. The child is not removed
--- automatically, because a node with a newer spec may be temporarily down.
local function unlisted_error(key, registration)
  local why = "no connected node has it in its spec"
  if registration.template then why = "it has not been added, and its supervisor has on_demand = false" end
  return { code = "child_not_found", message = ("%s; to remove it: dozor state forget %s"):format(why, key) }
end

local function start(key, request, source)
  local ok, outcome = pcall(directory.locate, "start", request) ---@type boolean, table
  if ok and not outcome.retry_in_ms then return end_backoff(key) end
  if not me.registrations[request.name] or me.is_closed then return end
  if ok then return back_off(key, outcome.cause, source, outcome.full_nodes) end
  if outcome.code ~= "child_not_found" then return back_off(key, outcome, source) end

  -- No connected node has the child in its spec. If an update removed the child while the child's node was
  -- down, the update could not mark the record as removed. Mark it now.
  local registration = me.registrations[request.name]
  local was_removed = registration.removed and registration.removed[request.id]
  if not was_removed then return back_off(key, unlisted_error(key, registration), source) end
  directory.locate("change", requests.new { name = request.name, id = request.id, change = "remove" })
end

--- Returns the key's backoff, if it has one. Backoffs do not apply to the queries that find receivers of
--- durable messages. If such a receiver fails to start, its messages are postponed in the store instead.
local function backoff_of(source, key) return not source.delivers and backoffs[key] end

local function is_retry(source, key)
  if source == RETRIES then return true end
  local backoff = backoff_of(source, key)
  return backoff and backoff.has_failed
end

---@return dozor.coordinator.Load
local function load_of(name)
  if loads[name] then return loads[name] end

  local load = { name = name, rested_at = 0 }
  load.first = { load = load, under_way = 0, room = {} }
  load.retries = { load = load, under_way = 0, room = {} }
  loads[name] = load
  return load
end

---@param source dozor.coordinator.Source
---@return dozor.coordinator.Quota
local function quota_of(source, key, request)
  local load = load_of(request and request.name or "")
  local category = is_retry(source, key) and load.retries or load.first
  local quotas = source.quotas
  quotas[category] = quotas[category]
    or { source = source, category = category, under_way = 0, has_feeder = false }
  return quotas[category]
end

--- Whether the quota allows another start. Besides the source's own limit, the supervisor's `max_children`
--- applies, so that room remains for the starts that calls ask for.
---
--- First attempts may use half of `max_children`. They also wait while the retries under way fill all of
--- `max_children`, as a single retry does if the limit is 1. The node would refuse a first attempt at that
--- time, and the place would then go to the next retry.
---
--- Retries get what the first attempts leave of that half. So that retries do not starve, a single retry may
--- run even if nothing is left. The next such retry waits RETRY_REST_FACTOR times as long as the last one
--- took, so these retries run for a quarter of the time.
---@param quota dozor.coordinator.Quota
local function has_room(quota)
  if quota.under_way >= quota.source.limit then return false end

  local load = quota.category.load
  local registration = me.registrations[load.name]
  local max_children = registration and registration.max_children or math.huge
  local half = math.ceil(max_children / 2)
  if quota.category == load.first then
    return quota.under_way < half and load.retries.under_way < max_children
  end

  if load.retries.under_way == 0 and core.now() >= load.rested_at then return true end
  return load.first.under_way + load.retries.under_way < half
end

local function count_start(quota, change)
  quota.under_way = quota.under_way + change
  quota.category.under_way = quota.category.under_way + change
end

local function run_start(key, request, quota)
  local source, load, began = quota.source, quota.category.load, core.now()
  local ok, err = pcall(source.delivers and delivery.deliver or start, key, request, source)

  starting[key] = nil
  count_start(quota, -1)
  if quota.category == load.retries then
    load.rested_at = core.now() + RETRY_REST_FACTOR * (core.now() - began)
  end

  tasks.wake(load.first.room) -- before the retries, which get the room that is left
  tasks.wake(load.retries.room)
  if not ok then error(err, 0) end
end

--- Whether a start for the key may begin. False if one is under way, or if the key's backoff has not ended.
local function needs_start(source, key)
  local backoff = backoff_of(source, key)
  return not starting[key] and not (backoff and backoff.retry_at > core.now())
end

--- Waits until the quota has room, and then begins the start for a row in a new task. Does nothing if the row
--- needs no start, for example because another source began one during the wait.
local function begin_start(quota, key, request)
  while needs_start(quota.source, key) and not has_room(quota) do
    tasks.wait(quota.category.room)
  end
  if not needs_start(quota.source, key) then return end

  starting[key] = true
  count_start(quota, 1)
  tasks.start(run_start, key, request, quota)
end

local BEFORE_FIRST = { at = -1, key = "" }

--- Calls `visit(rows)` for each page of the source's work after the row `last`, until it returns true.
local function each_page(source, last, visit)
  local now_ms = core.wall_ms()
  repeat
    local rows, took_ms = scan_outage.read { source.operation, now_ms, last.at, last.key }
    source.cost_ms = took_ms
    last = rows[#rows]
  until visit(rows) or #rows < store_operations.PAGE
end

--- Returns the nodes whose profiles do not have the field set. If all of them have it set, returns all nodes.
local function preferably_without(field, nodes)
  local preferred = {}
  for _, node in ipairs(nodes) do
    if not peers.get(node)[field] then preferred[#preferred + 1] = node end
  end
  return preferred[1] and preferred or nodes
end

--- Returns the nodes among which the rows are divided. A node whose scans keep failing is left out. If the
--- scans fail on all nodes, none is left out, because some sources may still work. A draining node is also
--- left out if another node remains. The units that it requests would start on the other nodes, on top of the
--- starts from those nodes' own scans, and would use up the room that `has_room` leaves there for calls.
local function scanners_among(nodes)
  return preferably_without("is_draining", preferably_without("scan_outage", nodes))
end

local function ready_nodes()
  local nodes = {}
  for _, profile in ipairs(peers.list_on_store()) do
    local is_scanning = is_ready(profile) and next(profile.registrations)
    if is_scanning and peers.is_connected(profile) then nodes[#nodes + 1] = profile.node end
  end
  return nodes
end

--- Returns whether this node is responsible for a row, and the request for the row's unit. The rows of a
--- supervisor are divided by hash among the nodes that have started it.
---
--- A message may be addressed to a receiver that no connected node could run. Such rows are divided among all
--- ready nodes, and have no request. The responsible node only postpones the messages.
---@param directories table<string|false, string[]> caches the nodes of each supervisor
local function is_mine(source, row, directories)
  local name, id = unit_of(row.key)
  if name and not directories[name] then
    directories[name] = scanners_among(peers.nodes_with(name, is_ready))
  end

  if name and directories[name][1] then
    if core.rendezvous(id or name, directories[name]) ~= core.node() then return false end
    local request = new_request(source, name, id)
    if row.token then request.progress.scanned = row end
    return true, request
  end

  if not source.delivers then return false end
  if name and peers.nodes_with(name)[1] then return false end -- its nodes are about to be ready
  directories[false] = directories[false] or scanners_among(ready_nodes())
  return core.rendezvous(row.key, directories[false]) == core.node()
end

--- Calls `visit(row, request)` for each row after `last` that this node must act on.
local function each_own_row(source, last, visit)
  each_page(source, last, function(rows)
    local directories = {}
    for i, row in ipairs(rows) do
      local is_responsible, request = is_mine(source, row, directories)
      if is_responsible then visit(row, request) end
      if i % ROWS_PER_TURN == 0 then process.sleep(0) end
    end
    return not is_ready(me)
  end)
end

--- The feeder's task. Reads the source's rows after the row `last`, and begins the starts that belong to this
--- quota, as fast as the quota has room.
local function feed(quota, last)
  local ok, err = pcall(each_own_row, quota.source, last, function(row, request)
    if quota_of(quota.source, row.key, request) == quota then begin_start(quota, row.key, request) end
  end)
  quota.has_feeder = false
  if not ok then error(err, 0) end
end

--- Makes one pass over a source, and begins the starts for which there is room. Gives each full quota a
--- feeder. Returns the set of the keys that were found and have a backoff.
local function run_pass(source)
  local still_failing, previous = {}, BEFORE_FIRST
  each_own_row(source, BEFORE_FIRST, function(row, request)
    local quota = quota_of(source, row.key, request)
    if backoff_of(source, row.key) then still_failing[row.key] = true end

    if not quota.has_feeder and not has_room(quota) then
      quota.has_feeder = true
      tasks.start(feed, quota, previous)
    end

    if not quota.has_feeder then
      begin_start(quota, row.key, request)
    elseif source.delivers then
      delivery.wake_if_running(row.key) -- a running receiver need not wait for the feeder
    end

    previous = row
  end)
  return still_failing
end

--- Returns the free room of each node that has a capacity, according to that node's last heartbeat.
local function estimated_room()
  local room = {}
  for _, node in ipairs(cluster.nodes()) do
    local capacity = node.attributes.capacity
    if type(capacity) == "number" then room[node.id] = capacity - node.load end
  end
  return room
end

--- Ends the backoffs of units that were declined for lack of room, so that they are retried. A unit is
--- retried only if a node that declined it now has room for it, after allowing for the other units that this
--- call retries. Retrying all pending units whenever one unit leaves would cost a look-up and a placement for
--- each pending unit.
local function retry_where_room_is_free()
  local waiting = {}
  for key, backoff in pairs(backoffs) do
    if backoff.full_nodes and not starting[key] then table.insert(waiting, backoff) end
  end

  local room = waiting[1] and estimated_room()
  for _, backoff in ipairs(waiting) do
    for _, node in ipairs(backoff.full_nodes) do
      if (room[node] or 0) >= backoff.cause.weight then
        room[node], backoff.retry_at = room[node] - backoff.cause.weight, 0
        break
      end
    end
  end
end

--- Makes one pass. Then forgets the backoff of each unit that the pass did not find, because that unit no
--- longer needs a start, or another node is now responsible for it.
local function scan(source)
  if source == ALWAYS_ON then retry_where_room_is_free() end

  local failed_before = util.merge({}, backoffs)
  local still_failing = run_pass(source)

  for key, backoff in pairs(failed_before) do
    local is_unchanged = backoff == backoffs[key] and backoff.source == source
    if is_unchanged and not still_failing[key] and not starting[key] then end_backoff(key) end
  end
end

local function has_feeder(quotas)
  for _, quota in pairs(quotas) do
    if quota.has_feeder then return true end
  end
  return false
end

--- Waits after an expensive pass, so that the scan does not keep the database busy. There are two cases.
---
--- A page may be slow to read, for example while an old snapshot makes PostgreSQL keep dead rows. The rest is
--- then REST_FACTOR times the page's cost. The lower cost of the last two passes counts, because a single
--- slow pass may just have met an outage.
---
--- Or the source has a feeder, so every pass walks over that feeder's backlog. The rest is then at least
--- BACKLOG_REST_FACTOR times the duration of the pass. In both cases, `wake` ends the rest early.
local function rest(source, pass_ms)
  local rest_ms = REST_FACTOR * math.min(source.cost_ms or 0, source.previous_cost_ms or 0)
  source.previous_cost_ms = source.cost_ms
  if has_feeder(source.quotas) then rest_ms = math.max(rest_ms, BACKLOG_REST_FACTOR * pass_ms) end
  if rest_ms > EVERY_MS then tasks.wait(due, math.min(rest_ms, LONGEST_REST_MS)) end
end

local function keep_scanning(source)
  local ok, err
  repeat
    local began = core.now()
    source.state = "scanning"
    ok, err = pcall(scan, source)
    rest(source, core.now() - began)
  until not ok or source.state == "scanning"

  source.state = "idle"
  if not ok then error(err, 0) end
end

local function begin_scans()
  for _, source in ipairs(SOURCES) do
    if source.state == "idle" then tasks.start(keep_scanning, source) end
    source.state = "repeating"
  end
end

local function is_running(key)
  local name, id = unit_of(key)
  if not name then return false end
  local request = requests.new { name = name, id = id or false, only_if_running = true }
  return directory.locate("start", request).pid ~= nil
end

--- Returns the starts that keep failing on this node. Waits for the store.
---@return dozor.coordinator.Failure[]
function M.failing() return failures.report(is_running, backoffs) end

local function purge_all(operation)
  local from = 0
  while from and is_ready(me) do
    from = store.scan(operation, core.wall_ms(), from)
  end
end

local function purge_histories() purge_all "purge_histories" end

local function purge_store()
  purge_all "purge_requests"
  repeat
  until not is_ready(me) or not store.scan("purge_records", core.wall_ms())
  purge_all "purge_rows"
end

--- Runs the purge function `fn`, if this node has the lowest id among the nodes that can scan. Does nothing
--- if an earlier call of the same function is still running.
local function purge(fn)
  for _, peer in ipairs(peers.list_on_store()) do
    local can_purge = peer.store == me.store and peer.is_ready and not peer.scan_outage
    if can_purge and peer.node < core.node() then return end
  end

  if is_purging[fn] then return end
  is_purging[fn] = true
  local ok, err = pcall(fn)
  is_purging[fn] = false

  if not ok then error(err, 0) end
end

local function has_work_soon()
  local list = {}
  for i, source in ipairs(SOURCES) do
    list[i] = { source.operation, core.wall_ms() + HORIZON_MS, -1, "" }
  end
  local results = store.call_all(list)

  for i = 1, #list do
    if not results[i] or results[i][1] then return true end
  end
  return false
end

--- Waits until the next scan. With an exclusive lease and nothing due soon, no scan is needed until this node
--- releases a record.
local function pause(longest_ms)
  local removed = claims.removed
  local is_idle = lease_driver.is_exclusive() and not has_work_soon()
  local has_news = is_due or removed ~= claims.removed or core.now() < expected_until
  if is_idle and not has_news then tasks.wait(claims.on_remove, longest_ms) end
  if not is_due then tasks.wait(due, EVERY_MS) end
end

local function run()
  local purge_at = core.now() + PURGE_EVERY_MS
  local histories_at, removed = core.now() + HISTORIES_EVERY_MS, nil
  while true do
    while not is_ready(me) do
      tasks.wait(peers.changed)
    end

    is_due = false
    if next(me.registrations) then begin_scans() end

    if core.now() >= purge_at then
      purge_at = core.now() + PURGE_EVERY_MS
      tasks.start(purge, purge_store)
      tasks.start(M.failing) -- removes the failures that are resolved
    end

    if core.now() >= histories_at then
      histories_at = core.now() + HISTORIES_EVERY_MS
      removed = claims.removed
      tasks.start(purge, purge_histories)
    end

    -- An idle node may pause for minutes. But if a record was released since the last purge of histories, its
    -- child may have forgotten its history. The pause must then end in time for the next purge.
    local may_have_forgotten = removed ~= claims.removed
    pause(may_have_forgotten and math.max(histories_at - core.now(), 0) or HORIZON_MS - EVERY_MS)
  end
end

--- Triggers a scan, and starts periodic scanning if necessary. Failed starts are retried at once, because the
--- cluster has changed.
function M.wake()
  is_due = true
  for _, backoff in pairs(backoffs) do
    backoff.retry_at = 0
  end
  for _, source in ipairs(SOURCES) do
    source.previous_cost_ms = nil -- a pass that is under way must not be followed by a rest
  end

  tasks.wake(due)
  tasks.wake(claims.on_remove)
  if not is_started then tasks.start_essential(run) end
  is_started = true
end

--- Keeps a node with an exclusive lease scanning for a while, because messages are about to become due.
function M.expect_work()
  expected_until = core.now() + EXPECT_MS
  tasks.wake(claims.on_remove)
end

--- Returns the always-on units that no node owns, by supervisor. Each entry has their count, and lists the
--- first few with the cause of their last failed start, if this node knows it. Waits for the store.
---@return table<string, { count: integer, first: { path: string, cause: any }[] }>
function M.missing()
  if me.scan_outage then error({ code = "store_unavailable", message = me.scan_outage.cause }, 0) end

  local missing = {}

  local function add(key)
    local name = unit_of(key)
    if not name then return end

    local entry = missing[name] or { count = 0, first = {} }
    missing[name] = entry
    entry.count = entry.count + 1
    if entry.count <= 20 then
      entry.first[entry.count] = { path = key, cause = (M.failure(key) or {}).cause }
    end
  end

  each_page(ALWAYS_ON, BEFORE_FIRST, function(rows)
    for _, row in ipairs(rows) do
      add(row.key)
    end
  end)

  -- The scan misses a listed unit whose record has no desired state yet.
  tasks.each(util.sorted_keys(M.unstarted), function(key)
    local seen = store.call("look_up", key)
    if not seen.lease and not seen.desired_state then add(key) end
  end, store_operations.PAGE)

  return missing
end

--- Returns the children that this node cannot start because no node matches the `where` of their node
--- selector, or because no node has room for them. If a supervisor's whole tree is one unit, and no node
--- matches that supervisor's `where`, the result lists all children of the supervisor.
---@param name string the supervisor's name
---@return dozor.ChildRecord[]
function M.unmatched(name)
  local found = {}
  for _, keys in ipairs { M.unstarted, backoffs } do
    for key in pairs(keys) do
      local supervisor, id = unit_of(key)
      local cause = supervisor == name and me.registrations[name] and M.failure(key).cause
      if errors.is_unmatched(cause) then
        for _, child_id in ipairs(id and { id } or me.registrations[name].order) do
          table.insert(found, { id = child_id, status = "pending", restart_count = 0, last_failure = cause })
        end
      end
    end
  end
  return found
end

--- Returns a table that maps a unit's key to its weight, for each always-on unit that this node cannot start
--- for lack of room.
---@return table<string, integer>
function M.without_room()
  local weights = {}
  for _, entries in ipairs { M.unstarted, backoffs } do
    for key, entry in pairs(entries) do
      weights[key] = errors.unplaced_weight(entry.cause)
    end
  end
  return weights
end

--- Returns why the unit's last start has failed.
---@param key string
---@return { cause: any, retry_in_ms: number? }?
function M.failure(key)
  local backoff, failure = backoffs[key], failures.start_of(key)
  if backoff then
    return { cause = backoff.cause, retry_in_ms = math.max(0, backoff.retry_at - core.now()) }
  end
  return M.unstarted[key] or failure and { cause = failure.cause }
end

return M
