--- supervisors.lua - the queries about this node's supervisors, including root supervisors that have exited.
--- A temporary child supervisor that has given up, or a listed one that has ended with its node, counts as
--- such a root, on its parent's node. Its record has the pid `parent`.

local core = require "dozor.core"
local child_path = require("dozor.runtime.path").join
local common = require "dozor.inspect.queries.common"
local ended_roots = require "dozor.routing.ended_roots"
local escape = require("dozor.runtime.path").escape
local find = require "dozor.inspect.find"
local last_id = require("dozor.runtime.path").last
local parent_of = require("dozor.runtime.path").parent_of
local records = require "dozor.inspect.records"
local core_request = require "dozor.runtime.request"
local root_of = require("dozor.runtime.path").root_of
local root_supervisor = require "dozor.routing.root_supervisor"
local runtime_settings = require "dozor.runtime.settings"
local shared_view = require "dozor.inspect.shared_view"
local start_order = require "dozor.routing.start_order"
local supervisor = require "dozor.supervisor"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

--- Returns why a child is pending. The list of children does not include that.
local function cause_of(sup, id)
  local child = supervisor.child(sup, id)
  return child and child.last_failure and text.cause(child.last_failure)
end

---@class dozor.inspect.Tree a supervisor and its first children
---@field path string
---@field id string
---@field pid dozor.Pid
---@field node string
---@field is_local_supervisor? boolean it is a share
---@field strategy string
---@field count integer of all children
---@field by_status table<string, integer>
---@field by_node table<string, integer>
---@field restarts integer
---@field children { id: string, status: string, node: string?, restarts: integer, cause: string? }[]

