--- shared_supervisor.lua - implements `dozor.supervisor` for a supervisor that nodes share through
--- `supervisor.start_shared`. The functions run in the calling process. Queries call every share
--- and merge the replies; changes go through the coordinator.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local check = require "dozor.check"
local store = require "dozor.store.client"
local coordinator = require "dozor.routing.coordinator"
local core_request = require "dozor.runtime.request"
local errors = require "dozor.runtime.errors"
local expected_nodes = require "dozor.routing.expected_nodes"
local home_process = require "dozor.routing.home_process"
local location = require "dozor.store.location"
local log = require "dozor.log"
local one_file = require "dozor.store.one_file"
local outsiders = require "dozor.cluster.outsiders"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local specs = require "dozor.runtime.spec"
local util = require "dozor.runtime.util"

local M = {}

-- ------------------------------------------------------------------------------------------- start_shared --

local SUPERVISOR_SPEC = {}

local function stands_for_spec(value) return behaviors.is_spec(value) or type(value) == "function" end

--- Returns the named behaviour's table, or SUPERVISOR_SPEC if the name stands for a supervisor's spec.
--- Returns nil if this worker cannot load the behaviour. That failure is not reported here, but when a child
--- with the behaviour starts on this node.
local function find_behavior(name)
  if core.c_behavior(name) then return core.describe_native(name) end
  local ok, behavior = pcall(behaviors.get, name)
  if ok and stands_for_spec(behavior) then return SUPERVISOR_SPEC end
  if ok and pcall(behaviors.assert_behavior, name, behavior) then return behavior end
end

---@param found table<string, table|false> caches `find_behavior`
local function child_info(spec, child, found)
  local selector = child.node_selector or spec.node_selector or "hash"
  local info = { is_hashed = selector == "hash", is_temporary = child.restart == "temporary" }
  info.needs_nodes = expected_nodes.needed_by(selector)
  info.weight = child.weight

  local name = child.behavior
  if type(name) ~= "string" then
    info.is_supervisor = child.supervisor ~= nil or nil
    info.has_inline_spec = type(child.supervisor) == "table" or nil
    info.is_durable = false -- a function, a supervisor or a behaviour without a name
    return info
  end

  if found[name] == nil then found[name] = find_behavior(name) or false end
  info.behavior = name
  if not found[name] then return info end

  info.is_durable = not not found[name].durable
  info.is_supervisor = found[name] == SUPERVISOR_SPEC or nil
  info.is_entity = found[name][behaviors.ENTITY] and true
  info.indexes = found[name].indexes
  info.keep_ms = behaviors.keep_ms_of(found[name])
  return info
end

local function is_independent(spec)
  local strategy = spec.strategy or "one_for_one"
  return strategy == "one_for_one" or strategy == "simple_one_for_one"
end

local function kind_of(spec)
  if is_independent(spec) and (spec.auto_shutdown or "never") == "never" then return "units" end
  return "tree"
end
M.kind_of = kind_of

--- Independent children of a shared supervisor have per-child restart limits by default, even if the whole
--- tree is one unit.
local function default_to_per_child(spec)
  local given = spec.restart_intensity or {}
  if not is_independent(spec) or type(given) ~= "table" or given.per_child ~= nil then return end
  spec.restart_intensity = util.merge({ per_child = true }, given)
end

--- With these selectors, a tree's first child starts on whichever node runs the tree's root.
local FOLLOWS_ROOT = util.set_of { "local", "local_first", "round_robin" }

local function root_selector(spec)
  local first = spec.children and spec.children[1] or {}
  local selector = spec.node_selector or first.node_selector
  return not FOLLOWS_ROOT[selector] and selector or nil
end

local function where_of(selector) return type(selector) == "table" and selector.where or {} end

--- Returns true if no child of the tree can start until some node has the attributes that the root's selector
--- lists in its `where`. That is the case if every child that could start first requires all those attributes
--- too.
local function needs_match(spec)
  for _, child in ipairs(spec.children or {}) do
    local required = where_of(child.node_selector or spec.node_selector)
    if not util.has_all(required, where_of(root_selector(spec))) then return false end
    if not is_independent(spec) then break end -- the later children wait for this one
  end
  return true
end

