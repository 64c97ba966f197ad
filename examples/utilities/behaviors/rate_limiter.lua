--- rate_limiter.lua - a token bucket for each key, which limits the rate of operations and allows bursts.
---
--- Args: init { rate = 10, burst = rate, idle_ms = 60000 }
--- `rate` is in tokens per second. The default `burst` is at least 1.
---
---     call { op = "acquire", key = k, tokens = 1 }  -> { allowed = bool, remaining = n, retry_after_ms = n }
---                                                      never waits
---     call { op = "wait", key = k, tokens = 1 }     -> true, once the tokens are available; first come,
---                                                      first served per key; no tokens used on timeout
---     call { op = "peek", key = k }                 -> the number of available tokens
---     cast { op = "reset", key = k }                refills the bucket
---
--- The same operations are available as functions, where `limiter` is dozor.behaviors.get "rate_limiter":
---
---     limiter.acquire(pid, key, tokens)  limiter.wait(pid, key, tokens, timeout_ms)
---     limiter.peek(pid, key)  limiter.reset(pid, key)
---
--- All requests without a `key` share one bucket. A full bucket is removed when it has been unused for
--- idle_ms. If the key or the number of tokens is invalid, the reply is { error = }. The client functions
--- raise an error instead.

local dozor = require "dozor"
local check = dozor.check

local M = { version = 1 }

local OP = true -- the key of the limiter's own messages, which decoded JSON never has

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

local function check_question(state, msg)
  if msg.key ~= nil then check.key("key", msg.key) end
  if msg.op ~= "acquire" and msg.op ~= "wait" then return end
  local tokens = msg.tokens or 1
  check.positive("tokens", tokens)
  if tokens > state.burst then
    check.fail("tokens", ("at most %s (the burst size)"):format(state.burst), tokens)
  end
end

local function delay_for(state, bucket, tokens)
  return math.max(0, math.ceil((tokens - bucket.tokens) * 1000 / state.rate))
end

--- Replies to waiting callers while the bucket has enough tokens, then sets the timer for the next caller.
local function serve(state, bucket)
  local first = bucket.waiting[1]
  while first and (not dozor.is_waiting(first.from) or bucket.tokens + 1e-9 >= first.tokens) do
    if dozor.is_waiting(first.from) then
      bucket.tokens = bucket.tokens - first.tokens
      dozor.reply(first.from, true)
    end
    table.remove(bucket.waiting, 1)
    first = bucket.waiting[1]
  end
  if bucket.timer then dozor.cancel_timer(bucket.timer) end
  bucket.timer = nil
  if not first then return end
  local delay_ms = delay_for(state, bucket, first.tokens)
  bucket.timer = dozor.send_after(delay_ms, dozor.self(), { [OP] = "serve", key = bucket.key })
end

function M.init(options)
  options = check.options("options", options, { "rate", "burst", "idle_ms" })
  local rate = options.rate or 10
  if options.idle_ms == "infinity" then options.idle_ms = math.huge end
  for name, value in pairs(options) do
    check.positive(name, value)
  end
  local state = {
    rate = rate,
    burst = options.burst or math.max(rate, 1),
    idle_ms = options.idle_ms or 60000,
    buckets = {},
  }
  dozor.send_interval(state.idle_ms, { [OP] = "sweep" })
  return state
end

function M.handle_call(msg, state, from)
  if type(msg) ~= "table" then return end
  local ok, err = pcall(check_question, state, msg)
  if not ok then return { error = err } end
  if msg.op == "acquire" then
    local tokens, bucket = msg.tokens or 1, bucket_of(state, msg.key)
    serve(state, bucket) -- drops callers that have given up
    local allowed = #bucket.waiting == 0 and bucket.tokens >= tokens
    if allowed then bucket.tokens = bucket.tokens - tokens end
    local retry = allowed and 0 or delay_for(state, bucket, tokens)
    return { allowed = allowed, remaining = math.floor(bucket.tokens), retry_after_ms = retry }
  elseif msg.op == "wait" then
    local bucket = bucket_of(state, msg.key)
    table.insert(bucket.waiting, { from = from, tokens = msg.tokens or 1 })
    serve(state, bucket)
    return dozor.NOREPLY
  elseif msg.op == "peek" then
    return math.floor(bucket_of(state, msg.key).tokens)
  end
end

function M.handle_cast(msg, state)
  if type(msg) == "table" and msg.op == "reset" then
    local ok, err = pcall(check_question, state, msg)
    if not ok then return dozor.reject(err) end
    local bucket = bucket_of(state, msg.key)
    bucket.tokens = state.burst
    serve(state, bucket)
  end
end

function M.handle_info(msg, state)
  if type(msg) ~= "table" then return end
  if msg[OP] == "serve" then
    serve(state, bucket_of(state, msg.key))
  elseif msg[OP] == "sweep" then
    local now = dozor.now()
    for key, bucket in pairs(state.buckets) do
      local unused_ms = now - bucket.at
      if
        unused_ms > state.idle_ms
        and unused_ms >= delay_for(state, bucket, state.burst)
        and #bucket.waiting == 0
      then
        state.buckets[key] = nil
      end
    end
  end
end

-- ------------------------------------------------------------------------------------------------ clients --

local function ask(limiter, question, timeout_ms)
  local answer = dozor.call(limiter, question, timeout_ms)
  local err = type(answer) == "table" and answer.error
  if err then check.fail(err.argument, err.expected, question[err.argument] or 1) end
  return answer
end

---@param limiter dozor.Dest
---@param key? any
---@param tokens? number default 1
---@return { allowed: boolean, remaining: integer, retry_after_ms: integer }
function M.acquire(limiter, key, tokens) return ask(limiter, { op = "acquire", key = key, tokens = tokens }) end

---Waits until the tokens are available. Raises `timeout` if the tokens do not become available in time.
---@param limiter dozor.Dest
---@param key? any
---@param tokens? number default 1
---@param timeout_ms? dozor.Time default 5000
function M.wait(limiter, key, tokens, timeout_ms)
  return ask(limiter, { op = "wait", key = key, tokens = tokens }, timeout_ms)
end

---@param limiter dozor.Dest
---@param key? any
---@return integer tokens
function M.peek(limiter, key) return ask(limiter, { op = "peek", key = key }) end

---@param limiter dozor.Dest
---@param key? any
function M.reset(limiter, key)
  if key ~= nil then check.key("key", key) end
  dozor.cast(limiter, { op = "reset", key = key })
end

return M
