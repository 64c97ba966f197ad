--- trace_test.lua - how a trace context travels, and the timings of work. spec/export_spec.lua tests the export.

local core = require "dozor.core"
local dozor = require "dozor"
local metrics = require "dozor.telemetry.metrics"
local pool = require "dozor.pool"
local test = require "dozor.test"
local timings = require "dozor.inspect.timings"
local W = require "workflows"

local S = dozor.supervisor
local ID, OTHER_ID = "4bf92f3577b34da6a3ce929d0e0e4736", "0af7651916cd43dd8448eb211c80319c"

local function parent_of(id) return "00-" .. id .. "-00f067aa0ba902b7-01" end

local function enter(id) core.set_trace(id and parent_of(id)) end

local function start_shared(name)
  S.start_shared { name = name or "traced", child_template = { behavior = "traced" }, idle_timeout_ms = 5000 }
end

local function seen(id, name)
  return test.eventually(function() return dozor.ref("traced", id):get()[name] end)
end

dozor.behaviors.register("trace_reporter", {
  init = function() return { at_init = core.trace_id() } end,
  handle_call = function(message, state)
    if message == "init" then return state.at_init end
    dozor.sleep(1)
    return core.trace_id() or false
  end,
  handle_cast = function(to) dozor.send(to, { core.trace_id() or false }) end,
  handle_info = function(to) dozor.send(to, { core.trace_id() or false }) end,
})

dozor.behaviors.register("trace_web", {
  init = function() return {} end,
  handle_call = function() return { trace = core.trace() } end,
})

test("a request continues a valid traceparent, and otherwise begins a trace", function()
  local function trace_of(headers) return test.request("trace_web", "GET /", { headers = headers }).json.trace end
  local trace = trace_of { traceparent = parent_of(ID), tracestate = "vendor=1" }
  test.equal({ trace:sub(4, 35), trace:sub(53) }, { ID, "-00" }) -- a stranger's flag and state do not count
  assert(not trace:find "00f067aa0ba902b7")
  for _, malformed in ipairs { "", parent_of(ID:upper()), parent_of(ID) .. "-x", parent_of(("0"):rep(32)) } do
    local fresh = trace_of { traceparent = malformed }
    assert(fresh:find "^00%-%x+%-%x+%-00$" and not fresh:find(ID), fresh)
  end
  assert(trace_of {} ~= trace_of {})
end)

test("calls, casts, sends and spawns carry the trace, and the next message does not inherit it", function()
  enter(ID)
  local pid = dozor.spawn "trace_reporter"
  test.equal(dozor.call(pid, "init"), ID)
  for _, id in ipairs { ID, false, OTHER_ID } do
    enter(id)
    test.equal(dozor.call(pid, "now"), id)
    test.equal(dozor.call_all({ pid }, "now")[pid], id)
    dozor.cast(pid, dozor.self())
    test.equal(dozor.receive(), { id })
    dozor.send(pid, dozor.self())
    test.equal(dozor.receive(), { id })
  end
  dozor.send_after(1, pid, dozor.self())
  test.equal(dozor.receive(), { false })
end)

test("a call that has waited in a pool keeps its own trace", function()
  local members, me = dozor.spawn("pool", { { behavior = "trace_reporter", size = 1 } }), dozor.self()
  for _, id in ipairs { ID, false, OTHER_ID } do
    enter(id)
    dozor.spawn(function() dozor.send(me, { id, dozor.call(members, "now") }) end)
  end
  test.equal(pool.stats(members).free, 0)
  for _, id in ipairs { ID, false, OTHER_ID } do
    test.equal(dozor.receive(), { id, id })
  end
end)

test("the trace reaches a sleeping entity on another node, by call, cast and durable message", function()
  local node = test.start_node()
  start_shared()
  local remote
  test.eventually(function()
    remote = dozor.unique_id()
    dozor.ref("traced", remote):get()
    return dozor.node_of(assert(dozor.whereis(dozor.address("traced", remote)))) == node
  end)
  enter(ID)
  dozor.ref("traced", remote):note "call"
  dozor.ref("traced", remote):pass "next"
  for i, id in ipairs { ID, OTHER_ID } do -- the router holds both, because the child has no route yet
    enter(id)
    dozor.cast(dozor.address("traced", "new"), { note = "cast" .. i })
  end
  enter(nil)
  test.equal({ seen(remote, "call"), seen("next", "passed") }, { ID, ID })
  test.equal({ seen("new", "cast1"), seen("new", "cast2") }, { ID, OTHER_ID })
  local rows = dozor.history("traced", remote)
  test.equal({ rows[1].trace_id, rows[2].trace_id }, { ID, ID })
end)

