--- work_test.lua - which work counts as finished, failed or stalled, and which of it is a problem, in simulated time.

local command = require "support.command"
local dozor = require "dozor"
local core = require "dozor.core"
local metrics = require "dozor.telemetry.metrics"
local queries = require "dozor.inspect.queries"
local reports = require "dozor.health.report"
local request = require "dozor.runtime.request"
local test = require "dozor.test"

local S = dozor.supervisor

local LONG_MS = 300000

local function act(message)
  if message.sleep_ms then dozor.sleep(message.sleep_ms) end
  if message.crashes then error("out of order", 0) end
  if message.exit then dozor.exit(message.exit) end
end

dozor.behaviors.register("clerk", {
  init = function() return {} end,
  handle_call = function(message, _, from)
    act(message)
    if message.refuses then dozor.reply_error(from, { code = "sold_out", message = "none left" }) end
    return (message.defers or message.refuses) and dozor.NOREPLY or true
  end,
  handle_cast = act,
})

dozor.behaviors.register("picky", dozor.entity { buy = function() dozor.reject "sold_out" end })

dozor.behaviors.register("errand", dozor.workflow {
  run = function(flow, input)
    if input.sleeps then return flow.sleep("rest", 2 * LONG_MS) end
    if input.waits then return flow.wait "go" end
    if input.buys then return (flow.try(flow.call, "buy", dozor.address(input.buys, "p"), "buy")) end
    local function work()
      if input.is_final then error { code = "declined", final = true } end
      act(input)
    end
    flow.try(flow.step, "work", work, { interruptible = true, max_attempts = input.max_attempts or 1, timeout_ms = input.timeout_ms })
  end,
})

local supervisors = 0

--- Starts a supervisor with a new name, because a node remembers the failures of earlier tests.
local function supervise(kind, template)
  supervisors = supervisors + 1
  local name = "work" .. supervisors
  S[kind] { name = name, child_template = template, restart_intensity = { max_restarts = 1000, within_ms = 1 } }
  return name
end

--- Returns the child, and its id, which an ordinary supervisor chooses.
local function start_child(kind, name, id)
  if kind == "start" then
    local pid = S.start_child(name, {})
    return pid, request.call(dozor.info(pid).supervisor, request.CHILD, pid).id
  end
  dozor.call(dozor.address(name, id), {})
  return dozor.address(name, id), id
end

--- Returns the problems with the work of a supervisor, as "code subject".
local function problems_of(name)
  local list = {}
  for _, problem in ipairs(reports.build({ { node = core.node(), value = queries.summary() } }, {}).problems) do
    local is_own = problem.subject == name or problem.subject:find("^" .. name .. "/")
    if is_own and problem.code:find "^work_" then table.insert(list, problem.code .. " " .. problem.subject) end
  end
  return list
end

local function figures_of(name) return queries.summary().work[name] or { finished = 0, failed = 0 } end

--- Checks that no work has failed, and that none is unfinished after a long time.
local function expect_no_trouble(name)
  for _, ms in ipairs { 100, LONG_MS } do
    dozor.sleep(ms)
    test.equal(problems_of(name), {})
    test.equal(figures_of(name).failed, 0)
  end
  test.equal(figures_of(name).oldest_ms, nil)
end

local function call_in_background(to, message) dozor.spawn(function() pcall(dozor.call, to, message, "infinity") end) end

