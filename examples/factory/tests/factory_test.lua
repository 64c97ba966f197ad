--- factory_test.lua - the shared supervisors of cluster.lua on simulated nodes. Build parser.so first.

local dozor = require "dozor"
local test = require "dozor.test"
local config = require "cluster"

dozor.load_plugin(package.searchpath("parser", (package.path:gsub("%.lua", ".so"))))

local PARSER = dozor.address("pipeline", "parser")

--- Starts a node for each of the config's, with its attributes, and the supervisors. Returns the nodes' ids by name.
--- The alerts are left out, because they are pinned to nodes by name, and simulated nodes have other names.
local function start_factory()
  local nodes = {}
  for _, node in ipairs(config.nodes) do
    nodes[node.id:match "^[^@]+"] = test.start_node { attributes = node.attributes }
  end
  for _, spec in ipairs(config.shared_supervisors) do
    if spec ~= "alerts" then dozor.supervisor.start_shared(spec) end
  end
  return nodes
end

local function status_of(site) return dozor.call(dozor.address("sites", site), "status", { retry = true }) end

local function node_of(supervisor, id) return dozor.supervisor.child(supervisor, id).node_id end

local function pipeline_pids()
  local pids = {}
  for _, child in ipairs(dozor.supervisor.children "pipeline") do
    pids[child.id] = child.pid
  end
  return pids
end

--- Sends readings of a machine through the pipeline, and returns what its site makes of them.
local function measure(site, machine, samples)
  local before = status_of(site).updates
  for _, celsius in ipairs(samples) do
    dozor.call(PARSER, ("%s %s %g"):format(site, machine, celsius), { retry = true })
  end
  test.eventually(function() return status_of(site).updates > before end)
  return status_of(site).machines[machine]
end

test("a machine is hot if the median of a window exceeds its limit", function()
  start_factory()
  test.equal(measure("north", "press", { 61, 900, 62 }), { celsius = 62, is_hot = false })
  test.equal(measure("north", "press", { 95, 60, 90 }), { celsius = 90, is_hot = true })
  test.equal(measure("south", "oven", { 90 }), { celsius = 90, is_hot = false })
end)

test("a collector's readings reach its site", function()
  start_factory()
  dozor.supervisor.start(require "behaviors.collectors" "south")
  test.eventually(function() return status_of("south").machines.oven end)
  test.equal(status_of("north").updates, 0)
  test.equal(dozor.call(dozor.address("collectors-south", "collector"), "status").dropped, 0)
end)

test("a bad line is refused, and restarts nothing", function()
  start_factory()
  local before = pipeline_pids()
  for _, line in ipairs { "", "north press", "north press hot", "north press nan", "north press 1 2", 7 } do
    test.raises("bad_line", dozor.call, PARSER, line)
  end
  test.equal(pipeline_pids(), before)
end)

test("a crash of the window restarts the batch, but not the parser", function()
  start_factory()
  local before = pipeline_pids()
  dozor.kill(before.window)
  test.eventually(function() return (pipeline_pids().batch or before.batch) ~= before.batch end)
  test.equal(pipeline_pids().parser, before.parser)
end)

test("a site runs on a core node while its edge node is lost, and the pipeline does not restart", function()
  local nodes = start_factory()
  local before = pipeline_pids()
  test.equal(node_of("sites", "north"), nodes.north)

  test.crash_node(nodes.north)
  test.equal(measure("north", "press", { 61 }).celsius, 61)
  test.equal(node_of("sites", "north"), nodes.core1)
  test.equal(pipeline_pids(), before)

  local north = test.start_node { attributes = { role = "edge", site = "north" } }
  test.eventually(function() return node_of("sites", "north") == north end)
end)

test("the pipeline moves to the other core node, and the pager reports the loss", function()
  local nodes = start_factory()
  local pager = dozor.spawn "pager"
  local lost = node_of("pipeline", "parser")

  test.crash_node(lost)
  test.equal(measure("south", "lathe", { 61 }).celsius, 61)
  for _, child in ipairs(dozor.supervisor.children "pipeline") do
    test.equal(child.node_id, lost == nodes.core1 and nodes.core2 or nodes.core1)
  end
  local alert = test.eventually(function() return dozor.call(pager, "recent")[1] end)
  test.equal(alert.lost, lost:match "^[^@]+")
end)
