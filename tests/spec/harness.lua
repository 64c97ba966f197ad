--- harness.lua - what both runners of specs share: run.lua uses real threads, and simulated.lua the simulated clock.
--- A spec file defines tests with these globals, and checks results with the functions of expect.lua, which are globals too:
---   describe(name, fn)                      groups the tests that fn defines
---   it(name, fn, limit_ms)                  a test
---   describe_in_real_time, it_in_real_time  the same, for tests that need sockets, programs, the real clock or a real
---                                           store; simulated.lua leaves them out
--- Each test runs in its own process. A test fails if its process exits abnormally, if it exceeds its time limit, or if it
--- leaks processes, supervisors or names.

local dozor = require "dozor"
local expect = require "expect"
local wait = require "support.wait"

local LIMIT_MS = 60000 -- longer than a wait, whose error says more
-- How long a test's processes may take to exit. On real threads, that depends on the machine's load.
local SETTLE_MS = require("dozor.core").simulated and 3000 or nil

local M = {}

--- Returns the globals of a spec file. They pass each test to `add`, as { name, fn, limit_ms, needs_real_time }.
function M.globals(add)
  local groups = {}

  local function describe(name, fn, needs_real_time)
    groups[#groups + 1] = { name = name, needs_real_time = needs_real_time }
    fn()
    groups[#groups] = nil
  end

  local function it(name, fn, limit_ms, needs_real_time)
    local path = {}
    for i, group in ipairs(groups) do
      path[i] = group.name
      needs_real_time = needs_real_time or group.needs_real_time
    end
    path[#path + 1] = name
    limit_ms = wait.limit_ms(limit_ms or LIMIT_MS)
    add { name = table.concat(path, ": "), fn = fn, limit_ms = limit_ms, needs_real_time = needs_real_time }
  end

  local globals = { describe = describe, it = it }
  function globals.describe_in_real_time(name, fn) describe(name, fn, true) end
  function globals.it_in_real_time(name, fn, limit_ms) it(name, fn, limit_ms, true) end
  for name, value in pairs(expect) do globals[name] = value end
  return globals
end

--- Counts the resources that a test must not leak.
local function footprint()
  return {
    processes = #dozor.processes(),
    supervisors = #dozor.supervisor.list(),
    names = #dozor.registered(),
  }
end

--- Describes the counts that have changed. Returns nil if there are none.
local function find_leak(before)
  local now, changes = footprint(), {}
  for key, count in pairs(before) do
    if now[key] ~= count then changes[#changes + 1] = ("%s: %d before, %d after"):format(key, count, now[key]) end
  end
  table.sort(changes)
  return changes[1] and table.concat(changes, "; ")
end

local function describe_reason(reason)
  if type(reason) ~= "table" then return tostring(reason) end
  local text = tostring(reason.message or reason.code)
  return reason.traceback and (text .. "\n" .. reason.traceback) or text
end

--- Runs one test. Returns nil if it has passed, and otherwise the reason for its failure.
function M.run(test)
  local before = footprint()
  local pid, ref = dozor.spawn(test.fn, {}, { monitor = true })
  local down = dozor.receive(test.limit_ms, function(msg) return type(msg) == "table" and msg.ref == ref end)
  if not down then
    dozor.kill(pid)
    dozor.receive(1000, function(msg) return type(msg) == "table" and msg.ref == ref end)
    return ("took longer than %d ms"):format(test.limit_ms)
  end
  if down.reason ~= "normal" then return describe_reason(down.reason) end

  local leak
  wait.poll(function()
    leak = find_leak(before)
    return not leak
  end, { limit_ms = SETTLE_MS })
  return leak and ("left behind: " .. leak)
end

return M
