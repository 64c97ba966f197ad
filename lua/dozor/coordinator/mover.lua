--- mover.lua - moves units to other nodes, for a shutdown, an update, `drain`, `move` and `rebalance`. The
--- terms are defined in coordinator_process.lua.
---
--- A move runs on the unit's old node. No process migrates: the old one stops, and a new one starts from the
--- record. `move_unit`, or `restart` for `restart_child` and `dozor move`, takes these steps:
---   1. It begins the operation "move" or "restart" (lifecycle.lua), so a unit that is still starting moves
---      only after its start is over.
---   2. `choose_destination` runs the selector, and asks the chosen node whether it would accept the unit.
---      The unit is not disturbed until a node has agreed and has reserved room for the unit's weight.
---      During a shutdown that is short of time, the selector runs, but the chosen node is not asked.
---   3. `await_ready` runs the *handover* (handover.lua): each process of the unit runs `before_move`,
---      finishes its current work, and sets the other messages aside. The operation is suspended meanwhile.
---      If anything has changed, the move begins again.
---   4. `transfer` stops the process, keeps the claim, and sends the record's token to the new node. A unit
---      that has finished by then is released instead, and so is any unit if a shutdown is short of time.
---   5. The new node claims the record with that token, and starts the unit (`directory.start_for_peer`). If
---      it does not, the old node releases the record and has the unit started on any node.
---
--- When the old process exits, it may leave unhandled messages that were sent to its address. Casts and sends
--- return to their routers, which send them again. Calls fail with `noproc`, and their callers repeat them.
--- Messages that were sent to the old pid fail or are dropped.
---
--- If the old node dies before the new claim, the record is free once that node's lease has ended. The same
--- applies if the new node dies after its claim. The move may then report "failed", and the scan or the next
--- message starts the unit.

local core = require "dozor.core"
local claims = require "dozor.coordinator.claims"
local directory = require "dozor.coordinator.directory"
local failures = require "dozor.coordinator.failures"
local handover = require "dozor.planned.handover"
local lifecycle = require "dozor.coordinator.lifecycle"
local log = require "dozor.log"
local missed_saves = require "dozor.planned.missed_saves"
local paths = require "dozor.runtime.path"
local peers = require "dozor.coordinator.peers"
local requests = require "dozor.coordinator.requests"
local tasks = require "dozor.runtime.tasks"
local units = require "dozor.coordinator.units"
local util = require "dozor.runtime.util"

local M = {}

local UNITS_AT_ONCE = 1000
local SLOT_MS = 250 -- a move that takes longer no longer counts towards UNITS_AT_ONCE
local STABLE_MS = 10000 -- see `keep_balanced`
local REBALANCE_WAIT_MS = 3000 -- how long a move without a deadline waits for a busy unit
local RECHECK_AFTER_MS = 100 -- the chosen node is consulted again if the unit took this long to get ready
--- The time that a shutdown reserves for each process: enough for a handover and a stop on a small machine.
local RESERVED_MS = 0.2
local me = peers.me

-- These are fractions of the time until a shutdown's deadline.
local COUNT_FRACTION = 0.1 -- how long the moves wait for the processes to be counted
local MIN_WAIT_FRACTION = 0.5 -- the least time that a busy unit gets, whatever RESERVED_MS adds up to
--- Transfers may end this long after the deadline, so that a few units that were interrupted can still move.
local OVERTIME_FRACTION = 0.1

--- The exit reason of a tree that is moving. It shows the other nodes that the tree has not finished.
local MOVED = { code = "shutdown", cause = "moved" }
local SAME_NODE = { code = "no_available_node", message = "it has failed to move, and has restarted there" }

---@alias dozor.coordinator.MoveKind
---| "moved" the child runs on the node `to`; in a dry run, it would
---| "pinned" the child can run only on its current node
---| "no_node" no other node accepts the child, for the reason `cause`
---| "busy" the child did not get ready in time
---| "failed" the unit was stopped, and has not started again yet because of `cause`
---| "left" a rebalance of an ordinary supervisor should have moved the child, but could not
---| "ended" the child finished or was removed before a rebalance of its ordinary supervisor could move it

---@class dozor.coordinator.MoveResult
---@field kind dozor.coordinator.MoveKind
---@field to? string
---@field cause? dozor.Error
---@field losses? dozor.planned.Losses

