--- update.lua - directs every update: walks the tree, orders the waves, watches for crashes, and rolls back.
--- Each level of the tree is a *target*: a supervisor process (core/supervisor/machine/update.h), or this
--- node's share of a shared supervisor (routing/shared_update.lua). Opening a target gives it the new spec,
--- and returns its *visits*, one for each child that must still be started, restarted or updated in place. A
--- visit's *kind* names the behaviours that it starts. The first child of each kind is watched for crashes
--- before the other independent children of that kind restart.
---
--- The *director* is a process of its own on the root's node, so an update outlives its caller and that
--- caller's node.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"
local missed_saves = require "dozor.planned.missed_saves"
local ongoing = require "dozor.planned.ongoing"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local core_request = require "dozor.runtime.request"
local spawn = require "dozor.runtime.spawn"
local util = require "dozor.runtime.util"
local waves = require "dozor.planned.waves"

local M = {}

--- The pids of the children, at any depth, that must restart as if their spec had changed. This is either a
--- map from each supervisor to its outdated children, or a single list that is sent to every supervisor.
---@alias dozor.planned.Outdated table<dozor.Pid, dozor.Pid[]>|dozor.Pid[]

---@class dozor.planned.Update
---@field spec? table prepared by runtime/spec.lua; without it, the supervisor keeps its own
---@field outdated? dozor.planned.Outdated
---@field dry_run? boolean only report the changes
---@field source? string a nested supervisor gets its new spec in this field, encoded, instead of in `spec`
---@field reload? any identifies a reload. The children of a changed template then restart too. A failure is
---   not rolled back here, because the reload sends a separate update with `undo`.
---@field release? any the key under which `stage` stores a spec; a reload uses the same key on all nodes. If
---   a nested supervisor has stored a spec under this key, the update gives it that spec.
---@field stage? boolean only store `spec` in the supervisor, for the later update with the same `release`
---@field is_public? boolean with `reload`: behave like an ordinary update, but keep the old spec for `undo`
---@field undo? boolean restore the old spec, if the reload that `reload` identifies has changed the spec

---@class dozor.planned.Command an update that restarts some children of one supervisor, by its strategy
---@field purpose "restart"|"move"|"kill"
---@field id? string
---@field ids? string[] instead of `id`; without either, all children that were not stopped manually
---@field from? string the node that the children leave
---@field to? string the destination of the child `id`, or of the children `ids` if they are independent
---@field caller? dozor.Pid once this process has exited, no further independent child is stopped

---@class dozor.planned.Change
---@field action "start"|"stop"|"restart"|"apply"
---@field supervisor string the supervisor's path
---@field id? string absent for the supervisor's own fields, and "*" for its template
---@field path string
---@field fields { field: string, old: any, new: any }[]
---@field is_template? boolean
---@field node? string where the child is running
---@field behavior? string
---@field outdated? dozor.Pid the child's pid, if the update's `outdated` lists that pid
---@field because? string the id of the sibling whose change also restarts or stops this child
---@field moves? boolean the new spec excludes the child's node
---@field is_supervisor? boolean a running supervisor restarts
---@field pid? dozor.Pid with `is_supervisor`: the pid of that supervisor; only in a dry run
---@field has_finished? boolean the child had finished, and runs again with its group
---@field reordered? boolean
---@field old_template? boolean the child was started from an older template
---@field is_job? boolean a running temporary child, which either stops for good or keeps its code
---@field pending? string why no node can run the child
---@field weight? integer the weight in the new spec, or 0; `weight` and `old_weight` are nil if both would be
---   0
---@field old_weight? integer
---@field selector? any set only with `weight`: the child's selector, or else its supervisor's
---@field by_node? table<string, integer> for a template with `weight`: how many children each node runs

---@class dozor.planned.Visit a child that an open update has yet to start, restart or enter
---@field supervisor string the path of its supervisor
---@field id string
---@field kind string the names of the behaviours that the visit starts
---@field may_wait? boolean the child is running and no sibling depends on it, so its visit can be postponed
---@field is_job? boolean the child is temporary, and has ended with its group
---@field pid? dozor.Pid its new process
---@field error? dozor.Error why a command failed to start the child, or to start it on the node `to`
---@field is_nested? boolean the child is a supervisor that is updated in place
---@field source? string for a nested supervisor: its part of the new spec, encoded
---@field is_root? boolean the child is the root of a shared tree. Its update stays open until the end, so
---   that the messages for its removed children wait for the outcome.

