--- handover.lua - prepares children for a planned stop: runs `before_move` in every process below them, and
--- waits, until a deadline, for a moment at which no call would fail if they stopped. Every planned operation
--- uses it, with or without a coordinator. core/proc/handover.h has the rules for one process.
---
--- A process keeps handling messages while it has *deferred* calls (whose handlers have returned without a
--- reply), because their replies may depend on later messages. If it never runs out of deferred calls, new
--- calls are held back for increasing periods. So `prepare` alternates between two modes, in which a busy
--- process takes new calls ("serve") or does not ("hold").

local core = require "dozor.core"
local log = require "dozor.log"
local ongoing = require "dozor.planned.ongoing"
local paths = require "dozor.runtime.path"
local core_request = require "dozor.runtime.request"
local tasks = require "dozor.runtime.tasks"
local util = require "dozor.runtime.util"

local M = {}

local SERVE_MS = 1000
local FIRST_HOLD_MS, LONGEST_HOLD_MS = 500, 8000
local LONGEST_NAME_HOLD_MS = 4000 -- a call to a name times out after 5 s by default
-- The fraction of a child's shutdown timeout that it may spend on the messages that arrived before the
-- handover. An ordinary stop allows the same fraction for the mailbox.
local BACKLOG_FRACTION = 0.5
-- A process that has not been stopped this long after the deadline cancels its handover.
local STOP_WITHIN_MS = 5000
local LAST_ROUND_MS = 100 -- the minimum timeout, so that a request at the deadline can still get a reply
local REQUESTS_AT_ONCE = 1000
-- The *group* is the processes that stop together. Every request lists them, so their number is limited. A
-- call from a process beyond the limit is not recognised as coming from the group, and waits for the next
-- round.
local MAX_GROUP = 100
local MAX_NAMED = 20 -- the most paths that one line of a report lists

---@class dozor.planned.Handover
---@field supervisor dozor.Pid
---@field ids? string[] the children that will stop; by default, the supervisor itself stops
---@field deadline? number on the clock of `core.now`; `prepare` and `announce` need it
---@field is_brief? boolean limits each child to its `shutdown_timeout_ms`, and skips `brutal_kill` children
--- True if no child gets a successor, or the set of ids that get none.
---@field is_final? true|table<string, boolean>

---@class dozor.planned.Member a process that is not a supervisor
---@field pid dozor.Pid
---@field path string
---@field supervisor dozor.Pid
---@field limit_ms number the shortest shutdown timeout of this process and its ancestors in the handover
---@field is_final boolean
---@field is_ready? boolean the result of the latest request to the process
---@field has_replied? boolean the process was still running at that request

---@class dozor.planned.Losses what a supervisor forgets about its children in a restart, as lists of paths
---@field forgotten string[] the children that were added at run time
--- The children in the spec that the restarted supervisor will run again, although they have finished, were
--- stopped, or are temporary.
---@field repeated string[]

---@class dozor.planned.Tree: dozor.planned.Losses what a handover covers
---@field handover dozor.planned.Handover
---@field members dozor.planned.Member[]
---@field size integer the number of processes, including supervisors
---@field nested_weights? table<string, integer> by node id: the weights of the children of nested supervisors
---@field group dozor.Pid[] the processes that stop together, whose calls a ready member still handles; see
---   core/proc/handover.h
---@field began number
---@field busy string[] the paths of the members that were not ready in time

-- ----------------------------------------------------------------------------------------------- the walk --

local function add_paths(list, parent, ids)
  for _, id in ipairs(ids or {}) do
    if id ~= "" then table.insert(list, paths.join(parent, id)) end
  end
end

--- Calls `fn` for all items at the same time, and waits for the calls.
local function each(list, fn)
  if #list == 1 then return fn(list[1]) end
  tasks.each(list, fn, REQUESTS_AT_ONCE)
end