---@class dozor.coordinator.Move: dozor.coordinator.MoveResult
---@field path string
---@field supervisor string the path of the child's supervisor; for a whole tree, the same as `path`
---@field from string

---@class dozor.coordinator.MoveOptions
---@field cause dozor.coordinator.MoveCause the cause that is reported in the event `child_migrated`
---The time at which a unit that is still busy is interrupted, on the clock of `core.now`. Without a
---deadline, a unit that is busy for REBALANCE_WAIT_MS is not moved.
---@field deadline? number
---@field leaves? boolean do not choose this node
---@field excluded? table<string, true> the ids of other nodes not to choose
---@field must_stop? boolean stop a unit that no other node accepts
---@field dry_run? boolean
---@field slot_ms? number default SLOT_MS
---@field reserve? dozor.coordinator.Reserve only in a shutdown
---Watches for children that lose state because their last save has failed or has not run. Once it has seen
---such a child, no further move begins.
---@field saves? dozor.planned.SaveWatch

---@class dozor.coordinator.Reserve counts the processes that a shutdown still needs time to stop
---@field by_unit table<dozor.coordinator.Unit, integer> the process count of each unit that has not stopped
---@field total integer
---@field ends_at number when all of them should have stopped
---@field is_reported? boolean the warning that time is short has been logged

-- ----------------------------------------------------------------------------------------------- one unit --

--- Several moves of a unit may overlap, such as a drain and a dry run. A node that agrees to receive the unit
--- reserves room for it only once, so the moves share that reservation, and only the move that ends last
--- cancels the reservation.
local open_moves = {} ---@type table<string, integer> by the unit's key
local has_reservations = {} ---@type table<string, true> by the unit's key

--- Returns true if the peer would start the unit, or false and the cause.
local function accepts(peer, request)
  if request.weight then has_reservations[units.key(request.name, request.id)] = true end
  local reply = peer and peers.call(peer, "refusal", request)
  if not reply then return false end
  return reply.cause == nil, reply.cause
end

local function knows_weights(peer) return peer.knows_weights end

--- Calls `move(...)`, and then tells the other nodes to cancel their reservations for the units in `list`,
--- even if `move` has raised an error.
---@param list dozor.coordinator.Unit[]
local function with_reservations(list, move, ...)
  for _, unit in ipairs(list) do
    open_moves[unit.key] = (open_moves[unit.key] or 0) + 1
  end
  local ok, result = pcall(move, ...)

  local keys = {}
  for _, unit in ipairs(list) do
    local key = unit.key
    open_moves[key] = open_moves[key] > 1 and open_moves[key] - 1 or nil
    if has_reservations[key] and not open_moves[key] then
      has_reservations[key] = nil
      table.insert(keys, key)
    end
  end
  if keys[1] then
    peers.broadcast("cancel_reservations", { from = core.node(), keys = keys }, knows_weights)
  end

  if not ok then error(result, 0) end
  return result
end

local function no_node(message) return nil, { code = "no_available_node", message = message } end

--- Chooses the unit's next node, which may be this node. Runs the selector, and runs it again without each
--- node that refuses the unit. Returns the node, or nil and the cause.
---@param excluded table<string, any> by node id; the nodes that refuse are added
---@param is_hurried? boolean do not wait for the node to agree
---@return string? node
---@return any cause
local function choose_destination(unit, request, excluded, is_hurried)
  -- A move restarts the child, so temporary children are not moved. The exception is an on-demand temporary
  -- child that is named in `restart_child`, `dozor restart` or `dozor move`.
  local must_not_restart = unit.mode == "on_demand"
    and request.cause ~= "restart_child"
    and units.is_temporary(unit)
  if unit.mode == "temporary" or must_not_restart then
    return no_node "a temporary child is never restarted"
  end

  local cause
  while units.is_registered(unit) do
    local ok, node, selector_error = pcall(directory.choose, request, excluded)
    if not ok then return nil, node end
    local peer = node and peers.get(node)
    if not peer then
      cause = cause or selector_error
      break
    end

    if peer == me or is_hurried then return node end
    local is_accepted, refusal = accepts(peer, request)
    if is_accepted then return node end
    excluded[peer.node] = true
    cause = refusal or cause
  end

  if cause then return nil, cause end
  return no_node "no other node can accept the child"
