--- claims.lua - claims records for this node, and releases those of durable processes that are not units when
--- they end.

local core = require "dozor.core"
local client = require "dozor.store.client"
local peers = require "dozor.failover.peers"
local process = require "dozor.process"
local request = require "dozor.runtime.request"
local tasks = require "dozor.failover.tasks"
local lease_driver = require "dozor.failover.lease_driver"

local M = {}

local STORE_CHECK_MS = 250
local STOP_MS = 5000
local me = peers.me

--- Claims a record that names no existing lease, or this node's. The caller guarantees that no process on
--- this node runs for it. The claim compares the token alone, and the state is read afterwards.
---@param key string
---@param lease integer
---@param token? integer the token that the record had when it was seen to be free
---@return integer? token
---@return integer? holder the lease of the node that has the record instead
---@return boolean? is_new the claim has created the record, so it is empty
function M.acquire(key, lease, token)
  while true do
    if not token then
      local seen = client.call("look_up", key)
      if seen.lease and seen.lease ~= lease then return nil, seen.lease end
      token = seen.token
    end
    local is_new = token == 0
    token = client.call("claim", key, lease, token)
    if token then return token, nil, is_new end
  end
end

--- Asks this node's supervisors to try their pending children now.
function M.retry_pending()
  for _, sup in ipairs(request.call(core.system(), request.SUPERVISORS)) do
    pcall(request.call, sup, request.RETRY_PENDING)
  end
end

--- key -> { pid, lease, token, is_busy, changed }. An entry exists from the claim until the release.
local held = {}
local by_monitor = {}

--- The units of units.lua, by key. A key is never in both tables.
M.units = {}
local awaits_store = false

local function fail(code, message) error({ code = code, message = message }, 0) end

local function fail_unavailable(cause)
  if not awaits_store then
    awaits_store = true
    tasks.start(function()
      client.call("look_up", "")
      while not me.is_ready do
        tasks.wait(peers.changed)
      end
      awaits_store = false
      M.retry_pending()
    end)
  end
  fail("store_unavailable", cause)
end

--- Waits on a condition for a while. Raises `store_unavailable` if the store is the reason for the wait.
local function wait_for_store(condition)
  local err = not tasks.wait(condition, STORE_CHECK_MS) and client.current_error()
  if err and err ~= client.OPENING then fail_unavailable(err) end
end

--- Waits until this node has a valid lease, and returns it. Raises `store_unavailable`.
---@return integer
function M.await_lease()
  lease_driver.start()
  while not me.is_ready do
    wait_for_store(peers.changed)
  end
  return me.lease
end

local function remove(key, entry)
  if held[key] == entry then held[key] = nil end
  tasks.wake(entry.changed)
end

local function release(key, entry)
  while entry.is_busy and held[key] == entry do
    tasks.wait(entry.changed)
  end
  if held[key] ~= entry then return end
  entry.is_busy = true
  if entry.token and entry.lease == me.lease then client.call("release", key, entry.lease, entry.token) end
  remove(key, entry)
end

--- Whether a process that is not a unit holds the record, or has only just ended.
---@param key string
---@return boolean
function M.is_held(key) return held[key] ~= nil end

--- Waits until the record is released, if its process here has ended. Returns false if that process lives.
---@param key string
---@return boolean
function M.await_release(key)
  while held[key] do
    if core.alive_local(held[key].pid) then return false end
    wait_for_store(held[key].changed)
  end
  return true
end

local function fail_owned(key, node)
  fail(
    "owned_elsewhere",
    ("the store record of %s is owned by %s"):format(key, node or "a node that is not connected")
  )
end

local function claim_for(key, entry)
  local seen, err = client.try("look_up", key)
  if not seen then fail_unavailable(err.message) end
  local is_free = not seen.lease or seen.lease == entry.lease
  local token, other = M.acquire(key, entry.lease, is_free and seen.token or nil)
  local holder = other and peers.holder_of(other)
  if holder and peers.call(holder, "await_release", key) then token = M.acquire(key, entry.lease) end
  if not token then fail_owned(key, holder and holder.node) end
  entry.token = token
  return client.call("read", key)
end

--- Claims and reads a record for the process `pid`. Returns its entry, and what pcall returns for the claim.
local function hold(key, pid)
  local lease = M.await_lease()
  if not M.await_release(key) or M.units[key] then fail_owned(key, "another process on this node") end
  local entry = { pid = pid, lease = lease, is_busy = true, changed = {} }
  held[key] = entry
  local ok, record = pcall(claim_for, key, entry)
  entry.is_busy = false
  tasks.wake(entry.changed)
  if ok and (not record or entry.lease ~= me.lease) then
    return entry, false, { code = "fenced", message = "this node has lost its lease" }
  end
  return entry, ok, record
end

--- Claims and reads the record of a durable process on this node. It is released when that process ends.
--- Raises `store_unavailable` and `owned_elsewhere`.
---@param claim { key: string, pid: dozor.Pid }
---@return dozor.failover.Grant
function M.grant(claim)
  local entry, ok, record = hold(claim.key, claim.pid)
  if ok then
    record.lease = entry.lease
    record.token = entry.token
    record.generation = core.lease_generation()
  end
  process.cast(me.pid, { "watch_owner", claim.key })
  if not ok then error(record, 0) end
  return record
end

--- Runs `fn(lease, token, record)` on a record that no process holds, and then releases it. Raises
--- `store_unavailable` and `owned_elsewhere`.
---@param key string
---@param fn fun(lease: integer, token: integer, record: table): any
function M.edit(key, fn)
  local entry, ok, result = hold(key, me.pid)
  if ok then
    ok, result = pcall(fn, entry.lease, entry.token, result)
  end
  release(key, entry)
  if not ok then error(result, 0) end
  return result
end

--- Monitors the process of a record. It runs in the coordinator's own process.
function M.watch(key)
  local entry = held[key]
  if not entry or entry.is_watched then return end
  entry.is_watched = true
  by_monitor[process.monitor(entry.pid)] = { key, entry }
end

--- Handles a monitor's message. Returns true if it was about a record's process.
function M.on_down(ref)
  local watched = by_monitor[ref]
  if not watched then return false end
  by_monitor[ref] = nil
  tasks.start(release, watched[1], watched[2])
  return true
end

--- Stops every durable process that holds a record. Does not wait. An entry stays until its process ends.
function M.fence()
  local pids = {}
  for key, entry in pairs(held) do
    if entry.pid ~= me.pid then pids[#pids + 1] = entry.pid end
    if not entry.is_watched then remove(key, entry) end
  end
  table.sort(pids)
  for _, pid in ipairs(pids) do
    tasks.start(process.stop, pid, "fenced", STOP_MS)
  end
end

--- Whether a durable process on this node still holds a record.
---@return boolean
function M.are_in_use()
  for _, entry in pairs(held) do
    if core.alive_local(entry.pid) then return true end
  end
  return false
end

return M
