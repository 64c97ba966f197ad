--- tree.lua - `dozor tree`: supervisors and their children, wherever they live.

local child_path = require("dozor.runtime.path").join
local find = require "dozor.operate.find"
local nodes = require "dozor.operate.nodes"
local serve = require "dozor.operate.serve"
local text = require "dozor.operate.text"

local M = {}

local FOLD = 50

local function show(out, trees, tree, indent)
  for _, child in ipairs(tree.children) do
    local below = trees[child_path(tree.path, child.id)]
    local node = child.node ~= tree.node and text.place(child) or ""
    local restarts = child.restarts > 0 and ", restarted " .. text.plural(child.restarts, "time") or ""
    out(("%s%s  %s%s%s\n"):format(indent, text.name(child.id), child.status, node, restarts))
    if below then show(out, trees, below, indent .. "  ") end
  end
  if tree.count > #tree.children then
    out(("%s... %s more\n"):format(indent, text.number(tree.count - #tree.children)))
  end
end

---@param ask dozor.operate.Ask
function M.tree(ask)
  local target = ask.words[1] and find.one(ask.words[1], ask.options.node)
  local only = target and target.path
  if target and not target.inner then
    serve.refuse("%s is no supervisor: dozor why %s", only, text.quoted(only))
  end
  local answers, silent = nodes.ask("trees", { fold = FOLD }, ask.options.node)
  local trees, roots = {}, {}
  for _, answer in ipairs(answers) do
    for _, tree in ipairs(answer.value) do
      trees[tree.path] = tree
    end
  end
  for path, tree in pairs(trees) do
    local above = path:match "^(.*)/[^/]*$"
    if only and path == only or not only and not (above and trees[above]) then roots[#roots + 1] = tree end
  end
  table.sort(roots, function(a, b) return a.path < b.path end)
  nodes.tell_silent(ask.err, silent)
  if ask.options.json then
    for _, tree in pairs(trees) do
      for _, child in ipairs(tree.children) do
        child.supervisor = trees[child_path(tree.path, child.id)]
      end
    end
    ask.json(require("dozor.json").list(roots))
    return 0
  end
  for _, root in ipairs(roots) do
    ask.out(("%s  %s on %s\n"):format(root.path, root.strategy, text.short(root.node)))
    show(ask.out, trees, root, "  ")
  end
  if #roots == 0 then ask.out "no supervisors\n" end
  return 0
end

return M
