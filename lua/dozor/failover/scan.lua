--- scan.lua - starts the units that should be running but that no node owns: always-on units, and units with
--- a due alarm. Every node with a lease scans the store once a second and whenever a lease ends, and starts
--- the units for which it is the directory node.

local core = require "dozor.core"
local claims = require "dozor.failover.claims"
local client = require "dozor.store.client"
local directory = require "dozor.failover.directory"
local failures = require "dozor.failover.failures"
local lease_driver = require "dozor.failover.lease_driver"
local operations = require "dozor.store.operations"
local path = require "dozor.runtime.path"
local peers = require "dozor.failover.peers"
local tasks = require "dozor.failover.tasks"
local util = require "dozor.runtime.util"

local M = {}

local EVERY_MS = 1000
local HORIZON_MS = 600000 -- a node with an exclusive lease looks this far ahead for alarms
local FIRST_PAUSE_MS, LONGEST_PAUSE_MS = 1000, 60000
local PRUNE_EVERY_MS, KEEP_IDS_MS = 60000, 24 * 3600 * 1000
local me = peers.me

local due = {} -- a condition that starts a scan
local is_due, is_started = false, false
local starting = {} -- keys whose start is under way
local backoffs = {} -- key -> { pause_ms, retry_at, cause }

--- The static units that `ensure` is still trying to start: key -> { cause }. They may have no record yet.
M.unstarted = {}

local function is_ready(profile) return profile.is_ready and not profile.is_closed end

--- Returns a request for the unit with this key, or nil if the key does not belong to a unit.
local function request_for(key)
  local ids = path.split(key)
  local kind = peers.kinds[ids[1]]
  if kind == "units" and #ids == 2 or kind == "tree" and #ids == 1 then
    return { name = ids[1], id = ids[2] or false }
  end
end

local function back_off(key, cause)
  local before = backoffs[key]
  local pause_ms = before and before.pause_ms or FIRST_PAUSE_MS
  local has_waited = before and before.retry_at > 0 -- see `wake`
  if has_waited then pause_ms = math.min(2 * pause_ms, LONGEST_PAUSE_MS) end
  backoffs[key] = { pause_ms = pause_ms, retry_at = core.now() + pause_ms, cause = cause }
  failures.note_start(key, cause)
end

local function end_backoff(key)
  backoffs[key] = nil
  failures.clear_start(key)
end

--- Returns the error for a child that no connected node has in its spec. The child is not removed
--- automatically, because a node with a newer spec may be temporarily down.
local function unlisted(key)
  local text = "no connected node has it in its spec; to remove it: dozor state forget %s"
  return { code = "child_not_found", message = text:format(key) }
end

local function start(key, request)
  local ok, outcome = pcall(directory.locate, "start", request) ---@type boolean, table
  starting[key] = nil
  if ok and not outcome.retry_in_ms then return end_backoff(key) end
  if not me.registrations[request.name] or me.is_closed then return end
  if ok then return back_off(key, outcome.cause) end
  back_off(key, outcome.code == "child_not_found" and unlisted(key) or outcome)
end

--- Calls `visit(key, mark)` for each record that is due at `time`.
local function each_due(time, visit)
  local after = ""
  repeat
    local rows = client.call("due", time, after)
    for _, row in ipairs(rows) do
      visit(row.key, row.mark)
      after = row.key
    end
  until #rows < operations.PAGE
end

local function scan()
  local directories, still_failing = {}, {}
  each_due(core.wall_ms(), function(key)
    local request = request_for(key)
    if not request or not me.registrations[request.name] then return end
    directories[request.name] = directories[request.name] or peers.nodes_with(request.name, is_ready)
    if core.rendezvous(request.id or request.name, directories[request.name]) ~= core.node() then return end
    still_failing[key] = true
    if starting[key] or backoffs[key] and backoffs[key].retry_at > core.now() then return end
    starting[key] = true
    tasks.start(start, key, request)
  end)
  for key in pairs(backoffs) do
    if not still_failing[key] and not starting[key] then end_backoff(key) end
  end
end

local function is_running(key)
  local request = request_for(key)
  if not request then return false end
  request.only_if_running = true
  return directory.locate("start", request).pid ~= nil
end

--- Returns the starts and alarms that keep failing on this node. Waits for the store.
---@return dozor.failover.Failure[]
function M.failing() return failures.report(is_running) end

local function prune()
  for _, peer in pairs(peers.others) do
    if peer.store == me.store and peer.is_ready and peer.node < core.node() then return end
  end
  repeat
  until client.call("prune", KEEP_IDS_MS, core.wall_ms()) == 0
end

--- Waits until the next scan. With an exclusive lease and nothing due soon, no scan is needed until this node
--- releases a record.
local function pause()
  local removed = claims.removed
  local is_idle = lease_driver.is_exclusive() and #client.call("due", core.wall_ms() + HORIZON_MS, "") == 0
  if is_idle and not is_due and removed == claims.removed then
    tasks.wait(claims.on_remove, HORIZON_MS - EVERY_MS)
  end
  if not is_due then tasks.wait(due, EVERY_MS) end
end

local function run()
  local prune_at = core.now() + PRUNE_EVERY_MS
  while true do
    while not is_ready(me) do
      tasks.wait(peers.changed)
    end
    is_due = false
    if next(me.registrations) then scan() end
    if core.now() >= prune_at then
      prune_at = core.now() + PRUNE_EVERY_MS
      tasks.start(prune)
      tasks.start(M.failing) -- removes the failures that are resolved
    end
    pause()
  end
end

--- Triggers a scan, and starts periodic scanning if necessary. Failed starts are retried at once, because the
--- cluster has changed.
function M.wake()
  is_due = true
  for _, backoff in pairs(backoffs) do
    backoff.retry_at = 0
  end
  tasks.wake(due)
  tasks.wake(claims.on_remove)
  if not is_started then tasks.start(run) end
  is_started = true
end

--- Returns the always-on units that no node owns, by supervisor. Each entry has their count, and lists the
--- first few with the cause of their last failed start, if this node knows it. Waits for the store.
---@return table<string, { count: integer, first: { path: string, cause: any }[] }>
function M.missing()
  local missing = {}
  local function add(key)
    local request = request_for(key)
    if not request then return end
    local entry = missing[request.name] or { count = 0, first = {} }
    missing[request.name] = entry
    entry.count = entry.count + 1
    if entry.count <= 20 then
      entry.first[entry.count] = { path = key, cause = (M.failure(key) or {}).cause }
    end
  end
  each_due(0, function(key, mark)
    if mark == "always" then add(key) end
  end)
  tasks.each(util.sorted_keys(M.unstarted), function(key)
    local seen = client.call("look_up", key)
    if not seen.lease and not seen.mark then add(key) end
  end, operations.PAGE)
  return missing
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
