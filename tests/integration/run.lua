--- run.lua - runs tests that inject faults into real nodes: dozor run tests/integration/run.lua CASE [PATTERN [ARG...]]
--- CASE is a file in cases/ that returns a list of { name, fn }. PATTERN selects the tests whose names contain it. Every test gets
--- its own world of nodes, which are OS processes (harness/world.lua). A test fails if it raises, if it exceeds its time limit, or
--- if a healthy node does not shut down gracefully. Prints one line for each test, and exits with 1 if any test failed.

local dozor = require "dozor"
local world = require "harness.world"
local wait = require "support.wait"

local LIMIT_MS = 120000

local case, pattern = ...
if not case then error("which case?", 0) end
local tests = require("cases." .. case)
local args = { select(3, ...) }

local function describe(reason)
  if type(reason) ~= "table" then return tostring(reason) end
  local text = tostring(reason.message or reason.code)
  return reason.traceback and (text .. "\n" .. reason.traceback) or text
end

local function body(test, w)
  test.fn(w, unpack(args))
  w:finish()
end

--- Runs a test and its cleanup in one monitored process, because the process that owns the test's handles must outlive its nodes.
local function run(test)
  local w
  local pid, ref = dozor.spawn(function()
    w = world.new(test.name)
    local ok, err = xpcall(body, function(e)
      if type(e) == "table" then return e end
      return debug.traceback(tostring(e), 2)
    end, test, w)
    if not ok then w:show_logs() end
    w:kill_all()
    if not ok then error(describe(err), 0) end
  end, {}, { monitor = true })
  local limit_ms = wait.limit_ms(test.limit_ms or LIMIT_MS)
  local down = dozor.receive(limit_ms, function(msg) return type(msg) == "table" and msg.ref == ref end)
  if not down then
    if w then
      w:show_logs()
      w:kill_all()
    end
    dozor.kill(pid)
    return ("took longer than %d ms"):format(limit_ms)
  end
  if down.reason ~= "normal" then return describe(down.reason) end
end

local ran, failed = 0, 0
for _, test in ipairs(tests) do
  if not pattern or pattern == "" or test.name:find(pattern, 1, true) then
    local began = dozor.now()
    local problem = run(test)
    ran = ran + 1
    if problem then
      failed = failed + 1
      print(("FAIL %s\n     %s"):format(test.name, (problem:gsub("\n", "\n     "))))
    else
      print(("ok   %s (%.1f s)"):format(test.name, (dozor.now() - began) / 1000))
    end
    io.stdout:flush()
  end
end
print(("%d passed, %d failed"):format(ran - failed, failed))
dozor.shutdown(failed == 0 and ran > 0 and 0 or 1)
