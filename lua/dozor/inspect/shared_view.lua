--- shared_view.lua - presents each shared supervisor to operators as a single supervisor. Each node reports
--- on its lease and its shares, and the command merges the reports. Reporting never starts a
--- coordinator, and waits only briefly for the store.

local core = require "dozor.core"
local store = require "dozor.store.client"
local coordinator = require "dozor.routing.coordinator"
local shared_specs = require "dozor.routing.shared_specs"
local shared_supervisor = require "dozor.routing.shared_supervisor"
local errors = require "dozor.runtime.errors"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local records = require "dozor.inspect.records"
local core_request = require "dozor.runtime.request"
local supervisor = require "dozor.supervisor"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local COORDINATOR_MS, STORE_MS = 500, 800
local EXAMPLES = 20 -- how many stopped children are listed by name
local LARGE_BYTES, LARGE_KEPT_MS = 256 * 1024, 30000 -- a count that reads more bytes is cached this long

-- ---------------------------------------------------------------------------------------------- this node --

local function query_coordinator(operation, timeout_ms)
  if not coordinator.runs() then return end
  local ok, status = pcall(coordinator.call, operation, nil, timeout_ms or COORDINATOR_MS)
  return ok and status or nil
end

--- Returns the coordinator's `status`, or nil if this node has no coordinator or it is too busy to reply.
function M.status() return query_coordinator "status" end

--- Returns this node's registrations of shared supervisors, by name.
function M.registrations() return (M.status() or { registrations = {} }).registrations end

--- Returns this node's lease, or nil if the node needs none.
---@return { state: "waiting"|"valid"|"lapsed", cause: string?, is_shared: boolean }?
function M.lease(status)
  status = status or M.status()
  if status and status.lease.state ~= "none" then return status.lease end
end

local large_counts = {} -- the cached results of count_resting, by supervisor name

--- Whether a record that is marked as stopped belongs to a child that an update has removed.
local function is_removed(name, key)
  local spec = shared_specs.get(name)
  if not spec or spec.template or spec.children[paths.last(key)] then return false end
  return shared_specs.is_removed((store.try("read", key) or {}).args)
end

--- Whether a record that is marked as stopped belongs to a listed supervisor that has given up.
local function has_given_up(name, key)
  local spec = shared_specs.get(name)
  local child = spec and spec.children[paths.last(key)]
  if not child or child.behavior then return false end
  return (store.try("read", key) or {}).args == shared_specs.GAVE_UP
end