--- Returns the fields of a registration that come from its spec. coordinator/updates.lua lists them too.
---@param spec table the result of `prepare`
---@return dozor.coordinator.Registration
function M.registration_of(spec)
  local kind = kind_of(spec)
  local registration = { name = spec.name, kind = kind, children = {}, order = {} }
  local found = {}
  for i, child in ipairs(spec.children or {}) do
    registration.order[i] = child.id
    registration.children[child.id] = child_info(spec, child, found)
  end

  registration.template = spec.child_template and child_info(spec, spec.child_template, found)
  if registration.template and spec.on_demand == false then registration.template.must_be_added = true end
  local template = registration.template and found[registration.template.behavior]
  local idle_ms = spec.idle_timeout_ms or template and template[behaviors.IDLE_TIMEOUT] or nil
  local never_sleeps = idle_ms == "infinity" or idle_ms == math.huge
  if not never_sleeps then registration.idle_timeout_ms = idle_ms end

  registration.max_children = spec.max_children
  registration.keep_ids_ms = spec.keep_ids_ms
  registration.strategy = spec.strategy
  registration.auto_shutdown = spec.auto_shutdown
  registration.rebalance = spec.rebalance
  registration.selects_root = kind == "tree" and root_selector(spec) ~= nil
  registration.needs_match = registration.selects_root and needs_match(spec)
  return registration
end

local function invalid(field, text) errors.raise("invalid_spec", field .. ": " .. text, { field = field }) end

local SERVERS = { http_server = true, tcp_server = true }

---@param entry? dozor.runtime.SpecEntry
local function has_own_selector(entry)
  while entry and not entry.child.node_selector do
    entry = entry.parent
  end
  return entry ~= nil
end

---@param entry dozor.runtime.SpecEntry
local function check_server(entry)
  if not SERVERS[entry.child.behavior] or has_own_selector(entry) then return end
  local text = "under a shared supervisor, only one node would run this %s. To listen on every node, "
    .. "start it with supervisor.start in each node's script. "
    .. "To run one in the cluster, give it a node_selector"
  invalid(entry.field .. ".node_selector", text:format(entry.child.behavior))
end

--- If the child cannot be a unit of its own, returns the field of the spec that prevents it, and an
--- explanation for the error message. Otherwise returns nil.
---@param entry dozor.runtime.SpecEntry
local function why_not_a_unit(entry)
  if entry.parent then
    return entry.parent.field .. ".supervisor", "a nested supervisor fails over as a whole"
  end

  if kind_of(entry.spec) == "units" then return nil end
  local field = is_independent(entry.spec) and "auto_shutdown" or "strategy"
  return field, ("with %q, the children fail over together"):format(tostring(entry.spec[field]))
end

---@param entry dozor.runtime.SpecEntry
local function check_entity(entry)
  local behavior = entry.definition
  if type(behavior) ~= "table" or not behavior[behaviors.ENTITY] then return end
  local field, effect = why_not_a_unit(entry)
  if not field then return end

  local text = "%s, but %s is %s, which must fail over by itself. Make it a direct child of a shared "
    .. 'supervisor that has the strategy "one_for_one" or a child_template, and no auto_shutdown'
  invalid(
    field,
    text:format(effect, entry.field, behavior[behaviors.WORKFLOW] and "a workflow" or "an entity")
  )
end

--- Raises `invalid_spec` for a child that cannot work properly under a shared supervisor: a server without a
--- selector of its own, or an entity or a workflow that would not be a unit.
---@param entry dozor.runtime.SpecEntry
local function check_child(entry)
  check_server(entry)
  check_entity(entry)
end

--- Checks a child that is added at run time, as `start_shared` checks the listed ones.
---@param shared dozor.routing.Shared
---@param child dozor.ChildSpec
function M.check_added_child(shared, child)
  local spec = { strategy = shared.strategy, auto_shutdown = shared.auto_shutdown, children = { child } }
  specs.each_child(spec, function(entry)
    if not entry.parent then entry.field = "child" end
    check_child(entry)
  end)
end

--- Runs the checks of `start_shared` on the spec's children that the core does not run itself; see
--- `check_child`. Works without a running host.
---@param get? fun(name: string): any returns a behaviour or a spec
function M.check_spec(spec, get) specs.each_child(spec, check_child, get) end

--- Returns a warning if the spec has an idle timeout that can never apply. Needs no host.
---@param get fun(name: string): any returns a behaviour or a spec, or raises
---@return string?
function M.check_idle_timeout(spec, get)
  local template, idle_ms = spec.child_template, spec.idle_timeout_ms
  if type(template) ~= "table" or type(idle_ms) ~= "number" or idle_ms == math.huge then return nil end

  if not template.supervisor then
    if type(template.behavior) ~= "string" then return nil end
    local is_found, value = pcall(get, template.behavior)
    if not (is_found and stands_for_spec(value)) then return nil end
  end
  return "idle_timeout_ms has no effect, because a subtree never sleeps; end it with auto_shutdown"
