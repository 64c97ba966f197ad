--- shared_update_test.lua - `supervisor.update` of a shared supervisor, and the two rounds of a reload.

local dozor = require "dozor"
local coordinator = require "dozor.routing.coordinator"
local errors = require "dozor.runtime.errors"
local queries = require "dozor.inspect.queries"
local reports = require "dozor.health.report"
local store = require "dozor.store.client"
local test = require "dozor.test"

local S = dozor.supervisor

local nodes, starts, reloaders

local function kid(id, version, fields)
  local child = { id = id, behavior = "versioned", args = { id, version or 1 } }
  for key, value in pairs(fields or {}) do child[key] = value end
  return child
end

local function on(number) return { node_selector = { node = "node-" .. number } } end
local function where(number) return { node_selector = { where = { test_node = number } } } end
local function top(...) return { name = "top", children = { ... } } end
local function tree(...) return { name = "top", strategy = "rest_for_one", children = { ... } } end
local function ask(id, message) return dozor.call(dozor.address("top", id), message or {}, 60000) end

--- Starts three nodes and the supervisor. `starts` then lists the versions of each child's later starts.
local function start(spec)
  local b = test.start_node { attributes = { test_node = 2 } }
  local c = test.start_node { attributes = { test_node = 3 } }
  nodes, reloaders, starts = { dozor.node(), b, c }, {}, {}
  local function note(begun)
    starts[begun.id] = starts[begun.id] or {}
    table.insert(starts[begun.id], begun.version)
  end
  dozor.spawn({ init = function() return {} end, handle_cast = note }, {}, { name = "starts" })
  for _, node in ipairs(nodes) do reloaders[node] = dozor.spawn("reloader", {}, { node = node }) end
  if spec then S.start_shared(spec) end
  dozor.sleep(3000)
  starts = {}
end

local function result_of(reply)
  if not reply[1] then errors.raise(reply[2].code, reply[2].message, reply[2]) end
  return reply[2]
end

local function run_on(node, ...) return result_of(dozor.call(dozor.spawn("agent", {}, { node = node }), { ... }, 120000)) end
local function step_on(node, ...) return result_of(dozor.call(reloaders[node], { ... }, 120000)) end

--- Runs a step of a reload on all nodes together, and raises the first error.
local function step(...)
  local message, left, failure = { ... }, #nodes, nil
  for _, node in ipairs(nodes) do
    dozor.spawn(function()
      local ok, err = pcall(step_on, node, unpack(message))
      left, failure = left - 1, failure or not ok and err
    end)
  end
  test.eventually(function() return left == 0 end, 120000)
  if failure then error(failure, 0) end
end

local function undo()
  step("prepare_undo", "top")
  step("update", "top", { undo = true })
end

local function reload(spec, outdated)
  for _, node in ipairs(nodes) do reloaders[node] = dozor.spawn("reloader", {}, { node = node }) end
  step("prepare", "top", spec)
  step("update", "top", { spec = spec, outdated = outdated })
end

local function reload_or_undo(spec)
  local ok, err = pcall(reload, spec)
  if ok then return end
  undo()
  error(err, 0)
end

local function update_in_turn(spec)
  for _, node in ipairs(nodes) do run_on(node, "supervisor.update", "top", spec) end
end

local function lose(number)
  test.crash_node(nodes[number])
  table.remove(nodes, number)
end

--- Asserts that no node knows of a child that is missing or failing, and that `status` does not mention the id.
local function assert_no_trace_of(id)
  dozor.sleep(30000)
  for _, node in ipairs(nodes) do
    for _, operation in ipairs { "missing", "failing" } do
      test.equal(dozor.call({ name = coordinator.NAME, node = node }, { operation }), {})
    end
  end
  for _, problem in ipairs(reports.build({ { node = dozor.node(), value = queries.summary() } }, {}).problems) do
    assert(problem.subject ~= "top/" .. id, problem.cause)
  end
  test.equal(S.child("top", id), nil)
end

