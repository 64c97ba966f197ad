--- rate_limiter_test.lua - run: dozor test examples/utilities

local dozor = require "dozor"
local test = require "dozor.test"
local limiter = dozor.behaviors.get "rate_limiter"

test("each key has its own burst", function()
  local pid = dozor.spawn("rate_limiter", { { rate = 0.1, burst = 2 } })
  test.equal(limiter.acquire(pid, "k", 2).allowed, true)
  test.equal(limiter.acquire(pid, "k", 2), { allowed = false, remaining = 0, retry_after_ms = 20000 })
  test.equal(limiter.acquire(pid, "other").allowed, true)
end)

test("callers wait once the burst is used up", function()
  local before = dozor.now()
  local pid = dozor.spawn("rate_limiter", { { rate = 100, burst = 2 } })
  for _ = 1, 4 do
    test.equal(limiter.wait(pid, "k", 2), true)
  end
  assert(dozor.now() - before >= 55, "six tokens take 60 ms")
end)

test("a bucket that is not full survives the sweeps and invalid requests", function()
  local pid = dozor.spawn("rate_limiter", { { rate = 0.001, idle_ms = 1 } })
  test.equal(limiter.acquire(pid).allowed, true)
  local handled = dozor.info(pid).handled
  test.eventually(function() return dozor.info(pid).handled > handled + 5 end) -- each sweep is a message
  test.equal(test.raises("(the burst size)", limiter.acquire, pid, "k", 2).code, "bad_argument")
  test.raises("bad_argument", limiter.wait, pid, "k", 0)
  test.raises("bad_argument", limiter.peek, pid, {})
  test.equal(limiter.acquire(pid).allowed, false)
end)

test("a misspelt option fails the start", function()
  local err = test.raises("did you mean 'rate'", dozor.spawn, "rate_limiter", { { rat = 1 } })
  test.equal(err.code, "init_failed")
end)

test("an abandoned wait for many tokens does not delay a wait for few", function()
  local pid = dozor.spawn("rate_limiter", { { rate = 10, burst = 1000 } })
  limiter.acquire(pid, "k", 1000)
  test.raises("timeout", limiter.wait, pid, "k", 1000, 1)
  test.equal(limiter.wait(pid, "k"), true)
end)

test("a caller that has timed out takes no tokens", function()
  local pid = dozor.spawn("rate_limiter", { { rate = 2, burst = 1 } })
  test.equal(limiter.acquire(pid).allowed, true)
  for _ = 1, 10 do
    test.raises("timeout", limiter.wait, pid, nil, 1, 1)
  end
  local before = dozor.now()
  test.equal(limiter.wait(pid), true)
  assert(dozor.now() - before <= 500, "one token takes 500 ms")
end)