end

--- Logs the result of `check_idle_timeout`.
function M.warn_of_idle_timeout(spec)
  local warning = M.check_idle_timeout(spec, behaviors.get)
  if warning then log.warn(warning, { supervisor = spec.name }) end
end

--- Prepares a spec for a share.
---@param given table
---@param spec_name? string the name under which the spec is registered
---@return table
function M.prepare(given, spec_name)
  local spec = specs.prepare(given, spec_name)
  if kind_of(spec) ~= "units" then default_to_per_child(spec) end
  return spec
end

--- The time limits of a supervisor that the config lists.
---@class dozor.routing.ConfiguredStart
---@field start_deadline? number at the node's start: when to stop waiting for nodes and for the store
---@field waits_until? number in a reload: the latest time to stop waiting for the expected nodes

--- Raises unless the supervisor may use this node's SQLite file, if the store is one. Waits while it is open
--- which node will have the cluster's file; see store/one_file.lua.
---@param configured? dozor.routing.ConfiguredStart
local function prepare_file(name, configured)
  local root = paths.escape(name)
  local left_behind = one_file.left_behind(root)
  if left_behind then invalid("store", left_behind) end
  if not location.shared_file() or core.simulated then return end

  local is_new = one_file.APPLIES and not one_file.has_any_file()
  outsiders.check_shared_supervisor(configured ~= nil, is_new and one_file.keep_command() or nil)

  local objection = home_process.await_file(root, configured and configured.waits_until or math.huge)
  if not objection then return outsiders.note_shared_supervisor() end
  if core.is_stopping() then errors.raise("shutdown", "the node is shutting down") end
  if not objection.holder then errors.raise("store_unavailable", objection.cause) end
  invalid("store", "shared_supervisors need a store that all nodes can reach, but " .. objection.cause)
end

--- See `supervisor.start_shared`.
---@param given table
---@param spec_name? string the name under which the spec is registered
---@param configured? dozor.routing.ConfiguredStart absent if a script starts the supervisor
---@return string name
function M.start_shared(given, spec_name, configured)
  local spec = M.prepare(given, spec_name)
  local name = spec.name
  if name == nil then
    invalid("name", "supervisor.start_shared requires a name, which identifies the supervisor on all nodes")
  end
  ---@cast name string

  if coordinator.runs() and coordinator.call("is_registered", name) then return name end
  if core.is_clustered() and not store.shared() then
    local text = "in a cluster, supervisor.start_shared requires a store that all nodes share: PostgreSQL "
      .. "(--store postgresql://...), or the SQLite file of dozor up on one machine. A directory under "
      .. "dozor run, and the memory store, are never shared. Without a shared store, use supervisor.start"
    invalid("store", text)
  end
  prepare_file(name, configured)
  specs.each_child(given, check_child)

  local coordinator_pid = coordinator.pid()
  core.spawn_share(spec, coordinator_pid, kind_of(spec))
  local supervisor = core.result()
  M.warn_of_idle_timeout(spec)

  local limits = configured or {}
  local start_deadline, waits_until = limits.start_deadline, limits.waits_until
  local registration = M.registration_of(spec)
  registration.supervisor = supervisor
  registration.has_shared_store = store.shared()
  registration.since = core.wall_ms()
  registration.start_deadline = start_deadline
  local limit = start_deadline and expected_nodes.placement_deadline(start_deadline) or waits_until
  registration.waits_until = limit or math.huge

  local ok, is_new = pcall(coordinator.call, "start_shared", registration)
  -- The new share is not needed if its registration has failed, or another call has registered the name
  -- first.
  if not ok or not is_new then process.stop(supervisor, "normal", "infinity") end
  if not ok then error(is_new, 0) end
  return name
end

-- ------------------------------------------------------------------------------------------------ queries --

---@class dozor.routing.Shared
---@field name string
---@field kind string
---@field supervisors dozor.Pid[]
---@field has_template boolean
---@field strategy? string
---@field auto_shutdown? string

--- Returns the shared supervisor with that name, or nil if no connected node has started it.
---@param name any
---@return dozor.routing.Shared?
function M.find(name)
  if type(name) ~= "string" or core.is_pid(name) then return nil end
  if not coordinator.runs() and not core.is_clustered() then return nil end
  return coordinator.call("describe", name)
