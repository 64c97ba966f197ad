--- fleet_test.lua - the supervisors of cluster.lua on simulated nodes. Build decoder.so first.

local dozor = require "dozor"
local test = require "dozor.test"
local config = require "cluster"

dozor.load_plugin(package.searchpath("decoder", (package.path:gsub("%.lua", ".so"))))

-- The simulator cannot watch the decoder's file descriptor. The watcher asks once a second, so this stub replies with
-- the frames of one second.
test.stub("decoder", {
  init = function(fps) return { fps = fps } end,
  handle_call = function(_, decoder) return decoder.fps end,
})

local FEEDS = config.shared_supervisors[2].children

--- Starts a simulated node for each node of the config, and then the supervisors. Returns the nodes' ids by name.
local function start_fleet()
  local nodes = {}
  for _, node in ipairs(config.nodes) do
    nodes[node.id:match "^[^@]+"] = test.start_node { attributes = node.attributes }
  end
  for _, spec in ipairs(config.shared_supervisors) do
    dozor.supervisor.start_shared(spec)
  end
  return nodes
end

--- Returns the sum of the weights of the running feeds on each node, by the node's id.
local function loads()
  local sums = {}
  for _, feed in ipairs(FEEDS) do
    local child = dozor.supervisor.child("feeds", feed.id)
    if child.status == "running" then sums[child.node_id] = (sums[child.node_id] or 0) + feed.weight end
  end
  return sums
end

--- Waits until the loads of these nodes add up to `total`, and returns the loads of all nodes.
local function await_load(total, ...)
  local nodes = { ... }
  return test.eventually(function()
    dozor.sleep(500)
    local sums, sum = loads(), 0
    for _, node in ipairs(nodes) do
      sum = sum + (sums[node] or 0)
    end
    return sum == total and sums
  end)
end

local function await_status(id, fps, is_slow)
  test.eventually(function()
    dozor.sleep(500)
    local status = dozor.call(dozor.address("feeds", id, "watcher"), "status", { retry = true })
    return status.fps == fps and status.is_slow == is_slow
  end)
end

test("the feeds of a lost node move to the nodes that have room", function()
  local nodes = start_fleet()
  await_load(50, nodes.large, nodes.medium, nodes.small)

  test.crash_node(nodes.large)
  local after = await_load(50, nodes.medium, nodes.small)
  assert(after[nodes.medium] <= 40 and after[nodes.small] <= 20, "a node is above its capacity")
  for _, feed in ipairs(FEEDS) do
    await_status(feed.id, feed.args[2], false)
  end
end)

test("feeds without room wait for another node", function()
  local nodes = start_fleet()
  await_load(50, nodes.large, nodes.medium, nodes.small)

  test.crash_node(nodes.large)
  test.crash_node(nodes.medium)
  dozor.sleep(60000)
  local load = loads()[nodes.small]
  assert(load > 15 and load <= 20, "the small node should be as full as the weights allow")

  local spare = test.start_node { attributes = { role = "video", capacity = 40 } }
  await_load(50, nodes.small, spare)
end)

test("a new limit reaches the feeds without a restart", function()
  start_fleet()
  await_status("aisle1", 10, false)

  dozor.behaviors.get("dataset").put(dozor.address("office", "limits"), { min_fps = 20 })
  await_status("aisle1", 10, true)
  await_status("gate1", 25, false)
  test.equal(dozor.supervisor.stats("feeds").total_restarts, 0)
end)
