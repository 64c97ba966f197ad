--- health_test.lua - how `dozor status` and the metrics report failing and overdue alarms, in simulated time.

local dozor = require "dozor"
local alarm_failures = require "dozor.durable.alarm_failures"
local core = require "dozor.core"
local metrics = require "dozor.telemetry.metrics"
local monitor = require "dozor.health.monitor"
local queries = require "dozor.inspect.queries"
local reports = require "dozor.health.report"
local store = require "dozor.store.client"
local test = require "dozor.test"

local S = dozor.supervisor

local on_alarm

dozor.behaviors.register("clock", {
  durable = { "rings" },
  init = function() return { rings = 0 } end,
  handle_call = function(message)
    for name, when in pairs(message.alarms or {}) do
      if type(when) == "table" and when.failures then when = alarm_failures.retry(when.at, when.failures, when.cause) end
      dozor.set_alarm(name, when)
    end
    if message.block_ms then dozor.sleep(message.block_ms) end
    return true
  end,
  handle_info = function(info) on_alarm(info.name) end,
})

local CLOCK = dozor.address("clocks", "a")

local function start_shared(handler, spec)
  on_alarm = handler or function() end
  S.start_shared(spec or { name = "clocks", child_template = { behavior = "clock" }, idle_timeout_ms = 1000 })
end

local function report_of(facts) return (reports.build({ { node = core.node(), value = facts } }, {})) end

