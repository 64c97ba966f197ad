--- members.lua - `dozor nodes`: lists the members of the cluster, and the nodes lost in the last day.

local cluster = require "dozor.cluster"
local json = require "dozor.json"
local nodes = require "dozor.operate.nodes"
local shared_view = require "dozor.operate.shared_view"
local text = require "dozor.operate.text"

local M = {}

--- Returns a record for each node, sorted by id. Only the nodes that replied have statistics.
local function collect()
  local by_id, list = {}, json.list {}
  local function record(id, status)
    if not by_id[id] then
      by_id[id] = { id = id, name = text.short(id), status = status }
      list[#list + 1] = by_id[id]
    end
    return by_id[id]
  end
  local replies, silent = nodes.query "node"
  for _, member in ipairs(cluster.nodes()) do
    record(member.id, member.status).attributes = member.attributes
  end
  for _, reply in ipairs(replies) do
    local node, found = record(reply.node, "up"), reply.value
    node.processes = found.processes
    node.memory_bytes = found.memory_bytes
    node.uptime_ms = found.uptime_ms
    node.lease = found.lease and found.lease.state
    node.detail = shared_view.lease_problem(found.lease)
  end
  for _, one in ipairs(silent) do
    local node = record(one.node, "down")
    if node.status == "up" then node.status = "silent" end
    node.detail = one.why
  end
  for _, reply in ipairs(replies) do
    for _, lost in ipairs(reply.value.lost) do
      if not by_id[lost.node] then record(lost.node, "down").detail = "lost at " .. text.clock(lost.at) end
    end
  end
  table.sort(list, function(a, b) return a.id < b.id end)
  return list
end

---@param client dozor.operate.Client
function M.nodes(client)
  local list = collect()
  if client.options.json then return client.json(list) end
  local rows = { { "NODE", "STATUS", "PROCESSES", "MEMORY", "UPTIME", "LEASE" } }
  for _, node in ipairs(list) do
    rows[#rows + 1] = {
      node.id,
      node.status,
      node.processes and text.number(node.processes) or "-",
      node.memory_bytes and text.bytes(node.memory_bytes) or "-",
      node.uptime_ms and text.duration(node.uptime_ms) or "-",
      node.lease or "-",
      node.detail,
    }
  end
  client.out(text.columns(rows, { [3] = true, [4] = true, [5] = true }))
end

return M
