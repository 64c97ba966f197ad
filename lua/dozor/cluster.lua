--- cluster.lua - `dozor.cluster`: joins and leaves a cluster, and lists its nodes. The host's system process
--- does the work; these functions only send requests to it.

local core = require "dozor.core"
local check = require "dozor.check"
local events = require "dozor.events"
local outsiders = require "dozor.cluster.outsiders"
local core_request = require "dozor.runtime.request"

local M = {}

local function call_host(code, value) return core_request.call(core.system(), code, value, "infinity") end

--- Joins a cluster, or starts a new one. Returns after the first exchange with every seed that responds,
--- within about 2 s, so that a supervisor that is started next sees those nodes.
---@param config dozor.ClusterConfig
---@return string node_id
function M.start(config)
  if type(config) ~= "table" then check.fail("config", "a table", config) end
  return call_host(core_request.CLUSTER_START, config)
end

--- Leaves the cluster gracefully, so that peers see this node go down immediately. Does nothing if the host
--- is not in a cluster.
function M.stop() call_host(core_request.CLUSTER_STOP) end

--- Begins to connect to whichever node listens at an address. Does not wait for the connection.
---@param address string "host:port"
function M.connect(address)
  if type(address) ~= "string" or not core.is_node_id("any@" .. address) then
    check.fail("address", 'a host and a port, such as "10.0.0.7:4369" or "[fd00::7]:4369"', address)
  end
  outsiders.note_search "cluster.connect may find nodes that the config does not list"
  call_host(core_request.CLUSTER_CONNECT, address)
end

--- The nodes that are up or suspect. This node comes first, and the others are sorted by id.
---@return dozor.NodeRecord[]
function M.nodes() return call_host(core_request.CLUSTER_NODES) end

--- The record of a node, whatever its status; nil if this node has never seen it.
---@param id string
---@return dozor.NodeRecord?
function M.node(id)
  check.text("id", id)
  if not core.is_node_id(id) then return nil end
  return call_host(core_request.CLUSTER_NODE, id)
end

---@return "starting"|"running"|"stopping"|"stopped"
function M.status() return call_host(core_request.CLUSTER_STATUS) end

--- Calls `fn(event)` for each `node_up` event. See `dozor.on_event` for the details of the subscription.
---@param fn fun(event: dozor.Event)
---@return fun() unsubscribe
function M.on_node_up(fn) return events.on_event(fn, { types = { "node_up" } }) end

--- Calls `fn(event)` for each `node_down` event.
---@param fn fun(event: dozor.Event)
---@return fun() unsubscribe
function M.on_node_down(fn) return events.on_event(fn, { types = { "node_down" } }) end

return M
