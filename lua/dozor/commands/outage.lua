--- outage.lua - refuses a command that would stop a durable process while the store is unavailable. The
--- process could not save its live state, and its successor could not start.

local core = require "dozor.core"
local find = require "dozor.inspect.find"
local handover = require "dozor.planned.handover"
local nodes = require "dozor.control.nodes"
local core_request = require "dozor.runtime.request"
local serve = require "dozor.control.serve"
local supervisor = require "dozor.supervisor"
local tasks = require "dozor.runtime.tasks"
local text = require "dozor.control.text"

local M = {}

local PROBE_MS = 7000 -- longer than a node waits for its store
local INFO_MS, INFOS_AT_ONCE = 5000, 100

--- Describes an outage, given a node's reply to "store_error".
---@return string
function M.describe(node, cause)
  local name = text.short(node)
  return ("the store is unavailable on %s: %s"):format(name, cause)
end

--- Returns a description of the outage for each node that cannot reach its store.
---@param only? table<string, boolean> the ids of the nodes to ask; by default all
---@return table<string, string>
function M.by_node(only)
  local function probe(node) return nodes.query_one("store_error", nil, node, PROBE_MS) end

  local outages = {}
  for _, reply in ipairs((nodes.on_each(only, PROBE_MS, probe))) do
    outages[reply.node] = reply.value and M.describe(reply.node, reply.value)
  end
  return outages
end

--- Returns the children for which `is_named(child)` is true, and the siblings that restart with them.
---@param sup dozor.Pid
---@return dozor.planned.Handover
function M.with_siblings(sup, is_named)
  local strategy, ids, has_named = supervisor.stats(sup).strategy, {}, false
  find.each_child(sup, function(child)
    has_named = has_named or is_named(child)
    local is_sibling = strategy == "one_for_all" or strategy == "rest_for_one" and has_named
    if is_sibling or is_named(child) then table.insert(ids, child.id) end
  end)
  return { supervisor = sup, ids = has_named and ids or {} }
end

--- Refuses the command if one of these children, or a descendant, is durable and on a node with an outage.
---@param stops dozor.planned.Handover[]
---@param outages? table<string, string> from `by_node`; by default, the nodes of those processes are asked
function M.refuse_durable(stops, outages)
  local members, used_nodes = {}, {}
  for _, stop in ipairs(stops) do
    for _, member in ipairs(handover.walk(stop).members) do
      table.insert(members, member)
      used_nodes[core.node_of(member.pid)] = true
    end
  end

  outages = outages or M.by_node(used_nodes)
  if not next(outages) then return end

  local refusal
  tasks.each(members, function(member)
    local outage = outages[core.node_of(member.pid)]
    if refusal or not outage then return end

    local ok, info = pcall(core_request.info, member.pid, INFO_MS) ---@type boolean, any
    if ok and info and info.is_durable then
      refusal = { "%s is durable, and cannot stop while %s", member.path, outage }
    elseif not ok and info.code == "timeout" then
      refusal = { "%s is not responding, so it may have state to save, but %s", member.path, outage }
    end
  end, INFOS_AT_ONCE)
  if refusal then serve.refuse("nothing was changed; " .. refusal[1], refusal[2], refusal[3]) end
end

return M
