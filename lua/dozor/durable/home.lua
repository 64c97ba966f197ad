--- home.lua - keeps a durable process that is not a unit from starting on a store that lacks its record.
---
--- A child's *home* is the store of its root supervisor's node (routing/home_process.lua). A child that
--- starts only at home finds its record on every node. On any other store, the child must be *pinned*, so
--- that it never starts on another node. A node on PostgreSQL always counts as being at home.

local core = require "dozor.core"
local cluster = require "dozor.cluster"
local store = require "dozor.store.client"
local coordinator = require "dozor.routing.coordinator"
local errors = require "dozor.runtime.errors"
local expected_nodes = require "dozor.routing.expected_nodes"
local home_process = require "dozor.routing.home_process"
local location = require "dozor.store.location"
local log = require "dozor.log"
local outsiders = require "dozor.cluster.outsiders"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local core_request = require "dozor.runtime.request"
local runtime_settings = require "dozor.runtime.settings"
local users = require "dozor.store.sqlite.users"
local util = require "dozor.runtime.util"

local M = {}

local WAYS_OUT = "give all nodes one store (postgresql://...) and move any saved state there with "
  .. "`dozor state restore`, or pin all durable children to one machine with node_selector = { node = ... }"

--- One step of a child's path: the path so far, and the supervisor of the child that has this path.
---@alias dozor.durable.Step { path: string, sup: dozor.Pid }

local last_at_home -- the last supervisor whose children were found to be at home on this node
local first_config -- the config with which this node has started
local has_warned = false

--- Returns the step of the supervisor of `step`, or nil if that supervisor is the root.
---@param step dozor.durable.Step
---@return dozor.durable.Step?
local function step_above(step)
  local path = step.path:match "^(.*)/"
  if not path:find "/" then return nil end

  local info = process.info(step.sup) or errors.raise("noproc", "the supervisor " .. path .. " has exited")
  return { path = path, sup = info.supervisor }
end

local function root_node_of(step)
  local above = step_above(step)
  return above and root_node_of(above) or core.node_of(step.sup)
end

-- ------------------------------------------------------------------------------------------------ pinning --

--- Returns the config's nodes, each with the attributes that the config gives it.
local function configured_nodes()
  first_config = first_config or core.unpack(core.unpack(core.configured_start).origin).config
  local config = (runtime_settings.get "reloaded_config" or { value = first_config }).value

  local nodes = {}
  for i, node in ipairs(config.nodes) do
    nodes[i] = { id = node.id, attributes = node.attributes or (config.cluster or {}).attributes }
  end
  return nodes
end

--- Whether the child has a `where` that matches this node in the config, and no other node that is listed or
--- connected. A config that does not list the root's node says nothing about the nodes that are down.
---@param step dozor.durable.Step
---@param root_node string
local function is_only_match(step, root_node)
  if not util.contains(expected_nodes.listed(), root_node) then return false end

  -- This node's connected entry is left out. Its attributes may come from options, which would say nothing
  -- about the options of the other nodes.
  local nodes = configured_nodes()
  for _, node in ipairs(cluster.nodes()) do
    if node.id ~= core.node() then table.insert(nodes, { id = node.id, attributes = node.attributes }) end
  end

  -- A supervisor on a node of 1.0.0 refuses the request.
  local request = { id = paths.last(step.path), nodes = nodes }
  local ok, ids = pcall(core_request.call, step.sup, core_request.MATCH_WHERE, request)
  return ok and #ids == 1 and ids[1] == core.node()
end

local function pin(step) core_request.call(step.sup, core_request.PIN_CHILD, paths.last(step.path)) end

--- Pins a child to this node, if its selector would always start it here. A child that runs wherever its
--- supervisor does is pinned only if that supervisor can be pinned too, and so on up to the root. Returns
--- false if the child could start on another node.
---@param step dozor.durable.Step
---@param root_node? string if given, a `where` can pin the child too
local function pin_by_selector(step, root_node)
  local pinned_to = core_request.call(step.sup, core_request.PIN_OF, paths.last(step.path))
  if pinned_to == "none" and not (root_node and is_only_match(step, root_node)) then return false end

  local above = pinned_to == "supervisor" and step_above(step)
  if above and not pin_by_selector(above, root_node) then return false end

  pin(step)
  return true
end

local function pin_with_supervisors(step)
  pin(step)
  local above = step_above(step)
  if above then pin_with_supervisors(above) end
end

-- ----------------------------------------------------------------------------------------------- the home --

--- Returns the id of this node's file, once this node is among the file's users. Only then can another node
--- recognise it as one. The store is asked only if necessary, so that an outage does not fail a start.
local function open_file()
  local opened = users.includes(location.settings().path, core.node()) and location.expected_id()
  if opened then return opened.id end

  local reply, err = store.try "store_id"
  return reply and reply.id or error(err, 0)
end

local function send_question(root_node, root)
  local store_id = root_node ~= core.node() and open_file() or nil
  return home_process.ask(root_node, { node = core.node(), store_id = store_id, root = root })
end

