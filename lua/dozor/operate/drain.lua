--- drain.lua - `dozor drain`, `undrain`, `move` and `rebalance`: the commands that move children between
--- nodes.

local core = require "dozor.core"
local change = require "dozor.operate.change"
local child_path = require("dozor.runtime.path").join
local find = require "dozor.operate.find"
local handover = require "dozor.failover.handover"
local nodes = require "dozor.operate.nodes"
local process = require "dozor.process"
local serve = require "dozor.operate.serve"
local shared_view = require "dozor.operate.shared_view"
local supervisor = require "dozor.supervisor"
local text = require "dozor.operate.text"

local M = {}

local PROGRESS_MS = 1000

--- The record of a node that is up.
local function node_named(word)
  local known = {}
  for _, node in ipairs(require("dozor.cluster").nodes()) do
    if node.id == word or node.name == word then return node end
    known[#known + 1] = node.name
  end
  table.sort(known)
  serve.refuse("node '%s' is unknown or not up; available nodes: %s", word, table.concat(known, ", "))
end

--- The ids of one supervisor's children that run on the node.
local function children_on(sup, node)
  local ids = {}
  find.each_child(sup.pid, function(child)
    if child.node_id == node and child.pid then ids[#ids + 1] = child.id end
  end)
  return ids
end

local function count_children(count) return text.plural(count, "child", "children") end

local function pid_of(sup, id)
  local ok, child = pcall(supervisor.child, sup.pid, id)
  return ok and child and child.pid or nil
end

local function report_stopped(client, path, node, err)
  client.err(("dozor: %s is now stopped: %s\n"):format(path, text.line(text.reason(err))))
  client.err(
    ("  to start it again: dozor undrain %s; dozor start %s\n"):format(text.short(node), text.quoted(path))
  )
end

--- Moves them one after another. A child without another node keeps running. If one fails to start on its
--- new node, the next might too, so the rest stay. Returns how many are pinned, and how many others stay.
local function move_all(client, sup, ids, node)
  local began, reported_at, moved, pinned, homeless, why = core.now(), core.now(), 0, 0, 0, nil
  for i, id in ipairs(ids) do
    local path = child_path(sup.path, id)
    local ok, err = handover.around(pid_of(sup, id), path, supervisor.restart_child, sup.pid, id)
    if ok or err.code == "child_not_found" then
      moved = moved + 1
    elseif err.pinned then
      pinned = pinned + 1
    elseif err.code == "no_available_node" and pid_of(sup, id) then
      homeless, why = homeless + 1, why or change.why_no_node(err)
    else
      report_stopped(client, path, node, err)
      break
    end
    if core.now() - reported_at > PROGRESS_MS then
      reported_at = core.now()
      client.out(("  %s  %s of %s\n"):format(sup.path, text.number(i), text.number(#ids)))
    end
  end
  if moved > 0 then
    local took = text.duration(core.now() - began)
    client.out(
      ("  %s  %s moved off %s in %s\n"):format(sup.path, count_children(moved), text.short(node), took)
    )
  end
  if pinned > 0 then
    client.out(("  %s  %s can run only on that node\n"):format(sup.path, count_children(pinned)))
  end
  if why then client.out(("  %s  %s left running: %s\n"):format(sup.path, count_children(homeless), why)) end
  return pinned, #ids - moved - pinned
end

--- Runs an operation in a node's coordinator, however long it takes.
local function call_coordinator(coordinator, operation, argument)
  return process.call(coordinator, { operation, argument }, "infinity")
end

--- Groups a coordinator's moves by supervisor and `key_of(move)`, in their order. Each group is a list.
local function group(moves, key_of)
  local groups, by_key = {}, {}
  for _, move in ipairs(moves) do
    local sup = move.path:match "^[^/]*"
    local key = sup .. "/" .. key_of(move)
    if not by_key[key] then
      by_key[key] = { supervisor = sup }
      groups[#groups + 1] = by_key[key]
    end
    table.insert(by_key[key], move)
  end
  return groups
end

local function subject_of(moves)
  return moves[1].path == moves.supervisor and "the whole tree" or count_children(#moves)
end

local function report_failed_moves(client, moves)
  local first = moves[1]
  local cause = text.line(text.cause(first.cause), 160)
  client.err(
    ("dozor: %s: %s stopped and did not start again: %s\n"):format(moves.supervisor, subject_of(moves), cause)
  )
  client.err(("  for details: dozor why %s\n"):format(text.quoted(first.path)))
end

local function outcome_of(move)
  return move.has_failed and "failed"
    or move.is_pinned and "pinned"
    or move.to ~= move.from and move.to and "moved"
    or "left"
end

--- Has the node's coordinator move its units. Returns how many are pinned, and how many others stay or fail.
local function drain_units(client, coordinator, node)
  local began, pinned, stays = core.now(), 0, 0
  local all = change.patiently(
    client,
    node.name,
    function() return call_coordinator(coordinator, "drain", true) end,
    "dozor status"
  )
  for _, moves in ipairs(group(all, outcome_of)) do
    local outcome, start = outcome_of(moves[1]), ("  %s  %s"):format(moves.supervisor, subject_of(moves))
    if outcome == "moved" then
      client.out(("%s moved off %s in %s\n"):format(start, node.name, text.duration(core.now() - began)))
    elseif outcome == "pinned" then
      pinned = pinned + #moves
      client.out(start .. " can run only on that node\n")
    elseif outcome == "left" then
      stays = stays + #moves
      client.out(
        ("%s left running: %s\n"):format(
          start,
          change.why_no_node(moves[1].cause or { cause = "placed on the same node again" })
        )
      )
    else
      stays = stays + #moves
      report_failed_moves(client, moves)
    end
  end
  return pinned, stays
end

--- Exits with 0 if stopping the node would end nothing but children that are pinned to it.
---@param client dozor.operate.Client
function M.drain(client)
  local node, pinned, stays = node_named(client.words[1]), 0, 0
  local coordinator = nodes.query_one("drain", true, node.id)
  client.audit("drain", node.id)
  client.out(("%s  no longer accepting new children\n"):format(node.name))
  if coordinator then
    pinned, stays = drain_units(client, coordinator, node)
  end
  local replies, silent = nodes.query("supervisors_of", node.id)
  for _, reply in ipairs(replies) do
    for _, sup in ipairs(reply.value) do
      local ok, ids = pcall(children_on, sup, node.id) -- it may have moved with its parent
      if ok then
        local tied, others = move_all(client, sup, ids, node.id)
        pinned, stays = pinned + tied, stays + others
      end
    end
  end
  for _, path in ipairs(nodes.query_one("roots_reaching_out", nil, node.id)) do
    stays = stays + 1
    client.out(("  %s  not moved: this supervisor was started by a script on %s\n"):format(path, node.name))
  end
  if #silent > 0 then
    nodes.print_silent(client.err, silent)
    client.out(
      (
        "%s  may still be running children whose supervisors are on the nodes that did not respond; "
        .. "retry: dozor drain %s\n"
      ):format(node.name, node.name)
    )
    return 1
  end
  if stays > 0 then
    client.out(
      ("%s  is not empty (see dozor tree); to cancel the drain: dozor undrain %s\n"):format(
        node.name,
        node.name
      )
    )
    return 1
  end
  local state = pinned > 0 and "is running only pinned children" or "is empty"
  client.out(("%s  %s and can be stopped\n"):format(node.name, state))
  return 0
end

---@param client dozor.operate.Client
function M.undrain(client)
  local node = node_named(client.words[1])
  local coordinator = nodes.query_one("drain", false, node.id)
  if coordinator then call_coordinator(coordinator, "drain", false) end
  client.audit("undrain", node.id)
  client.out(
    ("%s  accepting new children again; children that were moved will not move back\n"):format(node.name)
  )
  return 0
end

---@param client dozor.operate.Client
function M.move(client)
  local target, node = find.one(client.words[1], client.options.node), node_named(client.words[2])
  if target.local_supervisors then
    serve.refuse(
      "%s is a shared supervisor; move its children individually, or run dozor rebalance",
      target.path
    )
  end
  if not target.child then
    serve.refuse("%s is not a child of a supervisor; only children can be moved", target.path)
  end
  if target.child.status == "stopped" then
    serve.refuse("%s is stopped; start it first: dozor start %s", target.path, text.quoted(target.path))
  end
  if shared_view.is_at_rest(target.child) then
    serve.refuse("%s is %s, so there is nothing to move", target.path, target.child.status)
  end
  if node.status ~= "up" then serve.refuse("%s is %s and cannot accept children", node.name, node.status) end
  if target.child.node == node.id and target.pid then
    client.out(("%s  running on %s (no move needed)\n"):format(target.path, node.name))
    return 0
  end
  client.audit("move", target.path .. " to " .. node.name)
  return change.patiently(
    client,
    target.path,
    function() return change.restart_child(client, target, node.id) and 0 or 1 end
  )
end

--- Refuses a name that no node has ensured.
local function must_be_shared(name)
  local names = {}
  for i, all in ipairs(shared_view.merge((nodes.query "shared"))) do
    if all.name == name then return end
    names[i] = all.name
  end
  local known = #names > 0 and "shared supervisors: " .. table.concat(names, ", ")
    or "start one with supervisor.ensure"
  serve.refuse("there is no shared supervisor '%s'; %s", name, known)
end

--- Prints one node's moves. Returns how many units have moved, and how many have failed.
local function report_rebalanced(client, all, verb)
  local moved, failed = 0, 0
  for _, moves in ipairs(group(all, function(move) return move.to or move.is_busy and "busy" or "" end)) do
    local first = moves[1]
    if first.has_failed then
      failed = failed + #moves
      report_failed_moves(client, moves)
    elseif first.is_busy then
      local from = text.short(first.from)
      client.out(("%s  %s left on %s: too busy to move\n"):format(moves.supervisor, subject_of(moves), from))
    elseif first.to ~= first.from then
      moved = moved + #moves
      local from, to = text.short(first.from), text.short(first.to)
      client.out(("%s  %s %s from %s to %s\n"):format(moves.supervisor, subject_of(moves), verb, from, to))
    end
  end
  return moved, failed
end

--- The nodes take turns, and each leaves alone what the earlier ones have sent it. So no unit moves twice,
--- even under a selector that answers differently each time.
---@param client dozor.operate.Client
function M.rebalance(client)
  local name, dry_run = client.words[1], client.options["dry-run"]
  if name then must_be_shared(name) end
  local replies, silent = nodes.query "coordinator"
  if not dry_run then client.audit("rebalance", name) end
  local verb, arrived, moved, failed = dry_run and "would move" or "moved", {}, 0, 0
  for _, reply in ipairs(replies) do
    local options = { name = name, dry_run = dry_run, except = arrived[reply.node] }
    local moves = reply.value and call_coordinator(reply.value, "rebalance", options) or {}
    for _, move in ipairs(moves) do
      if move.to then
        arrived[move.to] = arrived[move.to] or {}
        arrived[move.to][move.path] = true
      end
    end
    local more_moved, more_failed = report_rebalanced(client, moves, verb)
    moved, failed = moved + more_moved, failed + more_failed
  end
  nodes.print_silent(client.err, silent)
  client.out(
    moved > 0 and ("%s %s in total\n"):format(count_children(moved), verb) or "nothing " .. verb .. "\n"
  )
  return failed + #silent > 0 and 1 or 0
end

return M