end

--- Ends the operation and returns true if the process has exited while the operation was choosing a node. The
--- clean-up then decides whether the unit has finished.
local function end_operation_if_exited(unit)
  if lifecycle.has_process(unit) then return false end
  units.end_operation(unit)
  return true
end

--- Runs the unit's handover, and waits until the unit is ready to stop. The caller's operation is ended for
--- that time, so that calls can still find the unit. The caller has the operation again only if the result is
--- "ready". "busy" means that the unit did not get ready in time. "changed" means that the unit is gone, or
--- that `node` no longer accepts it.
---@param request? dozor.coordinator.Request
---@param node? string the unit's next node, if one has agreed
---@param interrupt_at? number see `deadline` in dozor.coordinator.MoveOptions
---@return "ready"|"busy"|"changed"
---@return dozor.planned.Losses?
local function hand_over(unit, request, node, interrupt_at)
  local operation, began = unit.operation, core.now()
  units.end_operation(unit)

  local plan = units.handover_of(unit, interrupt_at or began + REBALANCE_WAIT_MS)
  plan.is_brief = request and request.purpose == "restart"
  unit.was_handed_over = true
  local tree = handover.prepare(plan)
  if tree.busy[1] and not interrupt_at then -- a move without a deadline never interrupts a unit
    handover.cancel(plan)
    return "busy"
  end

  -- During the wait, the node may have begun to refuse units.
  local is_accepted = true
  if node and node ~= core.node() and core.now() - began >= RECHECK_AFTER_MS then
    is_accepted = accepts(peers.get(node), request)
  end
  if not is_accepted then handover.cancel(plan) end
  if not is_accepted or not units.begin_operation(unit, operation) then return "changed" end

  handover.report(tree)
  return "ready", handover.losses_of(tree)
end

--- Runs the handover of a unit that will stop without a successor, so that the unit runs `before_move` and
--- finishes its calls. The caller must have begun an operation.
---@param unit dozor.coordinator.Unit
---@param deadline number
function M.prepare_stop(unit, deadline)
  local plan = units.handover_of(unit, deadline)
  handover.announce(plan) -- `before_move` may take until the deadline, as a workflow's steps need

  plan.is_brief, plan.is_final = true, true
  handover.report(handover.prepare(plan))
end

local handovers = {} -- unit -> a condition that is signalled when the unit's handover has ended

--- Like `hand_over`, but normally allows only one handover of a unit at a time. The unit's operation cannot
--- ensure that, because `hand_over` ends it during the wait.
---
--- Suppose that two moves waited for the same unit. The first gives up and cancels the handover, so the child
--- takes its next message. The second would then stop the child in the middle of that message.
---@return "ready"|"busy"|"changed"
---@return dozor.planned.Losses?
local function await_ready(unit, request, node, interrupt_at)
  if not unit.pid then return "ready" end -- it is waiting for its restart, so it has no work to finish

  -- Another handover is in progress. Wait for its end, and then return "changed", so that the move begins
  -- again. A move without a deadline returns "busy" if that wait times out. Two callers do not wait: a move
  -- whose deadline has passed, and `dozor restart`. The operator may be restarting the child because it is
  -- stuck, which also blocks the other handover.
  if handovers[unit] then
    local max_wait_ms = interrupt_at and interrupt_at - core.now() or REBALANCE_WAIT_MS
    local is_restart = request and request.purpose == "restart"
    if max_wait_ms <= 0 or is_restart then return hand_over(unit, request, node, interrupt_at) end

    units.end_operation(unit)
    local has_ended = tasks.wait(handovers[unit], max_wait_ms)
    if has_ended or interrupt_at then return "changed" end
    return "busy"
  end

  local ended = {}
  handovers[unit] = ended
  local ok, result, losses = pcall(hand_over, unit, request, node, interrupt_at)
  handovers[unit] = nil
  tasks.wake(ended)

  if not ok then error(result, 0) end
  return result, losses
end

--- Stops the unit's process. Returns the record's token, or nil if this node has lost the record.
local function stop_for_move(unit) return units.stop(unit, not unit.id and MOVED or nil) end