--- Asks the supervisor `parent` for its running children. Appends the supervisors among them to `nested`, and
--- adds the others to the tree's members. If `parent` has exited or does not reply, adds nothing.
local function add_children(tree, nested, parent, ids)
  local handover = tree.handover
  local timeout_ms = math.max((handover.deadline or 0) - core.now(), SERVE_MS)
  local query = { ids = ids, is_leaving = not ids and handover.deadline ~= nil }
  local ok, reply = pcall(core_request.call, parent.pid, core_request.HAND_OVER, query, timeout_ms)
  if not ok then return end

  add_paths(tree.forgotten, reply.path, reply.forgotten)
  add_paths(tree.repeated, reply.path, reply.repeated)

  local final_ids = ids and type(handover.is_final) == "table" and handover.is_final or {}
  for _, running in ipairs(reply.children) do
    if running then
      local id, pid, is_supervisor, shutdown_ms, weight = unpack(running, 1, 5)
      local child = { pid = pid, limit_ms = math.min(parent.limit_ms, shutdown_ms) }
      child.is_final = parent.is_final or final_ids[id]
      if ids and #tree.group < MAX_GROUP then table.insert(tree.group, pid) end

      if weight and not ids then
        tree.nested_weights = tree.nested_weights or {}
        util.add_counts(tree.nested_weights, { [core.node_of(pid)] = weight })
      end

      tree.size = tree.size + 1
      if is_supervisor then
        table.insert(nested, child)
      elseif child.limit_ms > 0 or not handover.is_brief then
        child.path, child.supervisor = paths.join(reply.path, id), parent.pid
        table.insert(tree.members, child)
      end
    end
  end
end

--- Adds the members' pids to the group if the tree spans several nodes. The group normally lists only the top
--- processes, and implies their descendants. But a process can recognize those descendants only on its own
--- node. Does nothing if the group would exceed MAX_GROUP.
local function add_members_to_group(tree)
  if #tree.group + #tree.members > MAX_GROUP then return end

  local is_spread = false
  for _, member in ipairs(tree.members) do
    is_spread = is_spread or core.node_of(member.pid) ~= core.node_of(tree.group[1])
  end
  if not is_spread then return end

  for _, member in ipairs(tree.members) do
    table.insert(tree.group, member.pid)
  end
end

--- Finds the processes that a handover covers, on all nodes. Waits for the supervisors' replies, but sends
--- nothing to the other processes.
---@param handover dozor.planned.Handover
---@return dozor.planned.Tree
function M.walk(handover)
  local tree = { handover = handover, members = {}, size = 0, forgotten = {}, repeated = {} }
  tree.group = handover.ids and {} or { handover.supervisor }

  local top = { pid = handover.supervisor, limit_ms = math.huge, is_final = handover.is_final == true }
  local nested = {}
  add_children(tree, nested, top, handover.ids)
  while nested[1] do
    local level = nested
    nested = {}
    each(level, function(supervisor) add_children(tree, nested, supervisor) end)
  end

  add_members_to_group(tree)
  tree.began = core.now()
  return tree
end

--- Returns the sum of the weights of a child's descendants that run on `node`. Those descendants move with
--- the child, so the node to which the child moves needs room for them too. Waits for the supervisors'
--- replies.
---@param sup dozor.Pid
---@param id string
---@param node string
---@return integer
function M.weight_below(sup, id, node)
  local weights = M.walk({ supervisor = sup, ids = { id } }).nested_weights
  return weights and weights[node] or 0
end

-- ------------------------------------------------------------------------------------------------- rounds --

local function time_left(tree, member)
  local deadline = tree.handover.deadline or math.huge
  if tree.handover.is_brief then deadline = math.min(deadline, tree.began + member.limit_ms) end
  return deadline - core.now()
end

local function select_members(tree, is_wanted)
  local some = {}
  for _, member in ipairs(tree.members) do
    if is_wanted(member) then table.insert(some, member) end
  end
  return some
end

--- Sends the members a request at the same time, and waits for their replies for at most `round_ms`.
local function ask(tree, members, mode, round_ms)
  local round_end = core.now() + round_ms
  local limit_ms = math.ceil(math.max((tree.handover.deadline or 0) - core.now(), 0)) + STOP_WITHIN_MS

  local function ask_one(member)
    local options = { mode = mode, group = tree.group, limit_ms = limit_ms, is_final = member.is_final }
    options.serves_names = round_ms > LONGEST_NAME_HOLD_MS
    options.backlog_ms = math.floor(BACKLOG_FRACTION * math.min(member.limit_ms, time_left(tree, member)))

    local timeout_ms = math.max(math.min(round_end - core.now(), time_left(tree, member)), LAST_ROUND_MS)
    local ok, err = pcall(core_request.call, member.pid, core_request.HAND_OVER, options, timeout_ms)
    member.has_replied = ok
    member.is_ready = ok or err.code ~= "timeout" -- a process that has exited needs no more time
  end
  each(members, ask_one)
