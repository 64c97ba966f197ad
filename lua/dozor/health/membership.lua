--- membership.lua - the checks for nodes that are lost, missing or not responding, or whose code differs.

local core = require "dozor.core"
local nodes = require "dozor.control.nodes"
local root_label = require("dozor.runtime.path").root_label
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local CODE_DIVERGED_MS = 10 * 60000

--- Names the root supervisors that were lost with a node, or returns "".
local function lost_roots_text(lost)
  local labels = {}
  for _, root in ipairs(lost.roots) do
    labels[root_label(root)] = true
  end
  if not next(labels) then return "" end

  local names = text.line(table.concat(util.sorted_keys(labels), ", "), 80)
  return ("; the children of %s were lost with their supervisor, which was not shared"):format(names)
end

local function check_lost(add, lost, expected)
  local what = (lost.reason == "failed" and "exited with an error at " or "lost at ") .. text.clock(lost.at)
  if lost.moved > 0 then
    local count = (lost.more and "at least " or "") .. text.plural(lost.moved, "child", "children")
    what = ("%s; %s moved in %s"):format(what, count, text.duration(lost.moved_ms))
  end
  local name = text.short(lost.node)
  local next_command = expected > 0 and "dozor nodes" or "dozor nodes forget " .. text.quoted(name)
  add("node_lost", name, what .. lost_roots_text(lost), next_command, lost.at)
end

local function check_count(add, expected)
  local count = #nodes.responding()
  if count >= expected then return end
  add("nodes_missing", "cluster", ("has %d of the %d expected nodes"):format(count, expected), "dozor nodes")
end

local function last_heartbeat(id)
  for _, node in ipairs(require("dozor.cluster").nodes()) do
    if node.id == id then return node.last_heartbeat_at end
  end
end

--- Reports a node that did not respond to the client, and returns its name. `seen` is "NAME PROCESS STATE".
local function check_unresponsive(add, seen, is_lost)
  local name, pid, state = seen:match "^(%S+) (%d+) (.*)$"
  if not name then return end
  if state == "stopping" then
    add("node_stopping", text.short(name), "is stopping", "dozor nodes")
    return name
  end
  local next_command = state == "stopped" and "kill -CONT " .. pid or "dozor dump --node " .. text.short(name)
  local process = pid == "0" and "it" or "its process " .. pid
  local what = ("is not responding; %s is %s"):format(process, state)
  local code = is_lost[name] and "node_lost" or "node_not_responding"
  if is_lost[name] then what = what .. lost_roots_text(is_lost[name]) end
  add(code, text.short(name), what, next_command, last_heartbeat(name))
  return name
end

--- Returns the largest `expect_nodes` of the nodes that have replied, or 0 if none has that option.
local function expected_nodes(replies)
  local expected = 0
  for _, reply in ipairs(replies) do
    expected = math.max(expected, reply.value.expect_nodes)
  end
  return expected
end

--- Merges the replies into one entry per lost node, with the total number of children that moved off it.
local function merge_losses(replies)
  local by_node, list = {}, {}
  for _, lost in ipairs(nodes.concat_replies(replies, "lost")) do
    local known = by_node[lost.node]
    if known then
      known.moved = known.moved + lost.moved
      known.moved_ms = math.max(known.moved_ms, lost.moved_ms)
      known.at = math.min(known.at, lost.at)
      known.more = known.more or lost.more
      known.roots = util.append(util.append({}, known.roots), lost.roots)
      known.is_replaced = known.is_replaced and lost.is_replaced
    else
      by_node[lost.node] = util.merge({}, lost) -- a copy, because the same replies are summed again later
      list[#list + 1] = by_node[lost.node]
    end
  end
  return list
end

--- Returns the lost nodes that the cluster lacks. There are none if it has the expected number of nodes.
---@return dozor.inspect.Loss[]
function M.losses(replies)
  local expected, list = expected_nodes(replies), {}
  if expected > 0 and #nodes.responding() >= expected then return list end
  for _, lost in ipairs(merge_losses(replies)) do
    if not lost.is_replaced then list[#list + 1] = lost end
  end
  return list
end

--- Returns each file's versions by their digests, with their nodes and the longest time that one has had it.
---@return table<string, table<any, { nodes: string[], age_ms: number, is_behavior: boolean? }>>
local function code_versions(replies)
  local files = {}
  for _, reply in ipairs(replies) do
    for file, own in pairs(reply.value.code_versions) do
      files[file] = files[file] or {}
      local version = files[file][own.digest] or { nodes = {}, age_ms = 0, is_behavior = own.is_behavior }
      table.insert(version.nodes, text.short(reply.node))
      version.age_ms = math.max(version.age_ms, own.age_ms)
      files[file][own.digest] = version
    end
  end
  return files
end

local function check_versions(add, file, versions)
  local groups, ages, is_behavior = {}, {}, false
  for _, version in pairs(versions) do
    table.sort(version.nodes)
    table.insert(groups, table.concat(version.nodes, ", "))
    table.insert(ages, version.age_ms)
    is_behavior = version.is_behavior
  end
  if #groups < 2 then return end
  table.sort(groups)
  table.sort(ages)

  local age_ms = ages[#ages - 1] -- the difference has begun with the second oldest version
  local code = age_ms < CODE_DIVERGED_MS and "code_differs" or "code_diverged"
  local cause = "has one version of its code on " .. table.concat(groups, ", and another on ")
  local command = is_behavior and "dozor reload " .. text.quoted(file) or "dozor reload"
  add(code, file, text.line(cause, 200), command, core.wall_ms() - age_ms)
end

local function check_code(add, replies)
  local files = code_versions(replies)
  for _, file in ipairs(util.sorted_keys(files)) do
    check_versions(add, file, files[file])
  end
end

--- Returns the ids of the nodes that have not replied, as a set, and how many nodes the cluster should have.
---@param add dozor.health.Add
---@param replies { node: string, value: table }[]
---@param silent { node: string, why: string, stopping: boolean? }[]
---@param unresponsive string[] see `check_unresponsive`
---@return table<string, true> absent
---@return integer size
function M.check(add, replies, silent, unresponsive)
  local absent, expected = {}, expected_nodes(replies)
  local losses, is_lost = M.losses(replies), {}
  for _, lost in ipairs(losses) do
    is_lost[lost.node] = lost
  end
  for _, line in ipairs(unresponsive) do
    local name = check_unresponsive(add, line, is_lost)
    if name then absent[name] = true end
  end
  for _, node in ipairs(silent) do
    if not absent[node.node] then
      local code = node.stopping and "node_stopping" or "node_not_responding"
      add(code, text.short(node.node), node.why, "dozor nodes", last_heartbeat(node.node))
    end
    absent[node.node] = true
  end
  for _, lost in ipairs(losses) do
    if not absent[lost.node] then check_lost(add, lost, expected) end
    absent[lost.node] = true
  end
  check_count(add, expected)
  check_code(add, replies)
  for _, reply in ipairs(replies) do
    absent[reply.node] = nil
  end
  if #nodes.responding() < expected then return absent, math.max(expected, #replies) end
  return absent, #replies + #util.sorted_keys(absent)
end

return M
