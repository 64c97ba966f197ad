--- scan.lua - starts the units that should run and that no node holds: those that are always on, and those
--- with an alarm that is due. Every node with a lease looks for them each second and whenever a lease ends,
--- and starts those whose directory node it is.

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
local HORIZON_MS = 600000 -- a node that has the store to itself looks this far ahead
local FIRST_PAUSE_MS, LONGEST_PAUSE_MS = 1000, 60000
local PRUNE_EVERY_MS, KEEP_IDS_MS = 60000, 24 * 3600 * 1000
local me = peers.me

local due = {} -- a condition: scan now
local is_due, is_started = false, false
local starting = {} -- keys whose start is under way
local backoffs = {} -- key -> { pause_ms, retry_at, cause }

--- The static units that `ensure` is still asking for, by key: { cause }. They may have no record yet.
M.unstarted = {}

local function is_ready(profile) return profile.is_ready and not profile.is_closed end

--- The request for the unit with this key; nil if the key is not a unit's.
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

--- A node with a newer spec may be away for a moment, so only an operator removes such a child.
local function unlisted(key)
  local text = "no connected node has it in its spec; to remove it: dozor state forget %s"
  return { code = "child_not_found", message = text:format(key) }
end

local function start(key, request)
  local ok, outcome = pcall(directory.locate, "start", request)
  starting[key] = nil
  if ok and not outcome.retry_in_ms then return end_backoff(key) end
  if not me.registrations[request.name] or me.is_closed then return end
  if ok then return back_off(key, outcome.cause) end
  back_off(key, outcome.code == "child_not_found" and unlisted(key) or outcome)
end

--- Calls `visit(key, mark)` for each record that is due at that time.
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

--- The starts and alarms that keep failing on this node. Waits for the store.
---@return dozor.failover.Failure[]
function M.failing() return failures.report(is_running) end

local function prune()
  for _, peer in pairs(peers.others) do
    if peer.store == me.store and peer.is_ready and peer.node < core.node() then return end
  end
  repeat
  until client.call("prune", KEEP_IDS_MS, core.wall_ms()) == 0
end

--- Without other nodes, a record can become due only after this node has released it.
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
      tasks.start(M.failing) -- it forgets the failures that are over
    end
    pause()
  end
end

--- Scans now, and goes on scanning. Failed starts are tried again at once, because the nodes have changed.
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

--- The always-on units that no node holds, by supervisor: how many, and the first few with the cause of their
--- last failed start if this node knows it. Waits for the store.
---@return table<string, { count: integer, first: { path: string, cause: any }[] }>
function M.missing()
  local missing = {}
  local function add(key)
    local request = request_for(key)
    if not request then return end
    local entry = missing[request.name] or { count = 0, first = {} }
    missing[request.name], entry.count = entry, entry.count + 1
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

--- Why the last start of this unit failed.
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