end

--- Waits until all members are ready at the same time, apart from the members whose time is up.
---
--- The first round asks all members. While some remain busy, each further round first *reopens* the ready
--- members, so that they handle all messages again. It then asks the busy members again, alternately in the
--- modes "hold" and "serve". When no busy member is left, the reopened members are asked again. They may have
--- become busy meanwhile, which starts another round.
local function await_ready(tree)
  local function is_awaited(member) return not member.is_ready and time_left(tree, member) > 0 end
  local function is_ready(member) return member.is_ready end

  local mode, round_ms, hold_ms = "serve", SERVE_MS, FIRST_HOLD_MS
  ask(tree, tree.members, mode, round_ms)
  local busy = select_members(tree, is_awaited)
  while busy[1] do
    -- Let the ready members handle all messages again, because a busy member may be waiting for their
    -- replies.
    local others = select_members(tree, is_ready)
    ask(tree, others, "open", SERVE_MS)

    if mode == "serve" then
      mode, round_ms = "hold", hold_ms
      hold_ms = math.min(2 * hold_ms, LONGEST_HOLD_MS)
    else
      mode, round_ms = "serve", SERVE_MS
    end
    ask(tree, busy, mode, round_ms)

    if not select_members(tree, is_awaited)[1] then ask(tree, others, mode, round_ms) end
    busy = select_members(tree, is_awaited)
  end
end

local function has_new_member(tree, earlier)
  local is_known = {}
  for _, member in ipairs(earlier.members) do
    is_known[member.pid] = true
  end
  return select_members(tree, function(member) return not is_known[member.pid] end)[1] ~= nil
end

--- Whether the handover is of one process, which is still running. It then cannot have a new member.
local function is_one_live_process(tree)
  local ids, member = tree.handover.ids, tree.members[1]
  return ids and #ids == 1 and tree.size == 1 and member and member.has_replied
end

-- ---------------------------------------------------------------------------------------------- handovers --

--- Waits until the children are ready, or until the deadline. The caller must then stop them, or `cancel`.
---@param handover dozor.planned.Handover
---@return dozor.planned.Tree
function M.prepare(handover)
  local tree = M.walk(handover)
  await_ready(tree)

  -- The supervisors may have started or restarted children during the wait, so walk the tree again, and wait
  -- once more if it has new members. There is no third attempt, because a child whose `before_move` crashes
  -- would be a new member every time. A child that starts even later only runs `before_move` as its last
  -- turn.
  local current = is_one_live_process(tree) and tree or M.walk(handover)
  if has_new_member(current, tree) then
    current.began = tree.began
    await_ready(current)
  else
    current.members = tree.members
  end

  current.busy = {}
  for _, member in ipairs(current.members) do
    if not member.is_ready then table.insert(current.busy, member.path) end
  end
  return current
end

--- Runs the handover for all children of a supervisor that is being removed, and so gets no successor. The
--- caller must then stop the supervisor.
---@param supervisor dozor.Pid
function M.prepare_removal(supervisor)
  -- Tell the supervisor first. If a child starts too late for the handover, the supervisor itself then has
  -- that child run `before_move` as its last turn.
  pcall(core_request.call, supervisor, core_request.HAND_OVER, { mode = "final" }, SERVE_MS)

  local deadline = core.now() + core.shutdown_timeout_ms
  local tree = M.prepare { supervisor = supervisor, deadline = deadline, is_final = true }
  tree.forgotten, tree.repeated = {}, {} -- these concern only a supervisor that starts again
  M.report(tree)
end

--- Tells a tree's processes, on all nodes, that the tree is about to stop without a handover. If a process
--- then crashes before its own stop, the crash counts as a missed save. The caller must then stop the
--- children, or call `cancel`.
---@param stop dozor.planned.Handover
function M.announce_stop(stop)
  local tree = M.walk { supervisor = stop.supervisor, ids = stop.ids, is_brief = true } -- omits `brutal_kill`
  ask(tree, tree.members, "final", SERVE_MS)