--- Records why a unit's next process has not started, because a reload must learn that at once.
local function note_restart_error(unit, err)
  unit.restart_error = err
  if err.code == "child_start_failed" then failures.note_start(unit.key, err) end
end

--- Stops the unit, and starts it on the other node. Ends the operation. Raises if the unit does not run
--- afterwards, unless it has just finished or forgotten its state.
---@return dozor.coordinator.Outcome
local function transfer(unit, request, node)
  local progress = request.progress
  progress.token = stop_for_move(unit)

  -- A tree exits with MOVED, so `was_released` is always false for a tree. That does no harm, because the
  -- flag matters only for a durable child.
  progress.was_released = unit.reason == "shutdown"

  -- If the child finished its work before it was stopped, a move leaves it finished. An explicit restart
  -- starts it again.
  local is_restart = request.cause == "restart_child" and request.purpose ~= "move"
  if not is_restart and units.release_if_finished(unit) then return { kind = "done" } end

  -- A child that has forgotten its state is left asleep, because its `init` might save a new record.
  if unit.is_forgotten and request.cause ~= "restart_child" then
    claims.release(unit)
    return { kind = "done" }
  end

  -- The other node claims the record with this node's token. The record is not free in between, so no third
  -- node starts the unit.
  local peer = peers.get(node)
  local ok, outcome
  if peer then
    progress.stage = "transferring"
    ok, outcome = pcall(peers.call, peer, "start", request)
    progress.stage = "direct"
  end

  -- Record the result in the unit. An update may be waiting for this unit, and must learn whether the new
  -- code has started (`watch_earlier_restart` in updates.lua).
  local has_raised = peer and not ok
  if has_raised then note_restart_error(unit, outcome) end
  if ok and outcome then unit.next_pid = outcome.pid end

  -- If the other node has claimed the record, this node's token is out of date. The store then ignores the
  -- release, which only removes the unit from this node.
  claims.release(unit)
  if ok and outcome and outcome.kind == "running" then return outcome end

  -- The other node did not start the unit. If its start raised an error, an update fails with that error.
  -- `dozor move` also fails with it, but first tries to start the unit on this node again. In all other cases
  -- the selector runs again. It never chooses a node that is draining or closed, so in a drain the unit stays
  -- down until another node can take it.
  if has_raised and request.cause == "update" then error(outcome, 0) end
  if has_raised and request.purpose == "move" then
    request.to = core.node()
    pcall(directory.locate_until, "start", request, directory.ROUND_MS)
    error(outcome, 0)
  end
  return directory.locate_until("start", requests.for_any_node(request), directory.ROUND_MS)
end

--- Returns the room that the unit needs on its next node: its own weight plus the weights of its descendants
--- on this node. Returns nil if neither the unit nor those descendants have a weight.
local function weight_with_children(unit)
  local may_have_children = not unit.has_activation and core.load() > 0
  if not may_have_children then return unit.weight end

  local registration = unit.registration
  local below = handover.weight_below(registration.supervisor, unit.id or registration.name, core.node())
  return below > 0 and below + (unit.weight or 0) or unit.weight
end

--- Returns the request that starts the unit on its next node.
---@param to? string the only node that may start it
---@return dozor.coordinator.Request
local function request_for(unit, cause, to, purpose)
  local request = requests.new {
    name = unit.registration.name,
    id = unit.id,
    with = unit.spec,
    weight = unit.weight,
    from_node = core.node(),
    cause = cause,
    to = to,
    purpose = purpose,
  }
  request.progress.is_dynamic = unit.spec ~= nil
  return request
end

--- Stops a unit that no node takes over, and ends the operation. The record keeps its desired state.
local function stop_and_release(unit)
  stop_for_move(unit)
  if not units.release_if_finished(unit) then claims.release(unit) end
end

--- Sets how many of a unit's processes still have to stop. Nil means that the unit has stopped.
---@param reserve dozor.coordinator.Reserve
---@param count? integer
local function set_reserved(reserve, unit, count)
  if not reserve.by_unit[unit] then return end -- the unit stopped before its processes were counted
  reserve.total = reserve.total - reserve.by_unit[unit] + (count or 0)
  reserve.by_unit[unit] = count
end