--- Lists the supervisors of this node, each with at most `args.fold` of its children. The list has the
--- field `is_partial` if `args.limit_ms` has cut it short. With `args.with_pools`, a child that is a pool has
--- its pid in `pool`.
---@param args { fold: integer, limit_ms: number?, with_pools: boolean? }
---@return { [integer]: dozor.inspect.Tree, is_partial: true? }
function M.trees_of(args)
  local trees = {}
  local is_complete = common.each_supervisor(function(stats, pid)
    local tree = {
      path = stats.path,
      id = stats.id,
      pid = pid,
      is_local_supervisor = stats.is_local_supervisor,
      strategy = stats.strategy,
      count = stats.child_count,
      by_status = stats.children_by_status,
      by_node = stats.children_by_node,
      restarts = stats.total_restarts,
      node = core.node(),
      children = {},
    }

    for _, child in ipairs(supervisor.children(pid, { limit = args.fold })) do
      tree.children[#tree.children + 1] =
        { id = child.id, status = child.status, node = child.node_id, restarts = child.restart_count }
      tree.children[#tree.children].cause = child.status == "pending" and cause_of(pid, child.id) or nil
      tree.children[#tree.children].pool = args.with_pools and find.pool_of(child) or nil
    end
    trees[#trees + 1] = tree
  end, args.limit_ms)

  if not is_complete then trees.is_partial = true end
  return trees
end

--- Returns this node's report on shared supervisors.
---@return { shared: dozor.inspect.SharedReport }
function M.shared() return { shared = shared_view.report(common.store_error()) } end

---@param args { fold: integer }
---@return { trees: dozor.inspect.Tree[], shared: dozor.inspect.SharedReport,
---   ended: dozor.inspect.EndedRoot[] }
function M.trees(args)
  local trees = M.trees_of { fold = args.fold, limit_ms = common.QUERY_MS }
  return { trees = trees, shared = M.shared().shared, ended = M.missed_roots() }
end

---@class dozor.inspect.Found a supervisor, a child, a unit or a registered process
---@field path string
---@field sup? dozor.Pid the supervisor itself, or the child's supervisor
---@field is_supervisor? true
---@field is_local_supervisor? boolean
---@field child? dozor.inspect.PlainChild
---@field unit? dozor.inspect.Unit
---@field pid? dozor.Pid a registered process that has no supervisor

--- Finds this node's supervisors, children and registered processes that are named `word`. Also finds the
--- units with that name, unless `only_running` is set. The list has the field `is_partial` if the search has
--- reached `limit_ms`, which is QUERY_MS by default.
---@param args { word: string, id: string?, only_running: boolean?, limit_ms: number? }
---@return { [integer]: dozor.inspect.Found, is_partial: true? }
function M.find(args)
  local word, known, pid = args.word, {}, nil
  local found = args.only_running and {} or shared_view.find(word, args.id) --[[@as table]]
  for _, entry in ipairs(found) do
    entry.child = find.plain(entry.child)
  end

  local ok, named = pcall(core.whereis_dest, word)
  if ok and named and core.alive_local(named) then pid = named end

  local is_complete = common.each_supervisor(function(stats, sup)
    if stats.path == word or stats.id == word or sup == pid then
      known[sup] = true
      found[#found + 1] = {
        path = stats.path,
        sup = sup,
        is_supervisor = true,
        is_local_supervisor = stats.is_local_supervisor,
      }
    end

    local child = core_request.call(sup, core_request.CHILD, word, "infinity")
    if not child and pid then child = core_request.call(sup, core_request.CHILD, pid, "infinity") end
    if child then
      if child.pid then known[child.pid] = true end
      found[#found + 1] = { path = child_path(stats.path, child.id), sup = sup, child = find.plain(child) }
      found[#found].unit = stats.is_local_supervisor and { name = stats.id, id = child.id, kind = "units" }
        or nil
    end
  end, args.limit_ms or common.QUERY_MS)

  if not is_complete then found.is_partial = true end
  if pid and not known[pid] then found[#found + 1] = { path = word, pid = pid } end
  return found
end

--- Whether the config lists the root at this path in this node's own `supervisors`.
local function is_own_root(path)
  local key = not parent_of(path) and start_order.key_of(path)
  local entry = key and start_order.entry(key)
  return entry and entry.list == "own_supervisors" or false
end

--- Lists the supervisors with children on `node`, except shares, which the coordinator drains.
---@param node string
---@return { pid: dozor.Pid, path: string, strategy: string, is_own: boolean }[]
function M.supervisors_of(node)
  local list = {}
  common.each_supervisor(function(stats, pid)
    if stats.children_by_node[node] and not stats.is_local_supervisor then
      local sup = { pid = pid, path = stats.path, strategy = stats.strategy }
      sup.is_own = is_own_root(stats.path)
      list[#list + 1] = sup
    end
  end)
  return list
end

--- Lists this node's root supervisors that have descendants on other nodes. Stopping this node would stop
--- those descendants too. Shared supervisors are omitted, because they restart on another node.
---@return string[] paths
function M.roots_reaching_out()
  local roots, reaches_out = {}, {}
  common.each_supervisor(function(stats)
    local root = root_of(stats.path)
    if root == stats.path then roots[#roots + 1] = root end
    for node in pairs(stats.children_by_node) do
      if node ~= core.node() then reaches_out[root] = true end
    end
  end)

  local paths, registrations = {}, shared_view.registrations()
  for _, root in ipairs(roots) do
    if reaches_out[root] and not registrations[last_id(root)] then paths[#paths + 1] = root end
  end
  return paths
end

---@class dozor.inspect.EndedRoot the exit record of a root; core/host/ended_roots.c has more fields
---@field path string
---@field at number when it exited, in Unix ms
---@field reason any
---@field parent? dozor.Pid
---@field named? boolean
---@field gave_up? boolean
---@field is_dynamic? boolean
---@field is_listed? boolean
---@field is_missed? boolean
---@field again? boolean it can be started again
---@field by_hand? boolean an operator has stopped it, or its retries
---@field retry? { state: string, at: number, in_ms: number?, keeper: dozor.Pid? }

--- Whether the parent of a nested supervisor still runs, and no update has removed the child from its spec.
local function is_wanted(nested)
  if not nested.is_listed then return core.alive_local(nested.parent) end
  local ok, spec = pcall(core_request.call, nested.parent, core_request.LISTED_SPEC, last_id(nested.path))
  nested.again = type(spec) == "table" -- it starts with the current spec, unless that has functions
  return ok and spec ~= nil
end

--- Adds `retry` to the record of a root that has given up, if its keeper starts it again or was told not to.
local function add_retry(root)
  local key = start_order.key_of(root.path)
  local retry = key and start_order.retry(key)
  if not (key and retry) then return end

  root.retry = util.merge({}, retry)
  if retry.state == "waiting" then root.retry.in_ms = math.max(retry.at - core.wall_ms(), 0) end
  root.retry.keeper = core.whereis_dest(start_order.keeper_name(key))
end

local function is_running_again(root, registrations)
  if not root.named then return false end

  -- A retry takes the name before it starts the children, and may still fail.
  if root.retry and root.retry.state == "starting" then return false end

  local name = last_id(root.path)
  return registrations[name] or core.global_whereis(name)
end

--- Returns true if an operator has stopped an ended root or its retries, and otherwise nil.
local function is_stopped_manually(root)
  if root.retry and root.retry.state == "cancelled" then return true end
  if type(root.reason) == "table" then return root.reason.by_hand end
end

--- Lists this node's root supervisors that have exited and have not been started again on any node.
local function absent_roots()
  local list, registrations = {}, nil
  for _, root in ipairs(ended_roots.list()) do
    registrations = registrations or shared_view.registrations()
    if root.gave_up and not root.is_dynamic then add_retry(root) end

    -- The record of an ended root omits a spec that is large or contains functions. A root from the config
    -- can be started again anyway, because the config still has its spec.
    if not root.again and start_order.key_of(root.path) then root.again = true end

    local is_absent = not is_running_again(root, registrations)
    if is_absent and (not root.parent or is_wanted(root)) then list[#list + 1] = root end
  end
  return list
end

--- Lists the root supervisors that gave up, were killed or were stopped manually, and that no operator has
--- dismissed. Only the last exit of a path counts.
---@return dozor.inspect.EndedRoot[]
function M.missed_roots()
  local by_path = {}
  for _, root in ipairs(absent_roots()) do
    root.by_hand = is_stopped_manually(root)
    root.reason = type(root.reason) == "table" and root.reason.cause or root.reason

    local is_reported = root.is_missed and runtime_settings.get("dismissed " .. root.path) ~= root.at
    by_path[root.path] = is_reported and root or nil
  end
  return util.sorted_values(by_path, "path")
end

--- Stops reporting a root supervisor until its next exit. Returns false if it was not being reported.
---@param path string
---@return boolean
function M.dismiss_root(path)
  for _, root in ipairs(M.missed_roots()) do
    if root.path == path then
      runtime_settings.set("dismissed " .. path, root.at)
      return true
    end
  end
  return false
end

local MAX_STOPPED = 10000 -- for one supervisor

--- Returns which of these root supervisors this node runs, and the paths at or below them that are stopped.
---@param roots table<string, boolean>
---@return { running: table<string, boolean>, stopped: table<string, boolean> }
function M.root_states(roots)
  local running, stopped = {}, {}
  for name, registration in pairs(shared_view.registrations()) do
    local root = escape(name)
    running[root] = roots[root]
    if roots[root] and registration.kind == "tree" then
      stopped[root] = (records.read(root) or {}).desired_state == "stopped" or nil
    end
  end

  local is_complete = common.each_supervisor(function(stats, pid)
    local root = root_of(stats.path)
    running[root] = roots[root]
    if not roots[root] or not stats.children_by_status.stopped then return end

    for _, child in ipairs(supervisor.children(pid, { status = "stopped", limit = MAX_STOPPED })) do
      stopped[child_path(stats.path, child.id)] = true
    end
  end, common.QUERY_MS)
  if not is_complete then error({ code = "timeout", message = "cannot check all supervisors in time" }, 0) end

  for _, root in ipairs(absent_roots()) do
    if roots[root.path] and is_stopped_manually(root) then stopped[root.path] = true end
  end
  return { running = running, stopped = stopped }
end

--- Returns the latest exit record of a root supervisor that is not running, or nil.
---@param path string
---@return dozor.inspect.EndedRoot?
function M.ended(path)
  local last
  for _, root in ipairs(absent_roots()) do
    if root.path == path then last = root end
  end
  return last
end

--- Returns the exit record of the supervisor at this path, or else of the nearest one above it, or nil.
---@param path string
---@return dozor.inspect.EndedRoot?
function M.ended_above(path)
  local parent = parent_of(path)
  return M.ended(path) or parent and M.ended_above(parent)
end

--- Starts a nested supervisor under its parent again. An update may have changed the parent's spec since.
local function start_nested(nested, spec)
  local id, child = last_id(nested.path), spec.child
  local stats = supervisor.stats(nested.parent)
  if nested.is_listed and not stats.is_local_supervisor then -- without a spec of its own, it stays listed
    return core_request.call(nested.parent, core_request.START_CHILD, { ensure = id }, "infinity")[1]
  end

  if nested.is_listed then
    child = core_request.call(nested.parent, core_request.LISTED_SPEC, id)
  elseif spec.args then -- they begin with those of the template
    child = { unpack(spec.args, table.maxn(child.args or {}) + 1, table.maxn(spec.args)) }
  end
  return (supervisor.ensure_child(stats.is_local_supervisor and stats.id or nested.parent, id, child))
end

--- Starts a supervisor that has exited, and waits for its children. Returns its pid.
---@param path string
---@return dozor.Pid
function M.start_ended(path)
  local key = start_order.key_of(path)
  if key then return start_order.request_start(start_order.keeper(key)) end

  local ended, spec = M.ended(path), ended_roots.spec_of(path)
  if not spec then error({ message = path .. " has been started meanwhile" }, 0) end
  if ended and ended.parent then return start_nested(ended, spec) end

  local root = root_supervisor.start(spec, { is_helper = ended and ended.is_dynamic })
  ended_roots.note_restarted(path)
  return root
end

return M