---@class dozor.planned.Target
---@field supervisor dozor.Dest
--- Gives the supervisor the new spec, and returns the visits. A second call reverts to the old spec.
---@field open fun(options: table): dozor.planned.Visit[]
---@field visit fun(visit: dozor.planned.Visit): dozor.Pid? returns the new process, or the nested supervisor
--- Waits up to `wait_ms` for a crash of a child that the update has started, and raises the first such crash.
--- Otherwise returns the nested supervisors, which the caller must check too.
---@field check fun(wait_ms: number): dozor.Pid[]
---@field close fun(has_failed: boolean)
--- Only a share has this function. It starts the children that the update adds, which have no visits, and
--- returns true if it has started any.
---@field start_added? fun(): boolean

---Tracks the children that one update, or all updates of a reload on one node, have started.
---@class dozor.planned.Watch
--- The kinds of child of which at least one has started. A kind names the behaviours that a visit starts.
--- Each key is `scope .. kind`.
---@field tried table<string, true>
--- The prefix of the keys in `tried`. With different prefixes, children of the same behaviour are tried
--- separately if their specs have changed in different ways.
---@field scope string
--- The time at which a key was last added to `tried`, when the first child of that kind started. It is
--- -math.huge if no such child still has to be watched for crashes.
---@field tried_at number
---@field started_at number when the latest child of any kind started
---@field roots? dozor.planned.Target[] the roots that a reload has updated, for its final `watch_all`
---@field is_forced? boolean the reload has `--force`
--- An extra check, called after the first child of each kind has been watched for crashes. It raises to fail
--- the update.
---@field check? fun()
---@field saves? dozor.planned.SaveWatch only in a reload that stops at a missed save

local WATCH_MS = 500
local START_MS = 10000 -- limits the start of a director on another node, and its wait for the request

--- Returns the request to send to `sup`. If `outdated` is a map by supervisor, keeps only the list for `sup`.
local function narrow_to(sup, value)
  local outdated = value.outdated
  local is_grouped = outdated and next(outdated) and not outdated[1]
  if not is_grouped then return value end

  -- A supervisor that gets an empty list does not report its nested supervisors, although those may have
  -- outdated children. So send its own pid, which matches no child.
  local narrowed = util.merge({}, value)
  narrowed.outdated = outdated[sup] or { sup }
  return narrowed
end

--- Sends one request to one supervisor.
function M.send(sup, value)
  value = narrow_to(sup, value)
  ---@type boolean, any
  local ok, reply = pcall(core_request.call, sup, core_request.UPDATE, value, "infinity", true)
  if ok then return reply end

  if reply.code ~= "noproc" and reply.code ~= "unhandled_call" then error(reply, 0) end
  errors.raise("supervisor_not_found", "no such supervisor: " .. tostring(sup), { supervisor = sup })
end

local function pid_of(sup, id) return (core_request.call(sup, core_request.CHILD, id) or {}).pid end

--- Calls `fn(...)`, but returns nil instead of raising if the supervisor has exited. A nested supervisor that
--- has exited needs no update, because it restarts with the spec that its parent has.
local function unless_gone(fn, ...)
  local ok, result = pcall(fn, ...) ---@type boolean, any
  if ok then return result end
  if not errors.is_gone(result) then error(result, 0) end
end
M.unless_gone = unless_gone

local function nested_options(options, source)
  local below = util.merge({}, options)
  below.source, below.spec = source, nil
  return below
end

