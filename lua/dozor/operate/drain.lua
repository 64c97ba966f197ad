--- drain.lua - `dozor drain`, `undrain` and `move`: take the sick machine out, and bring children where they
--- shall be.

local core = require "dozor.core"
local change = require "dozor.operate.change"
local child_path = require("dozor.store.kept").path
local find = require "dozor.operate.find"
local nodes = require "dozor.operate.nodes"
local pinned = require "dozor.operate.pinned"
local serve = require "dozor.operate.serve"
local supervisor = require "dozor.supervisor"
local text = require "dozor.operate.text"

local M = {}

local TELL_MS = 1000

--- The record of a node that is up.
local function node_named(word)
  local known = {}
  for _, node in ipairs(require("dozor.cluster").nodes()) do
    if node.id == word or node.name == word then return node end
    known[#known + 1] = node.name
  end
  table.sort(known)
  serve.refuse("there is no node '%s' that is up; there are: %s", word, table.concat(known, ", "))
end

--- The children of one supervisor that run on the node: those that may move, and how many may not.
local function children_on(sup, node)
  local moving, tied = {}, 0
  find.each_child(sup.pid, function(child)
    if child.node_id ~= node or not child.pid then return end
    if pinned.is_pinned(child, sup.selector) then
      tied = tied + 1
    else
      moving[#moving + 1] = child.id
    end
  end)
  return moving, tied
end

--- Moves them one after another, until one does not start elsewhere: the next might not either. Returns how
--- many have not moved.
local function move_all(ask, sup, ids, node)
  local began, told, moved = core.now(), core.now(), 0
  for i, id in ipairs(ids) do
    local ok, err = pcall(supervisor.restart_child, sup.pid, id)
    if not ok and err.code ~= "child_not_found" then
      local path = child_path(sup.path, id)
      ask.err(("dozor: %s is stopped now: %s\n"):format(path, text.line(text.reason(err))))
      ask.err(
        ("  to have it back: dozor undrain %s; dozor start %s\n"):format(text.short(node), text.quoted(path))
      )
      break
    end
    moved = i
    if core.now() - told > TELL_MS then
      told = core.now()
      ask.out(("  %s  %s of %s\n"):format(sup.path, text.number(i), text.number(#ids)))
    end
  end
  ask.out(
    ("  %s  %s moved off %s in %s\n"):format(
      sup.path,
      text.plural(moved, "child", "children"),
      text.short(node),
      text.duration(core.now() - began)
    )
  )
  return #ids - moved
end

---@param ask dozor.operate.Ask
function M.drain(ask)
  local node, stays, others = node_named(ask.words[1]), 0, 0
  for _, other in ipairs(require("dozor.cluster").nodes()) do
    if other.id ~= node.id and other.status == "up" then others = others + 1 end
  end
  nodes.ask_one("drain", true, node.id)
  ask.note("drain", node.id)
  ask.out(("%s  takes no new children from now on\n"):format(node.name))
  if others == 0 then
    ask.out "  its children stay: no other node is up\n"
    return 1
  end
  local answers, silent = nodes.ask("supervisors_of", node.id)
  for _, answer in ipairs(answers) do
    for _, sup in ipairs(answer.value) do
      local ok, moving, tied = pcall(children_on, sup, node.id) -- it may have moved with its parent
      if ok and #moving > 0 then stays = stays + move_all(ask, sup, moving, node.id) end
      if ok and tied > 0 then
        stays = stays + tied
        ask.out(("  %s  %s may run there only\n"):format(sup.path, text.plural(tied, "child", "children")))
      end
    end
  end
  for _, path in ipairs(nodes.ask_one("roots", nil, node.id)) do
    stays = stays + 1
    ask.out(("  %s  stays: a script on %s has started this supervisor\n"):format(path, node.name))
  end
  if #silent > 0 then
    nodes.tell_silent(ask.err, silent)
    ask.out(
      ("%s  may still have children of supervisors there; try again: dozor drain %s\n"):format(
        node.name,
        node.name
      )
    )
    return 1
  end
  ask.out(
    stays == 0 and ("%s  is empty and can be stopped\n"):format(node.name)
      or ("%s  is not empty: see dozor tree; to end the drain: dozor undrain %s\n"):format(
        node.name,
        node.name
      )
  )
  return stays == 0 and 0 or 1
end

---@param ask dozor.operate.Ask
function M.undrain(ask)
  local node = node_named(ask.words[1])
  nodes.ask_one("drain", false, node.id)
  ask.note("undrain", node.id)
  ask.out(("%s  takes new children again; those that left stay where they are\n"):format(node.name))
  return 0
end

---@param ask dozor.operate.Ask
function M.move(ask)
  local target, node = find.one(ask.words[1], ask.options.node), node_named(ask.words[2])
  if not target.child then serve.refuse("%s is no child of a supervisor; only these move", target.path) end
  if target.child.status == "stopped" then
    serve.refuse("%s is stopped; first: dozor start %s", target.path, text.quoted(target.path))
  end
  if node.status ~= "up" then serve.refuse("%s is %s: it takes no children", node.name, node.status) end
  if target.child.node == node.id and target.pid then
    ask.out(("%s  runs on %s already\n"):format(target.path, node.name))
    return 0
  end
  ask.note("move", target.path .. " to " .. node.name)
  return change.patiently(
    ask,
    target.path,
    function() return change.restart_child(ask, target, node.id) and 0 or 1 end
  )
end

return M
