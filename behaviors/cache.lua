--- cache.lua - a key-value cache with expiry. When the cache is full, the least recently used entry is
--- evicted.
---
--- Args: init { max_entries = 10000, ttl_ms = "infinity", sweep_ms = 1000 }
---
---     call { op = "get", key = k }                            -> the value, or nil
---     call { op = "put", key = k, value = v, ttl_ms = n }     -> true        (also as a cast)
---     call { op = "delete", key = k }                         -> true if it existed (also as a cast)
---     call { op = "clear" }                                   -> the number removed (also as a cast)
---     call "stats"                                            -> { entries, hits, misses, evicted, expired }
---
--- The same operations are available as functions, where `cache` is dozor.behaviors.get "cache":
---
---     cache.get(pid, key)  cache.put(pid, key, value, ttl_ms)  cache.delete(pid, key)
---     cache.clear(pid)  cache.stats(pid)
---
--- Keys can be strings, numbers, booleans or pids. An expired entry is never returned, even if the periodic
--- sweep has not removed it yet.
---
--- An invalid call raises `bad_argument`, and an invalid cast is logged and dropped.

local dozor = require "dozor"
local check = dozor.check

local M = { version = 1 }

local SWEEP = { [true] = "sweep" } -- clients cannot forge it, because JSON has no boolean keys

-- The keys form a circular list in the order of their last use: older[HEAD] is the most recently used key,
-- and newer[HEAD] the least. An entry has no table of its own, which the collector would have to mark.
-- `false` is a valid key, so these tables are compared with nil.
local HEAD = {}

local function reset(state)
  state.values = {}
  state.expiries = {} -- only of the keys that expire
  state.older = { [HEAD] = HEAD }
  state.newer = { [HEAD] = HEAD }
  state.entries = 0
end

local function unlink(state, key)
  local older, newer = state.older[key], state.newer[key]
  state.newer[older] = newer
  state.older[newer] = older
end

local function link_first(state, key)
  local first = state.older[HEAD]
  state.older[key], state.newer[key] = first, HEAD
  state.older[HEAD], state.newer[first] = key, key
end

local function remove(state, key)
  unlink(state, key)
  state.values[key], state.expiries[key], state.older[key], state.newer[key] = nil, nil, nil, nil
  state.entries = state.entries - 1
end

local function expire(state, key)
  remove(state, key)
  state.expired = state.expired + 1
end

local function contains(state, key)
  if state.older[key] == nil then return false end
  local expiry = state.expiries[key]
  if expiry == nil or expiry > dozor.now() then return true end

  expire(state, key)
  return false
end

local function lifetime(ms)
  if ms == nil or ms == "infinity" then return math.huge end
  local number = tonumber(ms)
  if not number or number ~= number then check.fail("ttl_ms", 'a number or "infinity"', ms) end
  return number
end

local ops = {}

function ops.get(state, msg)
  local key = msg.key
  if not contains(state, key) then
    state.misses = state.misses + 1
    return nil
  end

  state.hits = state.hits + 1
  unlink(state, key)
  link_first(state, key)
  return state.values[key]
end

function ops.put(state, msg)
  local key = msg.key
  check.key("key", key)
  local ttl = msg.ttl_ms ~= nil and lifetime(msg.ttl_ms) or state.ttl

  if state.older[key] == nil then
    state.entries = state.entries + 1
  else
    unlink(state, key)
  end
  link_first(state, key)
  state.values[key] = msg.value
  state.expiries[key] = ttl < math.huge and dozor.now() + ttl or nil

  if state.entries > state.max_entries then
    remove(state, state.newer[HEAD])
    state.evicted = state.evicted + 1
  end
  return true
end

function ops.delete(state, msg)
  local was_there = contains(state, msg.key)
  if was_there then remove(state, msg.key) end
  return was_there
end

function ops.clear(state)
  local count = state.entries
  reset(state)
  return count
end

local function apply(state, msg)
  local op = type(msg) == "table" and ops[msg.op]
  if not op then return end

  local ok, result = pcall(op, state, msg)
  if not ok then return dozor.reject(result) end
  return result
end

local function check_options(options)
  options = check.options("options", options, { "max_entries", "ttl_ms", "sweep_ms" })
  if options.max_entries ~= nil then check.positive("max_entries", options.max_entries) end
  lifetime(options.ttl_ms)
end

M.init = dozor.behaviors.checked(check_options, function(options)
  options = options or {}
  local state = {
    max_entries = options.max_entries or 10000,
    ttl = lifetime(options.ttl_ms),
    sweep_ms = options.sweep_ms or 1000,
    hits = 0,
    misses = 0,
    evicted = 0,
    expired = 0,
  }
  reset(state)

  dozor.send_after(state.sweep_ms, dozor.self(), SWEEP)
  return state
end)

function M.handle_call(msg, state)
  if msg == "stats" then
    return {
      entries = state.entries,
      hits = state.hits,
      misses = state.misses,
      evicted = state.evicted,
      expired = state.expired,
    }
  end
  return apply(state, msg)
end

function M.handle_cast(msg, state) apply(state, msg) end

function M.handle_info(msg, state)
  if type(msg) ~= "table" or msg[true] ~= "sweep" then return end

  local now = dozor.now()
  for key, expiry in pairs(state.expiries) do
    if expiry <= now then expire(state, key) end
  end

  dozor.send_after(state.sweep_ms, dozor.self(), SWEEP)
end

-- ------------------------------------------------------------------------------------------------ clients --

---@param cache dozor.Dest
---@param key any
---@return any value nil if the key is absent or has expired
function M.get(cache, key) return dozor.call(cache, { op = "get", key = key }) end

---@param cache dozor.Dest
---@param key any
---@param value any
---@param ttl_ms? dozor.Time default: the cache's `ttl_ms`
function M.put(cache, key, value, ttl_ms)
  check.key("key", key)
  return dozor.call(cache, { op = "put", key = key, value = value, ttl_ms = ttl_ms })
end

---@param cache dozor.Dest
---@param key any
---@return boolean was_there
function M.delete(cache, key) return dozor.call(cache, { op = "delete", key = key }) end

---@param cache dozor.Dest
---@return integer count the number of entries removed
function M.clear(cache) return dozor.call(cache, { op = "clear" }) end

---@param cache dozor.Dest
---@return { entries: integer, hits: integer, misses: integer, evicted: integer, expired: integer }
function M.stats(cache) return dozor.call(cache, "stats") end

return M
