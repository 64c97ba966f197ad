--- update_start_test.lua - supervisor.update under supervisor.start, with nested supervisors and other nodes.

local dozor, test, H = require "dozor", require "dozor.test", require "harness"
local update = require "dozor.planned.update"
local supervisor, equal = dozor.supervisor, test.equal

test.expect_crash "setting"

local function case(name, body)
  test(name, function()
    dozor.spawn("journal", {}, { global = "journal" })
    body()
  end)
end

local function child(id, setting, node)
  return { id = id, behavior = "tunable", args = { setting, id }, node_selector = node and { node = node } }
end

local ADDRESSES = {
  dozor.address("sup", "a"),
  dozor.address("inner", "b"),
  dozor.address("inner", "c"),
  dozor.address("sup", "d"),
}

local function start(spec)
  supervisor.start(spec)
  H.journal()
end

--- The children a, n/b, n/c and d. The nested supervisor runs on `node`.
local function tree(node, a, b, d)
  local inner = { name = "inner", strategy = "rest_for_one", children = { child("b", b), child("c", 1) } }
  local nested = { id = "n", supervisor = inner, node_selector = { node = node } }
  local intensity = { max_restarts = 0 }
  inner.restart_intensity = intensity
  return { name = "sup", restart_intensity = intensity, children = { child("a", a), nested, child("d", d) } }
end

case("a nested supervisor on another node changes in place, and restarts with the new spec", function()
  local node = test.start_node()
  start(tree(node, 1, 1, 1))
  local nested = H.pid "n"
  supervisor.update("sup", tree(node, 1, 2, 2))
  equal(H.journal(), "-c1 -b1 +b2 +c1 -d1 +d2")
  equal(H.pid "n", nested)
  supervisor.restart_child("sup", "n")
  equal(H.journal(), "-c1 -b2 +b2 +c1")
end)

case("a failure at any level returns every level to its old spec", function()
  local node = test.start_node()
  start(tree(node, 1, 1, 1))
  for _, failing in ipairs {
    { "b", tree(node, 2, "bad", 2) },
    { "b", tree(node, 2, "flaky", 2) },
    { "b", tree(node, 1, "flaky", 1) },
    { "d", tree(node, 2, 2, "bad") },
    { "d", tree(node, 2, 2, "flaky") },
  } do
    equal(test.raises("child_start_failed", supervisor.update, "sup", failing[2]).child_id, failing[1])
    for _, address in ipairs(ADDRESSES) do
      equal(dozor.call(address, "setting"), 1)
    end
    H.journal()
    H.settle()
    equal(H.journal(), "")
  end
end)

case("a crash inside an added supervisor fails the update", function()
  start { name = "sup", children = {} }
  local added = { id = "n", supervisor = { children = { child("a", "flaky") } } }
  local err =
    test.raises("child_start_failed", supervisor.update, "sup", { name = "sup", children = { added } })
  equal(err.child_id, "a")
  equal(supervisor.children "sup", {})
end)

case("a refusal in a nested supervisor comes before any change", function()
  start(tree(dozor.node(), 1, 1, 1))
  supervisor.start_child(H.pid "n", child("x", 1))
  local spec = tree(dozor.node(), 2, 1, 1)
  table.insert(spec.children[2].supervisor.children, child("x", 1))
  equal(test.raises("invalid_spec", supervisor.update, "sup", spec).child_id, "x")
  equal(H.journal(), "+x1")
  test.raises("bad_argument", supervisor.update, H.pid "n", { children = {} })
  test.raises("supervisor_not_found", supervisor.update, "absent", { children = {} })
end)

case("a child at any depth can make an update, unless that would stop it", function()
  local caller = { init = function() return {} end }
  local function spec(own, other)
    local inner =
      { name = "inner", children = { { id = "u", behavior = caller, args = { own } }, child("b", other) } }
    return { name = "sup", children = { { id = "n", supervisor = inner } } }
  end
  function caller.handle_call(message)
    return { pcall(supervisor.update, "sup", spec(message[1], message[2])) }
  end
  start(spec(1, 1))
  equal(dozor.call(dozor.address("inner", "u"), { 2, 2 })[2].code, "cannot_wait")
  equal(H.journal(), "")
  equal(dozor.call(dozor.address("inner", "u"), { 1, 2 }), { true })
  equal(H.journal(), "-b1 +b2")
end)

case("a stopped supervisor inside a nested one starts with the new spec", function()
  local function spec(setting)
    local inner = { id = "m", supervisor = { children = { child("a", setting) } } }
    return { name = "sup", children = { { id = "n", supervisor = { children = { inner } } } } }
  end
  start(spec(1))
  supervisor.stop_child(H.pid "n", "m")
  supervisor.update("sup", spec(2))
  supervisor.restart_child(H.pid "n", "m")
  equal(H.journal(), "-a1 +a2")
end)

case("no call to an address fails during updates and rollbacks", function()
  local node = test.start_node()
  start(tree(node, 1, 1, 1))
  local is_done, calls, failures = false, 0, {}
  for _, address in ipairs(ADDRESSES) do
    dozor.spawn(function()
      while not is_done do
        local ok, err = pcall(dozor.call, address, "setting")
        calls = calls + 1
        if not ok then return table.insert(failures, err) end
      end
    end)
  end
  for i = 2, 6 do
    supervisor.update("sup", tree(node, i, i, i))
    local without_a = tree(node, i, -i, "bad")
    table.remove(without_a.children, 1)
    test.raises("child_start_failed", supervisor.update, "sup", without_a)
  end
  is_done = true
  equal(failures, {})
  assert(calls > 100)
end)

