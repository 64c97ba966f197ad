--- old_digests.lua - recognises digests that were saved by dozor 1.2.0 or earlier, for values that contain
--- pids or refs.
---
--- Each pid or ref names a host. dozor 1.2.0 and earlier hashed a pid or a ref as a plain string if the
--- saving node did not know that host. The store does not say which hosts the node knew, so this module
--- searches the possible sets of known hosts. Call this module only if the saved digest differs from the
--- digest that the current version computes.

local core = require "dozor.core"
local util = require "dozor.runtime.util"

local M = {}

local MAX_SETS = 512 -- enough for all subsets of 9 hosts, or for all subsets of up to two among 31 hosts

-- A search hashes the value once for each set of hosts that it tries. These limits bound the total bytes that
-- one search hashes. For a state of up to 128 KiB, all MAX_SETS sets are tried; for a state of 1 MiB, only 64
-- are. The limit for a message is lower, because a client can start a search at will: it only has to reuse a
-- request id with a different message.
local STATE_SEARCH_BYTES, MESSAGE_SEARCH_BYTES = 64 * 1024 * 1024, 2 * 1024 * 1024
local BYTES_PER_VALUE = 4

--- Adds the hosts of a value's pids and refs to the set `hosts`. Returns the value's approximate packed size,
--- in bytes.
---@param value any a value that the encoder has accepted, and that therefore has no cycle
---@param hosts table<string, true>
---@return integer bytes
local function add_hosts(value, hosts)
  local bytes = BYTES_PER_VALUE
  if type(value) == "string" then
    local host = value:match "^<[^/@]*@[^/]*(/%d+%.)[%d.]+>$"
    if host then hosts[host] = true end
    return bytes + #value
  end
  if type(value) ~= "table" then return bytes end

  for key, inner in next, value do
    bytes = bytes + add_hosts(key, hosts) + add_hosts(inner, hosts)
  end
  return bytes
end

--- Returns the `limit` smallest subsets of `hosts`, ordered by size. Each subset is represented as a string
--- that concatenates its hosts.
---@param hosts string[]
---@param limit number
---@return string[]
local function smallest_sets(hosts, limit)
  local sets, last_indexes = { "" }, { 0 }

  -- For each set, append every set that can be formed by adding one host that comes later in `hosts` than the
  -- set's last host. The loop also visits the appended sets.
  for at, set in ipairs(sets) do
    for i = last_indexes[at] + 1, #hosts do
      if #sets >= limit then return sets end
      table.insert(sets, set .. hosts[i])
      table.insert(last_indexes, i)
    end
  end
  return sets
end

--- True if `value` contains a pid or a ref. A value without pids and refs has the same digest in every
--- version of dozor.
---@param value any
---@return boolean
function M.may_differ(value)
  local hosts = {}
  add_hosts(value, hosts)
  return next(hosts) ~= nil
end

--- True if dozor 1.2.0 or earlier may have computed `digest` for `value`.
---@param digest? integer
---@param value any
---@param digest_of? fun(known_hosts: dozor.core.KnownHosts): integer computes the digest of a state or of a
---   workflow's step. By default, `value` is treated as a message, and is hashed with `core.digest`
---@return boolean
function M.matches(digest, value, digest_of)
  local hosts = {}
  local bytes = add_hosts(value, hosts)
  if not digest or not next(hosts) then return false end
  local search_bytes = digest_of and STATE_SEARCH_BYTES or MESSAGE_SEARCH_BYTES
  digest_of = digest_of or function(known_hosts) return core.digest(value, false, known_hosts) end

  -- First try the set of hosts that this node knows. During a rolling update, the node that saved the digest
  -- usually knew the same hosts.
  if digest_of(true) == digest then return true end

  local limit = math.min(MAX_SETS, search_bytes / bytes)
  for _, known_hosts in ipairs(smallest_sets(util.sorted_keys(hosts), limit)) do
    if digest_of(known_hosts) == digest then return true end
  end
  return false
end

return M