--- Keeps calling the child. The returned function stops that, and asserts that each call was handled once.
local function keep_calling(id)
  local first, count, is_over, failure = ask(id).n, 0, false, nil
  local caller = dozor.spawn(function()
    while not is_over and not failure do
      local ok, err = pcall(ask, id, { add = 1, sleep = 30 })
      count, failure = count + 1, not ok and err or nil
    end
  end)
  return function()
    is_over = true
    test.eventually(function() return not dozor.alive(caller) end, 60000)
    test.equal({ failure, ask(id).n }, { nil, first + count })
  end
end

for _, way in ipairs { { "one node after another", update_in_turn }, { "a reload", reload_or_undo } } do
  local name, update = way[1], way[2]

  test(name .. ": a changed child restarts once, an added one starts once, and the others stay", function()
    start(top(kid "same", kid("a", 1, on(1)), kid("b", 1, on(3)), kid "c"))
    local same, finish = ask("same").pid, keep_calling "b"
    update(top(kid("same", 1, { restart = "transient" }), kid("a", 2, on(1)), kid("b", 2, on(3)), kid("c", 2), kid "new", kid("far", 1, on(3))))
    finish()
    dozor.sleep(5000)
    test.equal(starts, { a = { 2 }, b = { 2 }, c = { 2 }, new = { 1 }, far = { 1 } })
    test.equal({ ask("same").pid, ask("far").node }, { same, nodes[3] })
  end)

  test(name .. ": a removed child keeps its state, and starts again when it is listed", function()
    start(top(kid "same", kid("x", 1, on(2))))
    ask("x", { add = 7, alarm = 5000 })
    update(top(kid "same"))
    assert_no_trace_of "x"
    test.equal(starts, {})
    test.raises("child_not_found", ask, "x")
    update(top(kid "same", kid("x", 2)))
    test.equal(starts, { x = { 2 } })
    test.equal(ask("x").n, 7)
  end)

  test(name .. ": no call to a removed child fails if the update is rolled back", function()
    test.expect_crash "a planned failure"
    start(top(kid("x", 1, on(1)), kid("y", 1, on(2)), kid("b", 1, on(1)), kid("c", 1, on(2))))
    local finish_x, finish_y = keep_calling "x", keep_calling "y"
    test.raises("child_start_failed", update, top(kid("b", "crashing", on(1)), kid("c", "crashing", on(2))))
    finish_x()
    finish_y()
  end)

  test(name .. ": a child that is removed while its node is down does not return", function()
    start(top(kid "same", kid("x", 1, { node_selector = { where = { test_node = 3 } } })))
    lose(3)
    update(top(kid "same"))
    assert_no_trace_of "x"
    assert(store.call("look_up", "top/x").desired_state ~= "always")
  end)

  test(name .. ": a child moves off an excluded node, or is pending", function()
    start(top(kid("x", 1, where(2)), kid("y", 1, on(2))))
    local finish = keep_calling "x"
    update(top(kid("x", 1, where(3)), kid("y", 1, on(1))))
    finish()
    test.equal({ ask("x").node, ask("y").node, starts }, { nodes[3], nodes[1], { x = { 1 }, y = { 1 } } })

    update(top(kid("x", 1, where(9)), kid("y", 1, on(1)), kid("z", 1, where(9))))
    dozor.sleep(5000)
    test.equal({ S.child("top", "x").status, S.child("top", "z").status }, { "pending", "pending" })
    update(top(kid("x", 1, where(2)), kid("y", 1, on(1))))
    test.equal(ask("x").node, nodes[2])
    assert_no_trace_of "z"
  end)

  test(name .. ": stopped, finished, temporary and added children stay as they are", function()
    local function spec(version)
      return top(kid("off", version), kid("done", version, { restart = "transient" }), kid("job", version, { restart = "temporary" }))
    end
    start(spec(1))
    S.stop_child("top", "off")
    ask("done", { finish = true })
    local job, added = ask("job").pid, S.start_child("top", kid "added")
    dozor.sleep(1000)
    starts = {}
    update(spec(2))
    dozor.sleep(5000)
    test.equal({ starts, ask("job").pid, ask("added").pid }, { {}, job, added })
    S.restart_child("top", "off")
    test.equal(starts, { off = { 2 } })
  end)

  for _, version in ipairs { "bad", "crashing" } do
    test(("%s: the old spec returns after a start that is %s"):format(name, version), function()
      test.expect_crash "a planned failure"
      start(top(kid "same", kid("x", 1, on(1)), kid("gone", 1, on(1))))
      local same = ask("same").pid
      local finish = version == "bad" and keep_calling "x" or function() end
      test.equal(test.raises("child_start_failed", update, top(kid "same", kid("x", version, on(1)))).child_id, "x")
      finish()
      test.equal({ ask("x").version, ask("gone").version, ask("same").pid }, { 1, 1, same })

      local with_new = top(kid "same", kid("x", 1, on(1)), kid("gone", 1, on(1)), kid("new", version))
      test.equal(test.raises("child_start_failed", update, with_new).child_id, "new")
      assert_no_trace_of "new"
    end)
  end

  test(name .. ": a nested supervisor restarts only what has changed", function()
    local function spec(version)
      return top { id = "inner", node_selector = { node = "node-1" }, supervisor = { children = { kid "p", kid("q", version) } } }
    end
    start(spec(1))
    update(spec(2))
    test.equal(starts, { q = { 2 } })
    S.restart_child("top", "inner")
    test.eventually(function() return starts.q[2] end)
    test.equal(starts, { p = { 1 }, q = { 2, 2 } })
  end)

  test(name .. ": a tree keeps its new spec at a move and at a failover", function()
    start(tree(kid "a", kid "b", kid "c"))
    local function move(node) coordinator.call("unit", { "restart", { name = "top", id = false, to = node } }) end
    move(nodes[2])
    dozor.sleep(1000)
    starts = {}
    local finish = keep_calling "c"
    update(tree(kid "a", kid("b", 2), kid "c"))
    finish()
    test.equal(starts, { b = { 2 }, c = { 1 } })
    move(nodes[3])
    test.equal({ ask("b").version, ask("b").node }, { 2, nodes[3] })
    lose(3)
    test.equal(ask("b").version, 2)

    test.expect_crash "a planned failure"
    test.raises("child_start_failed", update, tree(kid "a", kid("b", "bad"), kid "c"))
    test.equal(ask("b").version, 2)
    move(ask("b").node == nodes[1] and nodes[2] or nodes[1])
    test.equal(ask("b").version, 2)
  end)
