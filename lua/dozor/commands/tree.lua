--- tree.lua - `dozor tree`: shows the supervisors and their children on all nodes.

local find = require "dozor.inspect.find"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local serve = require "dozor.control.serve"
local shared_view = require "dozor.inspect.shared_view"
local supervisor = require "dozor.supervisor"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local FOLD = 50
local child_path = paths.join

local function cause_suffix(cause) return cause and ": " .. text.line(text.cause(cause), 80) or "" end

--- Lists the shared supervisors that are not running, and the roots that are waiting to start again.
local function absent_roots(trees, all_shared, replies)
  local absent = {}
  for _, all in ipairs(all_shared) do
    if not trees[all.path] and not all.is_running then table.insert(absent, all.path) end
  end
  for _, ended in ipairs(nodes.concat_replies(replies, "ended")) do
    if ended.retry and not trees[ended.path] then table.insert(absent, ended.path) end
  end
  return absent
end

--- Adds each nested supervisor that has given up, or ended with its node, to its parent's list `given_up`.
local function add_given_up(trees, replies)
  for _, ended in ipairs(nodes.concat_replies(replies, "ended")) do
    local parent = ended.parent and trees[paths.parent_of(ended.path)]
    if parent then
      parent.given_up = parent.given_up or {}
      local child = { id = paths.last(ended.path), at = ended.at, cause = text.reason(ended.reason) }
      table.insert(parent.given_up, util.merge(child, { gave_up = ended.gave_up }))
    end
  end
end

--- Prints the children that have given up, and returns their ids as a set.
local function show_given_up(out, list, indent)
  local ids = {}
  for _, child in ipairs(util.first(list, FOLD)) do
    local ending = ("%s at %s"):format(child.gave_up and "gave up" or "exited", text.clock(child.at))
    out("%s%s  %s: %s\n", indent, text.name(child.id), ending, text.line(child.cause, 80))
    ids[child.id] = true
  end
  if #list > FOLD then out("%s... %s more gave up\n", indent, text.number(#list - FOLD)) end
  return ids
end

local function show(out, trees, tree, indent)
  for _, child in ipairs(tree.children) do
    local below = trees[child_path(tree.path, child.id)]
    local node = child.node ~= tree.node and text.place(child) or ""
    local restarts = child.restarts > 0 and ", restarted " .. text.plural(child.restarts, "time") or ""
    out(
      "%s%s  %s%s%s%s\n",
      indent,
      text.name(child.id),
      child.status,
      node,
      restarts,
      cause_suffix(child.cause)
    )
    if below then show(out, trees, below, indent .. "  ") end
  end
  if tree.count > #tree.children then
    out("%s... %s more\n", indent, text.number(tree.count - #tree.children))
  end

  local has_given_up = show_given_up(out, tree.given_up or {}, indent)
  local all = tree.local_supervisors and tree.shared
  if not all then return end

  for _, id in ipairs(all.stopped_ids) do
    if not has_given_up[id] then out("%s%s  stopped\n", indent, text.name(id)) end
  end

  local rest = { shared_view.sleeping_text(all) }
  local unnamed = all.stopped - #all.stopped_ids
  rest[#rest + 1] = unnamed > 0 and text.number(unnamed) .. " more stopped" or nil
  local cause = all.first_missing and all.first_missing.cause
  rest[#rest + 1] = all.unlisted > 0 and shared_view.missing_text(all, all.unlisted) .. cause_suffix(cause)
    or nil
  if #rest > 0 then out("%s... %s\n", indent, table.concat(rest, ", ")) end
end

--- Returns " on a", ", shared by a, b", or both.
local function place_of(root)
  local names = {}
  if root.shared then
    for i, node in ipairs(root.shared.nodes or {}) do
      names[i] = text.short(node)
    end
  end
  return (root.node and " on " .. text.short(root.node) or "")
    .. (#names > 0 and ", shared by " .. table.concat(names, ", ") or "")
end

--- Returns the entry of a shared tree that waits for a matching node, and so has no process to report it.
---@param all dozor.inspect.Shared
local function pending_tree(all)
  local children, cause = {}, all.first_missing.cause.cause
  for i, child in ipairs(supervisor.children(all.name)) do
    children[i] = { id = child.id, status = child.status, restarts = 0, cause = cause }
  end

  local strategy = supervisor.stats(all.name).strategy
  return { path = all.path, strategy = strategy, count = #children, children = children, shared = all }
end

--- Prints a warning for each node that has listed only some of its supervisors. Returns whether there is one.
local function warn_of_partial(client, replies)
  local is_partial = false
  for _, reply in ipairs(replies) do
    if reply.value.trees.is_partial then
      client.err("dozor: %s cannot list all supervisors in time, so the results are incomplete\n", reply.node)
      is_partial = true
    end
  end
  return is_partial
end

---@param client dozor.control.Client
function M.tree(client)
  local target = client.words[1] and find.one(client.words[1], client.options.node)
  local only = target and target.path
  if target and not target.inner and not shared_view.is_pending_tree(target) then
    local what = "is not a supervisor"
    if target.unit and not target.pid then what = "is not running" end
    serve.refuse("%s %s; see dozor why %s", only, what, text.quoted(only))
  end

  local replies, silent = nodes.query("trees", { fold = FOLD }, client.options.node)
  local trees, roots = {}, {}
  local list, all_shared = shared_view.merge_trees(replies, FOLD)
  for _, tree in ipairs(list) do
    trees[tree.path] = tree
  end
  for _, all in ipairs(all_shared) do
    local is_pending = all.is_tree and shared_view.missing_status(all) == "pending"
    if is_pending then trees[all.path] = trees[all.path] or pending_tree(all) end
  end
  add_given_up(trees, replies)

  for path, tree in pairs(trees) do
    local is_root = path == only
    if not only then is_root = not trees[paths.parent_of(path)] end
    if is_root then roots[#roots + 1] = tree end
  end
  table.sort(roots, function(a, b) return a.path < b.path end)

  nodes.print_silent(client.err, silent)
  local is_partial = warn_of_partial(client, replies)

  if client.options.json then
    for _, tree in pairs(trees) do
      tree.parts = tree.local_supervisors -- the key in the output of --json
      tree.local_supervisors = nil
      for _, child in ipairs(tree.children) do
        child.supervisor = trees[child_path(tree.path, child.id)]
      end
    end
    client.json(require("dozor.json").list(roots))
    return 0
  end

  for _, root in ipairs(roots) do
    client.out("%s  %s%s\n", root.path, root.strategy, place_of(root))
    show(client.out, trees, root, "  ")
  end
  if only or is_partial then return 0 end -- a root that a partial list lacks may be running

  local absent = absent_roots(trees, all_shared, replies)
  for _, path in ipairs(absent) do
    client.out("%s  is not running    dozor why %s\n", path, text.quoted(path))
  end
  if #roots + #all_shared + #absent == 0 then client.out "no supervisors\n" end
  return 0
end

return M
