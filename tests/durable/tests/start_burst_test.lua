--- start_burst_test.lua - the work of the coordinator when many more starts wait than it lets run at once.

local admission = require "dozor.coordinator.admission"
local dozor = require "dozor"
local peers = require "dozor.coordinator.peers"
local tasks = require "dozor.runtime.tasks"
local test = require "dozor.test"

local HOUR_MS = 3600000

dozor.behaviors.register("guest", {
  durable = true,
  init = function() return {} end,
  handle_call = function(message)
    if message == "stay busy" then dozor.sleep(HOUR_MS) end
    return true
  end,
})

local function numbers(first, last)
  local list = {}
  for i = first, last do table.insert(list, i) end
  return list
end

--- Runs `fn` while `wrapper` replaces a function of a module. The wrapper gets the original first.
local function with_wrapped(module, name, wrapper, fn)
  local original = module[name]
  module[name] = function(...) return wrapper(original, ...) end
  local ok, err = pcall(fn)
  module[name] = original
  if not ok then error(err, 0) end
end

--- Calls these guests at once, and counts the outcomes: "ok", or the code of an error.
local function call_guests(first, last)
  local outcomes = {}
  tasks.each(numbers(first, last), function(i)
    local ok, err = pcall(dozor.call, dozor.address("guests", "g" .. i), "hello", 60000)
    local outcome = ok and "ok" or err.code
    outcomes[outcome] = (outcomes[outcome] or 0) + 1
  end)
  return outcomes
end

local function fill(count)
  local template = { behavior = "guest" }
  dozor.supervisor.start_shared { name = "guests", child_template = template, max_children = count, idle_timeout_ms = HOUR_MS }
  test.equal(call_guests(1, count), { ok = count })
  dozor.sleep(2000)
end

test("a start waits at the gate only once, and in order", function()
  local STARTS, gate = 5000, admission.for_scans
  local waits, entered = 0, {}
  local function count_wait(wait, condition, timeout_ms)
    if not timeout_ms then waits = waits + 1 end
    return wait(condition, timeout_ms)
  end

  with_wrapped(tasks, "wait", count_wait, function()
    tasks.each(numbers(1, STARTS), function(i)
      gate:enter()
      table.insert(entered, i)
      dozor.sleep(1 + i % 7)
      gate:leave()
    end)
  end)
  assert(waits <= STARTS, waits .. " waits")
  test.equal(entered, numbers(1, STARTS))
end)

test("the first starts of a burst at max_children do not wait for the searches of all others", function()
  local CHILDREN, STARTS = 2000, 1000
  fill(CHILDREN)
  test.equal(call_guests(1, CHILDREN), { ok = CHILDREN }) -- the coordinator's times of use are now out of date

  local in_flight, most = 0, 0
  local function count_request(call, ...)
    in_flight = in_flight + 1
    most = math.max(most, in_flight)
    local reply = call(...)
    in_flight = in_flight - 1
    return reply
  end

  with_wrapped(peers, "call_activation", count_request, function()
    test.equal(call_guests(CHILDREN + 1, CHILDREN + STARTS), { ok = STARTS })
  end)
  assert(most > 0 and most <= 256, most .. " requests at once")
end)

test("a burst at max_children is refused without a search for each start if all children are busy", function()
  local CHILDREN, STARTS = 600, 2000
  fill(CHILDREN)
  for i = 1, CHILDREN do
    dozor.spawn(function() pcall(dozor.call, dozor.address("guests", "g" .. i), "stay busy", 2 * HOUR_MS) end)
  end
  dozor.sleep(2000)

  local checks = 0
  local function count_check(info, ...)
    checks = checks + 1
    return info(...)
  end

  with_wrapped(require "dozor.process", "info", count_check, function()
    test.equal(call_guests(CHILDREN + 1, CHILDREN + STARTS), { overloaded = STARTS })
  end)
  assert(checks >= CHILDREN and checks <= 10 * STARTS, checks .. " checks")
  dozor.sleep(HOUR_MS)
end)