end

for _, delay_ms in ipairs { 0, 5, 40, 400 } do
  test(("the other nodes finish a reload if a node is lost after %d ms"):format(delay_ms), function()
    local function spec(version, first, last)
      local children = {}
      for i = first, last do table.insert(children, kid("x" .. i, version)) end
      return top(unpack(children))
    end
    start(spec(1, 1, 12))
    local new, left = spec(2, 7, 18), 2
    step("prepare", "top", new)
    for number, node in ipairs(nodes) do
      dozor.spawn(function()
        local ok = pcall(step_on, node, "update", "top", { spec = new })
        if ok and number < 3 then left = left - 1 end
      end)
    end
    dozor.sleep(delay_ms)
    lose(3)
    test.eventually(function() return left == 0 end, 60000)
    assert_no_trace_of "x1"
    test.equal(S.count_children("top").active, 12)
    for i = 7, 18 do test.equal(ask("x" .. i).version, 2) end
    for _, node in ipairs(nodes) do dozor.call({ name = coordinator.NAME, node = node }, { "check" }) end
  end)
end

test("a failure in one nested supervisor returns the others to their old specs, and restarts no more", function()
  test.expect_crash "a planned failure"
  local function nested(id, ...) return { id = id, node_selector = { node = "node-1" }, supervisor = { children = { ... } } } end
  start(top(nested("m", kid "a", kid "b"), nested("n", kid "c")))
  test.raises("child_start_failed", S.update, "top", top(nested("m", kid("a", 2), kid "b"), nested("n", kid("c", "bad"))))
  test.equal(starts, { a = { 2, 1 }, c = { "bad", 1 } })
end)

