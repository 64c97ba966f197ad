--- fleet.lua - runs examples/fleet on three hosts with PostgreSQL, and cuts the largest off from the network.
--- `run --fleet` starts this script.
---
--- The test fails unless all feeds run on the other two hosts, within their capacities, and a limit that is put during
--- the partition reaches every feed, also on the host that returns.

local example = require "example"
local machine = require "machine"

local hosts, run, evaluate, wait_until = example.hosts, example.run, example.evaluate, machine.wait_until

local CAPACITIES, FEEDS = { large = 60, medium = 40, small = 20 }, 16

local function is_gate(id) return id:find "^gate" ~= nil end

--- Returns the feeds if all are running, and none on `lost`. Raises if a node is above its capacity.
local function running_feeds(lost)
  local feeds, loads, count = evaluate(hosts.small, 'dozor.supervisor.children "feeds"') or {}, {}, 0
  for _, feed in ipairs(feeds) do
    local node = feed.status == "running" and feed.node_id:match "^[^@]+"
    if node and node ~= lost then
      count, loads[node] = count + 1, (loads[node] or 0) + (is_gate(feed.id) and 5 or 2)
      assert(loads[node] <= CAPACITIES[node], node .. " is above its capacity")
    end
  end
  return count == FEEDS and feeds
end

--- Waits until a feed has frames from its C decoder, and its watcher reports this value of `is_slow`.
local function await_feed(id, is_slow)
  wait_until(("%s %s slow"):format(id, is_slow and "is" or "is not"), function()
    local status = evaluate(hosts.small, ('dozor.call(dozor.address("feeds", %q, "watcher"), "status")'):format(id))
    return status and status.is_slow == is_slow and status.fps > 0
  end)
end

local function put_limit(min_fps)
  local words = ([[call office/limits '{ op = "put", value = { min_fps = %d } }']]):format(min_fps)
  wait_until("the limit is saved", function() return (pcall(run, hosts.small, words)) end)
end

local function await_healthy()
  wait_until("the cluster is healthy", function() return (pcall(run, hosts.small, "status --expect-nodes 3")) end)
end

example.test("fleet", "decoder", { "large", "medium", "small" }, function()
  await_healthy()
  wait_until("all feeds run", running_feeds)
  put_limit(1)
  run(hosts.small, "move office/limits large")
  run(hosts.small, "move feeds/gate1 large")
  await_feed("gate1", false)

  example.disconnect(hosts.large)
  local feeds = wait_until("all feeds run on the other hosts", function() return running_feeds "large" end)
  put_limit(100)
  for _, feed in ipairs(feeds) do
    await_feed(feed.id, true)
  end

  machine.heal()
  await_healthy()
  run(hosts.small, "move feeds/gate1 large")
  await_feed("gate1", true)
end)
