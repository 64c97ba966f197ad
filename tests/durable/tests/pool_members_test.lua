--- pool_members_test.lua - members that exit or cannot start, `pool.with`, and `dozor restart --members`.

local command = require "support.command"
local core = require "dozor.core"
local dozor = require "dozor"
local queries = require "dozor.inspect.queries"
local reports = require "dozor.health.report"
local test = require "dozor.test"

--- What a member that starts now will do, as if its file had been edited.
local code, handled, cleaned_up

dozor.behaviors.register("editable", {
  init = function()
    if code.is_broken then error({ code = "broken", message = "no model" }, 0) end
    if code.crashes_after_ms then dozor.send_after(code.crashes_after_ms, dozor.self(), "crash") end
    return { code = code, calls = 0 }
  end,
  handle_call = function(call, state, from)
    table.insert(handled, call.n or 0)
    dozor.sleep(call.ms or 0)
    dozor.reply(from, state.code.version)

    state.calls = state.calls + 1
    if state.calls == state.code.max_calls then
      dozor.sleep(10) -- the next call arrives meanwhile
      state.code.exit()
    end
    return dozor.NOREPLY
  end,
  handle_info = function() dozor.exit { code = "broken", message = "no model" } end,
  terminate = function(_, state)
    dozor.sleep(state.code.cleanup_ms or 0)
    cleaned_up = cleaned_up + 1
  end,
})

local supervisors = 0

--- Starts a pool under a new supervisor, because a node remembers the failed work of earlier tests. Returns the
--- pool's pid and path.
local function start(size, first_code, shutdown_timeout_ms)
  code, handled, cleaned_up, supervisors = first_code, {}, 0, supervisors + 1
  local name, options = "shop" .. supervisors, { behavior = "editable", size = size }
  local child = { id = "pool", behavior = "pool", args = { options }, shutdown_timeout_ms = shutdown_timeout_ms }
  dozor.supervisor.start { name = name, children = { child } }
  return dozor.supervisor.child(name, "pool").pid, name .. "/pool"
end

local function expect(output, text) assert(output:find(text, 1, true), output) end

local EXITS = {
  ["exits"] = function() dozor.exit() end,
  ["crashes"] = function() dozor.exit "shutdown" end,
  ["is killed"] = function() core.kill(dozor.self()) dozor.sleep "infinity" end,
}

for how, exit in pairs(EXITS) do
  test(("a member that %s after three calls fails no call, and is replaced at once"):format(how), function()
    local pool, began, expected = start(1, { version = 1, max_calls = 3, exit = exit }), dozor.now(), {}
    for n = 1, 30 do
      test.equal(dozor.call(pool, { n = n }), 1)
      expected[n] = n
    end
    test.equal(handled, expected)
    assert(dozor.now() - began < 500, "a replacement has waited")
  end)
end

test("a call whose proxy has exited before sending it goes to the next member", function()
  local pool = start(1, { version = 1 })
  local member = dozor.pool.with(pool, function(pid) return pid end)
  dozor.sleep(1)

  core.kill(dozor.info(member).links[1]) -- does not wait, so the pool takes the call before it sees the exit
  test.equal(dozor.call(pool, { n = 1 }), 1)
  test.equal(handled, { 1 })
end)

for how, edit in pairs { ["cannot start"] = { is_broken = true }, ["crash at once"] = { crashes_after_ms = 1 } } do
  test(("an idle pool whose members %s is reported with the cause"):format(how), function()
    test.expect_crash "no model"
    local pool, path = start(1, { max_calls = 1, exit = dozor.exit })
    code = edit
    dozor.call(pool, {})
    dozor.sleep(10000)

    local found = {}
    for _, problem in ipairs(reports.build({ { node = core.node(), value = queries.summary() } }, {}).problems) do
      if problem.subject == path:match "^[^/]+" then found = problem end
    end
    test.equal(found.code, "work_failing")
    expect(dozor.json.encode(found), "no model")
  end)
end

test("a pool stops all members at once, and passes on each reply as it comes", function()
  local pool, path = start(10, { version = 1, cleanup_ms = 1000 })
  local began, replied_ms = dozor.now(), {}
  for i, ms in ipairs { 3000, 200 } do
    dozor.spawn(function()
      dozor.call(pool, { ms = ms })
      replied_ms[i] = math.floor((dozor.now() - began) / 100) * 100
    end)
  end

  dozor.sleep(1)
  dozor.supervisor.stop(path:match "^[^/]+")
  test.equal({ cleaned_up, replied_ms }, { 10, { 3000, 200 } })
  assert(dozor.now() - began < 4100)
end)