--- Returns what the root's node says about this node's file. A failure is not the child's, so this node then
--- declines the start, and no restart is counted.
---@param path? string a child's path; without it, the reply applies to all ordinary roots of that node
---@return dozor.routing.HomeReply
local function ask_root(root_node, path)
  local ok, result = pcall(send_question, root_node, path and paths.unescape(paths.root_of(path)))
  if not ok then error(util.merge({ declined = true }, errors.as_table(result)), 0) end
  return result
end

--- Like `ask_root`, but asks each run of that node only once, so that later starts do not depend on it. Only
--- if the file is not the home of the ordinary roots, and the child may be in a shared tree, it asks again.
local function ask_root_once(root_node, path)
  local incarnation = (cluster.node(root_node) or {}).incarnation or 0
  local setting = ("home %s %.0f"):format(root_node, incarnation)
  local reply = runtime_settings.fixed(setting, function() return ask_root(root_node) end)
  if reply.is_home then return reply end

  -- The root's node may have had no shared supervisor yet when it gave the first reply.
  local may_be_shared = reply.depends_on_root or outsiders.shares_local_file()
  return may_be_shared and ask_root(root_node, path) or reply
end

local function has_record_here(key) return store.may_exist() and (store.call("read", key) or {}).value end

--- Whether the home has a record, according to the first of its nodes that can read it.
---@param home_nodes string[]?
---@return "present"|"absent"|"unknown"
local function record_at_home(home_nodes, key)
  local function peek(node) return process.call(coordinator.pid(node), { "peek", key }, "infinity") end
  for _, node in ipairs(home_nodes or {}) do
    local ok, value = pcall(peek, node)
    if ok then return value and "present" or "absent" end
  end
  return home_nodes and "unknown" or "absent"
end

local function describe_home(reply)
  if not reply.home_nodes then return "the store of its root supervisor's node" end
  return "the store of " .. table.concat(reply.home_nodes, " and ")
end

local SAVED_TWICE = {
  present = "the child has saved state both in the file of %s and in %s, and only the latter is used; %s",
  unknown = "the child has saved state in the file of %s, but may have newer state in %s, which cannot be "
    .. "read now; %s",
}

--- Decides about a child that is neither at home nor pinned by its selector. If only this node's file has its
--- record, the child is pinned here. Version 1.0.0 has left such records, and so does a root's node that is
--- given the wrong store. Otherwise returns why the child must not start here.
---
--- A refusal is logged here, because the supervisor reports nothing if another node takes the child.
---@return string? refusal
local function pin_by_record(step, root_node, first_reply)
  local fields = { child = step.path, code = "invalid_spec" }

  if not has_record_here(step.path) then
    local text = "the child could start on %s without its saved state, because that node does not use %s; %s"
    local refusal = text:format(core.node(), describe_home(first_reply), WAYS_OUT)
    if not has_warned then log.warn(refusal, fields) end -- once, because it applies to any number of children
    has_warned = true
    return refusal
  end

  -- The first reply may be out of date: the home may have been created since, or have other nodes.
  local reply = ask_root(root_node, step.path)
  if reply.is_home then return nil end

  local home, record = describe_home(reply), record_at_home(reply.home_nodes, step.path)
  if record ~= "absent" then
    local refusal = SAVED_TWICE[record]:format(core.node(), home, WAYS_OUT)
    log.warn(refusal, fields)
    return refusal
  end

  local text = "a durable child stays on this node, because its saved state is here and not in %s; %s"
  log.warn(text:format(home, WAYS_OUT), { child = step.path })
  pin_with_supervisors(step)
end

--- Decides whether the starting durable process may run on this node, and pins it if it must stay here. May
--- wait for other nodes and for the store.
---@param path string the process's path
---@return string? refusal why it must not run here
function M.admit(path)
  local has_cluster_store = location.url() or (core.simulated and store.shared())
  if has_cluster_store or not core.is_clustered() then return nil end

  local sup = core.own_info().supervisor
  if sup == last_at_home then return nil end
  local step = { path = path, sup = sup }

  -- No other node can use the file of a `dozor run` node, or a store in memory.
  if not store.shared() then
    if pin_by_selector(step) then return nil end
    local text = "the child could start on %s without its saved state. Configure a shared store "
      .. "(postgresql://...), or pin the child with node_selector = { node = ... }"
    return text:format(core.node())
  end

  local root_node = root_node_of(step)
  local has_reply, reply = pcall(ask_root_once, root_node, path) ---@type boolean, any
  if not has_reply then -- a child that can be pinned is safe whatever the reply would have been
    if pin_by_selector(step, root_node) then return nil end
    error(reply, 0)
  end

  if reply.is_home then
    last_at_home = sup
    return nil
  end

  if not pin_by_selector(step, root_node) then return pin_by_record(step, root_node, reply) end

  -- The child will ask for a lease. The coordinator must refuse it even if the root's node is lost before the
  -- two coordinators have met, or that node would get no lease when it returns.
  if reply.leased_store then
    coordinator.call("note_holder", { node = root_node, store = reply.leased_store })
  end
  return nil
end

return M