end

--- Runs `query` for each share, and returns the replies. Skips supervisors that have exited or are
--- unreachable.
local function call_supervisors(shared, query)
  local replies = {}
  for _, supervisor in ipairs(shared.supervisors) do
    local ok, reply = pcall(query, supervisor)
    if not ok and not errors.is_gone(reply) then error(reply, 0) end
    if ok then replies[#replies + 1] = reply end
  end
  return replies
end

local function call_each(shared, code, value)
  return call_supervisors(shared, function(supervisor) return core_request.call(supervisor, code, value) end)
end

--- Returns the children that are pending because no node has room for them, or because no node has the
--- attributes that the child or its tree requires. No share (one node's part of the supervisor) has these
--- children yet, so this function asks the coordinators that are trying to start them.
---@return table<string, dozor.ChildRecord> by_id
---@return dozor.ChildRecord[] list for a tree, in start order
function M.pending_children(shared)
  local function query(supervisor)
    return process.call(coordinator.pid(core.node_of(supervisor)), { "unmatched", shared.name }, "infinity")
  end

  local by_id, list = {}, {}
  for _, children in ipairs(call_supervisors(shared, query)) do
    for _, child in ipairs(children) do
      if not by_id[child.id] then table.insert(list, child) end
      by_id[child.id] = child
    end
  end
  return by_id, list
end

--- Returns the children of all shares, together with the pending children. The list is sorted by id, because
--- units have no start order.
---@param children_of fun(supervisor: dozor.Pid): dozor.ChildRecord[]
---@param status? string the status by which `children_of` filters
---@return dozor.ChildRecord[]
function M.children(shared, children_of, status)
  local all = {}
  local pending = (status or "pending") == "pending" and M.pending_children(shared) or {}
  for _, children in ipairs(call_supervisors(shared, children_of)) do
    util.append(all, children)
  end

  for _, child in ipairs(all) do
    pending[child.id] = nil -- it has started meanwhile
  end

  util.append(all, util.sorted_values(pending, "id"))
  table.sort(all, function(a, b) return a.id < b.id end)
  return all
end

---@return dozor.ChildRecord?
function M.child(shared, id)
  return call_each(shared, core_request.CHILD, id)[1] or M.pending_children(shared)[id]
end

function M.count_children(shared)
  local total = { specs = 0, active = 0, supervisors = 0, workers = 0 }
  for _, counts in ipairs(call_each(shared, core_request.COUNT_CHILDREN)) do
    util.add_counts(total, counts)
  end

  if shared.has_template then total.specs = 1 end -- every share has the same template
  return total
end

--- Merges the statistics of several shares.
---@param all dozor.SupervisorStats[]
---@return dozor.SupervisorStats?
function M.merge_stats(all)
  local total = all[1]
  for i = 2, #all do
    local stats = all[i]
    for _, field in ipairs { "child_count", "total_restarts", "node_failure_restarts" } do
      total[field] = total[field] + stats[field]
    end
    util.add_counts(total.children_by_node, stats.children_by_node)
    util.add_counts(total.children_by_status, stats.children_by_status)
    total.started_at = math.min(total.started_at, stats.started_at)
    total.uptime_ms = math.max(total.uptime_ms, stats.uptime_ms)
  end
  return total
end

--- Returns true if the shared supervisor is a tree that will start again, because its record is not marked as
--- stopped. Call it only for a supervisor that has no running process. Waits for the store.
---@param shared dozor.routing.Shared
---@return boolean
function M.is_paused(shared)
  if shared.kind ~= "tree" then return false end
  local key = paths.escape(shared.name)
  local seen = store.may_exist() and core_request.without_flush(store.try, "look_up", key)
  return not (seen and seen.desired_state == "stopped")
end

--- Returns the statistics of a tree that has no process at the moment, given the merged statistics of its
--- shares.
local function paused_stats(shared, share_stats)
  local default_strategy = shared.has_template and "simple_one_for_one" or "one_for_one"
  return {
    id = share_stats.id,
    path = share_stats.path,
    strategy = shared.strategy or default_strategy,
    child_count = 0,
    children_by_node = {},
    children_by_status = {},
    started_at = share_stats.started_at,
    uptime_ms = share_stats.uptime_ms,
  }
end

--- Returns the supervisor's statistics for the whole cluster. For a tree, the restart counts include both the
--- restarts inside the tree and the restarts of the whole tree, which the shares count.
---@param shared dozor.routing.Shared
---@return dozor.SupervisorStats?
function M.stats(shared)
  local by_source = {}

  local function read(supervisor)
    local stats = core_request.public_stats(core_request.call(supervisor, core_request.STATS))
    by_source[core.node_of(supervisor) .. (stats.is_local_supervisor and "" or " tree")] = stats
    return stats
  end

  local all = call_supervisors(shared, read)
  local tree = shared.kind == "tree" and core.whereis_dest(shared.name) or nil
  local tree_stats = call_supervisors({ supervisors = { tree } }, read)[1]
  local sums = coordinator.call("count_restarts", { name = shared.name, by_source = by_source })

  local total = tree_stats or M.merge_stats(all)
  if total and not tree_stats and shared.kind == "tree" then
    total = M.is_paused(shared) and paused_stats(shared, total) or nil
  end
  if not total then return nil end

  total.is_local_supervisor = nil
  return util.merge(total, sums)
end

-- ------------------------------------------------------------------------------------------------ changes --

local VALID_ID = "a string of 1 to 255 bytes with no NUL bytes"

--- Runs an operation on a unit. The id is checked first, because it becomes part of a key, and an overlong
--- key could make the database reject a whole batch.
local function run_unit_operation(operation, shared, id, request)
  if id and not paths.is_id(id) then check.fail("id", VALID_ID, id) end
  request.name = shared.name
  request.id = id
  return coordinator.call("unit", { operation, request })
end

--- Starts a child as always on, unless it is already running.
---@param with? any[]|dozor.ChildSpec
---@param is_manual? boolean start the child even if it is marked as stopped
---@return dozor.Pid pid
---@return boolean created
function M.ensure_child(shared, id, with, is_manual)
  local is_saved, err = pcall(core.pack, with, "child") ---@type boolean, any
  if not is_saved then
    local field = tostring(err.path):gsub("^child%.?", "")
    local text = "the child specs of a shared supervisor must work on any node, "
      .. "so they cannot contain functions or behaviour tables; use a behaviour name"
    invalid(field, text)
  end

  local request = { always_on = true, with = with, is_manual = is_manual }
  local ok, outcome = pcall(run_unit_operation, "start", shared, id, request)
  if ok then return outcome.pid, outcome.created == true end
  if outcome.code ~= "noproc" then error(outcome, 0) end

  local fields = { supervisor_id = shared.name, child_id = id, cause = "stopped manually" }
  errors.raise("child_start_failed", outcome.message, fields)
end

---@return dozor.Pid pid
---@return string id
function M.start_child(shared, child)
  if not shared.has_template and not paths.is_id(child.id) then
    invalid("id", "a child spec must have an id: " .. VALID_ID)
  end

  local id = shared.has_template and ("child_%.0f"):format(core.random_id()) or child.id
  local pid, created = M.ensure_child(shared, id, child, true)
  if created then return pid, id end

  local fields = { supervisor_id = shared.name, child_id = id, pid = pid }
  errors.raise("duplicate_child", ("%s already has a child %s"):format(shared.name, id), fields)
end

---@param id any the child's id, or false for the whole tree
---@param change "terminate"|"stop"|"forget"
---@return integer? messages how many durable messages are still waiting for the child; they will start the
---   child again. Nil if `change` is "stop"
function M.change_child(shared, id, change)
  local child_path = paths.escape(shared.name)
  if id then child_path = paths.join(child_path, id) end

  run_unit_operation("change", shared, id, { change = change })
  if change == "stop" then return nil end
  return core_request.without_flush(store.call, "count_messages", child_path)
end

---@param id string|false the child's id, or false for the whole tree
---@param node? string
---@param purpose? "restart"|"move" see coordinator/requests.lua
---@return dozor.Pid
function M.restart_child(shared, id, node, purpose)
  return run_unit_operation("restart", shared, id, { is_manual = true, to = node, purpose = purpose }).pid
end

--- Deletes the records at and below the path of a child that is not a unit. Its processes must have exited.
---@param node string the node whose store has the records; ignored if the store is shared
function M.erase(child_path, node)
  if store.shared() or node == core.node() then
    if store.may_exist() then coordinator.call("erase", { path = child_path }) end
  else
    process.call(coordinator.pid(node), { "erase", { path = child_path } }, "infinity")
  end
end

function M.stop(shared) coordinator.call("stop", shared.name) end

return M