test("a holder that exits right after pool.with by address does not cost a member", function()
  local box = test.start_node()
  local child = { id = "pool", behavior = "pool", args = { { behavior = "slow_echo", size = 1 } } }
  dozor.supervisor.start_shared { name = "pools", children = { child } }
  dozor.supervisor.restart_child("pools", "pool", box)

  local address = dozor.address("pools", "pool")
  for n = 1, 3 do
    local function borrow()
      dozor.pool.with(address, function(member)
        dozor.call(member, n)
        dozor.cast(dozor.address("pools", "absent"), n) -- while the router is busy, casts go through it
      end)
    end
    dozor.spawn(borrow, {}, { monitor = true })
    test.equal(dozor.receive().reason, "normal")
  end

  dozor.sleep(1000)
  test.equal(dozor.pool.stats(address), { size = 1, free = 1, queued = 0, restarts = 0 })
end)

test("pool.with returns its member to a pool that is called by name and node", function()
  local box = test.start_node()
  dozor.spawn("pool", { { behavior = "slow_echo", size = 1 } }, { name = "lender", node = box })
  local pool = { name = "lender", node = box }
  test.equal(dozor.pool.with(pool, function(member) return dozor.call(member, 7) end), 7)
  test.equal(dozor.pool.stats(pool), { size = 1, free = 1, queued = 0, restarts = 0 })
end)

-- ---------------------------------------------------------------------------------------- restart --members --

--- Keeps calling the pool from linked processes, so that a failed call fails the test.
local function keep_calling(pool)
  local function call_for_ever()
    while true do dozor.call(pool, { ms = 70 }, 500) end
  end
  for _ = 1, 4 do dozor.spawn(call_for_ever, {}, { link = true }) end
end

local function versions_of(pool)
  local versions = {}
  for _, version in pairs((dozor.call_all({ pool, pool, pool }, { ms = 100 }))) do versions[version] = true end
  return versions
end

test("restart --members refuses broken code and applies good code, while no call fails", function()
  test.expect_crash "no model"
  local pool, path = start(3, { version = 1 })
  keep_calling(pool)

  for _, edit in ipairs { { is_broken = true }, { version = 2, crashes_after_ms = 400 } } do
    code = edit
    local exit_code, output = command("restart", path, "--members")
    test.equal({ exit_code, versions_of(pool), dozor.pool.stats(pool).size }, { 1, { true }, 3 })
    expect(output, "no model")
  end

  code, cleaned_up = { version = 2 }, 0
  local exit_code, output = command("restart", path, "--members")
  expect(output, "replaced 3 members")
  test.equal({ exit_code, cleaned_up, versions_of(pool) }, { 0, 3, { [2] = true } })
  test.equal({ dozor.pool.stats(pool).size, dozor.pool.stats(pool).restarts }, { 3, 0 })
end)

test("an old member finishes its call, and then has the child's shutdown_timeout_ms", function()
  local pool, path = start(1, { version = 1, cleanup_ms = 20000 }, 30000)
  local result
  dozor.spawn(function() result = dozor.call(pool, { ms = 60000 }, "infinity") end)

  code = { version = 2 }
  test.equal(command("restart", path, "--members"), 0)
  test.equal({ result, cleaned_up }, { 1, 1 })
end)

test("restart --members fills a slot whose member could not start", function()
  test.expect_crash "no model"
  local pool, path = start(1, { max_calls = 1, exit = dozor.exit })
  code = { is_broken = true }
  dozor.call(pool, {})
  dozor.sleep(7000) -- the next attempt is over 4 s away

  code = { version = 2 }
  test.equal(command("restart", path, "--members"), 0)
  dozor.sleep(10000)
  test.equal({ dozor.call(pool, {}), dozor.pool.stats(pool).size }, { 2, 1 })
end)

test("a second restart --members is refused, and an interrupted one ends after its current member", function()
  local pool, path = start(3, { version = 1 })
  code = { version = 2 }
  local first = dozor.spawn(command, { "restart", path, "--members" })
  dozor.sleep(100)

  local exit_code, output = command("restart", path, "--members")
  expect(output, "already being replaced")
  dozor.kill(first)
  dozor.sleep(5000)
  test.equal({ exit_code, cleaned_up, dozor.pool.stats(pool).size }, { 1, 1, 3 })
  test.equal(command("restart", path, "--members"), 0)
end)

test("a pool that stops during restart --members stops the old and the new members", function()
  local _, path = start(2, { version = 1, cleanup_ms = 1000 })
  local exit_code
  dozor.spawn(function() exit_code = command("restart", path, "--members") end)
  dozor.sleep(700)

  dozor.supervisor.stop(path:match "^[^/]+")
  dozor.sleep(1)
  test.equal({ exit_code, cleaned_up }, { 1, 3 })
end)

test("restart --members refuses other children, and --fresh", function()
  local function refusal(...) return select(2, pcall(command, "restart", "--members", ...)).message end
  local _, path = start(1, {})
  expect(refusal(path, "--fresh"), "cannot be combined")
  expect(refusal(path:match "^[^/]+"), "not a running child with the behaviour pool")
end)
