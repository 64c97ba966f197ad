--- Shared supervisors under `dozor test`. The tests run twice, to show that none depends on those before it.

local dozor = require "dozor"
local ffi = require "ffi"
local test = require "dozor.test"

ffi.cdef 'long shared_test_clock(void) __asm__("clock");'
local function cpu_ms() return tonumber(ffi.C.shared_test_clock()) / 1000 end

local S = dozor.supervisor
local DAY_MS = 24 * 3600 * 1000
local TILLS = { name = "tills", child_template = { behavior = "till" }, idle_timeout_ms = 60000 }

S.start_shared { name = "office", children = { { id = "safe", behavior = "till" } } }

local function till(id) return dozor.address("tills", id) end

--- Returns the id of a till that runs on the node.
local function till_on(node)
  for i = 1, 50 do
    dozor.call(till("t" .. i), 0)
    if dozor.node_of(dozor.whereis(till("t" .. i))) == node then return "t" .. i end
  end
  error("no till runs on " .. node)
end

for _, round in ipairs { " (1)", " (2)" } do
  test("a test begins without the supervisors, state and marks of earlier ones" .. round, function()
    test.raises("supervisor_not_found", dozor.call, till "a", 1)
    S.start_shared(TILLS)
    dozor.sleep(3000)
    test.equal(S.count_children("tills").active, 0)
    test.equal(dozor.call(till "a", 5, { id = "once" }), 5)
    S.ensure_child("tills", "always")
  end)

  test("a supervisor that the file starts is new in each test" .. round, function()
    test.equal(dozor.call(dozor.address("office", "safe"), 5), 5)
    S.stop_child("office", "safe")
  end)

  test("a day without work takes less than a second, and an alarm wakes its child" .. round, function()
    S.start_shared(TILLS)
    dozor.call(till "a", { alarm = DAY_MS / 2 })
    local began = cpu_ms()
    dozor.sleep(DAY_MS / 2 - 1000)
    test.equal(dozor.whereis(till "a"), nil)
    dozor.sleep(2001)
    assert(dozor.whereis(till "a"), "the alarm has not woken it")
    dozor.sleep(DAY_MS / 2)
    assert(cpu_ms() - began < 1000, ("it took %d ms"):format(cpu_ms() - began))
    test.equal(dozor.call(till "a", 0), 1000)
  end)

  test("a node starts what the test has started before, and no child restarts" .. round, function()
    S.start_shared(TILLS)
    local pid = S.ensure_child("tills", "a")
    local node = test.start_node()
    local id = till_on(node)
    test.equal(dozor.call(till(id), 7), 7)
    test.crash_node(node)
    test.equal(dozor.call(till(id), 1), 8)
    test.equal(dozor.call(pid, 0), 0)
  end)

  test("a node starts what the test starts later" .. round, function()
    local node = test.start_node()
    S.start_shared(TILLS)
    test.equal(dozor.call(till(till_on(node)), 7), 7)
    test.equal(dozor.node_of(S.restart_child("office", "safe", node)), node)
  end)

  test("a test does not wait for the leases of earlier nodes" .. round, function()
    local began = dozor.now()
    S.start_shared(TILLS)
    for i = 1, 10 do
      test.equal(dozor.call(till("t" .. i), 1), 1)
    end
    assert(dozor.now() - began < 100, ("it waited %d ms"):format(dozor.now() - began))
  end)
end