--- Whether the rest of a shutdown's time is needed for stopping the remaining processes.
---@param reserve? dozor.coordinator.Reserve
local function is_short_of_time(reserve)
  if not reserve then return false end
  return core.now() + reserve.total * RESERVED_MS >= reserve.ends_at
end

--- Logs, once in a shutdown, that units are released instead of transferred.
local function warn_of_short_time(reserve)
  if reserve.is_reported then return end
  reserve.is_reported = true

  local text = "shutdown: time is short, so some children are stopped now and start elsewhere later; "
    .. "next time, drain the node first, or raise shutdown_timeout_ms"
  log.warn(text, { processes_left = reserve.total })
end

--- Moves a unit if its selector picks another node. Returns nil if the unit is gone, or stays on a node that
--- it does not have to leave.
---@param options dozor.coordinator.MoveOptions
---@return dozor.coordinator.MoveResult?
local function move_unit(unit, options)
  if missed_saves.first(options.saves) then return { kind = "no_node", cause = missed_saves.CAUSE } end
  if not units.begin_operation(unit, "move") then return end

  -- If the unit cannot stay on this node (`must_stop`), the destination needs room only for the unit's own
  -- weight, and not for the weights of its children. The unit's children may then be left pending for lack of
  -- room.
  local request = request_for(unit, options.cause)
  if not options.must_stop then request.weight = weight_with_children(unit) end
  local excluded = util.merge({ [core.node()] = options.leaves }, options.excluded or {})

  -- If the shutdown is short of time, the unit will be released instead of transferred, so no node has to
  -- agree. The selector still runs, to find out whether any node could run the unit. If none could, the unit
  -- gets no successor, and must handle all its messages before it stops.
  local is_hurried = is_short_of_time(options.reserve)
  local node, cause = choose_destination(unit, request, excluded, is_hurried)
  if end_operation_if_exited(unit) then return move_unit(unit, options) end -- waits for the clean-up

  if not node and options.must_stop then
    M.prepare_stop(unit, options.deadline)
    return stop_and_release(unit)
  end

  local stays_here = not node or node == core.node()
  if stays_here then
    units.end_operation(unit)
    if not options.leaves then return end
    return { kind = units.is_pinned(unit) and "pinned" or "no_node", cause = cause }
  end

  if options.dry_run then
    units.end_operation(unit)
    return { kind = "moved", to = node }
  end

  local agreed_node = not is_hurried and node or nil
  local readiness, losses = await_ready(unit, request, agreed_node, options.deadline)
  if readiness == "changed" then return move_unit(unit, options) end
  if readiness == "busy" then return { kind = "busy" } end

  -- A transfer would wait for the start on the other node, and there is no time for that. Release the record
  -- instead. The scan or the next message then starts the unit.
  if is_hurried or is_short_of_time(options.reserve) then
    warn_of_short_time(options.reserve)
    return stop_and_release(unit)
  end

  local ok, outcome = pcall(transfer, unit, request, node) ---@type boolean, table
  if not ok then return { kind = "failed", cause = outcome } end
  if outcome.kind == "done" then return end

  -- If the chosen node has failed, the unit may have started on any other.
  local to = core.node_of(outcome.pid)
  if to == core.node() then return { kind = "no_node", cause = SAME_NODE } end
  return { kind = "moved", to = to, losses = losses }
end

--- Restarts the unit on this node, and ends the operation "restart". Raises the error of a failed start.
---@return dozor.coordinator.Outcome
local function restart_here(unit, request)
  local deadline = core.now() + core.shutdown_timeout_ms
  if request.purpose then
    if await_ready(unit, request, core.node(), deadline) == "changed" then return { kind = "retry_now" } end
  else -- `supervisor.restart_child` does not wait for open calls
    units.end_operation(unit)
    handover.announce(units.handover_of(unit, deadline))
    if not units.begin_operation(unit, "restart") then return { kind = "retry_now" } end
  end

  local ok, result = pcall(units.restart, unit) ---@type boolean, any
  if not ok then note_restart_error(unit, result) end
  units.end_operation(unit)
  if not ok then error(result, 0) end
  return { kind = "running", pid = result }
end

