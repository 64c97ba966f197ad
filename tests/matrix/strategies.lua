--- strategies.lua - how the commands follow a strategy when a child hangs, fails to start or has finished, and
--- when the operation is interrupted. No supervisor here survives a failure that counts towards its limit.

local cluster = require "cluster"
local core = require "dozor.core"
local dozor = require "dozor"
local serve = require "dozor.control.serve"
local test = require "dozor.test"

local S, A, B, C = dozor.supervisor, cluster.A, cluster.B, cluster.C

local AT_ONCE_MS, SLOW_MS, SETTLE_MS = 200, 4000, 3000
local SOURCE = [[
local dozor = require "dozor"
local RELEASE, SLOW_MS = %q, %d
local function note(id, what)
  local file = assert(io.open("marks", "a"))
  file:write(" ", id, ":", what, "\n")
  file:close()
end
return {
  init = function(id, habit)
    note(id, "init")
    if habit == "sluggish" then dozor.sleep(300) end
    assert(RELEASE ~= "unstartable", "cannot start")
    assert(habit ~= "bad" and not (id == "x" and dofile("broken")[dozor.node()]), "cannot start")
    return { id = id, habit = habit }
  end,
  handle_call = function(msg, state, from)
    if msg ~= "poll" then return state.habit end
    dozor.send_after(SLOW_MS, dozor.self(), from)
    return dozor.NOREPLY
  end,
  handle_info = function(from) dozor.reply(from, RELEASE) end,
  handle_cast = function(msg)
    if msg == "finish" then dozor.exit "normal" else dozor.sleep "infinity" end
  end,
  before_move = function(state)
    note(state.id, "before_move")
    if state.habit == "slow" then dozor.sleep(SLOW_MS) end
  end,
  terminate = function(_, state)
    note(state.id, "terminate")
    if state.habit == "sluggish" then dozor.sleep(300) end
  end,
}]]

local function install(release) cluster.write("behaviors/probe.lua", SOURCE:format(release, SLOW_MS)) end

--- Makes the child x fail to start on these nodes, and on no others.
local function break_on(...) cluster.write("broken", ("return { " .. ("[%q] = true, "):rep(select("#", ...)) .. "}"):format(...)) end

--- Returns how often each child has run this callback since the test's tree has started.
local function count(callback)
  local counts = {}
  for line in io.lines "marks" do
    local id = line:match("^ (.*):" .. callback .. "$")
    if id then counts[id] = (counts[id] or 0) + 1 end
  end
  return counts
end

local function await(callback, id)
  cluster.wait_until(function() return count(callback)[id] end)
end

local function expect_starts(expected)
  dozor.sleep(SETTLE_MS)
  test.equal(count "init", expected)
end

--- Runs a command, checks its exit code, and returns its duration.
local function run(code, ...)
  local began, result = dozor.now(), cluster.command(...)
  assert(result.code == code, ("dozor %s has exited with %s:\n%s"):format(..., result.code, result.text))
  return dozor.now() - began
end

--- Begins a command, and returns a function that waits for its exit code.
local function begin(name, word)
  local result
  dozor.spawn(function() result = cluster.command(name, word) end)
  return function() return cluster.wait_until(function() return result end).code end
end

--- Ends a drain in the handover of x, as a disconnected client does. The connection closes with the command's process.
local function interrupt_drain()
  local client, is_connected = { command = "drain", words = { B }, options = {}, audit = function() end }, true
  function client.out() assert(is_connected, "the connection is closed") end
  client.err = client.out
  local command = dozor.spawn(function() serve.run(client) end)
  await("before_move", "x")
  dozor.stop(command, "normal")
  is_connected = false
end

local function child(id, habit, fields)
  fields = fields or {}
  fields.id, fields.behavior, fields.args = id, "probe", { id, habit or "plain" }
  return fields
end

local function trio(fields) return { child "elder", child("x", nil, fields), child "younger" } end

--- Puts a child before all others, and returns its path. Each has its own id, because the first node's history
--- outlives a test, and would report the kills of several tests as flapping.
local eldest_count = 0
local function add_eldest(top)
  eldest_count = eldest_count + 1
  table.insert(top.children, 1, { id = "db" .. eldest_count, behavior = "cache" })
  return "top/db" .. eldest_count