--- Returns the problems about alarms that degrade the cluster. Other files' tests may have left others.
local function verdict()
  local lines = {}
  for _, problem in ipairs(report_of(queries.summary()).problems) do
    if problem.severity == "degraded" and problem.code:find "^alarms_" then lines[#lines + 1] = problem.subject .. " " .. problem.cause end
  end
  return lines
end

--- Returns a metric of the store as it is now. The monitor's facts may be seconds old, so a new monitor reads them.
local function metric(pattern)
  local function read() return tonumber(metrics.text "n":match("\n" .. pattern .. "} (%S+)")) end
  local value = test.eventually(read)
  dozor.kill(core.whereis_dest "$health")
  test.eventually(function() return not core.whereis_dest "$health" end)
  return value
end

local function overdue_seconds() return math.floor(metric 'dozor_alarm_overdue_seconds{node="n"') end
local function failing_alarms() return metric 'dozor_failing{node="n",kind="alarm"' end

test("a failing alarm is reported with its last cause, also when no process has run it", function()
  test.expect_crash "attempt"
  local attempts = 0
  start_shared(function()
    attempts = attempts + 1
    error("attempt " .. attempts, 0)
  end)
  dozor.call(CLOCK, { alarms = { ring = 0 } })
  dozor.sleep(110000) -- the seventh attempt is due after 63 to 95 s, and the eighth after 127 to 191 s
  local expected = { "clocks/a alarm ring has failed 7 times: attempt 7" }
  test.equal({ verdict(), failing_alarms() }, { expected, 1 })
  S.stop "clocks"
  test.equal(verdict(), expected)
  start_shared()
  dozor.sleep(90000)
  test.equal({ verdict(), failing_alarms() }, { {}, 0 })
end)

test("an alarm that has failed once is not reported during its second attempt", function()
  test.expect_crash "the first attempt"
  local attempts = 0
  start_shared(function()
    attempts = attempts + 1
    assert(attempts > 1, "the first attempt")
    dozor.sleep(20000)
  end)
  dozor.call(CLOCK, { alarms = { ring = 0 } })
  dozor.sleep(10000)
  test.equal({ attempts, verdict() }, { 2, {} })
end)

test("an attempt that was killed counts as soon as the child has restarted", function()
  local attempts = 0
  start_shared(function()
    attempts = attempts + 1
    dozor.kill(dozor.self())
    dozor.sleep(100)
  end, { name = "clocks", children = { { id = "a", behavior = "clock" } }, restart_intensity = { max_restarts = 10, within_ms = 1000 } })
  dozor.call(CLOCK, { alarms = { ring = 0 } })
  test.eventually(function() return attempts == 3 end) -- the first kill leaves no trace in the record
  dozor.sleep(500)
  local line = "clocks/a alarm ring has failed 2 times: the process or its node was killed during the handler"
  test.equal({ attempts, verdict() }, { 3, { line } })
  on_alarm = function() end
  test.eventually(function() return verdict()[1] == nil end)
end)

test("the failures of a record survive the saves of other turns, and take bounded space", function()
  start_shared()
  local alarms = {}
  for i = 1, 500 do alarms["a" .. i] = { at = 2 ^ 42, failures = 2, cause = ("x"):rep(10000) } end
  dozor.call(CLOCK, { alarms = alarms })
  dozor.sleep(10000)
  dozor.call(CLOCK, {}, { id = "a save after a sleep" })
  test.equal({ failing_alarms(), #store.call("read", "clocks/a").alarms < 40000 }, { 500, true })
  test.equal(verdict()[11], "alarms 490 more alarms are failing")
end)

test("the alarms of a supervisor that no node runs are overdue after 10 s", function()
  start_shared()
  for _, id in ipairs { "a", "b" } do dozor.call(dozor.address("clocks", id), { alarms = { ring = 5000 } }) end
  S.stop "clocks"
  dozor.sleep(14000)
  test.equal({ verdict(), overdue_seconds() }, { {}, 0 })
  dozor.sleep(6100)
  local line = "clocks/a an alarm is 15 s overdue: no node runs its supervisor; 2 children have overdue alarms"
  test.equal({ verdict(), overdue_seconds() }, { { line }, 15 })
  start_shared()
  dozor.sleep(2000)
  test.equal({ verdict(), overdue_seconds() }, { {}, 0 })
end)

test("the alarm of an always-on child that is blocked is overdue after a minute", function()
  start_shared(nil, { name = "clocks", children = { { id = "a", behavior = "clock" } } })
  dozor.call(CLOCK, { alarms = { ring = 1000 } })
  pcall(dozor.call, CLOCK, { block_ms = 100000 }, 100)
  dozor.sleep(31000)
  test.equal({ verdict(), overdue_seconds() }, { {}, 30 })
  dozor.sleep(40000)
  test.equal(verdict()[1]:match "^clocks/a an alarm is .* overdue$" ~= nil, true)
  dozor.sleep(40000)
  test.equal(verdict(), {})
end)

for kind, start in pairs { shared = S.start_shared, ordinary = S.start } do
  test(("the alarms of a stopped child (%s) are neither overdue nor failing"):format(kind), function()
    start { name = "clocks", children = { { id = "a", behavior = "clock", name = "clock" } } }
    dozor.call(kind == "shared" and CLOCK or "clock", { alarms = { ring = { at = dozor.wall_ms() + 5000, failures = 2 } } })
    test.equal(failing_alarms(), 1)
    S.stop_child("clocks", "a")
    dozor.sleep(100000)
    test.equal({ verdict(), overdue_seconds(), failing_alarms() }, { {}, 0, 0 })
    test.equal(store.call("read", "clocks/a").alarm_at < dozor.wall_ms(), true)
  end)
end

test("stopped children with failing alarms do not hide the failing alarm of another", function()
  test.expect_crash "broken"
  start_shared(function() error("broken", 0) end)
  local children = {}
  for i = 1, require("dozor.store.common.operations").FAILING_PAGE do children[i] = { id = "c" .. i, behavior = "clock" } end
  local plain = S.start { name = "a_plain", children = children }
  for _, child in ipairs(children) do dozor.call(dozor.address("a_plain", child.id), { alarms = { ring = 0 } }) end
  dozor.call(CLOCK, { alarms = { ring = 0 } })
  dozor.sleep(5000)
  for _, child in ipairs(children) do S.stop_child(plain, child.id) end
  test.equal(verdict(), { "alarms 1 alarm is failing" })
end)

test("a cluster whose children are asleep is down only if a lock keeps it from saving", function()
  start_shared()
  local found = queries.summary()
  found.lost = {} -- by the tests of other files
  local function verdict_of(value)
    local sum = report_of(value)
    return { sum.state, sum.running, sum.problems[sum.state == "down" and 2 or 1].subject }
  end
  found.store_blocker = { session = 7, client = "psql", lock = "a row is locked" }
  test.equal(verdict_of(found), { "degraded", 0, "store" })
  found.store_error = "a table is locked"
  test.equal(verdict_of(found), { "down", 0, "store" })
end)

test("a cluster whose children are asleep or stopped is degraded by a failing alarm, and not down", function()
  test.expect_crash "broken"
  start_shared(function() error("broken", 0) end)
  dozor.call(dozor.address("clocks", "b"), {})
  S.stop_child("clocks", "b")
  dozor.call(CLOCK, { alarms = { ring = 0 } })
  dozor.sleep(100000)
  local sum = report_of(queries.summary())
  test.equal({ sum.state, sum.running, sum.stopped }, { "degraded", 0, 1 })
end)

test("a root supervisor that has given up keeps its node unready until it is dismissed", function()
  local function code()
    for _, problem in ipairs(monitor.unready_problems()) do
      if problem.subject == "frail" then return problem.code end
    end
  end
  local children = { { id = "a", behavior = { init = function() return {} end }, name = "frail_child" } }
  S.start { name = "frail", children = children, restart_intensity = { max_restarts = 0, within_ms = 1000 } }
  dozor.kill(dozor.whereis "frail_child")
  dozor.sleep(25 * 3600 * 1000)
  test.equal(code(), "supervisor_failed")
  queries.dismiss_root "frail"
  test.equal(code(), nil)
end)

test("a script that starts a shared supervisor after its first minute is starting, and not down", function()
  dozor.sleep(61000)
  start_shared()
  test.equal(monitor.unready_problems()[1].code, "node_starting")
end)

test("a failed search for lost child workflows is reported until one succeeds", function()
  local workflow_records = require "dozor.inspect.workflow_records"
  local supervisors = workflow_records.supervisors
  start_shared()
  function workflow_records.supervisors() error("broken", 0) end
  local failure = queries.summary().read_failure
  workflow_records.supervisors = supervisors
  test.equal({ failure, queries.summary().read_failure }, { "cannot check child workflows: broken" })
end)

test("many supervisors with rejected workflows do not hide a failed step", function()
  local function fail() error { code = "down", final = true } end
  local function run(flow) return flow.id == "31" and flow.step("work", fail) or flow.fail "sold_out" end
  dozor.behaviors.register("order", dozor.workflow { run = run })
  for i = 1, 31 do
    local order = dozor.ref(S.start_shared { name = "shop" .. i, child_template = { behavior = "order" } }, tostring(i))
    order:start()
    test.equal(pcall(order.result, order), false)
  end
  local groups = queries.summary().flagged.groups
  test.equal({ #groups, groups[#groups].flag }, { 31, "step" })
end)

test("a monitor whose first gather never finishes is a problem", function()
  local nodes = require "dozor.control.nodes"
  local query = nodes.query
  function nodes.query()
    nodes.query = query
    dozor.sleep "infinity"
  end
  local pid = require("dozor.runtime.spawn").hidden(function() monitor.run(true) end, nil, { name = "$health" })
  dozor.sleep(30000)
  local _, facts = monitor.report()
  dozor.kill(pid)
  test.equal(facts.local_failure, "cannot check the store and the other nodes: its facts are 30 s old")
end)
