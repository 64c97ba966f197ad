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

--- Runs a command that must replace the process of x, and returns its duration.
local function time_to_replace(old, ...)
  local began = dozor.now()
  local result = command(...)
  assert(result.ok, result.text)
  assert(pid() ~= old)
  return dozor.now() - began
end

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
    { "restart", { shutdown_timeout_ms = 1000 }, "within its own timeouts", 2100 },
    { "restart", { shutdown_timeout_ms = "brutal_kill" }, "with brutal_kill at once", 200 },
    { "kill", {}, "at once", 200 },
  } do
    test(("%s: dozor %s cures a hung child %s"):format(kind, case[1], case[3]), function()
      start { child("x", "none", case[2]) }
      local old = pid()
      dozor.cast(old, "hang")
      assert(time_to_replace(old, case[1], "top/x") < case[4])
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
    time_to_replace(pid(), "drain", home)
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
