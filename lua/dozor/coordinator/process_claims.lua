--- process_claims.lua - claims the records of durable processes that are not units, such as the children of
--- `supervisor.start`. Such a process exists before its claim and asks for its own record. The record is
--- released when the process exits, and a restarted child makes a new claim.

local core = require "dozor.core"
local claims = require "dozor.coordinator.claims"
local store = require "dozor.store.client"
local core_request = require "dozor.runtime.request"
local eager_saves = require "dozor.coordinator.eager_saves"
local home_process = require "dozor.routing.home_process"
local lease_driver = require "dozor.coordinator.lease_driver"
local lifecycle = require "dozor.coordinator.lifecycle"
local one_file = require "dozor.store.one_file"
local pauses = require "dozor.coordinator.pauses"
local peers = require "dozor.coordinator.peers"
local process = require "dozor.process"
local tasks = require "dozor.runtime.tasks"

local M = {}

local STORE_CHECK_MS = 250
local FILE_CHECK_MS = 1000
local STOP_MS = 5000
local me = peers.me

---@class dozor.coordinator.ProcessClaim: dozor.coordinator.Claim
---@field requester dozor.Pid the durable process, or the coordinator during `edit`
---@field follows_crash? boolean at the time of the claim, the record showed that its last process had crashed

local by_monitor = {} ---@type table<any, dozor.coordinator.ProcessClaim>
local is_awaiting_store = false
local is_awaiting_file = false

--- Asks this node's supervisors to start their pending children now.
function M.retry_pending()
  for _, sup in ipairs(core_request.call(core.system(), core_request.SUPERVISORS)) do
    pcall(core_request.call, sup, core_request.RETRY_PENDING)
  end
end

local function fail(code, message) error({ code = code, message = message }, 0) end

local function retry_when_store_works()
  store.await_available()
  while not me.is_ready do
    tasks.wait(peers.changed)
  end

  is_awaiting_store = false
  M.retry_pending()
end

local function fail_unavailable(cause)
  if not is_awaiting_store then tasks.start(retry_when_store_works) end
  is_awaiting_store = true
  fail("store_unavailable", cause)
end

--- `dozor state keep`, or another node of this folder, may create the file at any time, and tells nobody.
local function retry_when_file_is_here()
  repeat
    process.sleep(FILE_CHECK_MS)
  until one_file.is_here()
  M.retry_pending()
end

--- The error is `declined`, because another node may be able to run the child.
local function fail_without_file(cause)
  if not is_awaiting_file then tasks.start(retry_when_file_is_here) end
  is_awaiting_file = true
  error({ code = "store_unavailable", message = cause, field = "store", declined = true }, 0)
end

local function fail_owned(key, owner)
  fail("owned_elsewhere", ("the store record of %s is owned by %s"):format(key, owner))
end

--- Waits on a condition for a short time. Raises `store_unavailable` if the store is known not to work.
local function wait_for_store(condition)
  if tasks.wait(condition, STORE_CHECK_MS) then return end
  local err = store.current_error()
  if err and err ~= store.OPENING then fail_unavailable(err) end
end

--- Waits until this node has a valid lease, and returns it. Raises `store_unavailable`.
---@return integer
function M.await_lease()
  home_process.await_claims()
  local obstacle = one_file.obstacle()
  if obstacle then fail_without_file(obstacle) end

  lease_driver.start()
  while not me.is_ready do
    wait_for_store(peers.changed)
  end
  return me.lease
end

--- If the record's process on this node has exited, waits until the record is released. Returns false if the
--- record is still in use.
---@param key string
---@return boolean
function M.await_release(key)
  while true do
    local claim = claims.get(key) --[[@as dozor.coordinator.ProcessClaim?]]
    if not claim then return true end
    if claim.kind == "unit" or core.alive_local(claim.requester) then return false end
    wait_for_store(claims.changed(claim))
  end
end

--- Claims the record, and returns it. A child that has just moved here may find that its former node still
--- owns the record. That node is then asked to reply once it has released the record, and the claim is tried
--- once more.
local function acquire(claim)
  local seen, err = store.try("look_up", claim.key)
  if not seen then return fail_unavailable(assert(err).message) end

  local is_free = not seen.lease or seen.lease == claim.lease
  local record, conflict = claims.acquire(claim, is_free and seen.token or nil, not seen.last_lease)

  local holder = conflict and peers.holder_of(conflict.lease)
  if holder and peers.call(holder, "await_release", claim.key) then
    record, conflict = claims.acquire(claim)
  end

  if conflict then fail_owned(claim.key, holder and holder.node or "a node that is not connected") end
  if not record then fail("fenced", "this node has lost its lease") end
  return record
end

