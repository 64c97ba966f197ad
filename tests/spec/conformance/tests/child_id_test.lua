--- child_id_test.lua - dozor.child_id() in every kind of child.

local dozor, test, H = require "dozor", require "dozor.test", require "harness"
local supervisor, equal = dozor.supervisor, test.equal

for _, strategy in ipairs { "one_for_one", "rest_for_one" } do
  H.both(("a remote child knows its id from init to terminate (%s)"):format(strategy), function(start)
    local id, node = "a/b%2F", H.three_nodes()[2]
    start { strategy = strategy, children = { { id = id, behavior = "own_id", node_selector = { node = node } } } }
    H.settle()
    equal({ H.node(id), dozor.call(H.pid(id), "id") }, { node, id })
    supervisor.restart_child("sup", id)
    equal(H.journal(), ("+%s -%s +%s"):format(id, id, id))
  end)
end

H.both("a nested child knows its own id", function(start)
  start { children = { { id = "outer", supervisor = { children = { { id = "inner", behavior = "own_id" } } } } } }
  supervisor.stop "sup"
  equal(H.journal(), "+inner -inner")
end)

H.both("a child of a template knows its generated id", function(start)
  start { strategy = "simple_one_for_one", child_template = { behavior = "own_id" } }
  local pid, id = supervisor.start_child("sup", {})
  equal(dozor.call(pid, "id"), id)
end)

local function reply_with_id()
  while true do dozor.reply(dozor.receive().from, dozor.child_id() or false) end
end

test("a plain function knows its id, and a process that it spawns has none", function()
  local helper
  local function run()
    helper = dozor.spawn(reply_with_id, {}, { link = true })
    reply_with_id()
  end
  supervisor.start { name = "sup", children = { { id = "plain", start = function() return dozor.spawn(run) end } } }
  equal(dozor.call(H.pid "plain", "id"), "plain")
  equal(dozor.call(helper, "id"), false)
end)

test("a running process gets its id when a start function returns it", function()
  local pid = dozor.spawn(reply_with_id)
  equal(dozor.call(pid, "id"), false)
  supervisor.start { children = { { id = "adopted", start = function() return pid end } } }
  equal(dozor.call(pid, "id"), "adopted")
end)