end

local function many(habit)
  local children = {}
  for i = 1, 20 do
    children[i] = child("c" .. i, habit)
  end
  return children
end

local function define(kind, parent)
  local X, is_shared_root = parent .. "/x", kind == "start_shared" and parent == "top"
  local function it(name, fn) test(("%s, %s: %s"):format(kind, parent, name), fn) end
  local function pid(id) return cluster.pid_of(parent .. "/" .. id) end

  --- The children prefer node B. Their supervisor is on A, so that a drain of B does not move it.
  local function spec(strategy, children)
    for _, each in ipairs(children) do
      each.node_selector = { where = { role = "work" }, by = "preferred" }
    end
    local top = { strategy = strategy, children = children, restart_intensity = { max_restarts = 0 } }
    if parent ~= "top" then top = { children = { { id = "n", supervisor = top } }, restart_intensity = { max_restarts = 0 } } end
    top.name, top.node_selector = "top", { node = A }
    return top
  end

  local function start(strategy, children, whole_spec)
    install "old"
    run(0, "reload") -- the first node keeps its code from one test to the next
    break_on()
    cluster.write("preferred", B)
    cluster.start(B)
    local top = S[kind](whole_spec or spec(strategy, children))
    for _, each in ipairs(children) do
      cluster.wait_until(function() return pid(each.id) end)
    end
    cluster.start(C)
    dozor.sleep(1000) -- the new node connects to B and gets its lease
    cluster.write("marks", "")
    return top
  end

  local function await_exit(old, limit_ms)
    test.eventually(function() return not dozor.info(old) end, limit_ms)
  end

  local function finish(id)
    local old = pid(id)
    dozor.cast(old, "finish")
    await_exit(old)
    dozor.sleep(1000) -- a shared supervisor saves that the child has finished
  end

  -- Kill, restart and start.

  it("kill ends its child before a sibling's slow handover, without callbacks", function()
    start("rest_for_one", { child "elder", child "x", child("younger", "slow") })
    local old, kill = pid "x", begin("kill", X)
    await_exit(old, AT_ONCE_MS)
    test.equal(kill(), 0)
    expect_starts { x = 1, younger = 1 }
    test.equal({ count "before_move", count "terminate" }, { { younger = 1 }, { younger = 1 } })
  end)

  it("a crash in another tree counts only after a kill has finished", function()
    start("rest_for_one", { child "x", child("younger", "slow") })
    local children = { child("caller", nil, { node_selector = { node = A } }) }
    local other = S.start { children = children, restart_intensity = { max_restarts = 0 } }

    local kill = begin("kill", X)
    await("before_move", "younger")
    dozor.kill(S.child(other, "caller").pid)
    test.equal(kill(), 0)
    expect_starts { x = 1, younger = 1, caller = 2 }

    dozor.kill(S.child(other, "caller").pid)
    await_exit(other)
  end)

  for _, strategy in ipairs { "one_for_one", "one_for_all" } do
    it("kill ends its child at once during a reload, under " .. strategy, function()
      -- The process that replaces x may get only its last turn, which needs time too.
      start(strategy, { child("x", "slow", { shutdown_timeout_ms = 2 * SLOW_MS }), child("younger", "slow") })
      local old = pid "x"
      install "new"
      local reload = begin "reload"
      await("before_move", "x")
      local kill = begin("kill", X)
      await_exit(old, AT_ONCE_MS)
      test.equal({ kill(), reload() }, { 0, 0 })
      test.equal({ dozor.call(pid "x", "poll"), dozor.call(pid "younger", "poll") }, { "new", "new" })
    end)
  end

  for _, strategy in ipairs { "rest_for_one", "one_for_all" } do
    it("restarting the root restarts each child once, under " .. strategy, function()
      start(strategy, trio())
      run(0, "restart", "top")
      expect_starts { elder = 1, x = 1, younger = 1 }
    end)
  end

  it("kills and the reruns of a finished sibling do not count as flapping", function()
    start("rest_for_one", { child "x", child("job", nil, { restart = "transient" }) })
    for _ = 1, 8 do
      finish "job"
      run(0, "kill", X)
    end
    for _, problem in ipairs(cluster.command("status").json.problems) do
      assert(problem.code ~= "child_flapping", problem.cause)
    end
  end)

  it("restart cures a hung member of a group within that child's own timeouts", function()
    start("rest_for_one", trio { shutdown_timeout_ms = 1000 })
    dozor.cast(pid "x", "hang")
    local took = run(1, "restart", X) -- the hung child has missed its before_move
    assert(took < 2 * 1000 + AT_ONCE_MS, took)
    expect_starts { x = 1, younger = 1 }
  end)

  it("restart works on a temporary child and, like its crash, spares the siblings", function()
    start("one_for_all", trio { restart = "temporary" })
    run(0, "restart", X)
    expect_starts { x = 1 }
  end)

  it("restart_child and dozor start affect one child", function()
    start("one_for_all", trio())
    S.restart_child(parent == "top" and "top" or cluster.pid_of(parent), "x")
    run(0, "stop", X)
    run(0, "start", X)
    expect_starts { x = 2 }
  end)

  for _, strategy in ipairs { "one_for_one", "one_for_all" } do
    it("dozor start runs a listed temporary child that has ended, under " .. strategy, function()
      start(strategy, trio { restart = "temporary" })
      finish "x"
      run(0, "start", X)
      expect_starts { x = 1 }
    end)
  end

  -- Starts that fail.

  for _, words in ipairs { { "restart", X }, { "kill", X }, { "move", X, C }, { "drain", B } } do
    local function fail_under(strategy)
      test.expect_crash "cannot start"
      start(strategy, trio())
      break_on(B, C)
      run(1, unpack(words))
      cluster.write("marks", "")
    end

    it(("an independent child that %s cannot start stays stopped, unless it is shared or was killed"):format(words[1]), function()
      fail_under "one_for_one"
      dozor.sleep(SETTLE_MS)
      assert(pid "elder" and pid "younger")
      break_on()
      if kind == "start_shared" or words[1] == "kill" then return cluster.wait_until(function() return pid "x" end) end

      expect_starts {}
      run(0, "start", X)
      expect_starts { x = 1 }
    end)

    it(("a group that %s cannot start is retried every second"):format(words[1]), function()
      fail_under "rest_for_one"
      dozor.sleep(10000)
      local attempts = count("init").x / (words[1] == "drain" and 1 or 2) -- each tries all available nodes
      assert(attempts >= 9 and attempts <= 11, attempts .. " attempts")
      break_on()
      test.eventually(function() return pid "elder" and pid "x" and pid "younger" end, 1000 + AT_ONCE_MS)
    end)
  end

  for _, strategy in ipairs { "rest_for_one", "one_for_all" } do
    it("a failed dozor start does not end the retries of a group, under " .. strategy, function()
      test.expect_crash "cannot start"
      local top = spec(strategy, trio())
      for _, each in ipairs(parent == "top" and top.children or top.children[1].supervisor.children) do
        each.node_selector = "preferred" -- with a `where`, even a pending child holds its group back
      end
      start(strategy, trio(), top)
      break_on(A, B, C)
      run(1, "restart", X)
      run(1, "start", X)
      dozor.sleep(SETTLE_MS)
      test.equal(count("init").younger, nil)
      break_on()
      test.eventually(function() return pid "elder" and pid "x" and pid "younger" end, 1000 + AT_ONCE_MS)
    end)
  end

  for _, strategy in ipairs { "one_for_one", "rest_for_one" } do
    it("a move that fails returns to the old node, under " .. strategy, function()
      test.expect_crash "cannot start"
      start(strategy, trio())
      break_on(C)
      cluster.write("preferred", C)
      run(1, "move", X, C)
      test.equal(dozor.node_of(pid "x"), B)
      expect_starts { x = 2, younger = strategy == "rest_for_one" and 1 or nil }
    end)
  end

  -- The coordinator, and not a supervisor, places the independent children of a shared root.
  for _, strategy in ipairs { "rest_for_one", not is_shared_root and "one_for_one" or nil } do
    it("a lost child passes over a broken node without a counted restart, under " .. strategy, function()
      test.expect_crash "cannot start"
      local top = spec(strategy, trio())
      for _, each in ipairs(parent == "top" and top.children or top.children[1].supervisor.children) do
        each.node_selector = "preferred"
      end
      start(strategy, trio(), top)
      for _, id in ipairs { "elder", "x", "younger" } do -- without a `where`, they have not waited for B's lease
        run(0, "move", parent .. "/" .. id, B)
      end
      cluster.write("marks", "")
      break_on(C)
      cluster.write("preferred", C)
      test.crash_node(B)
      cluster.wait_until(function() return count("init").x == 2 and pid "x" and pid "younger" end)
      test.equal({ dozor.node_of(pid "x"), count("init").elder }, { A, 1 })
    end)
  end

  for _, words in ipairs { { "restart", X }, { "kill", X }, { "drain", B } } do
    local strategy = is_shared_root and "rest_for_one" or "one_for_one"
    it(words[1] .. " passes over a broken node", function()
      test.expect_crash "cannot start"
      local top = spec(strategy, { child "x" })
      local x = (parent == "top" and top or top.children[1].supervisor).children[1]
      x.node_selector = "preferred"
      start(strategy, { x }, top)
      run(0, "move", X, B)
      cluster.write("marks", "")
      break_on(C)
      cluster.write("preferred", C)
      run(0, unpack(words))
      assert(dozor.node_of(pid "x") ~= C)
      expect_starts { x = 2 }
    end)
  end

  -- Drains.

  it("a drain overlaps the handovers of children with long polls", function()
    local children, answered = many(), 0
    start("one_for_one", children)
    for _, each in ipairs(children) do
      local address = parent == "top" and dozor.address("top", each.id) or dozor.address("top", "n", each.id)
      for _, delay_ms in ipairs { 0, SLOW_MS / 2 } do -- two clients, so that a poll is always open
        dozor.spawn(function()
          dozor.sleep(delay_ms)
          repeat dozor.call(address, "poll", "infinity") until count("init")[each.id]
          answered = answered + 1
        end)
      end
    end
    dozor.sleep(SLOW_MS)

    local took = run(0, "drain", B)
    assert(took < #children * SLOW_MS, took) -- each handover takes more than two polls
    cluster.wait_until(function() return answered == 2 * #children end)
  end)

  for _, strategy in ipairs { "one_for_one", "rest_for_one" } do
    it("Ctrl-C of a drain logs no crash and loses no child, under " .. strategy, function()
      start(strategy, { child("x", "slow"), child "younger" })
      core.sim_logged()
      interrupt_drain()
      dozor.sleep(30000)
      local log = core.sim_logged() or ""
      assert(not log:find "crash", log)
      test.equal({ dozor.call(pid "x", "habit"), dozor.call(pid "younger", "habit") }, { "slow", "plain" })
    end)
  end

  -- Updates and their undo.

  local function job() return child("job", nil, { restart = "transient" }) end

  local function undone_update(strategy, children)
    test.expect_crash "cannot start"
    local owner = is_shared_root and strategy == "one_for_one" and B or A -- a shared supervisor is updated node by node
    assert(not cluster.on(owner, "update", "top", spec(strategy, children)))
    dozor.sleep(SETTLE_MS)
  end

  it("an undo stops a finished job that the update has made permanent, and does not rerun it", function()
    start("rest_for_one", { child("job", nil, { restart = "temporary" }), child "x" })
    finish "job"
    undone_update("rest_for_one", { child "job", child("x", "bad") })
    test.equal({ count "init", pid "job" }, { { job = 1, x = 2 } })
  end)

  it("so it does with one that only the update's strategy has revived", function()
    start("rest_for_one", { job(), child "x" })
    finish "job"
    undone_update("one_for_all", { job(), child("x", "bad") })
    test.equal({ count "init", pid "job" }, { { job = 1, x = 2 } })
  end)

  it("an undo reruns a finished transient child only with the group that it restarts", function()
    start("rest_for_one", { child("early", nil, { restart = "transient" }), child "x", job() })
    finish "early"
    finish "job"
    undone_update("rest_for_one", { child("early", nil, { restart = "transient" }), child("x", "bad"), job() })
    test.equal(count "init", { x = 2, job = 1 })
  end)

  it("an undo does not rerun an independent child that has finished", function()
    start("one_for_one", { child "x", job() })
    finish "job"
    undone_update("one_for_one", { child("x", "bad"), job() })
    test.equal(count "init", { x = 2 })
  end)

  for _, strategy in ipairs { "one_for_one", "rest_for_one" } do
    it("after a failed undo, no supervisor gives up until the child runs, under " .. strategy, function()
      test.expect_crash "cannot start"
      start(strategy, trio())
      local other = S.start { restart_intensity = { max_restarts = 0 }, children = { { id = "c", behavior = "cache" } } }
      local function survives_crash()
        dozor.kill(S.child(other, "c").pid)
        dozor.sleep(10000)
        return dozor.alive(other)
      end
      break_on(B, C)
      install "new"
      local result = cluster.command "reload"
      assert(result.code == 1 and result.text:find("are back, but " .. X, 1, true), result.text)
      dozor.sleep(20000)
      assert(survives_crash())

      break_on()
      cluster.wait_until(function() return pid "x" and pid "younger" end)
      dozor.sleep(SETTLE_MS)
      test.expect_crash "max_restarts_exceeded"
      assert(not survives_crash())
      result = cluster.command "reload"
      assert(result.ok and not result.text:find "cannot be undone", result.text)
    end)
  end

  -- The child is down, or its supervisor is, when the reload's update reaches it.
  for _, cause in ipairs { "crash", "restart" } do
    for _, lead_ms in ipairs { -100, 0, 100, 400, 700 } do
      it(("unstartable code is undone if a %s comes %d ms before its reload"):format(cause, lead_ms), function()
        test.expect_crash "cannot start"
        local top = spec("rest_for_one", { child("x", "sluggish"), child("younger", "sluggish") })
        top.strategy, top.restart_intensity = cause == "crash" and "rest_for_one" or "one_for_one", nil
        local db = add_eldest(top)
        start(nil, { child "x", child "younger" }, top)

        install "unstartable"
        dozor.spawn(function()
          dozor.sleep(math.max(-lead_ms, 0))
          if cause == "crash" then return dozor.kill(cluster.pid_of(db)) end
          cluster.command("restart", parent == "top" and X or parent)
        end)
        dozor.sleep(math.max(lead_ms, 0))
        local result = cluster.command "reload"
        assert(result.code == 1 and result.text:find "cannot start.*the reload was undone", result.text)
        cluster.wait_until(function() return pid "x" and pid "younger" end)
        test.equal(dozor.call(pid "x", "poll"), "old")
      end)
    end
  end

  if parent ~= "top" then
    it("a supervisor that starts again tries each allowed node once for a child", function()
      test.expect_crash "cannot start"
      local top = spec("rest_for_one", trio())
      top.strategy, top.restart_intensity = "rest_for_one", { max_restarts = 1 }
      local db = add_eldest(top)
      start(nil, trio(), top)
      break_on(C)
      cluster.write("preferred", C)
      dozor.kill(cluster.pid_of(db))
      expect_starts { elder = 1, x = 2, younger = 1 }
      test.equal(dozor.node_of(pid "x"), B)
    end)

    it("a drain that loses the supervisor's node fails", function()
      start("one_for_one", { child("x", "slow") })
      run(0, "move", parent, C)
      cluster.wait_until(function() return pid "x" end)
      cluster.write("marks", "")

      local drain = begin("drain", B)
      await("before_move", "x")
      test.crash_node(C)
      test.equal(drain(), 1)
    end)
  end

  if kind == "start_shared" then return end -- a shared root is updated only from its own node

  it("an update whose caller's node is killed finishes or rolls back", function()
    local top = start("one_for_one", many "slow")
    dozor.spawn(function()
      local has_returned, _, result = pcall(cluster.on, C, "update", top, spec("one_for_one", many "new"))
      if has_returned then error("the update has ended before the kill: " .. tostring(result.message)) end
    end)
    cluster.wait_until(function() return next(count "init") end)
    test.crash_node(C)
    dozor.sleep(60000)

    for i = 2, 20 do
      test.equal(dozor.call(pid("c" .. i), "habit"), dozor.call(pid "c1", "habit"))
    end
    run(0, "restart", parent .. "/c1")
  end)
end

for _, kind in ipairs { "start", "start_shared" } do
  define(kind, "top")
  define(kind, "top/n")
end
