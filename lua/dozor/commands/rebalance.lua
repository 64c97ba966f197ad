--- rebalance.lua - `dozor rebalance`, which moves children to the nodes that their selectors now prefer.
---
--- Each node's coordinator moves the children of shared supervisors. The children of an ordinary supervisor
--- move only if the operator names that supervisor. They usually do not save their state, so a move loses it.

local better_nodes = require "dozor.commands.better_nodes"
local errors = require "dozor.runtime.errors"
local find = require "dozor.inspect.find"
local handover = require "dozor.planned.handover"
local missed_saves = require "dozor.planned.missed_saves"
local moving = require "dozor.commands.moving"
local nodes = require "dozor.control.nodes"
local outage = require "dozor.commands.outage"
local paths = require "dozor.runtime.path"
local restart = require "dozor.commands.restart"
local serve = require "dozor.control.serve"
local shared_view = require "dozor.inspect.shared_view"
local supervisor = require "dozor.supervisor"
local tasks = require "dozor.runtime.tasks"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local READS_AT_ONCE = 100
local MAX_SKIPPED = 10 -- the most skipped supervisors that the output names
local IS_GROUP = "is %s, so each move would also restart siblings; to move a child: dozor move CHILD NODE"

-- ------------------------------------------------------------------------------------------------- output --

local function verb_of(client) return client.options["dry-run"] and "would move" or "moved" end

--- Prints moves, and counts them in `totals` by kind. A child that no other node has taken counts as "left".
local function print_moves(client, all, totals)
  for _, move in ipairs(all) do
    if move.kind == "no_node" or move.kind == "pinned" then move.kind = "left" end
  end

  for _, moves in ipairs(moving.group(all, "to")) do
    local first = moves[1]
    local subject, from =
      ("%s  %s"):format(first.supervisor, moving.subject_of(moves)), text.short(first.from)
    if first.kind == "moved" then
      client.out("%s %s from %s to %s\n", subject, verb_of(client), from, text.short(first.to))
    elseif first.kind == "busy" then
      client.out("%s left on %s: too busy to move\n", subject, from)
    elseif first.kind == "left" then
      client.err("dozor: %s left on %s: %s\n", subject, from, restart.why_no_node(moving.cause_of(moves)))
    elseif first.kind == "failed" then
      moving.print_failed(client, moves)
    end

    restart.print_losses(client, moves)
    totals[first.kind] = (totals[first.kind] or 0) + #moves
  end
end

