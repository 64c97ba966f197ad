--- node.lua - the queries about this node as a member of the cluster, and about the nodes that it has lost.

local core = require "dozor.core"
local common = require "dozor.inspect.queries.common"
local coordinator = require "dozor.routing.coordinator"
local expected_nodes = require "dozor.routing.expected_nodes"
local inspect_losses = require "dozor.inspect.losses"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local recurrence = require "dozor.inspect.recurrence"
local core_request = require "dozor.runtime.request"
local runtime_settings = require "dozor.runtime.settings"
local shared_view = require "dozor.inspect.shared_view"
local uv = require "dozor.uv"

local M = {}

local MOVE_MS = 60000 -- the children of a lost node are assumed to move within this time of its loss
local moves = {} -- the results of moved_from for losses older than MOVE_MS, which no longer change
local LEFT_MS = 60000 -- how long a graceful leave is reported
local DEATHS_MS = 1800000 -- how far back deaths are counted
local HISTORY_CHILDREN = 8000 -- the number of child events that a node retains (core/host/history.h)

--- Returns how many children of this node's supervisors have moved off a lost node, how long after the loss
--- the last one did, and whether the count may be too low because older events were dropped. Shared children
--- move when the node's lease ends, which can be before this node notices the loss.
---@param loss dozor.inspect.Loss
local function moved_from(loss)
  local node, since = loss.node, loss.at
  local key = node .. since
  if moves[key] then return unpack(moves[key]) end

  local function is_move(event)
    if event.type ~= "child_migrated" or event.from_node ~= node then return false end
    return event.timestamp >= since or event.reason == "node_down"
  end

  local found = common.cached(key, { "child_migrated" }, is_move, function()
    local count, last, events = 0, since, common.history(nil, math.max(loss.up_at, since - MOVE_MS))
    for _, event in ipairs(events) do
      if is_move(event) then
        count, last = count + 1, math.max(last, event.timestamp)
      end
    end
    return { count, last - since, #events >= HISTORY_CHILDREN }
  end)

  if core.wall_ms() - since > MOVE_MS then moves[key] = found end
  return unpack(found)
end

--- Returns the root supervisors that were lost with the node, and that no other node has started since.
---@param loss dozor.inspect.Loss
local function missing_roots(loss)
  local missing, registrations = {}, loss.roots and shared_view.registrations() or {}
  for _, root in ipairs(loss.roots or {}) do
    local name = paths.last(root)
    local home = name:match "^sup_%d+@([^#]*)" -- the id of an unnamed supervisor includes its node
    local is_elsewhere = home and home ~= loss.node or registrations[name] or core.global_whereis(name)
    if not is_elsewhere then missing[#missing + 1] = root end
  end
  return missing
end

local function is_forgotten(event)
  return runtime_settings.get("forgotten " .. event.node_id) == event.timestamp
    or expected_nodes.is_removed(event.node_id)
end

--- Lists the nodes that this node has lost, and that have neither returned nor been forgotten. One that
--- has been replaced is listed for a day.
---@return dozor.inspect.Loss[]
function M.lost_nodes()
  local list = inspect_losses.find(common.history { "node_up", "node_down" }, is_forgotten)
  local required = expected_nodes.required(expected_nodes.listed(), expected_nodes.count()) or {}

  local reported = {}
  for _, loss in ipairs(list) do
    if required[loss.node] then loss.is_replaced = false end
    if not loss.is_replaced or loss.at > core.wall_ms() - common.DAY_MS then
      loss.moved, loss.moved_ms, loss.more = moved_from(loss)
      loss.roots = missing_roots(loss)
      table.insert(reported, loss)
    end
  end
  return reported
end

---@class dozor.inspect.Membership one node's view of the cluster; all times are in Unix ms
---@field at number when it was taken
---@field members table<string, string> the status of each member, by id
---@field changed_at table<string, number> when each node last joined, left or was lost
---@field left table<string, number> when nodes left gracefully, if that was within LEFT_MS
---@field deaths dozor.health.Series[] the losses by node id, even if the node has only frozen or been cut off

---@return dozor.inspect.Membership
function M.membership()
  local view = { at = core.wall_ms(), members = {}, changed_at = {}, left = {} }
  for _, member in ipairs(require("dozor.cluster").nodes()) do
    view.members[member.id] = member.status
  end

  local events = common.history { "node_up", "node_down" }
  for _, event in ipairs(events) do
    local has_just_left = event.reason == "goodbye" and view.at - event.timestamp < LEFT_MS
    view.left[event.node_id] = has_just_left and event.timestamp or nil
    view.changed_at[event.node_id] = event.timestamp
  end

  view.deaths = recurrence.group(events, function(event)
    local is_loss = event.type == "node_down" and event.reason ~= "goodbye"
    local is_recent = view.at - event.timestamp < DEATHS_MS
    return is_loss and is_recent and event.node_id
  end)
  return view
end

--- Returns how many nodes the cluster lacks, as far as this node knows.
---@param expected integer the option `expect_nodes`, or 0
---@return integer
function M.missing_nodes(expected)
  if expected > 0 then
    local required = expected_nodes.required(expected_nodes.listed(), expected)
    return math.max(expected - expected_nodes.count_among(nodes.responding(), required), 0)
  end

  local count = 0
  for _, loss in ipairs(M.lost_nodes()) do
    if not loss.is_replaced then count = count + 1 end
  end
  return count
end

--- Makes this node forget the losses of the nodes with this name or id, and returns their ids.
---@param word string
---@return string[]
function M.forget_node(word)
  local ids = {}
  for _, loss in ipairs(M.lost_nodes()) do
    if loss.node == word or loss.node:match "^[^@]*" == word then
      runtime_settings.set("forgotten " .. loss.node, loss.at)
      ids[#ids + 1] = loss.node
    end
  end
  return ids
end

---@class dozor.inspect.NodeInfo
---@field os_pid integer
---@field processes integer
---@field memory_bytes integer
---@field uptime_ms number
---@field version string
---@field lease? dozor.coordinator.LeaseStatus
---@field load? integer nil if the node runs an older version of dozor
---@field capacity? integer
---@field lost dozor.inspect.Loss[]

--- Returns this node's data for `dozor nodes`.
---@return dozor.inspect.NodeInfo
function M.node()
  local host = core_request.call(core.system(), core_request.STATS_HOST)
  local load, capacity = core.load()
  return {
    load = load,
    capacity = capacity,
    os_pid = uv.os_getpid(),
    processes = host.processes,
    memory_bytes = host.memory_bytes,
    uptime_ms = host.uptime_ms,
    version = host.version,
    lease = shared_view.lease(),
    lost = M.lost_nodes(),
  }
end

--- Returns this node's load and capacity. The load is the sum of the weights of the node's children.
---@return { load: integer, capacity: integer? }
function M.load()
  local load, capacity = core.load()
  return { load = load, capacity = capacity }
end

---@class dozor.inspect.Metric
---@field name string
---@field type string
---@field help? string
---@field labels string[]
---@field buckets? number[]
---@field dropped? integer
---@field series { labels: string[], cells: number[] }[]

-- True once `M.metrics` has created the gauge dozor_node_load, which it does only if the node has a load or a
-- capacity. From then on, the gauge must be updated even if the load returns to 0.
local has_had_load = false

--- Returns the metrics of the servers, the store and the program. Only a shared store's lease can expire.
---@return dozor.inspect.Metric[]
function M.metrics()
  local metrics = require "dozor.runtime.metrics"
  if require("dozor.store.client").is_open() then
    local left_ms = core.lease_left_ms()
    local help = "1 if this node's lease allows it to run durable processes, otherwise 0."
    metrics.define("gauge", "dozor_store_lease_valid", { help = help }):set(left_ms > 0 and 1 or 0)
    if left_ms < math.huge then
      help = "Time until this node's lease expires, unless it is renewed."
      metrics.define("gauge", "dozor_store_lease_left_seconds", { help = help }):set(left_ms / 1000)
    end
  end

  local load, capacity = core.load()
  if load > 0 or capacity or has_had_load then
    has_had_load = true
    metrics
      .define("gauge", "dozor_node_load", { help = "The sum of the weights of this node's children." })
      :set(load)
  end
  if capacity then
    metrics.define("gauge", "dozor_node_capacity", { help = "The limit of dozor_node_load." }):set(capacity)
  end

  return metrics.read()
end

--- Returns this node's coordinator, if it has one.
---@return dozor.Pid?
function M.coordinator() return coordinator.runs() and coordinator.pid() or nil end

--- Sets or clears this node's draining status. Returns the coordinator, which the caller must also notify. A
--- coordinator that starts later reads the status itself.
---@param on boolean
---@return dozor.Pid?
function M.drain(on)
  core_request.call(core.system(), core_request.DRAIN, on)
  return M.coordinator()
end

return M