case("a spec can be given by name, and its supervisor can be on another node", function()
  dozor.spawn("tuned", { 1 }, { node = test.start_node() })
  supervisor.update("sup", "tuned", { 2 })
  equal(H.journal(), "+a1 -a1 +a2")
  local spec = { name = "sup", children = { { id = "a", start = function() end } } }
  equal(test.raises("invalid_spec", supervisor.update, "sup", spec).field, "children[1].start")
end)

case("functions are compared by identity, and live as long as their spec", function()
  local alive = setmetatable({}, { __mode = "v" })
  local function spec_with(key)
    local behavior = alive[key] or { init = function() return key end }
    alive[key] = behavior
    return {
      name = "sup",
      children = { { id = "n", supervisor = { children = { { id = "a", behavior = behavior } } } } },
    }
  end
  local function inner_pid() return supervisor.child(H.pid "n", "a").pid end
  start(spec_with "old")
  local before = inner_pid()
  supervisor.update("sup", spec_with "old")
  equal(inner_pid(), before)

  supervisor.update("sup", spec_with "new")
  assert(inner_pid() ~= before)
  collectgarbage()
  supervisor.restart_child("sup", "n")
  assert(inner_pid())
end)

case("a new where moves a child, or leaves it pending", function()
  local edge = test.start_node { attributes = { role = "edge" } }
  local function on(role)
    return { name = "sup", node_selector = role and { where = { role = role } }, children = { child("a", 1) } }
  end
  start(on())
  supervisor.update("sup", on "edge")
  equal(H.node "a", edge)
  supervisor.update("sup", on "core")
  equal(supervisor.child("sup", "a").status, "pending")
  equal(
    test.start_node { attributes = { role = "core" } },
    test.eventually(function() return H.pid "a" and H.node "a" end)
  )
end)

case("a child whose node is lost is pending, also inside a supervisor that the update starts", function()
  local node = test.start_node()
  test.crash_node(node)
  H.settle()
  start { name = "sup", children = {} }
  local inner = { id = "m", supervisor = { children = { child("a", 1, node), child("b", 1) } } }
  supervisor.update(
    "sup",
    { name = "sup", children = { { id = "n", supervisor = { children = { inner } } } } }
  )
  H.settle()
  equal(H.journal(), "+b1")
  test.start_node()
  H.settle()
  equal(H.journal(), "+a1")
end)

case("outdated children restart at any depth, and the dry run has the same changes", function()
  start(tree(test.start_node(), 1, 1, 1))
  local outdated = { supervisor.child(H.pid "n", "b").pid }
  local plan = update.request("sup", { outdated = outdated, dry_run = true })
  equal(
    { plan[1].path, plan[1].outdated, plan[2].path, plan[2].because },
    { "sup/n/b", outdated[1], "sup/n/c", "b" }
  )
  equal(H.journal(), "")
  equal(update.request("sup", { outdated = outdated }), plan)
  equal(H.journal(), "-c1 -b1 +b1 +c1")
end)

case("a failed reload keeps its spec until the undo", function()
  local node = dozor.node()
  start(tree(node, 1, 1, 1))
  update.protect()
  test.raises("child_start_failed", update.request, "sup", { spec = tree(node, 2, "bad", 1), reload = true })
  dozor.sleep(2500)
  equal(H.journal(), "-a1 +a2 -c1 -b1 +bbad +bbad +bbad")
  update.request("sup", { undo = true, reload = true })
  equal(H.journal(), "-a2 +a1 +b1 +c1")
end)

case("a crash that fails a reload neither counts nor restarts the group", function()
  local function spec(setting)
    local children = { child("a", 1), child("b", setting) }
    return {
      name = "sup",
      strategy = "one_for_all",
      restart_intensity = { max_restarts = 0 },
      children = children,
    }
  end
  start(spec(1))
  test.raises("child_start_failed", update.request, "sup", { spec = spec "flaky", reload = true })
  update.request("sup", { undo = true, reload = true })
  equal(dozor.call(dozor.address("sup", "b"), "setting"), 1)
end)

case("the protection against giving up ends with its process", function()
  local protector = dozor.spawn(function()
    update.protect()
    dozor.receive()
  end)
  dozor.sleep(1)
  start { name = "sup", restart_intensity = { max_restarts = 0 }, children = { child("a", "flaky") } }
  H.settle()
  assert(supervisor.is_running "sup")
  dozor.kill(protector)
  H.settle()
  assert(not supervisor.is_running "sup")
end)

case("one child of 10,000 changes", function()
  local function spec(setting)
    local children = { child("a", setting) }
    for i = 2, 10000 do
      children[i] = { id = "c" .. i, behavior = "journal" }
    end
    return { name = "sup", children = children }
  end
  start(spec(1))
  local last = H.pid "c10000"
  supervisor.update("sup", spec(2))
  equal({ H.journal(), H.pid "c10000" }, { "-a1 +a2", last })
end)
