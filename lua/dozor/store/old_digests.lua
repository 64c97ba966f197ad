--- old_digests.lua - recognises the digests that 1.2.0 and earlier have saved of values with pids or refs.
---
--- Those versions hashed a pid or a ref as a plain string if they did not know its host. The store does not
--- say which hosts they knew, so the possibilities are tried. Call this module only after the usual digest
--- has not matched.

local core = require "dozor.core"
local util = require "dozor.runtime.util"

local M = {}

local MAX_SETS = 512 -- every set of 9 hosts, or every pair among 31

-- The cost of one search has a limit. A state of up to 128 KiB gets all the sets, and one of 1 MiB gets 64.
-- A client chooses a message that conflicts with a request id, and can repeat it, so the search for a message
-- has a lower limit.
local STATE_SEARCH_BYTES, MESSAGE_SEARCH_BYTES = 64 * 1024 * 1024, 2 * 1024 * 1024
local BYTES_PER_VALUE = 4

--- Adds the hosts of a value's pids and refs to the set `hosts`. Returns the value's approximate packed size,
--- in bytes.
---@param value any which the encoder has accepted, so it has no cycle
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

--- Returns the first `limit` subsets of the hosts, ordered by size. Each is the concatenation of its hosts.
---@param hosts string[]
---@param limit number
---@return string[]
local function smallest_sets(hosts, limit)
  local sets, last_indexes = { "" }, { 0 }

  -- Each set is extended with every host after its last one. The loop also visits the sets that it appends.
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
---@param digest_of? fun(known_hosts: dozor.core.KnownHosts): integer for a state or a workflow's step;
--- the default is the `core.digest` of a message
---@return boolean
function M.matches(digest, value, digest_of)
  local hosts = {}
  local bytes = add_hosts(value, hosts)
  if not digest or not next(hosts) then return false end
  local search_bytes = digest_of and STATE_SEARCH_BYTES or MESSAGE_SEARCH_BYTES
  digest_of = digest_of or function(known_hosts) return core.digest(value, false, known_hosts) end

  -- During a rolling update, the older node usually knew the same hosts as this one.
  if digest_of(true) == digest then return true end

  local limit = math.min(MAX_SETS, search_bytes / bytes)
  for _, known_hosts in ipairs(smallest_sets(util.sorted_keys(hosts), limit)) do
    if digest_of(known_hosts) == digest then return true end
  end
  return false
end

return M
