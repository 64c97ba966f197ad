--- rate_limiter.lua - token buckets: so many things a second for each key, with a burst.
---
--- Args: init { rate = 10, burst = rate, idle_ms = 60000 }     rate: tokens per second
---
---     call { op = "acquire", key = k, tokens = 1 }  -> { allowed = bool, remaining = n, retry_after_ms = n }; never waits
---     call { op = "wait", key = k, tokens = 1 }     -> true, as soon as the tokens are there; first come, first served per key;
---                                                      who has given up the call takes none
---     call { op = "peek", key = k }                 -> how many tokens there are
---     cast { op = "reset", key = k }                full again
---
--- The same as functions, with `limiter` from dozor.behaviors.get "rate_limiter":
---
---     limiter.acquire(pid, key, tokens)  limiter.wait(pid, key, tokens, timeout_ms)  limiter.peek(pid, key)  limiter.reset(pid, key)
---
--- `key` may be left out: one bucket for all. A bucket that was not used for idle_ms is forgotten (it would
--- be full anyway).

local dozor = require "dozor"

local M = { version = 1 }

local function bucket_of(state, key)
  if key == nil then key = "" end
  local bucket = state.buckets[key]
  if not bucket then
    bucket = { key = key, tokens = state.burst, at = dozor.now(), waiting = {} }
    state.buckets[key] = bucket
  end
  local now = dozor.now()
  bucket.tokens = math.min(state.burst, bucket.tokens + (now - bucket.at) * state.rate / 1000)
  bucket.at = now
  return bucket
end

local function wanted(state, msg)
  local tokens = msg.tokens or 1
  assert(type(tokens) == "number" and tokens > 0, "tokens must be a number above 0")
  assert(tokens <= state.burst, "more tokens than the bucket can ever hold")
  return tokens
end

local function delay_for(state, bucket, tokens)
  return math.max(0, math.ceil((tokens - bucket.tokens) * 1000 / state.rate))
end

--- Answers the bucket's waiting callers as far as its tokens go, then sets the timer for the next one.
local function serve(state, bucket)
  local first = bucket.waiting[1]
  while first and (not dozor.awaits(first.from) or bucket.tokens + 1e-9 >= first.tokens) do
    if dozor.awaits(first.from) then
      bucket.tokens = bucket.tokens - first.tokens
      dozor.reply(first.from, true)
    end
    table.remove(bucket.waiting, 1)
    first = bucket.waiting[1]
  end
  if first and not bucket.timer then
    bucket.timer = dozor.send_after(delay_for(state, bucket, first.tokens), dozor.self(), { serve = bucket.key })
  end
end

function M.init(options)
  options = options or {}
  local rate = options.rate or 10
  assert(type(rate) == "number" and rate > 0, "rate must be a number above 0")
  local state = { rate = rate, burst = options.burst or rate, idle_ms = options.idle_ms or 60000, buckets = {} }
  dozor.send_after(state.idle_ms, dozor.self(), "sweep")
  return state
end

function M.handle_call(msg, state, from)
  if type(msg) ~= "table" then return end
  if msg.op == "acquire" then
    local tokens, bucket = wanted(state, msg), bucket_of(state, msg.key)
    serve(state, bucket) -- drops callers that have given up
    local allowed = #bucket.waiting == 0 and bucket.tokens >= tokens
    if allowed then bucket.tokens = bucket.tokens - tokens end
    local retry = allowed and 0 or delay_for(state, bucket, tokens)
    return { allowed = allowed, remaining = math.floor(bucket.tokens), retry_after_ms = retry }
  elseif msg.op == "wait" then
    local bucket = bucket_of(state, msg.key)
    table.insert(bucket.waiting, { from = from, tokens = wanted(state, msg) })
    serve(state, bucket)
    return dozor.NOREPLY
  elseif msg.op == "peek" then
    return math.floor(bucket_of(state, msg.key).tokens)
  end
end

function M.handle_cast(msg, state)
  if type(msg) == "table" and msg.op == "reset" then
    local bucket = bucket_of(state, msg.key)
    bucket.tokens = state.burst
    serve(state, bucket)
  end
end

function M.handle_info(msg, state)
  if type(msg) == "table" and msg.serve ~= nil then
    local bucket = bucket_of(state, msg.serve)
    bucket.timer = nil
    serve(state, bucket)
  elseif msg == "sweep" then
    local limit = dozor.now() - state.idle_ms
    for key, bucket in pairs(state.buckets) do
      if bucket.at < limit and #bucket.waiting == 0 then state.buckets[key] = nil end
    end
    dozor.send_after(state.idle_ms, dozor.self(), "sweep")
  end
end

-- ----------------------------------------------------------------------------------------------------- clients --


---@param limiter dozor.Dest
---@param key? any
---@param tokens? number default 1
---@return { allowed: boolean, remaining: integer, retry_after_ms: integer }
function M.acquire(limiter, key, tokens)
  return dozor.call(limiter, { op = "acquire", key = key, tokens = tokens })
end

---Raises timeout when there are no tokens in time.
---@param limiter dozor.Dest
---@param key? any
---@param tokens? number default 1
---@param timeout_ms? dozor.Time default 5000
function M.wait(limiter, key, tokens, timeout_ms)
  return dozor.call(limiter, { op = "wait", key = key, tokens = tokens }, timeout_ms)
end

---@param limiter dozor.Dest
---@param key? any
---@return integer tokens
function M.peek(limiter, key)
  return dozor.call(limiter, { op = "peek", key = key })
end

---@param limiter dozor.Dest
---@param key? any
function M.reset(limiter, key)
  dozor.cast(limiter, { op = "reset", key = key })
end

return M