---@param unit? dozor.coordinator.Unit
---@return dozor.coordinator.Outcome
local function restart(unit, request)
  -- There is nothing to stop in two cases: the unit has left this node since the look-up, or another move has
  -- already brought it to the requested node. It is then enough to make sure that the unit runs.
  local has_arrived = request.progress.was_elsewhere and request.to == core.node()
  if not unit or has_arrived then
    local outcome = units.start(request)
    local must_move_on = outcome.kind == "running" and request.to and request.to ~= core.node()
    if must_move_on then return { kind = "retry_now" } end
    return outcome
  end

  local function outcome_if_unit_changed()
    return { kind = request.purpose == "move" and unit.has_finished and "done" or "retry_now" }
  end

  if not units.begin_operation(unit, "restart") then return outcome_if_unit_changed() end
  local move_request = request_for(unit, "restart_child", request.to, request.purpose)
  move_request.weight = weight_with_children(unit)
  local node, cause = choose_destination(unit, move_request, {})
  if end_operation_if_exited(unit) then return outcome_if_unit_changed() end

  if node and node ~= core.node() then
    local readiness = await_ready(unit, move_request, node, core.now() + core.shutdown_timeout_ms)
    if readiness == "changed" then return outcome_if_unit_changed() end
    return transfer(unit, move_request, node)
  end

  -- A unit for which the selector finds no node restarts where it is, unless it was meant to leave, or the
  -- selector itself is invalid.
  local must_leave = request.to or me.is_draining
  if not node and (must_leave or cause.code == "invalid_spec") then
    units.end_operation(unit)
    error(cause, 0)
  end
  return restart_here(unit, request)
end

--- Runs `restart_child` on the node that owns the unit. The selector runs again, so the unit may move.
--- `dozor move` also uses this function, and names the destination in `request.to`.
---@param request dozor.coordinator.Request
---@return dozor.coordinator.Outcome
function M.restart(request)
  local unit = units.find(request)
  return with_reservations({ unit }, restart, unit, request)
end

directory.at_holder.restart = M.restart

--- Begins the operation "restart", and waits until the unit can restart on this node without failing a call.
--- Returns false if the unit is gone or `is_due` returns false. The caller then has no operation to end.
---@param unit dozor.coordinator.Unit
---@param is_due fun(): boolean
---@return boolean
function M.prepare_restart(unit, is_due)
  while units.begin_operation(unit, "restart") do
    if not is_due() then
      units.end_operation(unit)
      return false
    end
    if await_ready(unit, nil, core.node(), core.now() + core.shutdown_timeout_ms) == "ready" then
      return true
    end
  end
  return false
end

--- Moves a unit off this node, which an update has excluded. Stops it if no other node accepts it.
---@param unit dozor.coordinator.Unit
---@return dozor.coordinator.MoveResult?
function M.displace(unit)
  local deadline = core.now() + core.shutdown_timeout_ms
  local options = { cause = "update", deadline = deadline, leaves = true, must_stop = true }
  return with_reservations({ unit }, move_unit, unit, options)
end

-- --------------------------------------------------------------------------------------------- many units --

---@param options dozor.coordinator.MoveOptions
local function move_each(list, options)
  local moves, left, all_done = {}, #list, {}

  local function run(unit, done)
    local ok, move = pcall(move_unit, unit, options) ---@type boolean, any
    if ok and move then
      move.path, move.supervisor, move.from = unit.key, paths.escape(unit.registration.name), core.node()
      table.insert(moves, move)
    end

    if options.reserve then set_reserved(options.reserve, unit, nil) end
    left = left - 1
    tasks.wake(done)
    if left == 0 then tasks.wake(all_done) end
    if not ok then error(move, 0) end
  end

  -- At most UNITS_AT_ONCE moves hold a slot. Each move runs in its own task, so a slow move can continue
  -- after it has given its slot to the next unit.
  tasks.each(list, function(unit)
    local done = {}
    tasks.start(run, unit, done)
    tasks.wait(done, options.slot_ms or SLOT_MS)
  end, UNITS_AT_ONCE)
  if left > 0 then tasks.wait(all_done) end

  table.sort(moves, function(a, b) return a.path < b.path end)
  return moves
end

--- Moves the units, and returns the moves, sorted by path.
---@param options dozor.coordinator.MoveOptions
---@return dozor.coordinator.Move[]
local function move_units(list, options) return with_reservations(list, move_each, list, options) end

