--- factory.lua - runs examples/factory on four hosts, with PostgreSQL on a fifth and one `dozor up --node` each.
--- Each host is unplugged in turn, first from the network and then from the power. `run --factory` starts this script.
---
--- The test fails unless the readings reach the sites again, a pager reports the loss, the pipeline starts only on core
--- nodes, and the loss and return of an edge node restart nothing in the pipeline. It prints the recovery times.

local dozor = require "dozor"
local example = require "example"
local machine = require "machine"

local hosts, start, disconnect = example.hosts, example.start, example.disconnect
local run, evaluate, wait_until = example.run, example.evaluate, machine.wait_until

local NAMES = { "core1", "core2", "north", "south" } -- in the config's order
local SITES = { "north", "south" }
local OTHER_CORE = { core1 = "core2", core2 = "core1" }
local LINE = "%-8s %-8s %12s %10s"

local function name_of(node_id) return node_id:match "^[^@]+" end

-- ---------------------------------------------------------------------------------------------- the hosts --

local PLUGS = {
  { name = "network", pull = disconnect, restore = machine.heal },
  {
    name = "power",
    pull = function(host)
      disconnect(host) -- otherwise the kernel would close the connections
      host:kill_all()
    end,
    restore = function(host)
      machine.heal()
      start(host)
    end,
  },
}

-- ----------------------------------------------------------------------------------------------- queries --

--- Returns the stages' `pids` as a string, and the parser's `node`, if all stages run and none is on `lost`.
local function pipeline(host, lost)
  local stages, pids = evaluate(host, 'dozor.supervisor.children "pipeline"') or {}, {}
  for _, stage in ipairs(stages) do
    if stage.status ~= "running" or name_of(stage.node_id) == lost then return nil end
    assert(OTHER_CORE[name_of(stage.node_id)], stage.id .. " runs on " .. stage.node_id)
    table.insert(pids, stage.id .. " " .. stage.pid)
  end
  return #stages == 3 and { pids = table.concat(pids, ", "), node = name_of(stages[1].node_id) } or nil
end

local function await_pipeline(host, lost)
  return wait_until("the pipeline runs", function() return pipeline(host, lost) end)
end

local function await_child(host, supervisor, id, accepts)
  wait_until(("%s/%s runs on the right node"):format(supervisor, id), function()
    local child = evaluate(host, ("dozor.supervisor.child(%q, %q)"):format(supervisor, id))
    return child and child.status == "running" and accepts(name_of(child.node_id))
  end)
end

--- Waits until new readings have reached each site except `lost`, from its collector through all stages.
local function await_readings(host, lost)
  local waits = {}
  for _, site in ipairs(SITES) do
    local function updates()
      return evaluate(host, ('dozor.call(dozor.address("sites", %q), "status").updates'):format(site))
    end
    if site ~= lost then
      local before = wait_until(site .. " replies", updates)
      waits[site] = function() return (updates() or 0) > before end
    end
  end
  for site, has_update in pairs(waits) do
    wait_until("readings reach " .. site, has_update)
  end
end

--- Waits until every node is up, and every child runs where it belongs.
local function await_whole(host)
  for _, name in ipairs(NAMES) do
    await_child(host, OTHER_CORE[name] and "alerts" or "sites", name, function(node) return node == name end)
  end
  wait_until("the cluster is healthy", function() return (pcall(run, host, "status")) end)
  await_readings(host)
end

--- Checks that no event places the pipeline or a stage on an edge node, which it may have left before a query.
local function check_events(host)
  local has_started = false
  for line in run(host, "events --json"):gmatch "[^\n]+" do
    local event = dozor.json.decode(line)
    if (event.path or ""):find "^pipeline" then
      local node = event.to_node or event.node_id or event.node
      assert(OTHER_CORE[name_of(node)], "the pipeline has left the core nodes: " .. line)
      has_started = has_started or event.type == "supervisor_started"
    end
  end
  assert(has_started, "the events do not show the pipeline's start")
end

-- ------------------------------------------------------------------------------------------------ the test --

local function unplug(plug, name)
  local is_edge = not OTHER_CORE[name]
  local host, witness = hosts[name], hosts[OTHER_CORE[name] or "core1"]
  local alert = "lost=" .. name
  local before, alerts = await_pipeline(witness), witness:count_in_log(alert)
  assert(is_edge or before.node == name, "the pipeline has moved without a reason")

  local pulled_at = dozor.now()
  plug.pull(host)
  await_pipeline(witness, name)
  if is_edge then await_child(witness, "sites", name, function(node) return OTHER_CORE[node] end) end
  await_readings(witness, name)
  local recovery_ms = dozor.now() - pulled_at
  wait_until("the pager reports " .. name, function() return witness:count_in_log(alert) > alerts end)

  local restored_at = dozor.now()
  plug.restore(host)
  await_whole(witness)
  print(LINE:format(name, plug.name, math.ceil(recovery_ms), math.ceil(dozor.now() - restored_at)))

  check_events(witness)
  local after = await_pipeline(witness)
  assert(not is_edge or after.pids == before.pids, ("the pipeline was %s, and is %s"):format(before.pids, after.pids))
end

local function play()
  await_whole(hosts.core1)
  print(LINE:format("host", "plug", "recovery ms", "return ms"))
  for _, plug in ipairs(PLUGS) do
    -- The pipeline's node is the first of the core nodes, so that the pipeline is on each when it is unplugged.
    local first = await_pipeline(hosts.core1).node
    for _, name in ipairs { "north", first, "south", OTHER_CORE[first] } do
      unplug(plug, name)
    end
  end
end

example.test("factory", "parser", NAMES, play)