--- Names ordinary supervisors whose children have selectors, but were not considered.
local function print_skipped(client, skipped)
  for _, sup in ipairs(util.first(skipped, MAX_SKIPPED)) do
    local why = "is not shared; to move its children: dozor rebalance " .. text.quoted(sup.path)
    if restart.RESTARTS_SIBLINGS[sup.strategy] then why = IS_GROUP:format(sup.strategy) end
    client.out("%s  skipped: it %s\n", sup.path, why)
  end

  if #skipped > MAX_SKIPPED then
    client.out("%s skipped\n", text.plural(#skipped - MAX_SKIPPED, "more supervisor", "more supervisors"))
  end
end

-- ----------------------------------------------------------------------------------- ordinary supervisors --

--- Adds two lists to a supervisor's description. `movable` contains its running children that have a
--- selector. `temporary` contains the paths of its running temporary children.
local function read_children(sup)
  local default = supervisor.stats(sup.pid).node_selector
  local running = find.select_children(sup.pid, function(child) return child.pid and child end)

  for _, child in ipairs(running) do
    local selector = child.spec.node_selector or default
    if child.spec.restart == "temporary" then
      table.insert(sup.temporary, paths.join(sup.path, child.id))
    elseif selector then
      table.insert(
        sup.movable,
        { id = child.id, node = child.node_id, selector = selector, weight = child.spec.weight }
      )
    end
  end
end

--- Returns the supervisors that are not shares, each after its parent, and the silent nodes.
---@param top? string only the supervisor with this path, and those below it
---@param only? table<string, boolean> the ids of the nodes to ask; by default all
local function ordinary_supervisors(top, only)
  local all, silent = moving.list_supervisors("trees_of", { fold = 1 }, only)
  local list = {}
  for _, sup in ipairs(all) do
    if not sup.is_local_supervisor and (not top or paths.is_within(sup.path, top)) then
      sup.movable, sup.temporary = {}, {}
      table.insert(list, sup)
    end
  end

  local failure
  tasks.each(list, function(sup)
    local ok, err = pcall(read_children, sup)
    if not (ok or errors.is_gone(err)) then failure = failure or err end
  end, READS_AT_ONCE)
  if failure then error(failure, 0) end

  return util.stable_sort(list, function(sup) return #sup.path end), silent
end

--- Whether a child has a selector that can place it on another node than the supervisor's.
local function has_selectors(sup)
  for _, child in ipairs(sup.movable) do
    if child.selector ~= "local" then return true end
  end
  return false
end

--- Whether the path, or one of its ancestors, is in the set.
local function is_within_any(path, set)
  while path and not set[path] do
    path = paths.parent_of(path)
  end
  return path ~= nil
end

local function temporary_children(supervisors)
  local list = {}
  for _, sup in ipairs(supervisors) do
    util.append(list, sup.temporary)
  end
  return list
end

--- Returns the paths of the subtrees that must stay, as a set. A move restarts a subtree from its spec. The
--- restart would end a temporary child, forget a child that was added at run time, and run a finished child
--- again. A subtree that contains any of these children therefore stays.
---@param top dozor.Pid
---@param temporary string[] the paths of the running temporary children
local function subtrees_with_losses(top, temporary)
  local tree, has_losses = handover.walk { supervisor = top }, {}
  for _, list in ipairs { temporary, tree.forgotten, tree.repeated } do
    for _, child in ipairs(list) do
      local path = paths.parent_of(child)
      while path and not has_losses[path] do
        has_losses[path] = true
        path = paths.parent_of(path)
      end
    end
  end
  return has_losses
end

--- Makes the planned moves, with one command for each destination, and notes their outcomes. Once a child has
--- failed to move or has missed a save, no further child is stopped.
local function make_moves(client, sup, moves)
  local obstacle
  for _, same in ipairs(util.group_by(moves, function(move) return move.to end)) do
    obstacle = obstacle or missed_saves.first(client.saves) and missed_saves.CAUSE

    local ids = {}
    for i, move in ipairs(same) do
      ids[i] = move.id
      if obstacle then moving.note_left(move, obstacle) end
    end
    if not obstacle then moving.run(client, sup, { purpose = "move", ids = ids, to = same[1].to }, same) end

    for _, move in ipairs(same) do
      obstacle = obstacle or move.cause and moving.AFTER_FAILURE
    end
  end
end

--- Rebalances the children of one supervisor, and returns the moves.
---@param has_losses table<string, true> the paths of the subtrees that must stay
local function rebalance_children(client, sup, has_losses)
  local children = {}
  for _, child in ipairs(sup.movable) do
    if not has_losses[paths.join(sup.path, child.id)] then table.insert(children, child) end
  end

  if #children < #sup.movable then
    local form = "%s  %s skipped: a move would forget a child, or run one again\n"
    client.out(form, sup.path, text.plural(#sup.movable - #children, "subtree", "subtrees"))
  end

  local moves = better_nodes.plan(sup, children)
  if not client.options["dry-run"] then make_moves(client, sup, moves) end
  return moves
end

--- Rebalances an ordinary supervisor and the supervisors below it, from the top down. Skips temporary
--- subtrees. Also skips a subtree that has just moved, because its new supervisor has placed its children
--- again.
local function rebalance_ordinary(client, target, totals)
  local strategy = supervisor.stats(target.inner).strategy
  if restart.RESTARTS_SIBLINGS[strategy] then
    serve.refuse("nothing was moved; %s " .. IS_GROUP, target.path, strategy)
  end

  -- Every node must reply. A silent node may run a temporary child that a subtree's move would end, and the
  -- children on that node could not be stopped.
  local supervisors, silent = ordinary_supervisors(target.path)
  if silent[1] then serve.refuse("nothing was moved; %s %s", text.short(silent[1].node), silent[1].why) end

  if not client.options["dry-run"] then
    outage.refuse_durable { { supervisor = target.inner } }
    client.audit("rebalance", target.path)
  end

  local temporary = temporary_children(supervisors)
  local is_spared, has_losses = util.set_of(temporary), subtrees_with_losses(target.inner, temporary)
  local skipped = {}
  for _, sup in ipairs(supervisors) do
    local is_wanted = sup.movable[1] and not is_within_any(sup.path, is_spared)
    if is_wanted and restart.RESTARTS_SIBLINGS[sup.strategy] then
      if has_selectors(sup) then table.insert(skipped, sup) end
    elseif is_wanted then
      local function work() return rebalance_children(client, sup, has_losses) end
      local moves = restart.patiently(client, sup.path, work)
      print_moves(client, moves, totals)
      if totals.failed or missed_saves.first(client.saves) then break end

      for _, move in ipairs(moves) do
        is_spared[move.path] = move.kind == "moved" or nil
      end
    end
  end
  print_skipped(client, skipped)
end

-- ------------------------------------------------------------------------------------- shared supervisors --

--- Rebalances one node after another. Each node skips the units that earlier nodes have just moved to it, so
--- no unit moves twice, even if its selector picks another node each time. Returns the set of the nodes that
--- replied, and the list of the silent nodes.
---@param name? string by default, all shared supervisors
local function rebalance_shared(client, name, totals)
  local dry_run = client.options["dry-run"]

  local function stop_of(sup)
    return sup.is_local_supervisor and (not name or sup.id == name) and { supervisor = sup.pid }
  end
  if not dry_run then moving.refuse_in_outage(stop_of) end

  local replies, silent = nodes.query "coordinator"
  if not dry_run then client.audit("rebalance", name) end

  local arrived, replied = {}, {}
  for _, reply in ipairs(replies) do
    if missed_saves.first(client.saves) then break end

    local options = { name = name, dry_run = dry_run, except = arrived[reply.node] }
    local moves = reply.value and moving.call_coordinator(reply.value, "rebalance", options) or {}

    for _, move in ipairs(moves) do
      if move.to then
        arrived[move.to] = arrived[move.to] or {}
        arrived[move.to][move.path] = true
      end
    end
    print_moves(client, moves, totals)
    replied[reply.node] = true
  end
  return replied, silent
end

-- -------------------------------------------------------------------------------------------- the command --

--- Returns the names of the shared supervisors.
---@param only? table<string, boolean> the ids of the nodes to ask; by default all
local function shared_names(only)
  local names = {}
  for i, shared in ipairs(shared_view.merge((nodes.query("shared", nil, only)))) do
    names[i] = shared.name
  end
  return names
end

--- Returns the supervisors whose children have selectors, but are left alone by a bare `dozor rebalance`.
--- The root of a shared tree is not among them, because it has been rebalanced as a whole.
local function skipped_supervisors(only)
  local is_shared, skipped = util.set_of(shared_names(only)), {}
  for _, sup in ipairs((ordinary_supervisors(nil, only))) do
    if has_selectors(sup) and not is_shared[paths.unescape(sup.path)] then table.insert(skipped, sup) end
  end
  return skipped
end

--- Returns the ordinary supervisor that the word names, or nil if it is the name of a shared supervisor.
--- Refuses any other word.
---@return dozor.inspect.Target?
local function ordinary_target(client, word)
  local names = shared_names()
  if util.contains(names, word) then return nil end

  local target = find.maybe(word, client.options.node)
  if not target then
    local hint = names[1] and "; shared supervisors: " .. table.concat(names, ", ") or ""
    return serve.refuse("there is no supervisor '%s'; see dozor tree%s", word, hint)
  end
  if not target.inner or target.local_supervisors then
    serve.refuse("%s is not a running supervisor; to move one child: dozor move CHILD NODE", target.path)
  end
  return target
end

---@param client dozor.control.Client
function M.rebalance(client)
  local name, totals, silent = client.words[1], {}, {}
  local target = name and ordinary_target(client, name)

  if target then
    rebalance_ordinary(client, target, totals)
  else
    local replied
    replied, silent = rebalance_shared(client, name, totals)
    if not name then print_skipped(client, skipped_supervisors(replied)) end
  end

  nodes.print_silent(client.err, silent)
  if totals.moved then
    client.out("%s %s in total\n", moving.count_children(totals.moved), verb_of(client))
  else
    client.out("nothing %s\n", verb_of(client))
  end

  local is_incomplete = totals.failed or totals.left or silent[1]
  return is_incomplete and 1 or 0
end

return M