test("the rollback of a tree counts no crash, and fails no call to a removed child", function()
  test.expect_crash "a planned failure"
  local function spec(...) return { name = "top", strategy = "rest_for_one", restart_intensity = { max_restarts = 0 }, children = { ... } } end
  start(spec(kid "a", kid "x", kid "b"))
  local a, finish = ask("a").pid, keep_calling "x"
  test.raises("child_start_failed", run_on, ask("a").node, "supervisor.update", "top", spec(kid "a", kid("b", "crashing")))
  finish()
  test.equal({ starts, ask("a").pid }, { { x = { 1 }, b = { "crashing", 1 } }, a })
end)

test("a crash inside an added supervisor fails the update", function()
  test.expect_crash "a planned failure"
  start(top(kid "a"))
  local added = { id = "n", supervisor = { restart_intensity = { max_restarts = 100 }, children = { kid("c", "crashing") } } }
  test.equal(test.raises("child_start_failed", S.update, "top", top(kid "a", added)).child_id, "c")
  assert_no_trace_of "n"
end)

for _, way in ipairs { { "children", top }, { "a tree", tree } } do
  local kind, spec = way[1], way[2]
  test("an update fails if its supervisor stops meanwhile: " .. kind, function()
    start(spec(kid "a"))
    dozor.spawn(function()
      test.eventually(function() return starts.a end)
      S.stop "top"
    end)
    test.raises("supervisor_not_found", run_on, ask("a").node, "supervisor.update", "top", spec(kid("a", 2)))
  end)
end

test("the update of a tree fails if its node stops gracefully meanwhile", function()
  start(tree(kid("a", 1, where(2))))
  dozor.spawn(function()
    test.eventually(function() return starts.a end)
    dozor.cast(dozor.spawn("agent", {}, { node = nodes[2] }), { "shutdown", 0 })
  end)
  test.raises("supervisor_not_found", run_on, nodes[2], "supervisor.update", "top", tree(kid("a", 2, where(2))))
end)

test("an update retains the behaviour tables of only the last two specs", function()
  local versions = setmetatable({}, { __mode = "k" })
  local function spec(version)
    local behavior = { init = function() return { version } end }
    versions[behavior] = version
    return { name = "top", child_template = { behavior = behavior } }
  end
  S.start_shared { name = "top", child_template = { behavior = "versioned" } }
  for version = 1, 6 do S.update("top", spec(version)) end
  dozor.sleep(100)
  collectgarbage()
  collectgarbage()
  for _, version in pairs(versions) do assert(version >= 5, "the table of version " .. version .. " is retained") end
end)

test("an added job that crashes at once fails the update", function()
  test.expect_crash "a planned failure"
  start(top(kid "a"))
  test.raises("child_start_failed", S.update, "top", top(kid "a", kid("job", "crashing at once", { restart = "temporary" })))
end)

test("a move ends even if a newer spec on the other node sends the child back", function()
  start(top(kid("x", 1, on(2))))
  step_on(nodes[2], "prepare", "top", top(kid("x", 1, on(3))))
  dozor.sleep(60000) -- longer than the difference between the nodes' clocks
  run_on(nodes[3], "supervisor.update", "top", top(kid("x", 1, on(2))))
  step_on(nodes[2], "update", "top", {})
  test.equal(ask("x").node, nodes[2])
end)

test("the latest update decides a move, whichever node's clock is ahead", function()
  start(top(kid("x", 1, on(1))))
  for _, move in ipairs { { 1, 2 }, { 2, 3 }, { 3, 2 }, { 2, 1 }, { 1, 3 }, { 3, 1 } } do
    local from, to = move[1], move[2]
    run_on(nodes[to], "supervisor.update", "top", top(kid("x", 1, on(from))))
    dozor.sleep(50) -- for the announcement
    run_on(nodes[from], "supervisor.update", "top", top(kid("x", 1, on(to))))
    test.equal(ask("x").node, nodes[to])
    update_in_turn(top(kid("x", 1, on(to))))
  end
end)

