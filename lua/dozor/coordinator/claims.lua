--- claims.lua - the table of the records that this node has claimed, and the store operations that claim,
--- change, erase and release them. A key is in the table from before its claim until after its release, so
--- this node never runs two processes for one record. lifecycle.lua defines the states of an entry.
---
--- The store operations on one record run one at a time, because each of them needs the current token, and a
--- claim replaces that token.

local core = require "dozor.core"
local store = require "dozor.store.client"
local lifecycle = require "dozor.coordinator.lifecycle"
local peers = require "dozor.coordinator.peers"
local tasks = require "dozor.runtime.tasks"
local util = require "dozor.runtime.util"

local M = {}

local me = peers.me

---@class dozor.coordinator.ClaimedRecord: dozor.store.Record
---The record's last process may have died in the middle of a turn, without saving that the turn has failed.
---@field follows_crash? boolean
---@field read_at number the record was read no earlier than this, in Unix ms
---@field was_found_free? true before the claim, a look-up showed that no node owned the record

--- The exit reasons of a process that has run its `terminate` outside any turn.
local ORDERLY_EXITS = { idle = true, normal = true, shutdown = true }

---@type table<string, dozor.coordinator.Claim>
local claims = {}
local conditions = {} -- entry -> a condition, only while a task waits for that entry to change
local unit_counts = {} -- supervisor name -> the number of its units in `claims`
local latest_token = 0 -- the greatest token that a claim or a release of this node has returned

--- How many entries have been removed so far.
M.removed = 0
--- A condition that is signalled whenever an entry is removed.
M.on_remove = {}

-- ---------------------------------------------------------------------------------------------- the table --

local function count_unit(counts, claim, change)
  if claim.kind ~= "unit" then return end
  local name = claim.registration.name
  counts[name] = (counts[name] or 0) + change
end

--- Adds a new entry. No other entry may have its key.
---@param claim dozor.coordinator.Claim
function M.add(claim)
  assert(not claims[claim.key], "a record must not be claimed twice")
  claims[claim.key] = claim
  count_unit(unit_counts, claim, 1)
end

local function remove(claim)
  claims[claim.key] = nil
  count_unit(unit_counts, claim, -1)
  if claim.weight then core.add_load(-claim.weight) end -- see capacity.lua
  M.removed = M.removed + 1
  tasks.wake(M.on_remove)
end

---@param key string
---@return dozor.coordinator.Claim?
function M.get(key) return claims[key] end

--- Iterates over the keys and their entries, in no particular order.
---@return fun(claims: table, key: string?): string, any
---@return table
function M.each() return next, claims end

--- Returns the entries for which `accepts` returns true, sorted by key.
---@param accepts fun(claim: any): any
---@return any[]
function M.list(accepts) return util.sorted_values(claims, "key", accepts) end

--- Returns how many units are in the table.
---@param name? string only the units of this supervisor
---@return integer
function M.count_units(name)
  if name then return unit_counts[name] or 0 end

  local total = 0
  for _, count in pairs(unit_counts) do
    total = total + count
  end
  return total
end

--- Returns a condition that is signalled by the entry's next change.
---@param claim dozor.coordinator.Claim
---@return table
function M.changed(claim)
  conditions[claim] = conditions[claim] or {}
  return conditions[claim]
end

--- Wakes the tasks that wait for a change of the entry.
---@param claim dozor.coordinator.Claim
function M.notify(claim)
  local condition = conditions[claim]
  if not condition then return end
  conditions[claim] = nil
  tasks.wake(condition)
end

--- Like `lifecycle.step`. It also wakes the tasks that wait for the entry, and removes an entry that is gone.
---@param claim dozor.coordinator.Claim
---@param event dozor.coordinator.Event
---@param value? any
---@return boolean is_applied
---@return boolean? must_clean_up
function M.step(claim, event, value)
  local is_applied, must_clean_up = lifecycle.step(claim, event, value)
  if not is_applied then return false end

  if claim.state == "gone" then remove(claim) end
  M.notify(claim)
  return true, must_clean_up
end

--- Raises if an invariant of the table or of an entry does not hold.
function M.check()
  local counted = {}
  for key, claim in pairs(claims) do
    lifecycle.check(claim)
    assert(claim.key == key and claim.state ~= "gone", "an entry must be indexed by its key until it is gone")
    count_unit(counted, claim, 1)
  end

  for name, count in pairs(unit_counts) do
    assert(count == (counted[name] or 0), "a supervisor's count must equal its number of claims")
  end
end

-- ---------------------------------------------------------------------------------------------- the store --

--- Whether the lease under which the entry was added is still this node's lease.
---@param claim dozor.coordinator.Claim
---@return boolean
function M.has_lease(claim) return claim.lease == me.lease end

--- Waits until no operation is changing the record, and returns whether this node then owns it.
---@param claim dozor.coordinator.Claim
---@return boolean
function M.owns(claim)
  while claim.write and claim.token do
    tasks.wait(M.changed(claim))
  end
  return claim.token ~= nil and M.has_lease(claim)
