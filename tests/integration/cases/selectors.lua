--- selectors.lua - which node a child is placed on.

local specs = require "harness.specs"

--- Starts a supervisor of n probes on `node`, and returns the name of each child's node.
local function places(w, node, n, fields)
  specs.start(node, specs.tree(n, fields))
  local found = w:settled(specs.labels(n))
  local where = {}
  for i = 1, n do where[i] = found["c" .. i].node end
  node:run("dozor.supervisor.stop(S.sup)")
  return table.concat(where)
end

local function built_in(w)
  local a, b, c = w:cluster { "a", "b", "c" }
  w:equal(places(w, b, 4, { node_selector = "local" }), "bbbb")
  w:equal(places(w, b, 4, { node_selector = "local_first" }), "bbbb")
  w:equal(places(w, b, 7, { node_selector = "round_robin" }), "bacbacb", "local, then peers by id")
  w:equal(places(w, a, 4, { node_selector = { node = c.id } }), "cccc")
  local where = places(w, a, 60, { node_selector = "random" })
  for _, name in ipairs { "a", "b", "c" } do
    local _, n = where:gsub(name, "")
    w:ok(n >= 5, ("random is uniform: %s in %s"):format(name, where))
  end
  local mixed = { specs.probe("c1", { node_selector = { node = b.id } }), specs.probe("c2"), specs.probe("c3", { node_selector = "local" }) }
  w:equal(places(w, a, 3, { node_selector = { node = c.id }, children = mixed }), "bca", "a child's own selector goes first")
end

--- A node's load is its last reported count plus the children placed there since, so a burst between heartbeats is spread evenly.
local function least_loaded(w)
  local a, b = w:cluster({ "a", "b", "c" }, { heartbeat_interval_ms = 1000, suspect_after_ms = 4000, down_after_ms = 8000 })
  b:run("for i = 1, 30 do dozor.spawn('probe', { 'extra' .. i }) end")
  a:run([[
    local id = ...
    wait_until(function() return dozor.cluster.node(id).process_count >= 30 end) ]], b.id)
  specs.start(a, specs.tree(20, { node_selector = "least_loaded" }))
  local counts = { a = 0, b = 0, c = 0 }
  for _, found in pairs((function()
    local by = {}
    for _, found in ipairs(w:live()) do if found.label:find("^c%d") then by[found.label] = found end end
    return by
  end)()) do counts[found.node] = counts[found.node] + 1 end
  w:log("20 children by least_loaded: %s", w:show(counts))
  w:equal(counts.b, 0, "the loaded node gets none")
  w:ok(counts.a >= 6 and counts.c >= 6, "they are spread over the others: " .. w:show(counts))
end

