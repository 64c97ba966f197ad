--- cluster.lua - the supervisors of a run, their nodes, and the disturbances. In a disturbed run, no child runs on the test's own
--- node, because that one cannot be restarted.

local dozor = require "dozor"
local store = require "dozor.store.client"
local test = require "dozor.test"

local S = dozor.supervisor

local M = {}

local NODE_COUNT = 2
local IDLE_MS, DAY_MS = 3000, 24 * 3600 * 1000
local BEHAVIORS = { { "ledgers", "restart_ledger" }, { "keepers", "restart_keeper" }, { "flows", "restart_flow" } }

local nodes = {}

local function start_node() return test.start_node { attributes = { is_restartable = true } } end

--- Starts the supervisors, with an empty store.
---@param is_disturbed boolean
function M.start(is_disturbed)
  for i = 1, NODE_COUNT do
    nodes[i] = is_disturbed and start_node() or nil
  end

  for _, pair in ipairs(BEHAVIORS) do
    S.start_shared {
      name = pair[1],
      child_template = { behavior = pair[2] },
      node_selector = is_disturbed and { where = { is_restartable = true } } or nil,
      idle_timeout_ms = is_disturbed and IDLE_MS or DAY_MS,
      restart_intensity = { max_restarts = "infinity" },
    }
  end
end

--- Stops the supervisors of an undisturbed run, and deletes what it has saved.
function M.stop()
  for _, pair in ipairs(BEHAVIORS) do
    S.stop(pair[1])
  end
  store.call "clear"
end

--- Calls a function of the API on a node, and returns its result.
---@param node string
---@param name string
function M.call_on(node, name, ...)
  local agent = dozor.spawn("agent", {}, { node = node })
  local results = dozor.call(agent, { name, ... }, DAY_MS)
  dozor.kill(agent)
  if not results[1] then error(results[2], 0) end
  return results[2]
end

--- Returns the node on which a child runs or, if it sleeps, any node on which it may run.
---@param address dozor.Address
---@return string
function M.node_of(address)
  local pid = dozor.whereis(address)
  return pid and dozor.node_of(pid) or nodes[1] or dozor.node()
end

--- Crashes a node, and starts it again with the same name, but as a new host with new Lua states.
---@param node string
function M.restart(node)
  test.crash_node(node)
  assert(start_node() == node)
end

-- ------------------------------------------------------------------------------------------------------------------ disturbances

--- Each function gets the supervisor and the id of the child that the next step uses.
---@type table<string, fun(supervisor: string, id: string)>
M.disturb = {}

function M.disturb.none() end

function M.disturb.sleep(supervisor, id)
  dozor.sleep(IDLE_MS)
  test.eventually(function() return not dozor.whereis(dozor.address(supervisor, id)) end)
end

function M.disturb.kill(supervisor, id)
  local pid = dozor.whereis(dozor.address(supervisor, id))
  if pid then dozor.kill(pid) end
end

function M.disturb.move(supervisor, id)
  local pid = dozor.whereis(dozor.address(supervisor, id))
  if pid then S.restart_child(supervisor, id, dozor.node_of(pid) == nodes[1] and nodes[2] or nodes[1]) end
end

function M.disturb.crash_node(supervisor, id) M.restart(M.node_of(dozor.address(supervisor, id))) end

function M.disturb.stop_node(supervisor, id)
  local node = M.node_of(dozor.address(supervisor, id))
  dozor.cast(dozor.spawn("agent", {}, { node = node }), { "shutdown" })
  test.eventually(function() return #dozor.cluster.nodes() == NODE_COUNT end)
  M.restart(node)
end

function M.disturb.crash_all()
  for _, node in ipairs(nodes) do
    test.crash_node(node)
  end
  for _, node in ipairs(nodes) do
    assert(start_node() == node)
  end
end

return M
