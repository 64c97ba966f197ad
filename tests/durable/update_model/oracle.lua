--- oracle.lua - what a tree must be like after `supervisor.update`. It compares two snapshots of the tree with
--- the two specs, and knows only the documented rules. A violation raises a string that begins with its rule.
local dozor = require "dozor"

local M = {}

local SPEC = "the tree has the wrong spec"
local OUTCOME = "the update has the wrong outcome"
local STAYS_DOWN = "a stopped or finished child runs again"
local KEPT = "an added child is lost"
local PIDS = "the wrong children have new pids"
local TWICE = "a child runs twice"
local ORDER = "children stop or start out of order"
local COUNTED = "an update counts towards the intensity"

local function expect(condition, rule, text, ...)
  if not condition then error(rule .. ": " .. text:format(...), 0) end
end

--- One supervisor and its descendants, at one time.
---@class update_model.Snapshot
---@field pid? dozor.Pid absent for shared children, whose supervisor is not a process
---@field stats dozor.SupervisorStats
---@field order string[] the ids of the children
---@field children table<string, dozor.ChildRecord|{ tree?: update_model.Snapshot }>

--- One update, and what has happened during it.
---@class update_model.Round
---@field ledger table
---@field before? update_model.Snapshot the root before the update
---@field began integer the ledger's clock before the update
---@field has_failed boolean the update has raised an error
---@field was_reverted? boolean the test has then given the old spec to the nodes that had taken the new one
---@field crashed table<string, true> the paths of the children that the test has made to crash
---@field lost_node? string
---@field strays table<string, string> by path, the excluded node on which a shared child was left; see check_child
---@field is_racing? boolean the update has failed, or a fault has happened during it

local function is_added(id) return id:find "^added" ~= nil end

local function by_id(spec)
  local all = {}
  for _, child in ipairs(spec.children or {}) do all[child.id] = child end
  return all
end

local function pid_of(tree, id) return tree.children[id] and tree.children[id].pid end

local function allows(selector, node)
  if type(selector) ~= "table" then return true end
  local number = tonumber(node:match "^node%-(%d)")
  if selector.node then return selector.node == "node-" .. number end
  return number == (selector.where.number or math.max(number, 2))
end

--- Returns the spec that a supervisor with the spec `spec` uses for a child.
local function spec_of(spec, tree, id)
  return by_id(spec)[id] or is_added(id) and (spec.child_template or tree.children[id].spec) or nil
end

local function is_misplaced(spec, tree, id)
  local selector = spec_of(spec, tree, id).node_selector or spec.node_selector
  return not allows(selector, tree.children[id].node_id)
end

local function needs_restart(old, new)
  local function version(child) return child.args and child.args[3] end
  return version(old) ~= version(new) or old.name ~= new.name or old.mailbox_limit ~= new.mailbox_limit
end

--- A listed child that has no record starts when it becomes permanent. A shared child keeps its record in the store.
local function is_revived(tree, id, old, new)
  local becomes_permanent = old and new and old.restart ~= "permanent" and new.restart == "permanent"
  return becomes_permanent and tree.pid and not tree.children[id]
end