--- Selector functions: their arguments, their allowed results, and their time limit.
local function custom(w)
  local a, b = w:cluster({ "a", "b" }, { attributes = { zone = "eu" } })
  local seen = a:run([[
    local seen
    S.sup = dozor.supervisor.start { children = { { id = "x", behavior = "probe", args = { "x" },
      node_selector = function(nodes, child_id) seen = { nodes = nodes, id = child_id } return nodes[2].id end } } }
    return seen ]])
  w:equal({ seen.id, #seen.nodes, seen.nodes[1].id, seen.nodes[2].id }, { "x", 2, a.id, b.id }, "the local node first")
  w:equal({ seen.nodes[2].status, seen.nodes[2].attributes.zone, seen.nodes[2].name }, { "up", "eu", "b" })
  w:equal(w:settled({ "x" }).x.node, "b")
  for what, body in pairs { raises = "error('no idea')", none = "return nil", unknown = "return 'nobody@127.0.0.1:1'", slow = "dozor.sleep(60000)" } do
    local result = a:run([[
      local t = dozor.now()
      local ok, err = pcall(dozor.supervisor.start_child, S.sup, { id = "y", behavior = "probe", args = { "y" },
        node_selector = loadstring("local dozor = ... return function() " .. (...) .. " end")(dozor) })
      return { ok, err.code, dozor.now() - t } ]], body)
    w:equal({ result[1], result[2] }, { false, "no_available_node" }, what)
    w:ok(result[3] < 3000, what .. ": it had a second: " .. result[3])
    w:ok(a:run("return dozor.supervisor.is_running(S.sup)"), "the supervisor is unharmed")
  end
  w:settled { "x" }
  a:run([[dozor.selectors.register("second", function(nodes) return nodes[2].id end)]])
  a:run("dozor.supervisor.start_child(S.sup, ...)", { id = "z", behavior = "probe", args = { "z" }, node_selector = "second" })
  w:equal(w:settled({ "x", "z" }).z.node, "b")
end

--- If a selector returns the node that was just lost, the child stays pending and the selector is called again.
local function names_the_lost_one(w)
  local a, b, c = w:cluster { "a", "b", "c" }
  a:run([[
    S.answer = ...
    S.sup = dozor.supervisor.start { restart_intensity = { max_restarts = 0 }, children = {
      { id = "x", behavior = "probe", args = { "x" }, node_selector = function() return S.answer end,
        backoff = { first_ms = 50, max_ms = 50 } },
      { id = "y", behavior = "probe", args = { "y" } } } } ]], c.id)
  local before = w:settled { "x", "y" }
  w:equal(before.x.node, "c")
  c:kill()
  a:run("wait_until(function() return dozor.supervisor.child(S.sup, 'x').status == 'pending' end)")
  w:equal(a:await_events(1, "child_pending", "x")[1].cause, "the node is down")
  a:run("S.answer = 'nobody@127.0.0.1:1'")
  w:holds(300, function() return a:run("return dozor.supervisor.child(S.sup, 'x').status") == "pending" end, "nobody takes it")
  a:run("S.answer = ...", b.id)
  local after = w:settled { "x", "y" }
  w:equal({ after.x.node, after.y.pid }, { "b", before.y.pid }, "the supervisor is unharmed")
  w:equal(#a:events("child_pending", "x"), 1)
end

--- A spec that contains functions cannot leave the host that created it.
local function functions_stay(w)
  local a, b = w:cluster { "a", "b" }
  local err = a:raises("invalid_spec", [[
    local at = ...
    dozor.supervisor.start { children = { { id = "in", node_selector = { node = at }, supervisor = { children = {
      { id = "f", start = function() return dozor.spawn("probe", { "f" }) end } } } } } } ]], b.id)
  w:equal({ err.field, err.child_id }, { "children[1].supervisor.children[1].start", "in" }, "the function is named")
  w:ok(err.message:find("cannot be sent to another node", 1, true), "the error says why: " .. err.message)
  --- Try a start function, a behaviour table and a selector, each with a local and with a remote supervisor.
  specs.start(b, specs.tree(0, { name = "there", children = {} }))
  a:run("S.sup = dozor.supervisor.start { children = {} }")
  for field, child in pairs {
    start = "start = function() return dozor.spawn('probe', { 'f' }) end",
    behavior = "behavior = { init = function() end }",
    ["supervisor.node_selector"] = "supervisor = { node_selector = function(nodes) return nodes[1].id end, children = {} }",
    ["supervisor.children[1].behavior"] = "supervisor = { children = { { id = 'x', behavior = { init = function() end } } } }",
  } do
    local spec = "{ id = 'f', node_selector = { node = (...) }, " .. child .. " }"
    for _, sup in ipairs { "S.sup", "'there'" } do
      err = a:raises("invalid_spec", ("dozor.supervisor.start_child(%s, %s)"):format(sup, spec), b.id)
      w:equal(err.field, field, sup)
    end
  end
  err = a:raises("invalid_spec", [[dozor.supervisor.start_child('there',
    { id = 'f', behavior = 'probe', node_selector = function(nodes) return nodes[1].id end })]])
  w:equal(err.field, "node_selector")
  err = a:raises("invalid_spec", [[dozor.supervisor.start_child(S.sup,
    { id = 'f', behavior = 'probe', args = { 'f', { print } }, node_selector = { node = ... } })]], b.id)
  w:equal(err.field, "args")
  err = a:raises("child_start_failed", [[dozor.supervisor.start_child(dozor.supervisor.start { strategy = 'simple_one_for_one',
    child_template = { behavior = 'probe', node_selector = { node = ... } } }, { 'f', { print } })]], b.id)
  w:equal(err.cause.code, "bad_message")
  w:equal(a:run("return dozor.supervisor.count_children(S.sup)").specs, 0)
  w:equal(w:live(), {})
end

return {
  { name = "the built-in selectors choose the expected nodes", fn = built_in },
  { name = "least_loaded counts children that are still starting", fn = least_loaded },
  { name = "a custom selector is validated and limited to one second", fn = custom },
  { name = "a child is pending while its selector returns the lost node", fn = names_the_lost_one },
  { name = "specs with functions stay on their host", fn = functions_stay },
}
