--- runner.lua - `dozor test`: runs the tests one after another, each in its own process. The processes
--- that a test has started are killed after the test.

local core = require "dozor.core"
local cluster = require "dozor.cluster"
local coordinator = require "dozor.routing.coordinator"
local errors = require "dozor.runtime.errors"
local failing_steps = require "dozor.testing.failing_steps"
local expected_nodes = require "dozor.routing.expected_nodes"
local log = require "dozor.log"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local saved = require "dozor.testing.saved"
local runtime_settings = require "dozor.runtime.settings"
local spawn = require "dozor.runtime.spawn"
local store = require "dozor.store.client"
local stubs = require "dozor.testing.stubs"
local supervisor = require "dozor.supervisor"
local supervisor_hint = require("dozor.routing.shared_specs").hint
local undefined = require "dozor.runtime.release.undefined"
local util = require "dozor.runtime.util"

local CHECK_MS = 60000
local WEEK_MS = 7 * 24 * 3600 * 1000
local REAL_MS = 60000
local LOG_LINES = 12
-- The host's exit codes. If core/cli/test.c sees any other code, a test has stopped the host.
local PASSED, FAILED = 100, 101

local M = { saved = saved }

local tests = {}

--- os.clock is simulated, too, so a test's CPU time comes from C.
local ffi = require "ffi"
ffi.cdef 'long dozor_cpu_time(void) __asm__("clock");'
local function cpu_ms() return tonumber(ffi.C.dozor_cpu_time()) / 1000 end

-- ------------------------------------------------------------------------------------- shared supervisors --

local start_shared = supervisor.start_shared
local shared = {} -- { name, spec, args } of each supervisor that the running test has started
local started = {} -- the ids of the nodes that the running test has started

--- Begins to start a supervisor on another node, together with `nodes` if they are given. Returns a function
--- that waits for the start, and returns false or the error.
local function start_remotely(node, entry, nodes)
  local args = { entry.spec, entry.args or false, nodes }
  local pid =
    assert(spawn.hidden("@start_shared_for_test", args, { node = node }), "the node is not responding")
  return function() return process.call(pid, true, "infinity") end
end

local function can_be_sent(entry)
  if pcall(core.pack, entry) then return true end
  local text = "this spec contains functions or behaviour tables, so start_shared can use it only "
    .. "on the node that runs the test"
  log.warn(text, { supervisor = entry.name or entry.spec.name })
  return false
end

local function is_shared(name) return coordinator.runs() and coordinator.call("is_registered", name) end

--- Starts the test's supervisors on a node that the test has started. Later ones are started there too.
---@param node string
function M.start_shared_on(node)
  started[node] = true
  for _, entry in ipairs(shared) do
    local err = is_shared(entry.name) and can_be_sent(entry) and start_remotely(node, entry, false)()
    if err then error(err, 0) end
  end
end

--- Starts a supervisor on the nodes at the same time, as when a cluster starts. This node is the first.
local function start_together(entry, nodes)
  local results = {}
  for i = 2, #nodes do
    results[i] = start_remotely(nodes[i], entry, nodes)
  end

  expected_nodes.set_for_test(nodes)
  local ok, result = pcall(start_shared, entry.spec, entry.args)
  expected_nodes.set_for_test(false)

  for i = 2, #nodes do
    local err = results[i]()
    if ok and err then
      ok, result = false, err
    end
  end

  if not ok then error(result, 0) end
  return result
end

