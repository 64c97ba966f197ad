-- The checker finds each kind of fault in a history that has it.
local history = require "history"
local test = require "dozor.test"

local function pay(id, began, balance)
  local failure = not balance and "timeout" or nil
  return {
    account = "x",
    via = "a",
    id = id,
    began = began,
    ended = began + 5,
    balance = balance,
    failure = failure,
  }
end

local function read(began, balance, pid)
  return {
    account = "x",
    via = "a",
    began = began,
    ended = began + 5,
    balance = balance,
    pid = pid or "p",
    node = "a",
  }
end

local function count(requests, is_healthy)
  local function verdict() return is_healthy ~= false end
  local faults = history.check(requests, verdict, verdict)
  return { #faults.failed, #faults.stale, #faults.sums, #faults.restarts }
end

test(
  "concurrent requests may be answered in either order, and a repeat gets the first reply",
  function()
    test.equal(
      count { pay("1", 0, 2), pay("2", 1, 1), read(2, 0), pay("2", 10, 1), read(20, 2) },
      { 0, 0, 0, 0 }
    )
  end
)

test("a failure and a restart count only on healthy nodes", function()
  local requests = { read(0, 0), pay("1", 10), pay("1", 20, 1), read(30, 1, "q") }
  test.equal(count(requests), { 1, 0, 0, 1 })
  test.equal(count(requests, false), { 0, 0, 0, 0 })
end)

test(
  "a read that misses an acknowledged payment is stale",
  function() test.equal(count { pay("1", 0, 1), read(10, 0), read(20, 1) }, { 0, 1, 0, 0 }) end
)

test("a payment that is lost or applied twice gives a wrong sum", function()
  test.equal(count { pay("1", 0, 1), pay("2", 10, 1), read(20, 1) }, { 0, 0, 1, 0 })
  test.equal(count({ pay("1", 0), pay("1", 10, 2), read(20, 2) }, false), { 0, 0, 1, 0 })
  test.equal(count { pay("1", 0, 1), pay("1", 10, 2), pay("2", 11, 1), read(20, 2) }, { 0, 0, 1, 0 })
end)
