--- nodes_test.lua - test.http and test.stub on several nodes.

local dozor = require "dozor"
local test = require "dozor.test"

local function on(node, job) return dozor.call(dozor.spawn("caller", {}, { node = node }), job) end

test("nodes that start before and after a stub use it, and it runs on the test's node", function()
  test.stub("mailer", { send = function() return dozor.node() end })
  local earlier = test.start_node()
  local running = dozor.spawn("caller", {}, { node = earlier })
  test.stub("wall_clock", { today = function() return "monday" end })
  test.http(function() return dozor.node() end)
  test.equal(dozor.call(running, { "today" }).result, "monday")
  for _, node in ipairs { dozor.node(), earlier, test.start_node() } do
    test.equal(on(node, { "mail" }).result, dozor.node())
    test.equal(on(node, { "today" }).result, "monday")
    test.equal(on(node, { "request", "https://api.example/" }).result.body, dozor.node())
  end
end)

test("LuaSocket uses the simulated clock, and a socket is an error that names test.stub", function()
  local socket = require "socket"
  local began = socket.gettime()
  socket.sleep(3600)
  test.equal(math.floor(socket.gettime() - began + 0.5), 3600)
  test.raises("test.stub", socket.connect, "127.0.0.1", 1)
end)

test("postgres starts without a server, and its queries can be replaced", function()
  local postgres, db =
    dozor.behaviors.get "postgres", dozor.spawn("postgres", { { url = "postgresql://db/x" } })
  test.raises("test.stub", postgres.query, db, "SELECT 1")
  test.stub("postgres", { query = function(_, sql) return { { sql = sql } } end })
  test.equal(on(test.start_node(), { "query", db }).result, { { sql = "SELECT 1" } })
end)

test("without a handler a request is an error that names test.http", function()
  test.raises("test.http(", dozor.http.request, "https://api.example/")
  test.equal(on(test.start_node(), { "request", "https://api.example/" }).result.code, "not_in_simulation")
end)

test("a node has the attributes that it was started with", function()
  local edge = test.start_node { attributes = { role = "edge" } }
  test.equal(dozor.cluster.node(edge).attributes, { role = "edge" })
  test.crash_node(edge)
  test.equal(dozor.cluster.node(test.start_node()).attributes or {}, {})

  for field, options in pairs { role = { role = "edge" }, ["options.attributes"] = { attributes = "edge" } } do
    local ok, err = pcall(test.start_node, options)
    assert(not ok and tostring(err):find(field, 1, true), tostring(err))
  end
end)