end

--- Calls `fn`, which changes the record in the store, and makes `owns` wait until `fn` has returned. Passes
--- on the error that `fn` raises if the store has failed permanently.
local function while_writing(claim, operation, fn, ...)
  claim.write = operation
  local ok, result, more = pcall(fn, ...)
  claim.write = nil
  M.notify(claim) -- the waiting tasks run only when the caller waits again
  if not ok then error(result, 0) end
  return result, more
end

local function write(claim, operation, ...)
  return (while_writing(claim, operation, store.call, operation, claim.key, claim.lease, ...))
end

--- Makes one claim, and returns the record or false.
local function try_claim(claim, seen_token, was_released)
  local read_at, is_blind = core.wall_ms(), seen_token == "blind"
  local record =
    store.call("claim", claim.key, claim.lease, is_blind and latest_token or seen_token, is_blind)
  if not record then return false end

  latest_token = math.max(latest_token, record.token)
  record.read_at = read_at
  if not (was_released or is_blind) then record.follows_crash = true end
  return record
end

--- Tries to claim the record until the claim succeeds, another node owns the record, or the lease is lost.
--- Returns the claimed record, or nil and the result of the look-up that ended the attempts. If the first
--- claim was *blind*, that is, made without a look-up, the attempts also end when a look-up finds the record
--- free.
---
--- A look-up follows every refused claim, even a blind one. A claim may succeed while its reply is lost. The
--- store's client then sends the claim again, and the store refuses the repeat. In that case the look-up
--- shows this node's lease, and the loop claims the record again with its current token.
local function compare_and_set(claim, seen_token, was_released)
  local is_blind, was_found_free = seen_token == "blind", false
  while M.has_lease(claim) do
    if seen_token then
      local record = try_claim(claim, seen_token, was_released)
      if record then
        record.was_found_free = was_found_free or nil
        return record
      end
    end

    local seen = store.call("look_up", claim.key)
    if seen.lease ~= claim.lease and (seen.lease or is_blind) then return nil, seen end
    seen_token = seen.token
    was_released = is_blind or not seen.last_lease
    if not seen.lease then was_found_free = true end
  end
end

--- Claims the record. Each claim gives the record a new token, so the store rejects the late saves of any
--- earlier process.
---
--- With `seen_token`, the first attempt succeeds if the record still has that token. The store compares only
--- the token, and not the record's lease, so the caller must have seen the record free, or have received the
--- token in a move. Without `seen_token`, or after a refused attempt, the record is looked up, and is claimed
--- if it is free or names this node's lease. After a refused *blind* attempt (see `seen_token`), the record
--- is claimed only if it names this node's lease.
---@param claim dozor.coordinator.Claim
---@param seen_token? integer|"blind" the record's token when it was last seen to be free, or handed to this
---   node. "blind" makes one attempt without a look-up, which may fail although the record is free
---@param was_released? boolean the process that had that token has ended in an orderly way
---@return dozor.coordinator.ClaimedRecord? record nil if another node has it, or this node has lost its lease
---@return table? seen the result of the look-up that has ended the attempt
function M.acquire(claim, seen_token, was_released)
  local record, seen = while_writing(claim, "claim", compare_and_set, claim, seen_token, was_released)
  if not record or not M.has_lease(claim) then
    claim.token = nil
    return nil, seen
  end

  -- If the entry has claimed its record before, as after a crash, the state machine ignores the event
  -- "claim". The new token is then set here.
  if not M.step(claim, "claim", record.token) then claim.token = record.token end
  return record
end

--- Writes the record's desired state and saved arguments. Returns false if this node has lost the record.
---@param claim dozor.coordinator.Claim
---@param desired_state dozor.store.DesiredState
---@param args string|false
---@param clears_alarms boolean
---@return boolean
function M.set_desired_state(claim, desired_state, args, clears_alarms)
  if not M.owns(claim) then return false end

  if write(claim, "set_desired_state", claim.token, desired_state, args, clears_alarms) then return true end
  claim.token = nil
  return false
end

--- Deletes the record and its request ids. Returns false if this node has lost the record.
---@param claim dozor.coordinator.Claim
---@return boolean
function M.erase(claim)
  if not M.owns(claim) then return false end

  local is_erased = write(claim, "erase", claim.token)
  claim.token = nil
  return is_erased
end

--- Ends the operation of an entry without a process: releases the record if this node owns it, and removes
--- the entry.
---@param claim dozor.coordinator.Claim
function M.release(claim)
  assert(not lifecycle.has_process(claim), "a record must not be released while it has a process")

  local token = M.owns(claim) and claim.token
  M.step(claim, "release")

  local has_crashed = claim.has_run and not ORDERLY_EXITS[claim.reason]
  local new_token = token and write(claim, "release", token, has_crashed or false)
  latest_token = math.max(latest_token, new_token or 0)

  M.step(claim, "released")
end

return M