end

--- Runs `before_move` in every member, and waits for the replies until the deadline. Unlike `prepare`, this
--- function lets the members keep handling all messages.
---@param handover dozor.planned.Handover
function M.announce(handover)
  local tree = M.walk(handover)
  ask(tree, tree.members, "open", math.huge)
end

--- Calls `fn(entry)` for each of a worker's children with live state, until the deadline.
local function each_with_live_state(worker, deadline, fn)
  local query = { thread = worker.index, by = "live_state", limit = 1, first_slot = 0 }
  repeat
    local timeout_ms = math.max(deadline - core.now(), LAST_ROUND_MS)
    ---@type boolean, any
    local ok, page = pcall(core_request.call, core.system(), core_request.PROCESSES, query, timeout_ms)
    if not ok then return end -- a long handler is blocking the worker

    each(page.list, fn)
    query.first_slot = page.next_slot
  until page.next_slot == 0
end

--- Asks every child with live state on this stopping node to save that state, whatever its supervisor is.
--- *Live* state is state that only `before_move` or a checkpoint saves. Waits for the saves until the
--- deadline. The children keep handling messages.
---@param deadline number
---@param holds_timers boolean a child's own timers no longer fire, unless the child has deferred calls
function M.save_node(deadline, holds_timers)
  local options = { mode = "save", holds_timers = holds_timers }

  local function save(entry)
    local timeout_ms = deadline - core.now()
    if timeout_ms > 0 then
      pcall(core_request.call, entry.pid, core_request.HAND_OVER, options, timeout_ms)
    end
  end

  local workers = core_request.call(core.system(), core_request.STATS_HOST).workers
  each(workers, function(worker) each_with_live_state(worker, deadline, save) end)
end

--- Lets the children handle all messages again. Call this if they are not going to be stopped.
---@param handover dozor.planned.Handover
function M.cancel(handover)
  local tree = M.walk(handover)
  ask(tree, tree.members, "cancel", SERVE_MS)
end

-- ------------------------------------------------------------------------------------------------ reports --

local LOSSES = {
  { "forgotten", "stops and forgets the children that were added at run time" },
  { "repeated", "runs its finished, stopped and temporary children again" },
}

local function list_of(all)
  local shown = table.concat(all, ", ", 1, math.min(#all, MAX_NAMED))
  if #all <= MAX_NAMED then return shown end
  return ("%s and %d more"):format(shown, #all - MAX_NAMED)
end
M.list_of = list_of

--- Returns a tree's losses, or nil if it has none.
---@param tree dozor.planned.Tree
---@return dozor.planned.Losses?
function M.losses_of(tree)
  if tree.forgotten[1] or tree.repeated[1] then
    return { forgotten = tree.forgotten, repeated = tree.repeated }
  end
end

---@param losses dozor.planned.Losses
---@param more? dozor.planned.Losses
function M.add_losses(losses, more)
  util.append(losses.forgotten, more and more.forgotten or {})
  util.append(losses.repeated, more and more.repeated or {})
end

--- Returns a sentence and a list of children for each kind of loss that affects any child.
---@param losses dozor.planned.Losses
---@return { text: string, children: string }[]
function M.describe_losses(losses)
  local lines = {}
  for _, kind in ipairs(LOSSES) do
    local text = "a restarted supervisor knows only its spec, so it " .. kind[2]
    if losses[kind[1]][1] then table.insert(lines, { text = text, children = list_of(losses[kind[1]]) }) end
  end
  return lines
end

--- Logs what the stop of a prepared tree will interrupt or lose.
---@param tree dozor.planned.Tree
---@param level? "info" for the losses; by default they are warnings
function M.report(tree, level)
  if tree.busy[1] then
    local text = "a child is still busy, and shutdown_timeout_ms is running out; its calls may fail"
    log.warn(text, { child = list_of(tree.busy) })
    ongoing.note_interrupted(tree.busy)
  end
  for _, line in ipairs(M.describe_losses(tree)) do
    log[level or "warn"](line.text, { children = line.children })
  end
end

return M
