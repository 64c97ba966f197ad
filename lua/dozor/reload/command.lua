--- command.lua - `dozor reload`: makes a running cluster match its files. All nodes read their files, the
--- command prints the plan, all nodes take the new code, and the supervisors change in order. The first
--- failure undoes everything.
---
--- The reload has a process of its own, because the command's process ends when its client does. It directs
--- one process on each node (node.lua).

local core = require "dozor.core"
local forecast = require "dozor.reload.forecast"
local reload_checks = require "dozor.reload.checks"
local find = require "dozor.inspect.find"
local handover = require "dozor.planned.handover"
local new_errors = require "dozor.inspect.new_errors"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local plans = require "dozor.reload.plan"
local process = require "dozor.process"
local project = require "dozor.reload.project"
local rounds_of = require("dozor.reload.rounds").of
local serve = require "dozor.control.serve"
local spawn = require "dozor.runtime.spawn"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local line_of, refuse, refuse_on = reload_checks.line_of, reload_checks.refuse, reload_checks.refuse_on

local START_MS = 5000 -- for a node's process to start, or to end
local READ_MS = 30000 -- for a node to read its files, which runs the user's code
local CHECK_MS = 200 -- how often a wait checks for suspect nodes, for which there is no event
local PROGRESS_MS = 2000
local INTERRUPTED = { message = "the reload was interrupted" }

---@class dozor.reload.Member a node that takes part in the reload
---@field node string
---@field pid dozor.Pid its "@reload" process
---@field lost? string why the reload no longer waits for it

---@class dozor.reload.Reload
---@field client dozor.control.Client prints through the command's process
---@field node string the id of this node, which `core.node` no longer returns once it has left the cluster
---@field phase "reading"|"applying"|"interrupted"|"ending" until "applying", nothing has changed
---@field plan dozor.reload.Plan|{ outcome: string }
---@field labels table<string, string> the names of unnamed supervisors in the text, by path
---@field members dozor.reload.Member[]
---@field readings table[] the members' replies to the request "read", in the same order
---@field number integer the sequence number of the last request
---@field activity? string the current activity, which is printed on a terminal during a long wait

-- -------------------------------------------------------------------------------------------------- nodes --

--- Starts the process "@reload" on every node. Its registered name is the node's lock. The nodes are locked
--- in the order of their ids, so that exactly one of two concurrent reloads gets all locks.
local function start_members(reload)
  local is_responding, ids = util.set_of(nodes.responding()), {}
  for _, node in ipairs(require("dozor.cluster").nodes()) do
    if not is_responding[node.id] then refuse("%s is not responding", text.short(node.id)) end
    ids[node.id] = true
  end

  for _, node in ipairs(util.sorted_keys(ids)) do
    local options = { node = node, name = "$reload", own_worker = true, link = true, timeout_ms = START_MS }
    local ok, pid = pcall(spawn.hidden, "@reload", { core.self() }, options) ---@type boolean, any
    if not ok and pid.code == "name_taken" then refuse "another reload is running" end
    if not (ok and pid) then refuse("%s %s", text.short(node), nodes.why(pid or { code = "timeout" })) end
    table.insert(reload.members, { node = node, pid = pid })
  end
end

--- Waits until each node has replied to the last request or is lost. Returns the replies by pid.
local function await_replies(reload, deadline)
  local replies, print_progress = {}, serve.progress_printer(reload.client, PROGRESS_MS)

  local function awaited()
    for _, member in ipairs(reload.members) do
      if not member.lost and not replies[member.pid] then return member end
    end
  end

  for late in awaited do
    local msg = process.receive(CHECK_MS)
    local is_responding = not msg and util.set_of(nodes.responding())
    for _, member in ipairs(reload.members) do
      local is_overdue = member == late and core.now() > deadline
      if is_responding and (is_overdue or not is_responding[member.node]) then
        member.lost = member.lost or "is not responding"
      elseif msg and msg.pid == member.pid and msg.type == "exit" then
        member.lost = msg.reason == "noconnection" and "has disconnected"
          or "has failed: " .. text.reason(msg.reason)
      elseif msg and msg.pid == member.pid and msg.is_stopping then
        member.lost = "is stopping" -- its supervisors may be gone, so even a successful reply is meaningless
      end
    end

    if msg and msg.number == reload.number then replies[msg.pid] = msg end
    if reload.activity then print_progress("  still %s on %s\n", reload.activity, text.short(late.node)) end
  end
  return replies