test("a nested supervisor that is starting gets the new spec too", function()
  local function spec(version)
    local children = { kid("first", "slow"), kid("a", version) }
    return top { id = "n", node_selector = { node = "node-1" }, supervisor = { children = children } }
  end
  start(spec(1))
  dozor.spawn(function() S.restart_child("top", "n") end)
  test.eventually(function() return starts.first end)
  S.update("top", spec(2))
  test.equal(starts.a, { 1, 2 })
end)

test("a child of a template that crashes after its move fails the update", function()
  test.expect_crash "a planned failure"
  local function spec(number, version)
    return { name = "top", node_selector = { node = "node-" .. number }, child_template = { behavior = "versioned", args = { "x", version } } }
  end
  start(spec(1, 1))
  S.ensure_child("top", "x")
  run_on(nodes[2], "supervisor.update", "top", spec(2, "crashing"))
  test.raises("child_start_failed", S.update, "top", spec(2, "crashing"))
end)

test("in a reload, a child that changes and moves never starts with the old spec", function()
  start(top(kid("x", 1, where(2))))
  reload(top(kid("x", 2, where(3))))
  test.equal({ starts, ask("x").node }, { { x = { 2 } }, nodes[3] })
  undo()
  test.equal({ starts, ask("x").node }, { { x = { 2, 1 } }, nodes[2] })
end)

test("an undo starts a removed child again, unless it was stopped or is a job", function()
  start(top(kid "x", kid "off", kid("job", 1, { restart = "temporary" })))
  S.stop_child("top", "off")
  reload(top())
  undo()
  undo()
  dozor.sleep(5000)
  test.equal(starts, { x = { 1 } })
  test.raises("noproc", ask, "off")
end)

test("a new restart type decides whether a running child fails over", function()
  local function spec(first, second)
    return top(kid("a", 1, { restart = first }), kid("b", 1, { restart = second }))
  end
  start(spec("permanent", "permanent"))
  for _, id in ipairs { "a", "b" } do S.restart_child("top", id, nodes[3]) end
  test.eventually(function() return starts.a and starts.b end)
  starts = {}
  update_in_turn(spec("temporary", "temporary"))
  update_in_turn(spec("temporary", "permanent"))
  lose(3)
  dozor.sleep(30000)
  test.equal(starts, { b = { 1 } })
end)

test("a child that crashes after its restart keeps the others from restarting", function()
  test.expect_crash "a planned failure"
  start(top(kid("a", 1, on(1)), kid("b", 1, on(1))))
  local b = ask("b").pid
  test.raises("child_start_failed", reload_or_undo, top(kid("a", "crashing", on(1)), kid("b", 2, on(1))))
  test.equal({ ask("a").version, ask("b").pid }, { 1, b })
end)

test("an undo removes an added child that is waiting for its restart", function()
  test.expect_crash "a planned failure"
  start(top(kid "a"))
  test.raises("child_start_failed", reload_or_undo, top(kid "a", kid("b", "crashing", { backoff = { first_ms = 5000 } })))
  assert_no_trace_of "b"
end)

test("an update survives the exit of its caller, and the next one waits for it", function()
  start(top(kid("x", 1, on(1))))
  local caller = dozor.spawn(function() S.update("top", top(kid("x", 2, on(1)), kid "y")) end)
  test.eventually(function() return starts.x end)
  dozor.kill(caller)
  S.update("top", top(kid("x", 3, on(1)), kid "y"))
  test.equal(starts, { x = { 2, 3 }, y = { 1 } })
end)

test("a shared child cannot wait for an update that restarts it", function()
  local function spec(n) return top { id = "a", behavior = "agent", args = { n }, node_selector = { node = "node-1" } } end
  start(spec(1))
  test.equal(ask("a", { "supervisor.update", "top", spec(2) })[2].code, "cannot_wait")
end)

test("an undo after the first round only starts the removed child again", function()
  start(top(kid "x", kid "y"))
  step("prepare", "top", top(kid("x", 2), kid "z"))
  undo()
  assert_no_trace_of "z"
  test.equal(starts, { y = { 1 } })
end)