for _, kind in ipairs { "start", "start_shared" } do
  local function case(title, fields, body)
    test(("under supervisor.%s, %s"):format(kind, title), function()
      fields.behavior = "clerk"
      local name = supervise(kind, fields)
      body(name, start_child(kind, name, "c"))
    end)
  end

  case("an idle process is no problem", {}, expect_no_trouble)

  case("a long-lived temporary child is no problem", { restart = "temporary" }, expect_no_trouble)

  case("a long poll is no problem", {}, function(name, child)
    call_in_background(child, { sleep_ms = 2 * LONG_MS })
    expect_no_trouble(name)
  end)

  case("a deferred reply is no problem", {}, function(name, child)
    for _ = 1, 10 do call_in_background(child, { defers = true }) end
    expect_no_trouble(name)
  end)

  case("a refusal is no problem", {}, function(name, child)
    for _ = 1, 10 do test.raises("sold_out", dozor.call, child, { refuses = true }) end
    expect_no_trouble(name)
  end)

  local function crash_five_calls(name)
    test.expect_crash "out of order"
    for i = 1, 5 do test.raises("out of order", dozor.call, start_child(kind, name, "f" .. i), { crashes = true }) end
  end

  case("many casts do not hide failing calls", {}, function(name, child)
    for _ = 1, 200 do dozor.cast(child, {}) end
    dozor.call(child, {})
    crash_five_calls(name)
    test.equal(problems_of(name), { "work_failing " .. name })

    for _ = 1, 100 do dozor.call(child, {}) end
    test.equal(problems_of(name), {})
  end)

  case("children that exit normally in a cast do not hide failing calls", {}, function(name)
    for i = 1, 120 do
      local child = kind == "start" and S.start_child(name, {}) or dozor.address(name, "e" .. i)
      dozor.cast(child, { exit = "normal" })
    end
    dozor.sleep(100)

    crash_five_calls(name)
    test.equal(problems_of(name), { "work_failing " .. name })
  end)

  case("a cancelled job is no problem", { restart = "temporary" }, function(name)
    for i = 1, 10 do
      local job, id = start_child(kind, name, "j" .. i)
      dozor.cast(job, { sleep_ms = 1000 })
      S.terminate_child(name, id)
    end
    expect_no_trouble(name)
  end)

  case("each message counts once", {}, function(name, child)
    local before = figures_of(name).finished
    for _ = 1, 10 do
      dozor.cast(child, {})
      dozor.call(child, {})
    end
    test.equal(figures_of(name), { finished = before + 20, failed = 0 })
  end)

  case("jobs that crash are failing until that stops", { restart = "temporary" }, function(name)
    test.expect_crash "out of order"
    for i = 1, 5 do dozor.cast(start_child(kind, name, "j" .. i), { crashes = true }) end
    dozor.sleep(100)
    test.equal({ problems_of(name), figures_of(name).failed }, { { "work_failing " .. name }, 5 })
    dozor.sleep(105000)
    test.equal(problems_of(name), { "work_failing " .. name })
    dozor.sleep(15000)
    test.equal({ problems_of(name), figures_of(name).failed }, { {}, 5 })
  end)

  for _, restart in ipairs { "temporary", "transient" } do
    test(("under supervisor.%s, jobs that are %s supervisors fail together"):format(kind, restart), function()
      test.expect_crash "out of order"
      local inner = { children = { { id = "c", behavior = "clerk", restart = "temporary" } } }
      local name = supervise(kind, { restart = restart, supervisor = { children = { { id = "inner", supervisor = inner } } } })
      for i = 1, 5 do
        local job = kind == "start" and S.start_child(name, {}) or S.ensure_child(name, "j" .. i)
        test.raises("out of order", dozor.call, S.child(S.child(job, "inner").pid, "c").pid, { crashes = true })
      end
      test.equal({ problems_of(name), figures_of(name).failed }, { { "work_failing " .. name }, 5 })
    end)
  end

  case("a rare crash under load is no problem", { restart = "temporary" }, function(name, child)
    test.expect_crash "out of order"
    for i = 1, 10 do
      for _ = 1, 300 do dozor.call(child, {}) end
      test.raises("out of order", dozor.call, start_child(kind, name, "j" .. i), { crashes = true })
      test.equal(problems_of(name), {})
    end
    test.equal(figures_of(name).failed, 10)
  end)

  case("one burst of crashes under load is no problem", { restart = "temporary" }, function(name, child)
    test.expect_crash "out of order"
    for _ = 1, 1000 do dozor.call(child, {}) end
    for i = 1, 8 do test.raises("out of order", dozor.call, start_child(kind, name, "j" .. i), { crashes = true }) end
    test.equal({ problems_of(name), figures_of(name).failed }, { {}, 8 })
  end)

  case("several stalled children are a problem of their supervisor", {}, function(name, child)
    for _, one in ipairs { child, (start_child(kind, name, "d")) } do
      for _ = 1, 2 do dozor.cast(one, { sleep_ms = LONG_MS }) end
    end
    dozor.sleep(61000)
    test.equal(problems_of(name), { "work_stalled " .. name })
  end)

  case("a handler is stalled after max_work_ms, even with no message behind it", { max_work_ms = LONG_MS }, function(name, child, id)
    dozor.cast(child, { sleep_ms = 2 * LONG_MS })
    dozor.sleep(LONG_MS - 1000)
    test.equal(problems_of(name), {})
    assert(figures_of(name).oldest_ms >= LONG_MS - 2000)
    dozor.sleep(2000)
    test.equal(problems_of(name), { "work_stalled " .. name .. "/" .. id })
  end)
