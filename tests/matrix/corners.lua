--- corners.lua - planned operations on children that do not cooperate, which the matrix does not vary.

local cluster = require "cluster"
local dozor = require "dozor"
local test = require "dozor.test"

local S, command = dozor.supervisor, cluster.command
local X = dozor.address("top", "x")
local ON_WORKERS = { where = { role = "work" } }

local function child(id, habit, fields)
  fields = fields or {}
  fields.id, fields.behavior, fields.args = id, "awkward", { habit, dozor.self() }
  return fields
end

local function pid() return dozor.call(X, "pid", 60000) end

--- Takes the children's reports so far, and returns them as one string.
local function reports()
  local all = {}
  for report in function() return (dozor.receive(0)) end do
    all[#all + 1] = report
  end
  return table.concat(all, " ")
end

local function start_nested(spec) S.start { name = "top", children = { { id = "n", supervisor = spec } } } end

--- Runs a command that must replace the process of x, and returns its duration. It must succeed, unless it must
--- report that x has missed its last save.
local function time_to_replace_with(misses_save, old, ...)
  local began = dozor.now()
  local result = command(...)
  assert(result.ok ~= misses_save, result.text)
  assert(not misses_save or result.text:find "top/x has lost its unsaved state", result.text)
  assert(pid() ~= old)
  return dozor.now() - began
end

local function time_to_replace(old, ...) return time_to_replace_with(false, old, ...) end

for _, kind in ipairs { "start", "start_shared" } do
  local function start(children, strategy)
    cluster.start(cluster.B)
    cluster.start(cluster.C)
    S[kind] {
      name = "top",
      strategy = strategy,
      node_selector = ON_WORKERS,
      restart_intensity = { max_restarts = 0 },
      children = children,
    }
  end

  for _, case in ipairs {
    { "restart", { shutdown_timeout_ms = 1000 }, "within its own timeouts", 2100, misses_save = true },
    { "restart", { shutdown_timeout_ms = "brutal_kill" }, "with brutal_kill at once", 200 },
    { "kill", {}, "at once", 200 },
  } do
    test(("%s: dozor %s cures a hung child %s"):format(kind, case[1], case[3]), function()
      start { child("x", "none", case[2]) }
      local old = pid()
      dozor.cast(old, "hang")
      assert(time_to_replace_with(case.misses_save == true, old, case[1], "top/x") < case[4])
    end)
  end

  test(kind .. ": a before_move that never replies delays a drain only until the deadline", function()
    start { child("x", "never_replies") }
    local took = time_to_replace(pid(), "drain", dozor.node_of(pid()))
    assert(took >= 25000 and took < 27000, took)
  end)

  test(kind .. ": a before_move that crashes neither ends the supervisor nor prevents the drain", function()
    test.expect_crash "faulty before_move"
    start { child("x", "crashes") }
    local home = dozor.node_of(pid())
    time_to_replace_with(true, pid(), "drain", home)
    assert(dozor.node_of(pid()) ~= home)
  end)

  test(kind .. ": before_move can use its own supervisor", function()
    start { child("x", "adds_sibling") }
    assert(time_to_replace(pid(), "restart", "top/x") < 1000)
    test.equal(S.child("top", "added").status, "running")
  end)

  test(kind .. ": a subtree whose significant child finishes in the handover does not start again", function()
    local inner = { child("w", "finishes", { restart = "transient", significant = true }) }
    start { { id = "x", restart = "transient", supervisor = { auto_shutdown = "any_significant", children = inner } } }
    local worker = dozor.call(dozor.address("top", "x", "w"), "pid")
    assert(command("drain", dozor.node_of(worker)).ok)
    test.equal(dozor.receive(0), "before_move")
    dozor.sleep(60000)
    test.equal(S.count_children("top").active, 0)
  end)
end

test("a drain leaves a group alone if it would restart a sibling that has no other node", function()
  cluster.start(cluster.B)
  local pinned = child("pinned", "none", { node_selector = { node = cluster.B } })
  S.start { name = "top", strategy = "rest_for_one", node_selector = ON_WORKERS, children = { child("x", "none"), pinned } }
  cluster.start(cluster.C)

  local old, result = pid(), command("drain", cluster.B)
  test.equal({ result.ok, pid() }, { false, old })
  assert(result.text:find "would also restart top/pinned", result.text)
end)

test("a node's stop runs before_move below its own root supervisors", function()
  cluster.start(cluster.B)
  local nested = { id = "n", supervisor = { children = { child("x", "none") } } }
  assert(cluster.on(cluster.B, "start", { name = "own", children = { nested } }))
  cluster.bounce { cluster.B }
  test.equal(dozor.receive(0), "before_move")
end)

test("before_move is the last turn even if the siblings' stops outlast the handover", function()
  start_nested { children = { child("x", "none", { name = "x" }), child("slow", 40000, { shutdown_timeout_ms = 60000 }) } }
  dozor.spawn(function()
    dozor.sleep(35000)
    dozor.call("x", "note")
  end)
  assert(command("restart", "top/n").ok)
  test.equal(reports(), "before_move before_move call terminated before_move")
end)

test("a ready child handles the casts on which a sibling's terminate depends", function()
  start_nested { children = { child("disk", "none", { name = "disk" }), child("db", "none", { name = "db" }), child("x", "flushes") } }
  assert(command("restart", "top/n").ok)
  assert(reports():find "flushed")
  S.stop "top"
end)

--- Queues casts for top/n/x, and checks that all are handled despite `operation`.
local function expect_all_casts(operation)
  local address = dozor.address("top", "n", "x")
  dozor.call(address, "pid")
  for _ = 1, 20 do
    dozor.cast(address, "work")
  end
  operation()
  test.eventually(function() return not dozor.whereis(address) end)
  test.equal(select(2, reports():gsub("cast", "")), 20)
end

for _, kind in ipairs { "start", "start_shared" } do
  local function nested(spec) return { name = "top", children = { { id = "n", supervisor = spec } } } end

  test(kind .. ": a child that will be forgotten handles its mailbox", function()
    S[kind](nested {})
    S.start_child(S.child("top", "n").pid, child("x", "none"))
    expect_all_casts(function() assert(command("restart", "top/n").ok) end)
  end)

  test(kind .. ": so does one that is missing from its restarted supervisor's new spec", function()
    local function spec(habit, inner)
      return { name = "top", strategy = "rest_for_one", children = { child("elder", habit), { id = "n", supervisor = { children = inner } } } }
    end
    S[kind](spec("none", { child("x", "none") }))
    expect_all_casts(function() S.update("top", spec("changed", {})) end)
  end)

  test(kind .. ": and one whose restart becomes a stop while a sibling terminates", function()
    S[kind](nested { children = { child("x", "none"), child("slow", 2000) } })
    expect_all_casts(function()
      dozor.spawn(function() command("restart", "top/n") end)
      test.eventually(function() return S.child("top", "n").status == "stopping" end)
      S.stop "top"
    end)
  end)

  test(kind .. ": a backlog that outlasts the handover goes to the next process", function()
    S[kind] { name = "top", children = { child("x", "none", { shutdown_timeout_ms = 100 }) } }
    local old = pid()
    for _ = 1, 200 do
      dozor.cast(X, "work")
    end
    time_to_replace(old, "restart", "top/x")
    local all = reports()
    test.equal({ select(2, all:gsub("cast", "")), all:find "cast before_move cast" ~= nil }, { 200, true })
  end)

  test(kind .. ": a backlog that cannot be passed on does not displace the last turn", function()
    S[kind] { name = "top", children = { child("x", "none", { shutdown_timeout_ms = 200 }) } }
    local old = pid()
    for _ = 1, 200 do
      dozor.cast(old, "work")
    end
    time_to_replace(old, "restart", "top/x")
    test.equal(reports():match "%S+ %S+$", "cast before_move")
  end)

  test(kind .. ": the last turn does not shorten the time for the mailbox", function()
    S[kind](nested { children = { child("x", "none", { name = "x" }), child("y", "sends_work") } })
    assert(command("restart", "top/n").ok)
    test.equal(select(2, reports():gsub("cast", "")), 200)
    S.stop "top"
  end)

  test(kind .. ": the children of a supervisor whose start fails get the last turn", function()
    test.expect_crash "failed after a call"
    S[kind] { name = "top" }
    local spec = nested { children = { child("x", "none", { name = "x" }), child("w", "calls_and_fails") } }
    assert(not pcall(S.update, "top", spec))
    test.equal(reports(), "call before_move")
  end)

  test(kind .. ": a child whose tree is stopped during its handover handles its mailbox", function()
    S[kind] { name = "top", children = { { id = "n", supervisor = { children = { child("x", "none"), child("y", "never_replies") } } } } }
    expect_all_casts(function()
      dozor.spawn(function() command("restart", "top/n") end)
      test.eventually(function() return dozor.info(dozor.self()).mailbox >= 3 end)
      S.stop_child("top", "n")
    end)
  end)

  test(kind .. ": and one whose tree finishes during its handover", function()
    local inner = { child("x", "none"), child("job", "finishes", { restart = "transient", significant = true }) }
    S[kind] { name = "top", children = { { id = "n", restart = "transient", supervisor = { auto_shutdown = "any_significant", children = inner } } } }
    cluster.start(cluster.B)
    expect_all_casts(function() assert(command("move", "top/n", cluster.B).ok) end)
  end)
end

test("a child that restarts after the handover of its tree still gets the last turn", function()
  start_nested { children = { { id = "m", supervisor = { children = { child("x", "none", { name = "x" }) } } }, child("slow", 2000) } }
  dozor.spawn(function()
    dozor.sleep(1000)
    dozor.kill "x"
  end)
  assert(command("restart", "top/n").ok)
  test.equal(reports(), "before_move before_move terminated before_move")
end)

test("busy roots leave the last root of a stopping node time to terminate", function()
  cluster.start(cluster.B)
  for i = 1, 7 do
    assert(cluster.on(cluster.B, "start", { name = "own" .. i, children = { child("x", i == 1 and 4500 or "never_replies") } }))
  end
  cluster.bounce { cluster.B }
  assert(reports():find "terminated")
end)

for _, strategy in ipairs { "one_for_one", "one_for_all" } do
  test(strategy .. ": an update fails if a restart during its handover has not started the new code", function()
    test.expect_crash "bad code"
    local top = S.start { name = "top", strategy = strategy, children = { child("x", "never_replies", { shutdown_timeout_ms = 100 }) } }
    dozor.spawn(function()
      dozor.register "bad_code"
      dozor.sleep(1000)
      assert(not command("restart", "top/x").ok)
      dozor.sleep "infinity"
    end)
    local ok, err = pcall(require("dozor.planned.update").request, top, { outdated = { pid() }, reload = true })
    assert(not ok and tostring(err):find "bad code", tostring(err))
  end)
end

test("so does the update of a shared supervisor, and that restart does not wait for it", function()
  local function spec(habit) return { name = "top", children = { child("x", habit, { shutdown_timeout_ms = 100 }) } } end
  test.expect_crash "bad code"
  S.start_shared(spec "never_replies")
  pid()
  dozor.spawn(function()
    dozor.register "bad_code"
    dozor.sleep(1000)
    assert(not command("restart", "top/x").ok)
  end)

  local began = dozor.now()
  local ok, err = pcall(S.update, "top", spec "none")
  assert(not ok and tostring(err):find "bad code", tostring(err))
  assert(dozor.now() - began < 10000 and pid())
end)