test("the next update finishes a reload that was cut short", function()
  start(top(kid "x", kid "y"))
  local spec = top(kid("x", 2), kid "z")
  step("prepare", "top", spec)
  local actions = {}
  for _, node in ipairs(nodes) do
    for _, change in ipairs(step_on(node, "update", "top", { spec = spec, dry_run = true })) do actions[change.id] = change.action end
  end
  test.equal(actions, { x = "restart", z = "start" }) -- y has stopped
  reload(spec)
  test.equal(starts, { x = { 2 }, z = { 1 } })
  assert_no_trace_of "y"
end)

test("a dry run lists the changes, and makes none", function()
  start(top(kid("x", 1, on(2)), kid("old", 1, on(2)), kid "y"))
  local options = { spec = top(kid("x", 2, on(2)), kid("old", 1, on(2)), kid "z"), outdated = { ask("old").pid }, dry_run = true }
  local actions = {}
  for _, change in ipairs(step_on(nodes[2], "update", "top", options)) do actions[change.path] = change.action end
  test.equal(actions, { ["top/x"] = "restart", ["top/old"] = "restart", ["top/y"] = "stop", ["top/z"] = "start" })
  dozor.sleep(5000)
  test.equal({ starts, ask("y").version }, { {}, 1 })
end)

test("outdated children restart, also inside a tree", function()
  start(tree(kid "a", kid "b"))
  step("update", "top", { outdated = { ask("b").pid } })
  test.equal(starts, { b = { 1 } })
end)

test("a template applies to later starts, and a reload restarts the running children", function()
  local function spec(id) return { name = "top", child_template = { behavior = "versioned", args = { id } } } end
  start(spec "first")
  local pids = {}
  for i = 1, 6 do pids[i] = ask("e" .. i, { add = i }).pid end
  update_in_turn(spec "second")
  ask "e7"
  for i = 1, 6 do test.equal(ask("e" .. i).pid, pids[i]) end
  test.equal(starts.second, { "e7" })

  local finish = keep_calling "e1"
  reload(spec "third")
  finish()
  test.equal({ #starts.third, ask("e5").n }, { 7, 5 })
end)

test("a node with the old spec neither blocks a child nor places it on an excluded node", function()
  local function spec(number)
    local children = {}
    for i = 1, 8 do children[i] = kid("x" .. i, 1, where(number)) end
    return top(unpack(children))
  end
  start(spec(2))
  for i = 1, 8 do S.stop_child("top", "x" .. i) end
  for number = 2, 3 do run_on(nodes[number], "supervisor.update", "top", spec(3)) end
  for i = 1, 8 do test.equal(dozor.node_of(S.restart_child("top", "x" .. i)), nodes[3]) end
end)

test("a removed child starts on a node that starts with a spec that lists it", function()
  start(top(kid("x", 1, { node_selector = { where = { is_late = true } } }), kid "y"))
  update_in_turn(top())
  starts = {}
  local late = test.start_node { attributes = { is_late = true } }
  test.equal({ ask("x").node, ask("y").node }, { late, late })
end)

test("an update refuses another kind, another name, a template and the id of an added child", function()
  start(top(kid "x"))
  S.start_child("top", kid("added", 1, on(3)))
  local refused = {
    strategy = tree(kid "x"),
    name = { name = "other", children = {} },
    child_template = { name = "top", child_template = { behavior = "versioned" } },
    children = top(kid "x", kid "added"),
  }
  for field, spec in pairs(refused) do test.equal(test.raises("invalid_spec", S.update, "top", spec).field, field) end
  test.raises("child_start_failed", S.update, "top", top(kid "x", { id = "typo", behavior = "versoined" }))
  assert_no_trace_of "typo"
end)

test("a reload adds and removes a supervisor", function()
  test.expect_crash "a planned failure"
  start()
  test.raises("child_start_failed", step, "add", top(kid "x", kid("y", "bad")))
  step("remove", "top")
  test.equal(S.is_running "top", false)
  starts = {}
  step("add", top(kid "x"))
  test.equal(starts, { x = { 1 } })
  assert_no_trace_of "y"
  step("remove", "top")
end)