end

local function start_errands(count, input, template)
  local name = supervise("start_shared", template or { behavior = "errand" })
  for i = 1, count do dozor.ref(name, "e" .. i):start(input) end
  return name
end

test("flow.sleep is no problem", function() expect_no_trouble(start_errands(10, { sleeps = true })) end)

test("flow.wait is no problem", function() expect_no_trouble(start_errands(10, { waits = true })) end)

test("a step's final error is no problem", function() expect_no_trouble(start_errands(10, { is_final = true })) end)

test("an entity's rejection is no problem for it, or for a workflow that has called it", function()
  local shop = supervise("start_shared", { behavior = "picky" })
  expect_no_trouble(start_errands(10, { buys = shop }))
  assert(figures_of(shop).finished >= 10)
  expect_no_trouble(shop)
end)

test("a cancelled step is no problem", function()
  local name = start_errands(10, { sleep_ms = 2 * LONG_MS })
  dozor.sleep(1000)
  assert(figures_of(name).oldest_ms)
  for i = 1, 10 do dozor.ref(name, "e" .. i):cancel() end
  expect_no_trouble(name)
end)

test("a step with a timeout_ms is not stalled before that, and then has failed", function()
  local name = start_errands(5, { sleep_ms = 2 * LONG_MS, timeout_ms = LONG_MS })
  dozor.sleep(LONG_MS - 1000)
  test.equal(problems_of(name), {})
  dozor.sleep(2000)
  test.equal({ problems_of(name), figures_of(name).failed }, { { "work_failing " .. name }, 5 })
end)

local function await_failures(name, count)
  local by_root = require("dozor.inspect.work").by_root -- much cheaper than a summary
  test.eventually(function() return (by_root(1000)[name] or { failed = 0 }).failed >= count end, LONG_MS)
end

local function stuck_subjects()
  local list = {}
  for _, problem in ipairs(reports.build({ { node = core.node(), value = queries.summary() } }, {}).problems) do
    if problem.code == "workflows_stuck" or problem.code == "alarms_failing" then table.insert(list, problem.severity .. " " .. problem.subject) end
  end
  return list
end

test("failed attempts are no problem while they are still being retried", function()
  local name = start_errands(30, { crashes = true, max_attempts = 4 })
  await_failures(name, 70)
  test.equal(problems_of(name), {})
  test.equal(stuck_subjects(), {})
  await_failures(name, 120)
  test.equal({ problems_of(name), figures_of(name).failed }, { { "work_failing " .. name }, 120 })
end)