test("each durable message keeps its trace through a retry; an alarm begins a new one", function()
  test.expect_crash "a planned crash"
  start_shared()
  enter(ID)
  dozor.queue("traced", "a"):fail_once "retried"
  dozor.ref("traced", "b"):note_later "alarm"
  enter(OTHER_ID)
  dozor.queue("traced", "a"):note "other"
  enter(nil)
  dozor.queue("traced", "a"):note "fresh"
  test.equal({ seen("a", "retried"), seen("a", "other") }, { ID, OTHER_ID })
  for _, id in ipairs { seen("a", "fresh"), seen("b", "alarm") } do
    assert(#id == 32 and id ~= ID and id ~= OTHER_ID)
  end
  assert(core.sim_logged():find("a durable message has failed[^\n]*trace_id=" .. ID))
end)

test("log lines and crash reports have the trace id", function()
  test.expect_crash "a planned crash"
  start_shared()
  enter(ID)
  local entity = dozor.ref("traced", "a")
  test.raises("call_failed", entity.crash, entity)
  local logged = core.sim_logged()
  assert(logged:find("about to crash[^\n]*trace_id=" .. ID), logged)
  assert(logged:find("process crashed[^\n]* message=%W*crash%W* [^\n]*trace_id=" .. ID), logged)
end)

test("an outgoing request carries the context, unless it is public_only or has its own", function()
  test.http(function(request) return { request.headers.traceparent or false, request.headers.tracestate or false } end)
  test.equal(dozor.http.request("http://api.test/").json, { false, false })
  core.set_trace(parent_of(ID) .. " a=1,b=2")
  local first, second = dozor.http.request("http://api.test/").json, dozor.http.request("http://api.test/").json
  test.equal({ first[1]:sub(1, 36), first[1]:sub(53), first[2] }, { "00-" .. ID .. "-", "-01", "a=1,b=2" })
  assert(first[1] ~= second[1])
  test.equal(dozor.http.request({ url = "http://api.test/", public_only = true }).json, { false, false })
  test.equal(dozor.http.request({ url = "http://api.test/", headers = { traceparent = "mine" } }).json, { "mine", false })
end)

test("a workflow's steps and children stay in the trace of its start, through a signal and a crash", function()
  local function trace_id() return core.trace_id() end
  W.start_shared("parts", dozor.workflow { run = function(flow) return flow.step("inner", trace_id) end })
  W.define(function(flow)
    local before = flow.step("before", trace_id)
    flow.wait "go"
    flow.sleep("pause", 60000)
    return { before, flow.step("after", trace_id), flow.child("part", "parts") }
  end)
  enter(ID)
  W.ref():start()
  enter(OTHER_ID)
  W.signal "go"
  enter(nil)
  dozor.kill(assert(dozor.whereis(W.address())))
  test.equal(W.ref():result(), { ID, ID, ID })
  test.equal({ W.rows("start")[1].trace_id, W.rows("signal")[1].trace_id, W.rows("end")[1].trace_id }, { ID, OTHER_ID, ID })
end)

test("a workflow without a trace begins one, and so does each continue_as_new", function()
  W.start(function(flow, state)
    local id = flow.step("look", function() return core.trace_id() end)
    if not state.first then return flow.continue_as_new { first = id } end
    return { state.first, id }
  end)
  local ids = W.ref():result()
  assert(#ids[1] == 32 and #ids[2] == 32 and ids[1] ~= ids[2])
end)

-- ------------------------------------------------------------------------------------------------ timings --

local function recent(supervisor)
  local by_name = {}
  for _, timing in ipairs(timings.merge(timings.of_node(supervisor))) do
    by_name[timing.name] = timing
  end
  return by_name
end

local function sample(name, labels)
  local line = ('\n%s{node="%s",%s} '):format(name, dozor.node(), labels)
  local text = metrics.text(dozor.node())
  local _, stop = text:find(line, 1, true)
  return stop and tonumber(text:match("%S+", stop))
end

test("operations are timed by supervisor and name, with their waits, crashes and slowest children", function()
  test.expect_crash "a planned crash"
  start_shared "timed"
  for i = 1, 20 do
    dozor.ref("timed", "fast" .. i):sleep(3)
  end
  dozor.cast(dozor.address("timed", "slow"), { sleep = 400 })
  enter(ID)
  dozor.ref("timed", "slow"):sleep(800)
  local address = dozor.address("timed", "fast1")
  for _, message in ipairs { "refuse", "crash", "made_up_by_a_client", { [("x"):rep(500)] = 1 } } do
    assert(not pcall(dozor.call, address, message))
  end
  local found = recent "timed"
  test.equal({ found.sleep.count, found.refuse.failures, found.crash.failures, found.other.count }, { 22, 0, 1, 2 })
  local slowest = found.sleep.slowest[1]
  test.equal({ slowest.child, slowest.duration_ms, slowest.trace_id }, { "timed/slow", found.sleep.p99_ms, ID })
  assert(found.sleep.p50_ms > 2.5 and found.sleep.p50_ms <= 5 and found.sleep.p99_ms >= 800)
  assert(found.sleep.wait_p99_ms > 250 and found.sleep.wait_p99_ms <= 500)
  test.equal(sample("dozor_operation_duration_seconds_bucket", 'supervisor="timed",operation="sleep",le="0.5"'), 21)
  test.equal(sample("dozor_operation_wait_duration_seconds_bucket", 'supervisor="timed",operation="sleep",le="0.25"'), 21)
  test.equal(sample("dozor_operation_crashes_total", 'supervisor="timed",operation="crash"'), 1)
  dozor.sleep(120000)
  dozor.ref("timed", "fast1"):sleep(3)
  found = recent "timed"
  test.equal({ found.sleep.count, #found.sleep.slowest, found.crash }, { 1, 1 })
  test.equal(sample("dozor_operation_duration_seconds_count", 'supervisor="timed",operation="sleep"'), 23)
end)

test("an operation counts for its own supervisor, among others with similar names", function()
  local names = { "shop", "shops", "sho", "shop@home" }
  for _, name in ipairs(names) do start_shared(name) end
  for round = 1, #names do
    for i = round, #names do
      for id = 1, 16 do dozor.ref(names[i], tostring(id)):get() end -- every worker runs some of them
    end
  end
  for i, name in ipairs(names) do test.equal(recent(name).get.count, 16 * i) end
end)

test("waits that a supervisor's own handlers do not explain point to a slower operation elsewhere", function()
  start_shared "waiting"
  start_shared "busy"
  local function neighbour() return timings.find_neighbour(timings.merge(timings.of_node()), "waiting") end
  dozor.sleep(120000)
  dozor.ref("busy", "b"):sleep(3000)
  dozor.ref("waiting", "w"):sleep(2)
  test.equal(neighbour(), nil)
  dozor.cast(dozor.address("waiting", "w"), { sleep = 100 })
  dozor.ref("waiting", "w"):get()
  test.equal({ neighbour().title, neighbour().work.child }, { "operation sleep", "busy/b" })
  local lines = {}
  timings.print_child(function(...) table.insert(lines, string.format(...)) end, timings.merge(timings.of_node "busy"), "busy/b")
  test.equal(lines, { "  slow: operation sleep took 3.0 s (0.1 s ago)\n" })
  dozor.ref("waiting", "w"):sleep(4000)
  test.equal(neighbour(), nil)
end)

test("a step that times out is measured, and so is the request that it was waiting for", function()
  test.http(function() dozor.sleep(60000) end)
  W.start_shared("payments", dozor.workflow {
    run = function(flow)
      flow.step("charge", function() dozor.http.request "https://user:secret@pay.test/charges" end, { timeout_ms = 2000, max_attempts = 1 })
    end,
  })
  dozor.ref("payments", "p1"):start()
  test.raises("timeout", dozor.call, dozor.address("payments", "p1"), "result")
  test.equal(sample("dozor_workflow_step_failures_total", 'supervisor="payments",step="charge"'), 1)
  test.equal(sample("dozor_workflow_runs_total", 'supervisor="payments",outcome="failed"'), 1)
  local found = recent "payments"
  for _, name in ipairs { "charge", "pay.test" } do
    test.equal({ found[name].count, found[name].failures, found[name].slowest[1].child }, { 1, 1, "payments/p1" })
    assert(found[name].p99_ms > 1000)
  end
end)

test("the hosts that clients choose cannot create series without limit", function()
  test.http(function() return "ok" end)
  start_shared "fetching"
  local fetcher = dozor.ref("fetching", "a")
  fetcher:fetch { url = "http://chosen.test/", public_only = true }
  for i = 1, 1100 do
    fetcher:fetch(("http://host%d.test/"):format(i))
  end
  local found = recent "fetching"
  test.equal({ found["(public_only)"].count, found["chosen.test"], found["host1100.test"] }, { 1 })
  assert(recent("other").other.count > 100)
end)

test("a kind of timing that only a newer node measures is left out", function()
  test.equal(timings.merge { { kind = "future", supervisor = "shop", name = "a", cells = {}, rate = 1, slowest = {} } }, {})
end)