--- Returns the listed ids, followed by those that were added at run time.
local function order_under(spec, tree)
  local ids = {}
  for i, child in ipairs(spec.children or {}) do ids[i] = child.id end
  for _, id in ipairs(tree.order) do
    if is_added(id) then ids[#ids + 1] = id end
  end
  return ids
end

local function filter(list, keeps)
  local result = {}
  for _, item in ipairs(list) do
    if keeps(item) then result[#result + 1] = item end
  end
  return result
end

--- Adds to `group` the children that the strategy restarts together with those in `causes`.
local function take_along(group, causes, strategy, order)
  local is_taken = strategy == "one_for_all" and next(causes) ~= nil
  for _, id in ipairs(order) do
    is_taken = is_taken or (strategy == "rest_for_one" and causes[id])
    group[id] = group[id] or is_taken or causes[id] or nil
  end
end

--- Adds to `causes` the children at the first position at which two orders differ.
local function add_first_difference(causes, old_order, new_order)
  for i = 1, math.max(#old_order, #new_order) do
    if old_order[i] ~= new_order[i] then
      causes[old_order[i] or new_order[i]], causes[new_order[i] or old_order[i]] = true, true
      return
    end
  end
end

local function is_group(strategy) return strategy == "rest_for_one" or strategy == "one_for_all" end

--- Returns the children that certainly cause a restart of their group, and those that possibly do. The rules
--- leave open whether a child that does not run disturbs its siblings when it is removed or reordered, whether
--- a running temporary child leaves an excluded node, and which `restart` counts in the update that changes it.
local function find_causes(before, old, new)
  local certain, possible, old_specs, new_specs = {}, {}, by_id(old), by_id(new)
  local old_order, new_order = order_under(old, before), order_under(new, before)
  for _, id in ipairs(old_order) do
    if not is_added(id) and not new_specs[id] then certain[id], possible[id] = pid_of(before, id) and true, true end
  end
  for _, id in ipairs(new_order) do
    if not (is_added(id) or old_specs[id]) or is_revived(before, id, old_specs[id], new_specs[id]) then
      certain[id], possible[id] = true, true
    elseif pid_of(before, id) then
      local was, is = spec_of(old, before, id), spec_of(new, before, id)
      local is_changed, must_move = not is_added(id) and needs_restart(was, is), is_misplaced(new, before, id)
      local was_job, is_job = was.restart == "temporary", is.restart == "temporary"
      possible[id] = must_move or (is_changed and not (was_job and is_job)) or nil
      local is_stray = not is_changed and is_misplaced(old, before, id)
      certain[id] = not was_job and not is_job and not is_stray and possible[id] or nil
    end
  end

  if is_group(new.strategy) then
    local function counts(id) return pid_of(before, id) or not (old_specs[id] or is_added(id)) end
    add_first_difference(certain, filter(old_order, counts), filter(new_order, counts))
    add_first_difference(possible, old_order, new_order)
  end
  return certain, possible
end

--- Returns the children that have crashed or were lost. A nested supervisor counts if it was replaced, because
--- it fails to start when one of its children does.
local function find_crashed(round, path, before, after, ids)
  local crashed = {}
  for _, id in ipairs(ids) do
    local child, child_path = before.children[id], path .. "/" .. id
    crashed[id] = round.crashed[child_path] or (child and child.pid and child.node_id == round.lost_node) or nil
    for other in pairs(round.crashed) do
      local is_inside = other:sub(1, #child_path + 1) == child_path .. "/"
      if is_inside and pid_of(before, id) ~= pid_of(after, id) then crashed[id] = true end
    end
  end
  return crashed
end

--- Returns three sets of ids: the children that the update must stop or start, those that may have new pids, and
--- those that a crash may have restarted. As in OTP, the latter include finished transient children.
local function find_groups(round, path, before, after, old, new)
  local certain, possible = find_causes(before, old, new)
  local old_order, new_order = order_under(old, before), order_under(new, before)
  local function spread(group, causes, specs)
    for _, spec in ipairs(specs) do
      take_along(group, causes, spec.strategy, old_order)
      take_along(group, causes, spec.strategy, new_order)
    end
    return group
  end

  local ids = table.move(old_order, 1, #old_order, #new_order + 1, { unpack(new_order) })
  local crashed = find_crashed(round, path, before, after, ids)
  -- A child that the update starts may be lost with the node, or wait for it.
  for id in pairs(round.lost_node and possible or {}) do crashed[id] = true end
  local by_crash = spread({}, crashed, { old, new })
  if next(crashed) then
    -- Whether a child still ran when the update reached it now depends on the timing.
    return {}, spread(spread({}, possible, { old, new }), by_crash, { old, new }), by_crash, certain
  end

  local must = {}
  if not round.has_failed then take_along(must, certain, new.strategy, new_order) end
  return must, spread({}, possible, round.has_failed and { old, new } or { new }), by_crash, certain
end

--- Checks the settings and the order of a supervisor, and that it has no child that its spec lacks.
local function check_settings(path, tree, spec)
  local stats = tree.stats
  expect(stats.strategy == spec.strategy, SPEC, "%s has the strategy %s", path, stats.strategy)
  local limit = stats.max_restarts
  expect(limit == spec.restart_intensity.max_restarts or not tree.pid, SPEC, "%s has max_restarts %s", path, limit)

  local order = filter(order_under(spec, tree), function(id) return tree.children[id] end)
  if not tree.pid then table.sort(order) end
  local got = table.concat(tree.order, " ")
  expect(got == table.concat(order, " "), SPEC, "%s has the children %s", path, got)
end

--- Checks a child's record, and that its process is where and what the spec says.
local function check_child(round, path, tree, spec, id)
  local record, wanted = tree.children[id], spec_of(spec, tree, id)
  if not (record and record.pid) then return end
  expect(record.status == "running", SPEC, "%s is %s", path, record.status)
  if wanted.restart == "temporary" then return end

  -- While the nodes have different specs, one of them can place a child that has failed on a node whose own spec
  -- excludes it. That node's update is over, so the child stays there.
  if round.is_racing and not tree.pid and pid_of(round.before, id) ~= record.pid then
    round.strays[path] = record.node_id
  end
  expect(not is_misplaced(spec, tree, id) or round.strays[path] == record.node_id, SPEC, "%s runs on %s", path, record.node_id)
  expect((record.tree ~= nil) == (wanted.supervisor ~= nil), SPEC, "%s is of the wrong type", path)
  if not is_added(id) then
    expect(record.spec.restart == wanted.restart, SPEC, "%s is %s", path, record.spec.restart)
  end

  -- A change of the template restarts nothing. So a child keeps the arguments of the other one if it has started
  -- before an undo, or has moved to a node that had not taken the new spec yet.
  local process = round.ledger.processes[record.pid]
  local may_differ = spec.child_template and (round.is_racing or (round.before and not tree.pid))
  if process and process.started > round.began and not may_differ then
    expect(process.version == wanted.args[3], SPEC, "%s has started with v%d", path, process.version)
    expect(dozor.info(record.pid).name == wanted.name, SPEC, "%s has the wrong name", path)
  end
end

--- Checks that a tree has a spec, whichever of its children run.
function M.check_spec(round, path, tree, spec)
  check_settings(path, tree, spec)
  for _, id in ipairs(tree.order) do
    check_child(round, path .. "/" .. id, tree, spec, id)
    local inner = tree.children[id].tree
    if inner then M.check_spec(round, path .. "/" .. id, inner, by_id(spec)[id].supervisor) end
  end
end

--- Checks that a supervisor which has just started runs its listed children.
local function check_fresh(round, path, tree, spec)
  for _, child in ipairs(spec.children or {}) do
    local child_path = path .. "/" .. child.id
    local may_be_gone = child.restart == "temporary" and (round.lost_node or next(round.crashed))
    expect(pid_of(tree, child.id) or may_be_gone, SPEC, "%s does not run", child_path)
    if child.supervisor then check_fresh(round, child_path, tree.children[child.id].tree, child.supervisor) end
  end
end

--- Checks that a group has stopped in reverse order, and only then started in order.
local function check_order(round, path, before, after)
  local processes, last = round.ledger.processes, round.began
  for i = #before.order, 1, -1 do
    local process = processes[pid_of(before, before.order[i])]
    if process and process.stopped then
      expect(process.stopped > last, ORDER, "%s has stopped too early", process.path)
      last = process.stopped
    end
  end
  for _, id in ipairs(after.order) do
    local process = processes[pid_of(after, id)]
    if process and process.started > round.began then
      expect(process.started > last, ORDER, "%s/%s has started too early", path, id)
      last = process.started
    end
  end
end

--- Checks what has become of one child that the supervisor's final spec has.
local function check_fate(round, path, child)
  local old_pid, pid = child.before and child.before.pid, child.after and child.after.pid
  local latest = round.ledger.latest[path]
  local has_started = pid ~= old_pid and pid ~= nil or (latest and latest.started > round.began)
  local was_job, is_job = child.was and child.was.restart == "temporary", child.is and child.is.restart == "temporary"

  if not child.was then
    expect(pid or (is_job and child.by_crash), SPEC, "%s has not started", path)
  elseif round.was_reverted and not child.is then
    -- A second update has listed the child again, which starts it, whatever it did before.
    expect(pid or was_job or not old_pid, SPEC, "%s does not run", path)
  elseif child.is_revived then
    -- An undo stops the child again, but a second update does not.
    expect(pid or round.has_failed, SPEC, "%s has not started", path)
    expect(not (pid and round.has_failed) or round.was_reverted, STAYS_DOWN, "%s, after an undo", path)
  elseif not old_pid then
    -- A finished child runs again with its group, and only then.
    local has_finished = child.before and not child.is_stopped
    expect(has_finished and (child.may or child.by_crash) or not has_started, STAYS_DOWN, "%s", path)
    expect(has_started or not (has_finished and child.must) or is_job, SPEC, "%s has not run with its group", path)
  elseif not child.may then
    expect(pid or not is_added(child.id), KEPT, "%s", path)
    expect(pid == old_pid, PIDS, "%s has not kept its pid", path)
  elseif was_job and (is_job or not child.is) then
    expect(not has_started, STAYS_DOWN, "%s is temporary", path)
    expect(not (child.must and pid), PIDS, "%s has not stopped", path)
  else
    expect(pid or was_job or is_job, is_added(child.id) and KEPT or SPEC, "%s does not run", path)
    expect(not child.must or pid ~= old_pid, PIDS, "%s has kept its pid", path)
  end
end

--- Checks what an update has done to a tree.
---@param round update_model.Round
---@param before update_model.Snapshot
---@param after update_model.Snapshot
function M.check_update(round, path, before, after, old, new)
  local final = round.has_failed and old or new
  if before.pid ~= after.pid then return check_fresh(round, path, after, final) end

  local must, may, by_crash, certain = find_groups(round, path, before, after, old, new)
  for _, id in ipairs(order_under(final, before)) do
    local child = { id = id, before = before.children[id], after = after.children[id], may = may[id], by_crash = by_crash[id] }
    child.was, child.is = spec_of(old, before, id), spec_of(new, before, id)
    child.must = must[id] or (certain[id] and next(by_crash) and not round.has_failed and child.was and child.is
      and needs_restart(child.was, child.is) and not is_added(id))
    child.is_stopped = child.before and child.before.is_stopped_manually
    child.is_revived = is_revived(before, id, child.was, child.is)
    check_fate(round, path .. "/" .. id, child)

    local tree, inner = child.after and child.after.tree, spec_of(final, before, id).supervisor
    if tree and child.before and child.before.pid == tree.pid then
      local edited = child.is and child.is.supervisor or inner
      M.check_update(round, path .. "/" .. id, child.before.tree, tree, child.was.supervisor, edited)
    elseif tree then
      check_fresh(round, path .. "/" .. id, tree, inner)
    end
  end

  if round.is_racing or not after.pid then return end
  if is_group(new.strategy) then check_order(round, path, before, after) end
  local function counted(stats) return stats.max_restarts - (stats.restarts_left or stats.max_restarts) end
  expect(counted(after.stats) <= counted(before.stats), COUNTED, "%s", path)
end

--- Checks that no two processes of a child have overlapped, and that the tree has every living process.
function M.check_processes(ledger, tree)
  expect(not ledger.overlap, TWICE, "%s started before its old process had ended", ledger.overlap and ledger.overlap.path)
  local known = {}
  local function collect(supervisor)
    for _, record in pairs(supervisor.children) do
      if record.pid then known[record.pid] = true end
      if record.tree then collect(record.tree) end
    end
  end
  collect(tree)
  for _, process in ipairs(ledger:living()) do
    expect(known[process.pid], TWICE, "%s still runs as %s, outside the tree", process.path, process.pid)
  end
end

--- Checks whether the update was right to fail or to succeed. `outcome` is "error", "success" or "either".
function M.check_outcome(outcome, err)
  expect(outcome ~= "error" or err, OUTCOME, "it has succeeded")
  expect(outcome ~= "success" or not err, OUTCOME, "it has raised %s", tostring(err))
end

M.is_added = is_added

return M