for _, case in ipairs { { retried = 30, subject = "^degraded .*/stuck$" }, { retried = 150, subject = "^info workflows$" } } do
  test(("a stuck workflow among %d that are being retried is named or counted"):format(case.retried), function()
    test.expect_crash "is still failing at the end"
    local name = start_errands(0)
    dozor.ref(name, "stuck"):start { crashes = true, max_attempts = 1000 } -- the store lists its key last
    await_failures(name, 6)

    for i = 1, case.retried do dozor.ref(name, "e" .. i):start { crashes = true, max_attempts = 4 } end
    await_failures(name, 6 + 2.5 * case.retried)
    local subjects = stuck_subjects()
    assert(#subjects == 1 and subjects[1]:find(case.subject), "reported: " .. table.concat(subjects, ", "))
  end)
end

test("a small share of failed attempts is no problem", function()
  local name = start_errands(1, {})
  for i = 1, 100 do dozor.ref(name, "more" .. i):start { crashes = i % 10 == 1 } dozor.sleep(100) end
  local figures = figures_of(name)
  test.equal({ figures.failed, problems_of(name) }, { 10, {} })
end)

test("max_work_ms applies to a workflow's attempts", function()
  local name = start_errands(1, { sleep_ms = LONG_MS }, { behavior = "errand", max_work_ms = 5000 })
  dozor.sleep(6000)
  test.equal(problems_of(name), { "work_stalled " .. name .. "/e1" })
end)

test("the flapping children that are not named are counted", function()
  local children = {}
  for i = 1, 7 do children[i] = { id = "c" .. i, name = "flapper" .. i, behavior = "clerk" } end
  S.start { name = "flappers", children = children, restart_intensity = { max_restarts = "infinity" } }
  for _ = 1, 5 do
    for i = 1, 7 do dozor.kill("flapper" .. i) end
    dozor.sleep(100)
  end
  local causes = {}
  for _, problem in ipairs(reports.build({ { node = core.node(), value = queries.summary() } }, {}).problems) do
    if problem.code == "child_flapping" then table.insert(causes, problem.cause) end
  end
  test.equal({ #causes, causes[6] }, { 6, "2 more children keep restarting" })
end)

test("calls to a pool fail by their timeouts, but not by their callers' exits", function()
  S.start { name = "pooled", children = { { id = "p", name = "p", behavior = "pool", args = { { behavior = "clerk", size = 2 } } } } }
  for _ = 1, 5 do
    local caller = dozor.spawn(function() dozor.call("p", { sleep_ms = LONG_MS }) end)
    dozor.sleep(100)
    dozor.kill(caller)
  end
  expect_no_trouble "pooled"

  for _ = 1, 5 do test.raises("timeout", dozor.call, "p", { sleep_ms = LONG_MS }) end
  dozor.sleep(100)
  test.equal(problems_of "pooled", { "work_failing pooled" })
end)

test("a call to a pool fails by its timeout, also if that ends the caller, or the caller is on another node", function()
  local peer = test.start_node()
  S.start { name = "far", children = { { id = "p", name = "far_pool", behavior = "pool", args = { { behavior = "clerk" } } } } }
  local pool = dozor.whereis "far_pool"
  dozor.spawn(function() pcall(dozor.call, pool, { sleep_ms = LONG_MS }) end)
  dozor.cast(dozor.spawn("forwarder", {}, { node = peer }), { to = pool, message = { sleep_ms = LONG_MS } })
  dozor.sleep(6000)
  test.equal(figures_of("far").failed, 2)
end)

test("the handover of a busy pool is not a call that has timed out", function()
  local name = supervise("start_shared", { behavior = "pool", args = { { behavior = "clerk", size = 1 } } })
  local pool = start_child("start_shared", name, "p")
  call_in_background(pool, { sleep_ms = LONG_MS })
  dozor.sleep(100)

  test.equal(command("restart", name .. "/p"), 0)
  expect_no_trouble(name)
end)

test("a call to a pool fails by the pool's queue_timeout_ms", function()
  local options = { behavior = "clerk", size = 1, queue_timeout_ms = 100 }
  S.start { name = "brief", children = { { id = "p", name = "brief_pool", behavior = "pool", args = { options } } } }
  call_in_background("brief_pool", { sleep_ms = "infinity" })
  dozor.sleep(10)
  for _ = 1, 3 do test.raises("timeout", dozor.call, "brief_pool", {}) end
  test.equal(figures_of("brief").failed, 3)
end)

test("a pool's members are stalled while calls are queued for them, and are long polls otherwise", function()
  S.start { name = "hung", children = { { id = "p", name = "hung_pool", behavior = "pool", args = { { behavior = "clerk", size = 1 } } } } }
  call_in_background("hung_pool", { sleep_ms = "infinity" })
  expect_no_trouble "hung"

  local caller = dozor.spawn(function() dozor.call("hung_pool", {}, "infinity") end)
  dozor.sleep(61000)
  test.equal(problems_of "hung", { "work_stalled hung/p" })
  dozor.kill(caller)
  expect_no_trouble "hung"
end)

test("under supervisor.start_shared, a pool's timeouts and its backlog count too", function()
  local name = supervise("start_shared", { behavior = "pool", args = { { behavior = "clerk", size = 1, queue_timeout_ms = LONG_MS } } })
  local pool = start_child("start_shared", name, "p")
  call_in_background(pool, { sleep_ms = "infinity" })
  expect_no_trouble(name)

  test.raises("timeout", dozor.call, pool, {}, 100)
  test.eventually(function() return figures_of(name).failed == 1 end)

  call_in_background(pool, {})
  test.eventually(function() return problems_of(name)[1] end, 61000)
  test.equal(problems_of(name), { ("work_stalled %s/p"):format(name) })
end)

dozor.behaviors.register("foreman", {
  init = function()
    for _, name in ipairs { "first_crew", "second_crew" } do
      dozor.spawn("pool", { { behavior = "clerk", size = 1 } }, { link = true, name = name })
    end
    return {}
  end,
  handle_call = act,
})

test("a pool's queue concerns only its own members, and not the rest of their child", function()
  S.start { name = "site", children = { { id = "c", name = "foreman", behavior = "foreman" } } }
  local function queue_in(pool, sleep_ms)
    for _ = 1, 2 do call_in_background(pool, { sleep_ms = sleep_ms }) end
    dozor.sleep(10)
  end
  call_in_background("foreman", { sleep_ms = "infinity" }) -- a long poll
  dozor.sleep(61000)
  queue_in("second_crew", 50)
  test.equal(problems_of "site", {})

  queue_in("first_crew", "infinity")
  dozor.sleep(1000)
  queue_in("second_crew", 50)
  dozor.sleep(61000)
  test.equal(problems_of "site", { "work_stalled site/c" })
end)

test("a subtree that has lost its parent's node is not remembered as a root that `dozor start` could start", function()
  local peer = test.start_node()
  local orphan = { id = "orphan", node_selector = { node = dozor.node() }, supervisor = { children = {} } }
  local far = { id = "far", restart = "temporary", node_selector = { node = peer }, supervisor = { children = { orphan } } }
  local root = S.start { name = "split", children = { far } }
  local monitor = dozor.monitor(S.child(S.child(root, "far").pid, "orphan").pid)
  test.crash_node(peer)
  test.equal(dozor.receive(60000, function(msg) return msg.ref == monitor end).type, "down")
  test.eventually(function() return queries.ended "split/far" end)
  test.equal(queries.ended "split/far/orphan", nil)
end)

local function why(path)
  local output = ""
  local function out(form, ...) output = output .. (... and form:format(...) or form) end
  require("dozor.commands.why").why { words = { path }, options = {}, out = out }
  return output
end

test("dozor why shows the crashes of a child's parts, for that child and the supervisors above it", function()
  test.expect_crash "out of order"
  local function spawn_parts()
    dozor.trap_exit(true)
    for _ = 1, 3 do dozor.cast(dozor.spawn("clerk", {}, { link = true }), { crashes = true }) end
    return {}
  end
  local desks = { { id = "desk", behavior = { init = spawn_parts, handle_info = function() end } }, { id = "des", behavior = "clerk" } }
  S.start { name = "parts", children = { { id = "hall", supervisor = { children = desks } } } }
  dozor.sleep(100)

  for _, path in ipairs { "parts", "parts/hall", "parts/hall/desk" } do
    local output = why(path)
    assert(output:find "a process of parts/hall/desk on %S+ crashed in handle_cast  out of order\n", output)
    assert(output:find 'error%("out of order", 0%).*occurred at least 3 times', output)
  end
  assert(not why("parts/hall/des"):find "crashed")
end)

test("an event is work of its subscriber, which an error of the handler does not end", function()
  test.expect_crash "no pager"
  local function page(event)
    local err = { code = "no pager", page = page }
    err.cause = err
    if event.path ~= "calm" then error(err) end
  end
  local function subscribe()
    dozor.on_event(page, { types = { "supervisor_stopped" } })
    return {}
  end
  local sup = S.start { name = "alerts", children = { { id = "pager", behavior = { init = subscribe } } } }
  local pid = S.child(sup, "pager").pid

  for _ = 1, 30 do S.stop(S.start { children = {} }) end -- more than the log admits in a second
  S.stop(S.start { name = "calm", children = {} })
  dozor.sleep(100)
  test.equal({ figures_of("alerts").finished, figures_of("alerts").failed }, { 1, 30 })
  test.equal(problems_of "alerts", { "work_failing alerts" })
  test.equal({ S.child(sup, "pager").pid, dozor.info(pid).links }, { pid, {} })
  assert(why("alerts"):find "alerts/pager on %S+ crashed in the handler of the event supervisor_stopped  no pager", why "alerts")
  S.stop(sup)
end)

test("the errors of an event handler without a supervisor are a problem too", function()
  test.expect_crash "no pager"
  local unsubscribe = dozor.on_event(function() error "no pager" end, { types = { "supervisor_stopped" } })
  for _ = 1, 5 do S.stop(S.start { children = {} }) end
  dozor.sleep(100)
  unsubscribe()
  test.equal(problems_of "(event handler)", { "work_failing (event handler)" })
end)

test("dozor why points to the output of a program that has failed", function()
  local sup = S.start { name = "programs", children = { { id = "node", behavior = "clerk" } } }
  dozor.cast(S.child(sup, "node").pid, { exit = { code = "program_ended", message = "node exited with code 1: Node.js v20" } })
  dozor.sleep(100)
  assert(why("programs/node"):find "dozor logs programs/node\n", why "programs/node")
end)

test("a temporary child counts as work itself", function()
  local name = supervise("start", { behavior = "clerk", restart = "temporary" })
  dozor.cast(start_child("start", name, "a"), { exit = "normal" })
  dozor.stop(start_child("start", name, "b"), "unplugged")
  dozor.sleep(100)
  test.equal(figures_of(name), { finished = 2, failed = 1 }) -- the message and `a`; `b`
end)

test("the child of a start function has its spec's max_work_ms", function()
  local function start() return (dozor.spawn("clerk", {}, { name = "made" })) end
  S.start { name = "makers", children = { { id = "c", start = start, max_work_ms = 1000 } } }
  for _ = 1, 2 do dozor.cast("made", { sleep_ms = 3000 }) end
  dozor.sleep(2000)
  test.equal(problems_of "makers", { "work_stalled makers/c" })
end)

test("a child on another node has its spec's max_work_ms", function()
  local peer = test.start_node()
  local spec = { id = "c", behavior = "forwarder", max_work_ms = 10000, node_selector = { node = peer } }
  S.start { name = "abroad", children = { spec } }
  local function stalled()
    local replies = require("dozor.control.nodes").query "summary"
    for _, problem in ipairs(reports.build(replies, {}).problems) do
      if problem.code == "work_stalled" then return problem.subject end
    end
  end
  dozor.cast(S.child("abroad", "c").pid, { to = dozor.spawn "clerk", message = { defers = true }, timeout_ms = LONG_MS })
  dozor.sleep(9000)
  test.equal(stalled(), nil)
  dozor.sleep(2000)
  test.equal(stalled(), "abroad/c")
end)

test("work that is stalled in several jobs is a problem of the jobs' supervisor", function()
  local job = { children = { { id = "c", behavior = "clerk", max_work_ms = 1000 } } }
  local name = supervise("start", { restart = "temporary", supervisor = job })
  for _ = 1, 2 do call_in_background(S.child(S.start_child(name, {}), "c").pid, { sleep_ms = "infinity" }) end
  dozor.sleep(2000)
  test.equal(problems_of(name), { "work_stalled " .. name })
end)

test("rare crashes of a busy child in a job's subtree are not flapping", function()
  test.expect_crash "out of order"
  local job = { children = { { id = "c", behavior = "clerk", name = "busy" } }, restart_intensity = { max_restarts = "infinity" } }
  local name = supervise("start", { restart = "temporary", supervisor = job })
  S.start_child(name, {})
  for _ = 1, 5 do
    for _ = 1, 300 do dozor.call("busy", {}) end
    test.raises("out of order", dozor.call, "busy", { crashes = true })
    dozor.sleep(100)
  end
  for _, problem in ipairs(reports.build({ { node = core.node(), value = queries.summary() } }, {}).problems) do
    assert(problem.severity == "info" or not problem.subject:find("^" .. name), problem.code)
  end
end)

test("the counters of a root include a nested supervisor, also after that has stopped", function()
  local inner = { children = { { id = "c", behavior = "clerk", name = "nested" } } }
  S.start { name = "outer", children = { { id = "inner", supervisor = inner } } }
  local function scraped() return metrics.text("n"):match 'dozor_work_finished_total{node="n",supervisor="outer"} (%d+)' end
  for _ = 1, 3 do dozor.call("nested", {}) end
  test.equal({ figures_of("outer/inner").finished, figures_of("outer").finished, scraped() }, { 3, 0, "3" })
  S.terminate_child("outer", "inner")
  test.equal({ figures_of("outer/inner").finished, scraped() }, { 0, "3" })
end)