end

local function is_missed_save(failure)
  return type(failure.error) == "table" and failure.error.code == "save_missed"
end

--- Sends a request to all nodes, and waits for their replies. A lost node is not waited for, but still gets
--- the request, so that it takes part in an undo if it recovers.
---@return { node: string, value: any }[] replies
---@return table? failure the first error, with its `node`. Any other error takes precedence over a missed
---   save.
local function try_all(reload, name, args, timeout_ms)
  reload.number = reload.number + 1
  for _, member in ipairs(reload.members) do
    pcall(process.send, member.pid, { pid = core.self(), number = reload.number, name = name, args = args })
  end
  local by_pid = await_replies(reload, core.now() + (timeout_ms or math.huge))

  local replies, failure = {}, nil
  for _, member in ipairs(reload.members) do
    local reply = by_pid[member.pid]
    if reply and reply.ok then replies[#replies + 1] = { node = member.node, value = reply.value } end
    if reply and not reply.ok and (not failure or is_missed_save(failure)) then
      failure = { node = member.node, error = reply.value }
    end
  end
  return replies, failure
end

--- Describes the first node that the reload has lost, or returns nil. If this node is stopping, names this
--- node instead, because the other nodes then only appear to be lost.
local function first_lost(reload)
  for _, member in ipairs(reload.members) do
    if member.lost and core.is_stopping() then return text.short(reload.node) .. " is stopping" end
    if member.lost then return ("%s %s"):format(text.short(member.node), member.lost) end
  end
end

--- Like `try_all`, for the phase in which nothing has changed yet. Refuses the reload unless all nodes reply
--- without errors.
local function read_all(reload, name, args)
  local replies, failure = try_all(reload, name, args, READ_MS)
  if first_lost(reload) then refuse("%s", first_lost(reload)) end
  if failure then refuse_on(failure.node, failure.error) end
  return replies
end

--- Like `try_all`, for the phase in which the reload is applied. Raises if a node replies with an error, a
--- node is lost, or the user has pressed Ctrl-C.
local function change_all(reload, name, args)
  local replies, failure = try_all(reload, name, args)
  if failure or first_lost(reload) then error(failure or {}, 0) end
  if reload.phase == "interrupted" then error({ error = INTERRUPTED }, 0) end
  return replies
end

--- Ends the nodes' processes, and waits for that, so that the next reload finds their names free.
local function close_members(reload)
  for _, member in ipairs(reload.members) do
    -- A node that was lost while reading may be stuck in a user's file that loops forever.
    if member.lost and reload.phase == "reading" then process.kill(member.pid) end
  end
  try_all(reload, "close", nil, START_MS)
end

--- Merges the nodes' replies to the request "outdated". Returns the pids that the supervisors must restart,
--- and the entries of all outdated processes by pid. A child may have several entries: one for its own
--- behaviour, and one for each behaviour that it has spawned. The entry for its own behaviour takes
--- precedence.
---@return dozor.planned.Outdated
---@return table<dozor.Pid, dozor.inspect.Outdated>
local function outdated_of(replies)
  local pids, by_pid = {}, {}

  local function add(entry)
    pids[entry.supervisor] = pids[entry.supervisor] or {}
    table.insert(pids[entry.supervisor], entry.pid)
  end

  for _, entry in ipairs(nodes.concat_replies(replies)) do
    if not by_pid[entry.pid] and not entry.keeps then add(entry) end
    if not by_pid[entry.pid] or not entry.is_spawned then by_pid[entry.pid] = entry end
  end
  return pids, by_pid
end

-- --------------------------------------------------------------------------------------------------- read --

local function refuse_errors(replies)
  for _, reply in ipairs(replies) do
    if reply.value.errors[1] then refuse_on(reply.node, reply.value.errors[1]) end
  end
end

local function refuse_different_files(readings)
  local first = {}
  for _, reply in ipairs(readings) do
    for _, file in ipairs(util.sorted_keys(reply.value.digests)) do
      first[file] = first[file] or reply
      if first[file].value.digests[file] ~= reply.value.digests[file] then
        refuse("%s differs between %s and %s", file, text.short(first[file].node), text.short(reply.node))
      end
    end
  end
end

--- Refuses the reload if a module that the config requires was identical on two nodes, and now differs
--- between them. Nodes on which the module already differed are not compared, because the module may hold the
--- settings of one machine.
local function refuse_diverging_modules(readings)
  local firsts = {}
  for _, reply in ipairs(readings) do
    for _, module in ipairs(reply.value.config_modules or {}) do
      local version = module.file .. "\n" .. module.old
      local first = firsts[version] or { node = reply.node, new = module.new }
      firsts[version] = first
      if first.new ~= module.new then
        refuse("%s differs between %s and %s", module.file, text.short(first.node), text.short(reply.node))
      end
    end
  end
end

--- Adds to the plan the nodes that the new config adds or removes. Any other node is listed as down if it is
--- lost, or if it is in the config but has not joined the cluster.
local function add_nodes(reload, readings)
  local changed = {}
  for _, change in ipairs(nodes.concat_replies(readings, "node_changes")) do
    if change.is_renamed or not changed[change.node] then changed[change.node] = change end
  end
  for _, change in ipairs(util.sorted_values(changed, "node")) do
    if not change.is_renamed then table.insert(reload.plan.nodes, change) end
  end

  local is_down = util.set_of(nodes.concat_replies(readings, "listed_nodes"))
  for _, loss in ipairs(nodes.query_one("lost_nodes", nil, core.node())) do
    if not loss.is_replaced then is_down[loss.node] = true end
  end
  for _, member in ipairs(reload.members) do
    is_down[member.node] = nil
  end

  for _, node in ipairs(util.sorted_keys(is_down)) do
    if not changed[node] then
      table.insert(reload.plan.down, node)
      table.insert(reload.plan.notes, text.short(node) .. " is down, and misses this reload")
    end
  end
end

--- Refuses the reload if it would restart a child that needs a behaviour whose file has been removed.
local function refuse_removed_files(readings, steps, outdated)
  local removed = {}
  for _, reply in ipairs(readings) do
    util.merge(removed, reply.value.code.removed)
  end

  for _, step in ipairs(steps) do
    for _, change in ipairs(step.changes) do
      -- The removed behaviour may be one that the child has spawned. Assume that the child will spawn it
      -- again, unless the child's spec or template changes.
      local entry = change.action == "restart" and outdated[change.outdated]
      local spawns_again = entry and entry.is_spawned and not change.fields[1] and not change.old_template
      local file = entry and removed[spawns_again and entry.behavior or change.behavior]
      if file then refuse("%s still uses %s, which has been removed", change.path, file) end
    end
  end
end

--- Adds a note to the plan for each behaviour that is loaded again, but whose `init` the reload does not run.
local function note_untried(plan, readings, steps, outdated)
  local is_done = {}
  for _, entry in ipairs(outdated) do
    if entry.is_spawned and not entry.keeps then is_done[entry.behavior] = true end
  end
  for _, step in ipairs(steps) do
    for _, change in ipairs(step.changes) do
      local starts = change.action == "start" or change.action == "restart"
      if starts and change.behavior then is_done[change.behavior] = true end
    end
  end

  for _, reply in ipairs(readings) do
    local report = reply.value.code
    for _, name in ipairs(util.sorted_keys(report.behaviors)) do
      if not is_done[name] and not util.contains(report.specs, name) then
        table.insert(
          plan.notes,
          ("the reload starts no process of %s, so it cannot try its init"):format(name)
        )
      end
      is_done[name] = true
    end
  end
end

--- Notes the children that the restart of a nested supervisor will forget, or run again.
local function note_losses(plan, steps)
  local losses = { forgotten = {}, repeated = {} }
  for _, step in ipairs(steps) do
    for _, change in ipairs(step.changes) do
      if change.pid then handover.add_losses(losses, handover.walk { supervisor = change.pid }) end
    end
  end

  for _, line in ipairs(handover.describe_losses(losses)) do
    table.insert(plan.notes, line.text .. ": " .. line.children)
  end
end

--- Completes the plan, and returns the steps of all nodes in their order.
local function make_plan(reload, readings)
  local notes = read_all(reload, "join_peers", nodes.concat_replies(readings, "shared"))
  for i, reply in ipairs(readings) do
    plans.add_reading(reload.plan, reply.value, notes[i].value)
  end
  add_nodes(reload, readings)

  local listings = read_all(reload, "outdated", "plan")
  local pids, outdated = outdated_of(listings)
  local all_steps = nodes.concat_replies(read_all(reload, "plan", pids))
  for _, step in ipairs(all_steps) do
    reload.labels[step.path] = step.label
  end

  local steps, errors = project.review(all_steps)
  if errors[1] then refuse("%s", line_of(errors[1])) end
  reload_checks.refuse_unconfigured_shares(all_steps, function(...) return read_all(reload, ...) end)
  refuse_removed_files(readings, steps, outdated)

  util.append(reload.plan.notes, forecast.predict(steps))
  plans.add_steps(reload.plan, steps, outdated)
  note_losses(reload.plan, steps)
  note_untried(reload.plan, readings, steps, nodes.concat_replies(listings))
  return steps
end

-- -------------------------------------------------------------------------------------------------- apply --

local function begin_activity(reload, activity)
  local options = reload.client.options
  if not options.terminal or options.json or reload.activity == activity then return end
  reload.activity = activity
  reload.client.out("  %s\n", activity)
end

--- Asks all nodes for their currently outdated processes, and returns the pids to restart.
local function outdated_now(reload) return (outdated_of(change_all(reload, "outdated", "apply"))) end

---@return dozor.reload.Round
local function request_for(round, pids, tried)
  local by_node = {}
  for _, step in ipairs(round) do
    by_node[step.node] = util.append(by_node[step.node] or {}, { step.index })
  end
  return { steps = by_node, pids = pids, tried = tried }
end

local function apply_steps(reload, steps)
  local tried = {}
  for _, round in ipairs(rounds_of(steps)) do
    local step, pids = round[1], {}
    if step.action ~= "prepare" then
      begin_activity(reload, (step.action == "remove" and "stopping " or "updating ") .. step.path)
      pids = outdated_now(reload)
    end

    for _, reply in ipairs(change_all(reload, "apply", request_for(round, pids, tried))) do
      util.merge(tried, reply.value)
    end
  end
end

---@return dozor.inspect.ErrorScope
local function error_scope(reload, steps)
  local scope = { behaviors = {}, nodes = {} }
  for i, reply in ipairs(reload.readings) do
    scope.nodes[i] = reply.node
    util.merge(scope.behaviors, reply.value.code.behaviors)
  end

  for _, step in ipairs(steps) do
    for _, change in ipairs(step.changes) do
      local is_changed = change.action == "start" or change.action == "restart" and not change.because
      if is_changed and change.behavior then scope.behaviors[change.behavior] = true end
    end
  end
  return scope
end

--- Asks all nodes for the children that are down after a failed start, and returns their errors by path.
local function failed_starts(reload, behaviors, waits)
  local failed = {}
  for _, reply in ipairs(change_all(reload, "failed_starts", { behaviors = behaviors, waits = waits })) do
    util.merge(failed, reply.value)
  end
  return failed
end

--- Raises if a child that was not failing before the reload is now down after a failed start. A crash or a
--- command may have restarted the child, or its supervisor, with the new code. No update watches such a
--- start, so the reload would otherwise miss the failure.
local function check_unwatched_starts(reload, behaviors, failed_before)
  local failed = failed_starts(reload, behaviors, true)
  for _, path in ipairs(util.sorted_keys(failed)) do
    local err =
      { code = "child_start_failed", path = path, child_id = paths.last(path), cause = failed[path] }
    if not failed_before[path] then error({ error = err }, 0) end
  end
end

--- Runs the part of the reload that can be undone: switches the code, applies the steps, and checks for
--- crashes. Raises the first failure.
local function apply(reload, steps)
  local scope, is_forced = error_scope(reload, steps), reload.client.options.force
  local failed_before = failed_starts(reload, scope.behaviors)

  change_all(reload, "take", not is_forced and scope or nil)
  apply_steps(reload, steps)
  change_all(reload, "watch")

  -- Since the plan was made, a child may have started with the old code under a supervisor that has no step.
  -- Restart such children now.
  local pids = outdated_now(reload)
  if next(pids) then change_all(reload, "refresh", pids) end
  check_unwatched_starts(reload, scope.behaviors, failed_before)
  if not is_forced then new_errors.check(scope) end
end

--- Returns all nodes to their old code, and then all supervisors to their old specs. Goes on after a
--- failure, and returns the failures.
local function undo(reload, steps)
  local failures = {}

  local function ask(name, args)
    local replies, failure = try_all(reload, name, args)
    failures[#failures + 1] = failure
    return replies
  end

  begin_activity(reload, "undoing the reload")
  ask "undo_code"
  for _, round in ipairs(rounds_of(steps, true)) do
    local pids = round[1].action ~= "prepare" and outdated_of(ask("outdated", "apply")) or {}
    ask("undo", request_for(round, pids))
  end

  ask("refresh", (outdated_of(ask("outdated", "apply"))))
  if not failures[1] then ask "settle" end
  return failures
end

--- Returns true if the old code could not continue some workflow, or if that cannot be checked. A workflow
--- may have taken a step that only the new code has. Lost nodes are not asked.
local function undo_strands_workflows(reload, steps)
  if not reload_checks.changed_workflow(reload.readings) then return false end

  local outage, readings = reload_checks.outage_of((try_all(reload, "store_error", nil, READ_MS))), {}
  for i, member in ipairs(reload.members) do
    if not member.lost then table.insert(readings, reload.readings[i]) end
  end
  return reload_checks.undo_strands_workflows(reload.client, readings, steps, outage)
end

--- Waits until the HTTP requests that run outdated code have ended on all nodes. Such a request may crash a
--- child that it calls, on any node. A node's supervisors are kept from giving up only while its "@reload"
--- process runs, so none of those processes may exit before this wait ends.
local function await_requests(reload)
  local options = reload.client.options
  reload.activity = options.terminal and not options.json and "waiting for HTTP requests" or nil
  try_all(reload, "await_requests")
end

local function is_start_failure(err) return type(err) == "table" and err.code == "child_start_failed" end

--- Returns the path of the supervisor with this id, or the id if it cannot be found. Errors name a supervisor
--- by its id, and the id of a nested supervisor is generated.
local function path_of(supervisor_id)
  local ok, found = pcall(find.all, supervisor_id)
  return ok and found[1] and found[1].path or supervisor_id
end

--- Returns the path of the child that has failed to start, or nil for any other failure.
local function failed_child(failure)
  local err = failure.error or failure
  if type(err) ~= "table" or not err.child_id or err.code == "invalid_spec" then return nil end
  return err.path or paths.join(path_of(err.supervisor_id or ""), err.child_id)
end

local function failure_text(failure)
  local err = failure.error or failure
  if is_start_failure(err) and err.child_id then
    local what = err.has_crashed and "has crashed" or "failed to start"
    return ("%s %s: %s"):format(failed_child(failure), what, text.line(text.cause(err)))
  end
  if err.is_new_error then return text.line(err.message) end
  return (failure.node and ("on %s: "):format(text.short(failure.node)) or "") .. text.line(text.reason(err))
end

--- Reports the failures of an undo. If the undo could not start some children, keeps all supervisors from
--- giving up until those children run.
local function report_failed_undo(reload, failures)
  local down = {}
  for _, failure in ipairs(failures) do
    reload.client.err("  the old code and specs are back, but %s; see dozor status\n", failure_text(failure))
    down[#down + 1] = failed_child(failure)
  end
  if not down[1] then return end

  try_all(reload, "protect_until_running", down)
  reload.client.err "  until it runs, it is retried, and no supervisor gives up\n"
end

--- Reports a failure, and undoes the reload if it can be undone.
local function abandon(reload, steps, failure)
  local client, lost = reload.client, first_lost(reload)
  if lost then
    client.err("dozor: the reload failed while a node was unavailable: %s\n", lost)
  elseif is_missed_save(failure) then -- control/serve.lua names the children
    client.err "dozor: a child has missed its last save, so no further child was restarted\n"
  else
    client.err("dozor: %s\n", failure_text(failure))
  end

  -- A missed save stops the reload without an undo. The save that failed ran in the old code, so returning to
  -- that code would not help, and the new code may contain the fix.
  local can_undo = reload.plan.is_reversible and reload.phase ~= "ending"
  local stops_for_save = is_missed_save(failure) and not lost
  can_undo = can_undo and not stops_for_save
  reload.phase = "ending"
  can_undo = can_undo and not undo_strands_workflows(reload, steps)

  local undo_failures = can_undo and undo(reload, steps) or {}
  local is_cut_off = core.is_stopping() and first_lost(reload) -- the undo may not have reached the others
  local is_undone = can_undo and not undo_failures[1] and not is_cut_off
  reload.plan.outcome = is_undone and "undone" or "stopped"
  client.audit("reload " .. reload.plan.outcome)

  if is_cut_off then
    client.err("  the reload may be unfinished on the other nodes; run again on one of them: dozor reload\n")
  elseif stops_for_save then
    client.err "  the reload is unfinished; to finish it, run again: dozor reload\n"
    client.err "  to carry on despite further losses: dozor reload --force\n"
  elseif not can_undo then
    client.err("  the reload has stopped, and cannot be undone; to finish it, run again: dozor reload\n")
    if is_start_failure(failure.error) then
      try_all(reload, "stay_protected")
      client.err "  until then, the child is retried every second, and no supervisor gives up\n"
    end
  elseif undo_failures[1] then
    report_failed_undo(reload, undo_failures)
  elseif first_lost(reload) then
    client.err("  the reload was undone on the other nodes; see dozor nodes, then run again: dozor reload\n")
  else
    client.err "  the reload was undone; all nodes run the old code and specs\n"
  end

  if can_undo and (failure.error or failure).is_new_error then
    client.err "  to accept such crashes: dozor reload --force\n"
  end

  -- Check the workflows again, because they kept running the new code between the first check and the undo.
  if can_undo then undo_strands_workflows(reload, steps) end
  await_requests(reload)
  return 1
end

local function print_result(reload, ms)
  for _, reply in ipairs((try_all(reload, "crashes", nil, START_MS))) do
    local last = reply.value
    if last.count > 0 then
      local form = "note: %s on %s did not undo the reload; the last was of %s: %s\n"
      reload.client.err(
        form,
        text.plural(last.count, "crash", "crashes"),
        text.short(reply.node),
        last.subject,
        line_of(last.reason)
      )
    end
  end

  local node_count = text.plural(#reload.members, "node")
  reload.client.out("reloaded %s in %s: %s\n", node_count, text.duration(ms), plans.totals(reload.plan))
end

--- Applies the steps, handles a failure, and returns the exit code. Supervisors are removed last, because a
--- removal cannot be undone.
local function apply_or_undo(reload, steps)
  local reversible, removals, began = {}, {}, core.now()
  for _, step in ipairs(steps) do
    table.insert(step.action == "remove" and removals or reversible, step)
  end

  reload.phase = "applying"
  reload.client.audit("reload", nil, reload.client.options.force and "--force" or nil)
  local ok, failure = pcall(function()
    apply(reload, reversible)
    reload.phase = "ending"
    apply_steps(reload, removals)
    change_all(reload, "commit")
    change_all(reload, "settle")
  end)
  if not ok then
    return abandon(reload, reversible, type(failure) == "table" and failure or { error = failure })
  end

  await_requests(reload)
  reload.plan.outcome = "applied"
  print_result(reload, core.now() - began)
  return 0
end

--- Prints the Lua files that have changed, but that the running code has not used. They may matter anyway,
--- because the user's code may find files by listing a folder, which dozor does not observe.
local function print_unused(client, readings)
  local is_unused = {}
  for _, reply in ipairs(readings) do
    util.merge(is_unused, util.set_of(reply.value.code.unused))
  end
  for _, reply in ipairs(readings) do
    if reply.value.config_file then is_unused[reply.value.config_file] = nil end
    for _, module in ipairs(reply.value.config_modules or {}) do
      is_unused[module.file] = nil
    end
  end

  local files = util.sorted_keys(is_unused)
  if not files[1] then return end
  client.out("note: changed, but not used so far: %s\n", plans.list_of(files))
  client.out "  if your code finds such files by itself, load everything again: dozor reload --all\n"
end

--- Finishes a reload whose plan is empty. The nodes still take the new snapshot and config, because files
--- that no code has used yet may have changed. The config may also have changed in a way that affects no
--- supervisor.
local function finish_empty_plan(reload)
  read_all(reload, "take")

  -- Since the plan was made, a child may have been the first to load one of those files, in its old version.
  local pids = outdated_of(read_all(reload, "outdated", "apply"))
  if next(pids) then read_all(reload, "refresh", pids) end

  read_all(reload, "commit")
  read_all(reload, "settle")
end

-- ------------------------------------------------------------------------------------------------ command --

---@param reload dozor.reload.Reload
---@return integer exit_code
local function run(reload)
  local client, plan = reload.client, reload.plan
  start_members(reload)
  local readings = read_all(reload, "read", client.options.all)
  reload.readings = readings

  refuse_errors(readings)
  refuse_different_files(readings)
  refuse_diverging_modules(readings)

  local outage = reload_checks.outage_of(read_all(reload, "store_error"))
  local steps = make_plan(reload, readings)
  client.out(plans.text(plan, reload.labels))

  if plan.obstacles[1] then refuse "the changes that are marked with ! need a restart of the nodes" end
  if outage then
    reload_checks.refuse_store_users(outage, steps, function(...) return read_all(reload, ...) end)
  end
  if not client.options.force and reload_checks.strands_workflows(client, readings, steps, outage) then
    return 1
  end

  if #steps == 0 and #plan.files == 0 and #plan.modules == 0 and #plan.nodes == 0 then
    if not client.options["dry-run"] then finish_empty_plan(reload) end
    plan.outcome = "unchanged"
    client.out "nothing has changed; no children were restarted\n"
    print_unused(client, readings)
    return 0
  end
  if not client.options["dry-run"] then return apply_or_undo(reload, steps) end

  plan.outcome = "planned"
  client.out "dry run: nothing was changed\n"
  return 0
end

--- Returns a client whose output is sent to the command's process, which prints it. The reload's process must
--- not write to the connection itself, because the connection may close during the reload.
local function forwarding_client(command, client)
  local function printer(stream)
    return function(...) process.send(command, { stream = stream, text = text.format(...) }) end
  end
  return setmetatable({ out = printer "out", err = printer "err" }, { __index = client })
end

---@param client dozor.control.Client
function M.reload(client)
  local command, plan = process.self(), util.merge(plans.new(), { outcome = "refused" })
  local reload = { phase = "reading", plan = plan, members = {}, number = 0 }
  reload.client, reload.labels = forwarding_client(command, client), {}
  reload.node = core.node()
  client.json_fields = plan

  ---@type boolean, any
  local ok, result = false, { message = "nothing was changed; " .. INTERRUPTED.message }
  local pid = assert(spawn.hidden(function()
    process.trap_exit(true)
    ok, result = pcall(run, reload)
    close_members(reload)
  end))

  local function interrupt()
    if reload.phase == "reading" then process.kill(pid) end
    if reload.phase == "applying" then reload.phase = "interrupted" end
  end

  serve.on_exit(interrupt, pid)
  local listener = spawn.hidden(function()
    client.read "infinity" -- the client sends another frame only on Ctrl-C
    interrupt()
  end)
  serve.on_exit(process.kill, listener --[[@as dozor.Pid]])

  process.monitor(pid)
  repeat
    local msg = process.receive "infinity"
    if msg.stream then client[msg.stream](msg.text) end
  until msg.type == "down"

  if not ok then error(result, 0) end
  return result
end

return M