--- Counts a supervisor's sleeping and stopped children in the store. Reads only the first page of records.
local function count_resting(name)
  local known = large_counts[name]
  if known and core.now() < known.expires_at then return known.counts end

  local root, bytes = paths.escape(name), 0
  local rows, is_partial = records.rows(root .. "/", root .. "0") -- "0" is the byte after "/"
  local counts = { sleeping = 0, stopped = 0, stopped_ids = {}, is_partial = is_partial }
  for _, row in ipairs(rows) do
    bytes = bytes + #(row.value or "")
    local is_free = not row.lease and not row.key:find("/", #root + 2, true)
    local has_data = row.value or row.alarm_at
    if is_free and row.desired_state == "stopped" and not is_removed(name, row.key) then
      counts.stopped = counts.stopped + 1
      if counts.stopped <= EXAMPLES then counts.stopped_ids[counts.stopped] = paths.last(row.key) end
      if has_given_up(name, row.key) then
        counts.given_up_ids = util.append(counts.given_up_ids or {}, { paths.last(row.key) })
      end
    elseif is_free and has_data and not row.desired_state then
      counts.sleeping = counts.sleeping + 1
    end
  end

  local entry = { counts = counts, expires_at = core.now() + LARGE_KEPT_MS }
  large_counts[name] = bytes > LARGE_BYTES and entry or nil
  return counts
end

local function read_missing(registrations)
  for name, missing in pairs(coordinator.call("missing", nil, STORE_MS)) do
    if registrations[name] then registrations[name].missing = missing end
  end
end

local function read_records(name, registration)
  if registration.kind == "tree" then
    registration.is_stopped = (records.read(paths.escape(name)) or {}).desired_state == "stopped"
  else
    registration.resting = count_resting(name)
    if not registration.has_template then registration.resting.sleeping = 0 end
  end
end

--- Adds data from the store to the registrations, and returns false if a read failed. Only the first of the
--- nodes that share a supervisor counts its records.
local function read_store(registrations)
  local reads = { function() read_missing(registrations) end }
  for name, registration in pairs(registrations) do
    if registration.is_first then reads[#reads + 1] = function() read_records(name, registration) end end
  end

  local results = nodes.at_once(reads, function(read) return read() end, STORE_MS)
  for i = 1, #reads do
    if not results[i] or not results[i].ok then return false end
  end
  return true
end

--- Returns the starts that keep failing on this node, or nil if they cannot be read in time.
---@return dozor.coordinator.Failure[]?
local function read_failing()
  if not coordinator.runs() then return {} end
  return query_coordinator("failing", STORE_MS)
end

---@class dozor.inspect.SharedReport
---@field lease? dozor.coordinator.LeaseStatus
---@field registrations table<string, dozor.inspect.RegistrationReport> by the supervisor's name
---@field failing? dozor.coordinator.Failure[]
---@field without_room? table<string, integer> the weights of the always-on units that fit on no node, by path
---@field is_complete boolean

---@class dozor.inspect.RegistrationReport: dozor.coordinator.RegistrationStatus
---@field tree? dozor.ChildRecord the tree, if it runs on this node
---@field is_running? true the tree runs on some node
---@field is_stopped? boolean the tree's record is marked as stopped
---@field resting? dozor.inspect.Resting
---@field missing? { count: integer, first: { path: string, cause: any }[] } always-on units without a node

---@class dozor.inspect.Resting the children of a shared supervisor that have a record, and no node
---@field sleeping integer
---@field stopped integer
---@field stopped_ids string[] some examples
---@field given_up_ids? string[]
---@field is_partial? boolean

--- Returns this node's lease, its registration of each supervisor, and the starts that keep failing on it.
--- `is_complete` is false if some data could not be read.
---@param store_error? string set if the store is unavailable
---@return dozor.inspect.SharedReport
function M.report(store_error)
  local status = query_coordinator "detailed_status"
  if not status then return { registrations = {}, is_complete = not coordinator.runs() } end

  for name, registration in pairs(status.registrations) do
    if registration.kind ~= "units" then
      local ok, tree =
        pcall(core_request.call, registration.supervisor, core_request.CHILD, name, COORDINATOR_MS)
      if ok and tree then
        tree.spec = nil
        registration.tree = tree
      end
      registration.is_running = core.global_whereis(name) ~= nil or nil
    end
  end

  local is_complete = not next(status.registrations) or not store_error and read_store(status.registrations)
  local failing = not store_error and read_failing() or nil
  return {
    lease = M.lease(status),
    registrations = status.registrations,
    failing = failing,
    without_room = status.without_room,
    is_complete = is_complete and (failing ~= nil or store_error ~= nil),
  }
end

---@class dozor.inspect.Unit a child of a shared supervisor, or a whole shared tree
---@field name string the name of the shared supervisor
---@field id string|false the child's id, or false for a whole tree
---@field kind string see dozor.coordinator.Registration
---@field is_listed? boolean the child is listed in the spec
---@field is_temporary? boolean
---@field has_template? boolean
---@field failure? { cause: any, retry_in_ms: number } set if the last attempt to start the unit failed
---@field has_record? boolean
---@field desired_state? string
---@field alarms? dozor.inspect.Alarm[]
---@field is_claimed? boolean a lease holds the unit's record
---@field holder? string the node with that lease
---@field store_error? string why the store could not be read

local function read_unit(unit, key, holders)
  local record, lease = records.read(key), records.lease_of(key)
  unit.store_error = nil
  unit.has_record = record ~= nil
  unit.desired_state = record and record.desired_state
  if unit.desired_state == "stopped" and unit.id and is_removed(unit.name, key) then
    unit.desired_state = nil
  end

  unit.alarms = record and record.alarms
  unit.is_claimed = lease ~= nil
  unit.holder = lease and holders[lease]
end

local function exists(entry)
  return entry.child or entry.unit.is_listed or entry.unit.has_record or entry.unit.failure
end

--- Describes the units that a command's argument may refer to: the shared tree `word`, or the child `id` of
--- the supervisor `word`. Without `id`, it looks for a child `word` in every shared supervisor.
---@return { path: string, sup: dozor.Pid, unit: dozor.inspect.Unit, child: dozor.ChildRecord? }[]
function M.find(word, id)
  local candidates, found = {}, {}
  for name, registration in pairs(M.registrations()) do
    local candidate = { name = name, id = false, supervisor = registration.supervisor }
    if registration.kind == "units" then candidate.id = id or word end
    local searches_all = candidate.id and not id
    if name == word or searches_all then candidates[#candidates + 1] = candidate end
  end

  nodes.at_once(candidates, function(candidate)
    local unit = coordinator.call("describe_unit", candidate, COORDINATOR_MS)
    local path, holders = paths.escape(candidate.name), unit.holders
    if candidate.id then path = paths.join(path, candidate.id) end
    candidate.entry = { path = path, sup = candidate.supervisor, unit = unit }
    candidate.entry.child =
      core_request.call(candidate.supervisor, core_request.CHILD, candidate.id or candidate.name)
    unit.holders = nil

    -- This error remains if `at_once` times out before the store replies. `read_unit` clears it.
    unit.store_error = "the store is not responding"
    local ok, err = pcall(read_unit, unit, path, holders)
    if not ok then unit.store_error = text.reason(err) end
  end, STORE_MS)

  for _, candidate in ipairs(candidates) do
    local entry = candidate.entry
    if entry and (id or exists(entry)) then
      -- A supervisor also finds a child by its pid, but the entry's path is then wrong.
      local is_by_pid = entry.child and candidate.id and entry.child.id ~= candidate.id
      if not is_by_pid then found[#found + 1] = entry end
    end
  end
  return found
end

-- ------------------------------------------------------------------------------------------------ merging --

local function absent_status(unit, replied)
  if unit.store_error then return "unknown" end
  if unit.is_claimed then return replied[unit.holder] and "starting" or "unreachable" end
  if unit.desired_state == "stopped" then return "stopped" end
  if unit.failure and errors.is_unmatched(unit.failure.cause) then return "pending" end
  if unit.desired_state == "always" or unit.is_listed and not unit.is_temporary then return "missing" end
  if not unit.has_template and not unit.is_listed then return nil end
  if unit.failure then return "failing" end
  if unit.has_record or unit.is_listed then return "sleeping" end
  return "absent"
end

--- Returns a child record for a unit that no share has reported, or nil if there is no such child.
---@param unit dozor.inspect.Unit
---@param replied table<string, boolean> the ids of the nodes that replied
function M.absent_child(unit, replied)
  local child = { id = unit.id or unit.name, restarts = 0, status = absent_status(unit, replied) }
  child.node = unit.holder
  if unit.failure then
    child.last_failure = unit.failure.cause
    child.retry_in_ms = unit.failure.retry_in_ms
  end
  return child.status and child
end

--- True if the child has no process, and the next message would start one.
---@param child dozor.ChildRecord
function M.is_at_rest(child) return child.status == "sleeping" or child.status == "absent" end

--- True if the target is a shared tree that waits for a node that matches its `where`.
---@param target dozor.inspect.Target
function M.is_pending_tree(target)
  return target.unit ~= nil and not target.unit.id and target.child.status == "pending"
end

--- Merges the nodes' failing starts by path, because several nodes may have tried the same one.
---@param replies { value: { shared: table } }[]
---@return dozor.coordinator.Failure[]
function M.merge_failing(replies)
  local by_path = {}
  for _, reply in ipairs(replies) do
    for _, failure in ipairs(reply.value.shared.failing or {}) do
      local all = by_path[failure.path] or { path = failure.path, count = 0, since = failure.since }
      by_path[failure.path] = all
      all.count = all.count + failure.count
      all.since = math.min(all.since, failure.since)
      all.cause = all.cause or failure.cause
    end
  end
  return util.sorted_values(by_path, "path")
end

local function add_missing(all, missing)
  all.unclaimed = math.max(all.unclaimed, missing.count)
  for _, child in ipairs(missing.first) do
    if not all.first_missing or child.cause and not all.first_missing.cause then all.first_missing = child end
  end
end

---@class dozor.inspect.Shared
---@field name string
---@field path string
---@field is_tree boolean
---@field nodes string[] the nodes that have started the supervisor
---@field missing integer always-on units that have not started yet
---@field unlisted integer the missing units that no share lists
---@field first_missing? { path: string, cause: any }
---@field sleeping integer children with saved state or an alarm, and no process
---@field stopped integer
---@field stopped_ids string[] the ids of the first few stopped children
---@field given_up_ids? string[] the ids of the stopped children that are supervisors and have given up
---@field is_partial? boolean `sleeping` and `stopped` are lower bounds
---@field tree? dozor.ChildRecord the record of a shared tree, if a node holds the tree
---@field is_running? boolean the shared tree's global name is registered, on any node
---@field is_stopped? boolean the shared tree is marked as stopped

--- Merges the nodes' reports into one entry per shared supervisor.
---@param replies { node: string, value: { shared: table } }[]
---@return dozor.inspect.Shared[] list sorted by name
function M.merge(replies)
  local by_name = {}
  for _, reply in ipairs(replies) do
    for name, registration in pairs(reply.value.shared.registrations) do
      local all = by_name[name]
      if not all then
        all = { name = name, path = paths.escape(name), is_tree = registration.kind == "tree", nodes = {} }
        util.merge(all, { missing = 0, unlisted = 0, unclaimed = 0, sleeping = 0, stopped = 0 })
        all.stopped_ids = {}
        by_name[name] = all
      end

      all.nodes[#all.nodes + 1] = reply.node
      all.missing = all.missing + registration.starting
      all.unlisted = all.unlisted + registration.queued
      all.tree = all.tree or registration.tree
      all.is_stopped = all.is_stopped or registration.is_stopped
      all.is_running = all.is_running or registration.is_running
      if registration.missing then add_missing(all, registration.missing) end
      util.merge(all, registration.resting or {})
    end
  end

  for _, all in pairs(by_name) do
    all.missing = all.missing + all.unclaimed
    all.unlisted = all.unlisted + all.unclaimed
    all.unclaimed = nil
    table.sort(all.nodes)
  end
  return util.sorted_values(by_name, "name")
end

--- Lists the supervisors of all nodes, with one entry for each shared supervisor. Such an entry has
--- `local_supervisors` instead of `pid` and `node`, and its result from `merge` in `shared`.
---@param replies { node: string, value: { trees: table[], shared: table } }[]
---@param fold integer the maximum number of children to keep in each entry
---@return table[] trees
---@return dozor.inspect.Shared[] shared
function M.merge_trees(replies, fold)
  local list, by_path, shared = {}, {}, M.merge(replies)
  for _, reply in ipairs(replies) do
    for _, tree in ipairs(reply.value.trees) do
      local all = tree.is_local_supervisor and by_path[tree.path]
      if all then
        all.count = all.count + tree.count
        all.restarts = all.restarts + tree.restarts
        util.add_counts(all.by_status, tree.by_status)
        util.add_counts(all.by_node, tree.by_node)
        util.append(all.children, tree.children)
        all.local_supervisors[#all.local_supervisors + 1] = tree.pid
      else
        list[#list + 1] = tree
        by_path[tree.path] = tree
        if tree.is_local_supervisor then
          tree.local_supervisors = { tree.pid }
          tree.pid = nil
          tree.node = nil
        end
      end
    end
  end

  for _, tree in ipairs(list) do
    if tree.is_local_supervisor then
      table.sort(tree.children, function(a, b) return a.id < b.id end)
      tree.children = util.first(tree.children, fold)
      tree.is_local_supervisor = nil
    end
  end

  for _, all in ipairs(shared) do
    if by_path[all.path] then by_path[all.path].shared = all end
  end
  return list, shared
end

--- Returns "pending" if the child `all.first_missing` is waiting for a node that has room for it, or for a
--- node that matches the `where` of its selector. Otherwise returns "missing".
---@param all { first_missing: { cause: any }? }
function M.missing_status(all)
  return all.first_missing and errors.is_unmatched(all.first_missing.cause) and "pending" or "missing"
end

--- Returns a text such as "3 missing" or "3 pending".
---@param all { first_missing: { cause: any }? }
function M.missing_text(all, count) return text.number(count) .. " " .. M.missing_status(all) end

--- Returns "12 sleeping" or "at least 950 sleeping", or nil if the count is zero.
---@param all dozor.inspect.Shared
function M.sleeping_text(all)
  if all.sleeping == 0 then return end
  return ("%s%s sleeping"):format(all.is_partial and "at least " or "", text.number(all.sleeping))
end

--- Explains why a node's lease is not valid. Returns nil if the lease is valid or not needed. Also returns
--- nil for a private store, which grants the lease as soon as it is available.
function M.lease_problem(lease)
  if not lease or lease.state == "valid" or not lease.is_shared then return end
  if lease.state == "lapsed" then
    return "cannot renew its lease; its durable processes and shared children are paused"
  end
  return "has no lease yet" .. (lease.cause and ": " .. lease.cause or "")
end

-- ----------------------------------------------------------------------------------------------- changing --

--- Stops a child until it is started manually.
---@param target dozor.inspect.Target
function M.stop_child(target)
  local unit = target.unit
  if unit and not unit.id then return shared_supervisor.change_child(unit, false, "stop") end
  supervisor.stop_child(unit and unit.name or assert(target.sup), target.child.id)
end

return M