--- Adds an entry to the table of claims, and returns it with its record. Leaves no entry if it raises.
---@return dozor.coordinator.ProcessClaim claim
---@return any record
local function open_claim(key, requester, operation)
  local lease = M.await_lease()
  if not M.await_release(key) then fail_owned(key, "another process on this node") end

  local claim = lifecycle.new(key, "process", lease, operation) --[[@as dozor.coordinator.ProcessClaim]]
  claim.requester = requester
  claims.add(claim)

  local ok, result = pcall(acquire, claim)
  if ok then return claim, result end
  claims.release(claim)
  error(result, 0)
end

--- Raises `store_unavailable` if the supervisor's node uses a copy of this node's store, or the reverse.
local function check_store_of(supervisor)
  M.await_lease()
  if supervisor and not peers.await_verified(core.node_of(supervisor)) then
    error(peers.store_error_of(supervisor), 0)
  end
end

--- Claims the record of a durable process on this node. Raises `store_unavailable`,
--- `owned_elsewhere` and `fenced`.
---@param request { key: string, pid: dozor.Pid, supervisor: dozor.Pid? }
---@return dozor.coordinator.Grant
function M.grant(request)
  check_store_of(request.supervisor)
  local claim, record = open_claim(request.key, request.pid, "start")

  claims.step(claim, "grant", request.pid)
  claim.has_activation, claim.follows_crash = true, record.follows_crash
  lifecycle.end_operation(claim)

  record.generation = core.lease_generation()
  record.pause_ms = pauses.before_work(request.key, record.follows_crash)
  eager_saves.apply(record, request.key, request.supervisor)

  -- The coordinator must monitor the process before the process gets this reply. If the process exited before
  -- the monitor was set, the exit would have the reason `noproc`, and count as a crash.
  process.call(me.pid, { "watch_activation", request.key }, "infinity")
  return record
end

--- Claims a record that no process is using, returns the result of `fn(claim, record)`, and releases the
--- record. Raises the same errors as `grant`.
---@param key string
---@param fn fun(claim: dozor.coordinator.Claim, record: dozor.store.Record): any
function M.edit(key, fn)
  local claim, record = open_claim(key, me.pid, "edit")
  local ok, result = pcall(fn, claim, record)
  claims.release(claim)

  if not ok then error(result, 0) end
  return result
end

--- Deletes a record, whose process must have exited. Raises the same errors as `grant`.
---@param key string
---@param lease? integer delete nothing once this lease is lost, because a new process may then use the key
function M.erase(key, lease)
  -- If the lease is lost between the claim and the deletion, the deletion fails, and the loop tries again.
  repeat
    local is_done = M.edit(key, function(claim)
      local is_too_late = lease and claim.lease ~= lease
      return is_too_late or claims.erase(claim)
    end)
  until is_done
end

--- Like `erase`, for all records below a path.
---@param path string
---@param lease? integer
function M.erase_below(path, lease)
  local keys, after = {}, path .. "/"
  repeat
    local rows = store.scan("list", after, path .. "0") -- "0" is the character after "/"
    for _, row in ipairs(rows) do
      table.insert(keys, row.key)
      after = row.key
    end
  until #rows == 0

  local failure
  tasks.each(keys, function(key)
    local ok, err = pcall(M.erase, key, lease)
    if not ok then failure = failure or err end
  end, 1000)
  if failure then error(failure, 0) end
end

--- Monitors the process that was granted a record. It must run in the coordinator's own process.
---@param key string
function M.watch(key)
  local claim = claims.get(key) --[[@as dozor.coordinator.ProcessClaim]]
  by_monitor[process.monitor(claim.requester)] = claim
end

--- Handles a `down` message, if it is about a process that was granted a record.
function M.on_down(ref, reason)
  local claim = by_monitor[ref]
  if not claim then return end
  by_monitor[ref] = nil

  -- The reason `noproc` means that the process exited before it got its record (see `grant`). The process has
  -- then run no code, so its exit must not count as a crash. Releasing the claim marks the record as crashed
  -- if `has_run` is true, so keep `has_run` true only if the record had that mark before this claim.
  if reason == "noproc" then claim.has_run = claim.follows_crash end

  local _, must_clean_up = claims.step(claim, "exit", reason)
  if must_clean_up then tasks.start(claims.release, claim) end
end

local function is_process_claim(claim) return claim.kind == "process" end

--- Stops every durable process that has a record or is waiting for one. Does not wait.
function M.fence()
  for _, claim in ipairs(claims.list(is_process_claim)) do
    local is_newly_fenced = claims.step(claim, "fence")
    if is_newly_fenced and claim.requester ~= me.pid then
      tasks.start(process.stop, claim.requester, "fenced", STOP_MS)
    end
  end
end

--- Whether a durable process on this node is still using a record.
---@return boolean
function M.are_in_use()
  for _, claim in claims.each() do
    if is_process_claim(claim) and core.alive_local(claim.requester) then return true end
  end
  return false
end

return M
