--- drain.lua - `dozor drain`, `undrain` and `move`: take the sick machine out, and bring children where they
--- shall be.

local core = require "dozor.core"
local change = require "dozor.operate.change"
local child_path = require("dozor.runtime.path").join
local find = require "dozor.operate.find"
local nodes = require "dozor.operate.nodes"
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

--- The ids of one supervisor's children that run on the node.
local function children_on(sup, node)
  local ids = {}
  find.each_child(sup.pid, function(child)
    if child.node_id == node and child.pid then ids[#ids + 1] = child.id end
  end)
  return ids
end

local function count_children(count) return text.plural(count, "child", "children") end

local function runs(sup, id)
  local ok, child = pcall(supervisor.child, sup.pid, id)
  return ok and child and child.pid ~= nil
end

local function report_stopped(ask, path, node, err)
  ask.err(("dozor: %s is stopped now: %s\n"):format(path, text.line(text.reason(err))))
  ask.err(
    ("  to have it back: dozor undrain %s; dozor start %s\n"):format(text.short(node), text.quoted(path))
  )
end

--- Moves them one after another. A child without another node keeps running. If one fails to start on its
--- new node, the next might too, so the rest stay. Returns how many are pinned, and how many others stay.
local function move_all(ask, sup, ids, node)
  local began, told, moved, pinned, homeless, why = core.now(), core.now(), 0, 0, 0, nil
  for i, id in ipairs(ids) do
    local ok, err = pcall(supervisor.restart_child, sup.pid, id)
    if ok or err.code == "child_not_found" then
      moved = moved + 1
    elseif err.pinned then
      pinned = pinned + 1
    elseif err.code == "no_available_node" and runs(sup, id) then
      homeless, why = homeless + 1, why or change.why_no_node(err)
    else
      report_stopped(ask, child_path(sup.path, id), node, err)
      break
    end
    if core.now() - told > TELL_MS then
      told = core.now()
      ask.out(("  %s  %s of %s\n"):format(sup.path, text.number(i), text.number(#ids)))
    end
  end
  if moved > 0 then
    local took = text.duration(core.now() - began)
    ask.out(("  %s  %s moved off %s in %s\n"):format(sup.path, count_children(moved), text.short(node), took))
  end
  if pinned > 0 then ask.out(("  %s  %s may run there only\n"):format(sup.path, count_children(pinned))) end
  if why then ask.out(("  %s  %s left running: %s\n"):format(sup.path, count_children(homeless), why)) end
  return pinned, #ids - moved - pinned
end

--- Exits with 0 if stopping the node would end nothing but children that are pinned to it.
---@param ask dozor.operate.Ask
function M.drain(ask)
  local node, pinned, stays = node_named(ask.words[1]), 0, 0
  nodes.ask_one("drain", true, node.id)
  ask.note("drain", node.id)
  ask.out(("%s  takes no new children from now on\n"):format(node.name))
  local answers, silent = nodes.ask("supervisors_of", node.id)
  for _, answer in ipairs(answers) do
    for _, sup in ipairs(answer.value) do
      local ok, ids = pcall(children_on, sup, node.id) -- it may have moved with its parent
      if ok then
        local tied, others = move_all(ask, sup, ids, node.id)
        pinned, stays = pinned + tied, stays + others
      end
    end
  end
  for _, path in ipairs(nodes.ask_one("roots_reaching_out", nil, node.id)) do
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
  if stays > 0 then
    ask.out(
      ("%s  is not empty: see dozor tree; to end the drain: dozor undrain %s\n"):format(node.name, node.name)
    )
    return 1
  end
  local state = pinned > 0 and "runs only children that are pinned to it," or "is empty"
  ask.out(("%s  %s and can be stopped\n"):format(node.name, state))
  return 0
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
