--- old_digests.lua - recognises digests that were saved by dozor 1.2.0 or earlier, for values that contain
--- pids or refs.
---
--- Those versions hashed a pid or a ref as a plain string if the node did not know the host that is named in
--- that pid or ref. The store does not say which hosts the node knew, so this module tries the possible sets
--- of hosts. Call this module only after the usual digest has not matched.

local core = require "dozor.core"
local util = require "dozor.runtime.util"

local M = {}

local MAX_SETS = 512 -- enough for all subsets of 9 hosts, or for all subsets of up to two among 31 hosts

-- A search hashes the value once for each set of hosts that it tries. These limits bound the total bytes that
-- one search hashes. For a state of up to 128 KiB, all MAX_SETS sets are tried; for a state of 1 MiB, only 64
-- are. The limit for a message is lower, because a client can cause that search at will, by repeatedly
-- sending a message that conflicts with a request id.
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

  -- Each set is extended in turn with each host that follows the set's last host in `hosts`. The loop also
  -- visits the sets that it appends.
  for at, set in ipairs(sets) do
    for i = last_indexes[at] + 1, #hosts do
      if #sets >= limit then return sets end
      table.insert(sets, set .. hosts[i])
      table.insert(last_indexes, i)
    end
  end
  return sets
end

--- Whether the value has a pid or a ref. Any other value has the same digest in every version.
---@param value any
---@return boolean
function M.may_differ(value)
  local hosts = {}
  add_hosts(value, hosts)
  return next(hosts) ~= nil
end

--- Whether an earlier version may have saved this digest for the value.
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

  -- First try the hosts that this node knows, because during a rolling update the older node usually knew the
  -- same hosts.
  if digest_of(true) == digest then return true end

  local limit = math.min(MAX_SETS, search_bytes / bytes)
  for _, known_hosts in ipairs(smallest_sets(util.sorted_keys(hosts), limit)) do
    if digest_of(known_hosts) == digest then return true end
  end
  return false
end

return M