--- Replaces `supervisor.start_shared` in the Lua state of the tests.
local function start_everywhere(spec, args)
  local entry, nodes = { spec = spec, args = args }, { core.node() }
  for _, node in ipairs(cluster.nodes()) do
    if started[node.id] then nodes[#nodes + 1] = node.id end
  end

  if nodes[2] and can_be_sent(entry) then entry.name = start_together(entry, nodes) end
  entry.name = entry.name or start_shared(spec, args)

  for i = #shared, 1, -1 do
    if shared[i].name == entry.name then table.remove(shared, i) end
  end
  shared[#shared + 1] = entry
  return entry.name
end

local function stop_shared()
  local registrations = coordinator.runs() and coordinator.call("status").registrations or {}
  for _, name in ipairs(util.sorted_keys(registrations)) do
    coordinator.call("stop", name)
  end
  shared, started = {}, {}
end

-- -------------------------------------------------------------------------------------------------- files --

--- Returns the source line at a location such as "tests/meter_test.lua:12", or nil if it cannot be read.
local function source_line(at)
  local path, number = at:match "^(.-):(%d+)"
  local file = path and io.open(path)
  if not file then return nil end

  local text
  for _ = 1, tonumber(number) do
    text = file:read "*l"
  end
  file:close()
  return text and text:gsub("^%s+", ""):gsub("%f[%s]%s+$", "")
end

local loading_from
local running_from
local stubs_of = {} -- file -> the stubs that it created while loading
local expected_by = {} -- file -> the crashes that it declared as expected while loading
local shared_by = {} -- file -> the supervisors that it started while loading

--- Registers a test of the file that is being loaded.
---@param name string
---@param fn function
function M.collect(name, fn) tests[#tests + 1] = { file = loading_from, name = name, fn = fn } end

--- Returns the directory of the file that is being loaded or whose test is running, as a prefix for a path.
---@return string
function M.directory() return (loading_from or running_from):match "^.*/" or "" end

--- Records a stub that is created outside a test. Such a stub applies to every test of its file.
---@param name string?
---@param value table|function
function M.note_stub(name, value)
  if loading_from then table.insert(stubs_of[loading_from], { name = name, value = value }) end
end

--- True if the error, or one of its causes, reports a feature that the simulator does not support.
local function needs_real_time(err)
  local seen = {}
  while type(err) == "table" and not seen[err] do
    if err.code == "not_in_simulation" then return true end
    seen[err] = true
    err = err.cause or err.reason
  end
  return false
end

local function describe_load_error(err)
  return { text = debug.traceback(tostring(err)), needs_real_time = needs_real_time(err) }
end

--- Records a crash that is expected outside a test. It is then expected in every test of the file.
---@param text string
function M.note_expected_crash(text)
  if loading_from then table.insert(expected_by[loading_from], text) end
end

--- Returns the failure for the unexpected crashes since the last call, if there were any.
local function take_crashes()
  local count, report = core.take_crashes()
  if count == 0 then return nil end
  local heading = count == 1 and "an unexpected crash" or count .. " unexpected crashes"
  return { text = ("%s (see test.expect_crash):\n%s"):format(heading, report) }
end

local function load_tests(path)
  loading_from = path
  stubs_of[path] = {}
  expected_by[path] = {}

  take_crashes() -- discard crashes from the clean-up after the previous file
  local chunk, why = loadfile(path)
  local ok, problem = chunk ~= nil, { text = why } ---@type boolean, table?
  if chunk then
    ok, problem = xpcall(undefined.guard(chunk), describe_load_error)
  end
  local crash = take_crashes()
  if ok then problem = crash end
  if problem then tests[#tests + 1] = { file = path, name = "the file can be loaded", problem = problem } end

  loading_from = nil
  shared_by[path] = shared
  stop_shared()
  if store.is_open() then store.call "clear" end
  saved.reset()
  stubs.clear()
end

-- ------------------------------------------------------------------------------------------------ running --

--- Returns the message and location of an error that a test has raised.
local function describe(err)
  if type(err) == "table" and err.code == "test_failed" then
    return { at = err.at, text = err.message, is_symptom = true }
  end

  local is_error_table = type(err) == "table" and (err.code or err.message)
  local text = is_error_table and errors.text(err) or tostring(err)
  local trace = debug.traceback("", 2):gsub("^%s*stack traceback:\n", "")
  local at = text:match "^(%S-:%d+): " or trace:match "%f[%S](%S-:%d+): "
  if at and text:sub(1, #at + 2) == at .. ": " then text = text:sub(#at + 3) end

  local problem = { at = at, text = text, trace = trace, needs_real_time = needs_real_time(err) }
  problem.is_symptom = is_error_table and err.code == "timeout"
  return problem
end

--- Returns the set of processes and supervisors that exist before a test. The clean-up skips them.
local function list_existing() return util.set_of(util.append(process.processes(), supervisor.list())) end

local function clean_up(known)
  local has_other_nodes = next(started) ~= nil -- which may have used the store without this one
  for number = 2, 8 do
    core.sim_power(number - 1, false)
  end
  while core.simulated and #cluster.nodes() > 1 do
    process.sleep(10)
  end

  stop_shared()
  local supervisors = supervisor.list()
  for i = #supervisors, 1, -1 do
    if not known[supervisors[i]] then pcall(supervisor.stop, supervisors[i]) end
  end

  for _, pid in ipairs(process.processes()) do
    if not known[pid] and pid ~= process.self() then process.kill(pid) end
  end

  if store.is_open() or has_other_nodes then store.call "clear" end
  saved.reset()
  while process.receive(0) do
  end
end

local function is_known_receiver(key)
  local name, id = unpack(paths.split(key))
  if not is_shared(name) then return false end
  local unit = coordinator.call("describe_unit", { name = name, id = id })
  return unit.kind == "units"
    and (unit.is_listed or unit.has_template or store.call("look_up", key).desired_state)
end

local function describe_misdirected(row)
  local sender = row.sender ~= row.id and " from " .. row.sender or ""
  local text = "the test has left a message%s for the unknown receiver %s%s"
  return text:format(sender, row.key, supervisor_hint(paths.split(row.key)[1]))
end

--- Returns a failure if the test has left a durable message that nothing would ever handle.
local function find_misdirected_message()
  if not store.is_open() then return end
  for _, is_parked in ipairs { true, false } do
    local after = ""
    repeat
      local rows = store.call("list_messages", 0, is_parked, after, 2 ^ 53 - 1, "\255")
      for _, row in ipairs(rows) do
        if row.key ~= after and not is_known_receiver(row.key) then
          return { text = describe_misdirected(row) }
        end
        after = row.key
      end
    until #rows == 0
  end
end

-- The process of the running test, and the first check that has failed in any other process.
local tester, elsewhere

--- Records a failed check, so that the test fails even if the check ran in another process or in a handler
--- that the test started.
---@param err table
function M.note_failure(err)
  if core.current() ~= tester then elsewhere = elsewhere or describe(err) end
end

--- Runs one test. Returns nil if it passed, and otherwise the failure.
local function run(test)
  local me, problem = process.self(), nil
  local pid, ref = process.spawn(function()
    tester, elsewhere = core.current(), nil
    local ok, err = xpcall(function()
      for _, entry in ipairs(shared_by[test.file]) do
        start_everywhere(entry.spec, entry.args)
      end
      return test.fn()
    end, describe)
    if not ok then process.send(me, { problem = err }) end
  end, {}, { monitor = true })

  local began, cpu = core.now(), cpu_ms()
  while true do
    local had_crashed = core.crash_count() > 0
    local msg = process.receive(CHECK_MS)
    if type(msg) == "table" and msg.problem then problem = msg.problem end
    if type(msg) == "table" and msg.ref == ref then
      if msg.reason ~= "normal" and not problem then
        problem = { text = "the test process exited: " .. describe(msg.reason).text }
        problem.needs_real_time = needs_real_time(msg.reason) or core.simulated and msg.reason == "runaway"
      end
      return elsewhere or problem
    end

    if core.now() - began > WEEK_MS then
      problem = { text = "the test was still waiting after a week of simulated time" }
    end
    if cpu_ms() - cpu > REAL_MS then problem = { text = "the test was still running after a minute" } end
    if had_crashed and not (msg or problem) then -- the test has failed, and a crash loop is slow to simulate
      problem = { text = "the test was stopped while it was still waiting", is_symptom = true }
    end

    if problem and not msg then
      process.kill(pid)
      return elsewhere or problem
    end
  end
end

--- Returns a test's failure, or the crash, the failing step or the lost message that it has left. A failed
--- check or a timeout shows only the symptom, so it gets such a cause added.
local function with_cause(problem)
  if problem and not problem.is_symptom then return problem end

  if store.is_open() then failing_steps.check_test() end
  local cause = take_crashes() or find_misdirected_message() or saved.find_failure()
  if not (problem and cause) then return problem or cause end
  problem.text = ("%s\nalso, %s"):format(problem.text, cause.text)
  return problem
end

-- ---------------------------------------------------------------------------------------------- reporting --

--- Indents a string and escapes its control characters, because an error may quote production data.
local function indented(text)
  return "       " .. core.printable(text:match "^.*%S" or ""):gsub("\n", "\n       ")
end

local function print_failure(problem, logged)
  local source = problem.at and source_line(problem.at)
  if problem.at then print(indented(problem.at .. (source and ":  " .. source or ""))) end
  print(indented(problem.text))
  if problem.needs_real_time then print(indented "To use the real clock, run: dozor test --real-time") end
  if problem.trace and select(2, problem.trace:gsub("\n", "")) > 1 then print(indented(problem.trace)) end

  local lines = {}
  for line in (logged or ""):gmatch "[^\n]+" do
    lines[#lines + 1] = line
  end
  if #lines == 0 then return end

  print(indented "logged during the test:")
  for _, line in ipairs(util.last(lines, LOG_LINES)) do
    print(indented("  " .. line))
  end
end

--- Runs the tests and stops the host. The exit code is PASSED if at least one test ran and none failed.
---@param filter string only tests whose names contain this string are run
---@param ... string the test files
function M.run(filter, ...)
  runtime_settings.set("is_testing", true) -- see identity.lua and behaviors/dataset.lua in durable/
  supervisor.start_shared = start_everywhere
  for _, path in ipairs { ... } do
    load_tests(path)
  end

  local passed, failed, file = 0, 0, nil
  for _, test in ipairs(tests) do
    if test.problem or test.name:find(filter, 1, true) then
      if file ~= test.file then print(test.file) end
      file = test.file
      running_from = file

      core.sim_logged()
      for _, stub in ipairs(stubs_of[file]) do
        stubs.set(stub.name, stub.value)
      end
      take_crashes() -- discard crashes from the clean-up after the previous test
      for _, text in ipairs(expected_by[file]) do
        core.expect_crash(text)
      end

      local known = list_existing()
      local problem = test.problem or with_cause(run(test))
      print((problem and "  FAIL " or "  ok   ") .. test.name)
      if problem then print_failure(problem, core.sim_logged()) end

      clean_up(known)
      stubs.clear()
      if problem then
        failed = failed + 1
      else
        passed = passed + 1
      end
    end
  end

  if passed + failed == 0 then
    print(filter == "" and "no tests" or ("no test name contains '%s'"):format(filter))
  end
  print(("%d passed, %d failed"):format(passed, failed))

  local is_success = failed == 0 and passed > 0
  if core.coverage() and not require("dozor.testing.coverage").write { ... } then is_success = false end
  require "dozor".shutdown(is_success and PASSED or FAILED)
end

return M