--- Moves every unit that can run elsewhere off this node. The other units keep running.
---@return dozor.coordinator.Move[]
function M.drain()
  local deadline = core.now() + core.shutdown_timeout_ms
  local options = { cause = "drain", deadline = deadline, leaves = true, saves = missed_saves.watch() }
  return move_units(units.list(), options)
end

--- Counts the processes of the units. A count that takes long continues in the background.
---@param time_ms number the time until the shutdown's deadline
---@return dozor.coordinator.Reserve
local function reserve_for(list, time_ms)
  local reserve = { by_unit = {}, total = #list, ends_at = core.now() + (1 + OVERTIME_FRACTION) * time_ms }
  local possible_trees = {} -- a unit whose process has asked for the record is a single behaviour
  for _, unit in ipairs(list) do
    reserve.by_unit[unit] = 1
    if not unit.has_activation then table.insert(possible_trees, unit) end
  end

  local function count(unit)
    local tree = handover.walk(units.handover_of(unit))
    set_reserved(reserve, unit, math.max(tree.size, 1)) -- the walk misses a unit that is still starting
  end
  tasks.each(possible_trees, count, UNITS_AT_ONCE, COUNT_FRACTION * time_ms)
  return reserve
end

--- Stops every unit of this node, and starts it on another node where possible before the deadline.
---@param deadline number the latest time at which busy units are interrupted, on the clock of `core.now`
---@param excluded table<string, true> the ids of the nodes not to choose
---@return dozor.coordinator.Move[]
function M.evacuate(deadline, excluded)
  local list = units.list()
  local reserve = reserve_for(list, deadline - core.now())
  local options =
    { cause = "shutdown", leaves = true, must_stop = true, reserve = reserve, excluded = excluded }

  -- Interrupt the busy units early enough to leave the reserved time for stopping all processes.
  local left_ms = deadline - core.now()
  local wait_ms = math.max(left_ms - reserve.total * RESERVED_MS, MIN_WAIT_FRACTION * left_ms)
  options.deadline = core.now() + wait_ms

  -- Shorten the slots if necessary, so that every handover begins before `options.deadline`, even if each
  -- move holds its slot for the full time.
  local rounds = math.floor(#list / UNITS_AT_ONCE) + 1
  options.slot_ms = math.min(SLOT_MS, wait_ms / rounds)
  return move_units(list, options)
end

--- Runs the selector of each unit again, and moves the units for which it picks another node. Skips the units
--- whose paths are in the set `except`, because they have just been moved here.
---@param options { name: string?, dry_run: boolean?, except: table<string, boolean>? }
---@return dozor.coordinator.Move[]
function M.rebalance(options)
  local list, except = {}, options.except or {}
  for _, unit in ipairs(units.list(options.name)) do
    if not except[unit.key] then list[#list + 1] = unit end
  end
  return move_units(list, { cause = "rebalance", dry_run = options.dry_run, saves = missed_saves.watch() })
end

local function rebalance_and_log(name)
  local moves, counts = M.rebalance { name = name }, { moved = 0, busy = 0 }
  if #moves == 0 then return end
  for _, move in ipairs(moves) do
    counts[move.kind] = (counts[move.kind] or 0) + 1
  end
  log.info("rebalanced children", { supervisor = name, moved = counts.moved, too_busy = counts.busy })
end

--- Implements `rebalance = true`: rebalances whenever the set of nodes that share the supervisor has changed,
--- and has then stayed the same for STABLE_MS. Returns when the registration is withdrawn, or loses
--- that option.
---@param registration dozor.coordinator.Registration
function M.keep_balanced(registration)
  local name = registration.name
  local known_nodes = core.node()
  local due_at -- nil while the children are balanced
  while me.registrations[name] == registration and registration.rebalance do
    local nodes = table.concat(peers.nodes_with(name, peers.is_open), " ")
    if nodes ~= known_nodes then
      known_nodes = nodes
      due_at = core.now() + STABLE_MS
    end

    if due_at and core.now() >= due_at then
      due_at = nil
      if peers.is_open(me) then rebalance_and_log(name) end
    else
      tasks.wait(peers.changed, due_at and due_at - core.now())
    end
  end
end

return M