---@return dozor.planned.Target
local function target_of(sup)
  local target, is_open = { supervisor = sup }, false

  function target.open(options)
    local visits = M.send(sup, is_open and { step = "revert" } or options)
    is_open = true
    return visits
  end

  function target.visit(visit) return M.send(sup, { step = "turn", id = visit.id }) end
  function target.close() M.send(sup, { step = "close" }) end

  function target.check(wait_ms)
    if wait_ms > 0 then pcall(core_request.call, sup, core_request.UPDATE, { step = "watch" }, wait_ms) end
    local pids = {}
    for _, child in ipairs(M.send(sup, { step = "check" })) do
      pids[#pids + 1] = pid_of(sup, child.id)
    end
    return pids
  end
  return target
end

-- ----------------------------------------------------------------------------------------------- the plan --

--- Returns the behaviours that the changes start, as one string.
local function kind_of(changes)
  local names = {}
  for _, change in ipairs(changes) do
    if change.action == "start" or change.action == "restart" then names[change.behavior or "?"] = true end
  end
  return "/" .. table.concat(util.sorted_keys(names), " ")
end

--- Returns the changes that an update would make in a whole tree, without making them. Raises the error of
--- any supervisor that refuses its new spec.
---@param kinds table<string, string> receives the kind of each subtree, by its path
---@return dozor.planned.Change[]
function M.plan(sup, options, kinds)
  local changes, nested = {}, {}
  for _, change in ipairs(M.send(sup, util.merge({ dry_run = true }, options))) do
    change.path = change.id and paths.join(change.supervisor, change.id) or change.supervisor
    if options.dry_run and change.is_supervisor then change.pid = pid_of(sup, change.id) end
    if change.is_template and change.weight then
      change.by_node = core_request.call(sup, core_request.STATS).children_by_node
    end
    table.insert(change.action == "nested" and nested or changes, change)
  end

  for _, child in ipairs(nested) do
    local pid = pid_of(sup, child.id)
    local inner = pid and unless_gone(M.plan, pid, nested_options(options, child.source), kinds) or {}
    kinds[child.path] = kind_of(inner)
    util.append(changes, inner)
  end
  return changes
end

-- --------------------------------------------------------------------------------------------- the update --

--- Calls `fn(...)`. If that raises, stores the error in `run.failure` unless there is an earlier one, and
--- returns nil.
local function try(run, fn, ...)
  local ok, result = pcall(fn, ...)
  if ok then return result end
  run.failure = run.failure or result
end

--- Like `try`, for a request to `target`. The exit of a nested supervisor is not a failure, but the exit of
--- the root is.
local function try_on(run, target, fn, ...)
  if target == run.root then return try(run, fn, ...) end
  return try(run, unless_gone, fn, ...)
end

---@return dozor.planned.Watch
function M.new_watch() return { tried = {}, scope = "", tried_at = -math.huge, started_at = -math.huge } end

local function watch_left_ms(since) return math.ceil(math.max(since + WATCH_MS - core.now(), 0)) end

--- Waits up to `wait_ms` for a crash of a child that the update has started. Then checks the target and its
--- nested supervisors, and stores the first crash in `run.failure`.
local function check(run, target, wait_ms)
  if run.failure then return end
  for _, pid in ipairs(try_on(run, target, target.check, wait_ms) or {}) do
    check(run, target_of(pid), 0)
  end
end

--- Waits until the first child of each kind has run for WATCH_MS.
local function watch_first_children(run, target)
  local watch = run.watch
  check(run, target, watch_left_ms(watch.tried_at))
  if watch.tried_at == -math.huge or run.failure then return end

  watch.tried_at = -math.huge
  if watch.check then try(run, watch.check) end
end

local function note_start(watch, kind)
  watch.started_at = core.now()
  if watch.tried[watch.scope .. kind] then return end
  watch.tried[watch.scope .. kind], watch.tried_at = true, core.now()
end

--- Begins to watch a supervisor's tree for missed saves.
local function watch_saves(sup) return missed_saves.watch(core_request.call(sup, core_request.STATS).path) end

local update_nested

--- Carries out the visits that `target.open` has returned. Returns true if any process was started.
local function make_visits(run, target, visits, options)
  for _, visit in ipairs(visits) do
    if visit.is_nested then visit.kind = run.kinds[paths.join(visit.supervisor, visit.id)] or "/" end
  end

  local has_started = false

  local function take(visit, step)
    if run.failure and not options.undo then return false end

    local started = try_on(run, target, step or target.visit, visit)
    if started and visit.is_nested then
      started = update_nested(run, started, visit, options)
    elseif started then
      note_start(run.watch, visit.kind)
    end
    has_started = has_started or started
    return started
  end

  local function may_stop() return options.undo or not (run.failure or missed_saves.first(run.saves)) end

  local function watch()
    if not options.undo then watch_first_children(run, target) end
  end

  -- Waves may overlap only in a share. A supervisor process needs the gap between two waves, because it
  -- serves its other requests only then.
  local is_share = target.start_added ~= nil
  waves.run(visits, take, may_stop, watch, is_share)
  if is_share then take({ kind = "+" }, target.start_added) end
  return has_started
end

--- Updates the nested supervisor `pid`, and returns true if that has started a process. Closes the nested
--- update at once, because a later sibling may need that supervisor in order to start. The root of a shared
--- tree is the exception: it stays open in `run.tree` until `direct` ends.
function update_nested(run, pid, visit, options)
  local is_still_open = run.tree and run.tree.supervisor == pid
  local target = is_still_open and run.tree or target_of(pid)
  local visits = try_on(run, target, target.open, nested_options(options, visit.source))
  if not visits then return false end

  local has_started = make_visits(run, target, visits, options)
  if visit.is_root then
    run.tree = target
  else
    try_on(run, target, target.close)
  end
  return has_started
end

--- Updates a tree, and raises the first failure. Unless the update belongs to a reload, a failure first rolls
--- the tree back. A missed save also raises, but causes no rollback, because a rollback would stop more
--- children and so need more saves. Call this function within `apart`.
---@param root dozor.planned.Target
---@param options dozor.planned.Update
---@param kinds table the table that `plan` has filled
---@param watch? dozor.planned.Watch the reload's watch, if the update belongs to a reload
function M.direct(root, options, kinds, watch)
  local run = { root = root, kinds = kinds, watch = watch or M.new_watch() }
  local is_reload = options.reload and not options.is_public
  run.saves = watch and watch.saves
  if not is_reload then run.saves = watch_saves(root.supervisor) end

  make_visits(run, root, root.open(options), options)

  if watch then
    table.insert(watch.roots, root)
    watch_first_children(run, run.tree or root)
  elseif not options.undo then
    check(run, run.tree or root, watch_left_ms(run.watch.started_at))
  end
  if run.tree and not options.undo then check(run, root, 0) end

  -- A reload undoes its failure itself, after every node has returned to the old code.
  if run.failure and not is_reload then
    local back = { undo = true, reload = options.reload, is_public = options.is_public }
    make_visits(run, root, try(run, root.open, back) or {}, back)
  end

  if run.tree then try_on(run, run.tree, run.tree.close) end
  try(run, root.close, run.failure ~= nil)
  if run.failure then error(run.failure, 0) end
  missed_saves.check(run.saves)
end

--- The last watch of a reload. Waits until WATCH_MS have passed since the reload last started a child on this
--- node, and then raises the first crash of any child that it has started.
---
--- A forced reload waits, but ignores the crashes. A child may crash because a later update restarts a
--- process that the child depends on. That would happen at every attempt, so the reload could never succeed
--- without `--force`.
---@param watch dozor.planned.Watch
function M.watch_all(watch)
  process.sleep(watch_left_ms(watch.started_at))
  if watch.is_forced then return end

  for _, root in ipairs(watch.roots) do
    local run = {}
    check(run, root, 0)

    -- The child may have called a pid that it had kept, after a later update restarted that process. Such a
    -- crash is not a fault of the new code.
    if run.failure and not errors.is_stale_pid(run.failure.cause) then error(run.failure, 0) end
  end
end

--- Carries out the visits of a command, and returns them with their results. After a failure, a missed save
--- or the caller's exit, no further running child is stopped. Any child that has already been stopped is
--- started again regardless.
---@param command dozor.planned.Command
local function direct_command(target, command)
  -- A killed child stays down until its siblings have stopped, and its callers may keep crashing meanwhile.
  -- Those crashes must not make a supervisor give up.
  if command.purpose == "kill" then M.protect() end

  local visits, has_failed = target.open(command), false
  local saves = unless_gone(watch_saves, target.supervisor)

  local function may_stop()
    local is_known, is_alive = pcall(process.alive, command.caller)
    return is_known and is_alive and not has_failed and not missed_saves.first(saves)
  end

  local function take(visit)
    local ok, result = pcall(target.visit, visit) ---@type boolean, any
    if not ok then
      visit.error, has_failed = result, true
      local is_named = visit.id == command.id or command.ids ~= nil
      if command.to and is_named then -- a second visit starts the child on its old node
        ok, result = pcall(target.visit, visit)
      end
    end
    visit.pid = ok and result or nil
    return visit.pid
  end

  if command.purpose == "restart" then
    for _, visit in ipairs(visits) do
      visit.kind = visit.id -- a kind for each child, so that they restart one at a time
    end
  end
  waves.run(visits, take, may_stop, function() end)
  unless_gone(target.close)
  return visits
end

--- Runs `fn` in a separate process, so that `fn` finishes even if the caller exits. Returns the result of
--- `fn`, or raises its error.
function M.apart(fn)
  local ok, result
  local director = spawn.hidden(function()
    local call = process.receive()
    ok, result = pcall(fn)
    process.reply(call.from, true)
  end)

  process.call(assert(director), true, "infinity")
  if not ok then error(result, 0) end
  return result
end

local function direct_on_its_node(sup, options, kinds, watch)
  local node = type(sup) == "table" and sup.node or core.node_of(sup)
  if node == core.node() then
    local direct = options.purpose and direct_command or M.direct ---@type function
    return M.apart(function() return direct(target_of(sup), options, kinds, watch) end)
  end

  local director = spawn.hidden("@update", {}, { node = node, own_worker = true, timeout_ms = START_MS })
  local reply = process.call(assert(director), { sup, options, kinds }, "infinity")
  if not reply.ok then error(reply.result, 0) end
  return reply.result
end

---@alias dozor.planned.DirectorReply { ok: boolean, result: any }

--- The body of the process "@update", which directs one update for a caller on another node.
function M.serve()
  local call = process.receive(START_MS)
  if not call then return end

  local ok, result = pcall(direct_on_its_node, unpack(call.message))
  process.reply(call.from, { ok = ok, result = result })
end

--- Makes a `supervisor.update` that stops children a planned operation on all nodes, until the calling
--- process exits. Call this function within `apart`. Waits for at most a second.
---@param changes dozor.planned.Change[]
---@param caller dozor.Pid the process on this worker that has asked for the update
function M.announce(changes, caller)
  -- A step whose own update fails would otherwise excuse each of its attempts.
  if core_request.attempts[caller] then return end

  for _, change in ipairs(changes) do
    if change.action == "restart" or change.action == "stop" then return ongoing.begin() end
  end
end

--- Updates a supervisor process, and waits for the outcome. Raises the errors of `supervisor.update`.
---@param sup dozor.Dest
---@param options dozor.planned.Update
---@param watch? dozor.planned.Watch the reload's watch. A reload passes only roots on the calling node.
---@return dozor.planned.Change[]
function M.request(sup, options, watch)
  -- Resolve a name only once, because another process may register it during the update.
  if type(sup) == "string" then sup = core.whereis_dest(sup) or sup end

  local kinds = {}
  local changes = M.plan(sup, options, kinds)
  if options.dry_run then return changes end

  M.check_caller(changes, core.own_path())
  local caller = core.self()
  M.apart(function()
    if not options.reload then M.announce(changes, caller) end
    direct_on_its_node(sup, options, kinds, watch)
  end)
  return changes
end

--- Runs a command after the supervisor's earlier updates have ended, and waits for the outcome. Returns the
--- visits, including the visits of the siblings that restart too. If no node can run one of the children that
--- restart together, raises before any child is stopped.
---@param sup dozor.Pid not a share
---@param command dozor.planned.Command
---@return dozor.planned.Visit[]
function M.command(sup, command)
  command.caller = core.self()
  return direct_on_its_node(sup, command)
end

--- Raises `cannot_wait` if one of the changes would stop the calling process. The caller could not exit,
--- because it would be waiting for the update.
---@param changes dozor.planned.Change[]
---@param own_path? string the caller's path, if it has a supervisor
function M.check_caller(changes, own_path)
  if not own_path then return end
  for _, change in ipairs(changes) do
    local stops = change.node and (change.action == "restart" or change.action == "stop")
    if stops and paths.is_within(own_path, change.path) then
      local text = "the update would stop the child that calls it; call it from another process"
      errors.raise("cannot_wait", text, { supervisor_id = change.supervisor, child_id = change.id })
    end
  end
end

--- Keeps the supervisors of this node from giving up, until the calling process exits.
--- Meanwhile no restart is counted, and a child that keeps failing is retried every second.
function M.protect() core_request.call(core.system(), core_request.PROTECT_SUPERVISORS) end

return M
