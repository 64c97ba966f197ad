--- nodes.lua - `dozor nodes`: lists the members of the cluster, and the lost nodes.
--- `dozor nodes forget` dismisses a lost node.

local cluster = require "dozor.cluster"
local json = require "dozor.json"
local nodes = require "dozor.control.nodes"
local refuse = require("dozor.control.serve").refuse
local shared_view = require "dozor.inspect.shared_view"
local text = require "dozor.control.text"
local timeline = require "dozor.control.timeline"
local util = require "dozor.runtime.util"

local M = {}

---@param lost dozor.inspect.Loss
local function loss_text(lost)
  local replaced = lost.is_replaced and "; a new node has replaced it" or ""
  return ("lost at %s (%s)%s"):format(text.clock(lost.at), timeline.loss(lost.reason), replaced)
end

--- Formats a node's load. If the cluster uses no weights, no load is shown, because the attribute `capacity`
--- may then have a meaning that is unrelated to weights.
---@param found dozor.inspect.NodeInfo
local function load_text(found, replies)
  local is_used = false
  for _, reply in ipairs(replies) do
    is_used = is_used or (reply.value.load or 0) > 0
  end
  if not (is_used and found.load) then return nil end

  local limit = found.capacity and " of " .. text.number(found.capacity) or ""
  return "carries " .. text.number(found.load) .. limit
end

--- Returns a record for each node, sorted by id. Only the nodes that replied have statistics.
local function collect()
  local by_id = {}
  local function record(id, status)
    by_id[id] = by_id[id] or { id = id, name = text.short(id), status = status }
    return by_id[id]
  end

  local replies, silent = nodes.query "node"
  for _, member in ipairs(cluster.nodes()) do
    record(member.id, member.status).attributes = member.attributes
  end

  for _, reply in ipairs(replies) do
    local node, found = record(reply.node, "up"), reply.value
    node.os_pid = found.os_pid
    node.processes = found.processes
    node.memory_bytes = found.memory_bytes
    node.uptime_ms = found.uptime_ms
    node.version = found.version
    node.lease = found.lease and found.lease.state
    node.load, node.capacity = found.load, found.capacity
    node.detail = shared_view.lease_problem(found.lease) or load_text(found, replies)
  end

  for _, one in ipairs(silent) do
    local node = record(one.node, "down")
    if node.status == "up" then node.status = "silent" end
    node.detail = one.why
  end
  for _, lost in ipairs(nodes.concat_replies(replies, "lost")) do
    if not by_id[lost.node] then record(lost.node, "down").detail = loss_text(lost) end
  end

  return json.list(util.sorted_values(by_id, "id"))
end

--- Makes every node forget a lost node.
local function forget(client, word)
  local replies, silent = nodes.query("forget_node", word)
  local is_forgotten = util.set_of(nodes.concat_replies(replies))
  local ids = json.list(util.sorted_keys(is_forgotten))
  if not ids[1] and not silent[1] then refuse("%s is not a lost node; see dozor nodes", word) end

  for _, id in ipairs(ids) do
    client.audit("nodes forget", id)
    if not client.options.json then client.out("%s  forgotten\n", id) end
  end
  if client.options.json then client.json { forgotten = ids } end

  for _, node in ipairs(silent) do
    client.err("dozor: %s %s, and may still remember %s; try again later\n", node.node, node.why, word)
  end
  return silent[1] and 1 or 0
end

---@param client dozor.control.Client
function M.nodes(client)
  local action, word = unpack(client.words)
  if action == "forget" then
    return forget(client, word or refuse "missing NODE; usage: dozor nodes forget NODE")
  end
  if action then refuse("unexpected argument '%s'; usage: dozor nodes [forget NODE]", action) end

  local list = collect()
  if client.options.json then return client.json(list) end

  local rows = { { "NODE", "STATUS", "OS PID", "PROCESSES", "MEMORY", "UPTIME", "VERSION", "LEASE" } }
  for _, node in ipairs(list) do
    rows[#rows + 1] = {
      node.id,
      node.status,
      node.os_pid and tostring(node.os_pid) or "-",
      node.processes and text.number(node.processes) or "-",
      node.memory_bytes and text.bytes(node.memory_bytes) or "-",
      node.uptime_ms and text.duration(node.uptime_ms) or "-",
      node.version or "-",
      node.lease or "-",
      node.detail,
    }
  end
  client.out(text.columns(rows, { [3] = true, [4] = true, [5] = true, [6] = true }))
end

return M
