--- model.lua - a random project as data, with random edits and mistakes. files.lua turns it into files.
--- Every version and argument is a random number, so an answer shows which edit it comes from.

local M = {}

local MODULE_COUNT, PLUGIN_COUNT, MAX_DEPTH = 4, 3, 2
local STRATEGIES, TREE_STRATEGIES = { "one_for_one", "rest_for_one", "one_for_all" }, { "rest_for_one", "one_for_all" }
local FORMS = { "inline", "file", "function" }

-- The state of math.random is shared with whatever else runs on this worker, so it would not replay a seed.
local state
local function random(n)
  state = state * 48271 % 2147483647
  return state % n + 1
end

local function pick(list) return list[random(#list)] end
local function number() return random(1e9) end
local function insert_anywhere(list, value) table.insert(list, random(#list + 1), value) end
local function remove_any(list) return #list > 1 and table.remove(list, random(#list)) end
M.pick = pick

function M.copy(value)
  if type(value) ~= "table" then return value end
  local copy = {}
  for key, field in pairs(value) do copy[key] = M.copy(field) end
  return copy
end

--- Gives a behaviour or a module a new version and new requires. A module requires only later ones, so there are no cycles.
local function rewrite(code)
  code.version, code.requires = number(), {}
  for i = (code.position or 0) + 1, MODULE_COUNT do
    if random(3) == 1 then table.insert(code.requires, { name = "m" .. i, is_lazy = random(2) == 1 }) end
  end
  return code
end

local function new_code(name, position) return rewrite { name = name, position = position, lua_data = 0, text_data = 0 } end

local function choose_plugins(project)
  project.enabled_plugins = {}
  for i = 1, PLUGIN_COUNT do
    if random(3) > 1 then insert_anywhere(project.enabled_plugins, i) end
  end
end

local new_spec

local function new_child(depth)
  local spec = depth < MAX_DEPTH and random(3) == 1 and new_spec(depth + 1) or nil
  return { id = "c" .. number(), worker = random(3), arg = number(), spec = spec }
end

function new_spec(depth)
  local spec = { file = "spec" .. number(), form = pick(FORMS), strategy = pick(STRATEGIES), depth = depth, arg = 0, children = {} }
  spec.module = random(4) == 1 and "m" .. random(MODULE_COUNT)
  for i = 1, depth == 0 and 3 or 2 do spec.children[i] = new_child(depth) end
  return spec
end

---@param owner "shared"|"a"|"b"
local function new_root(owner, strategy)
  local root = new_spec(0)
  root.name, root.owner, root.strategy = owner .. number(), owner, strategy or root.strategy
  return root
end

function M.new(seed)
  state = seed % 2147483646 + 1
  local project = {
    workers = { new_code "w1", new_code "w2", new_code "w3" },
    web = new_code "web",
    account = new_code "account",
    roots = { new_root("shared", "one_for_one"), new_root("shared", pick(TREE_STRATEGIES)), new_root(pick { "a", "b" }) },
    rooms = new_spec(1), -- the subtree of a shared template
    desks = new_spec(1), -- the subtree of a template on node b
    sites = { north = 0, south = 0, east = 0, west = 0 }, -- the config lists these with `pairs`
    account_arg = 0,
    modules = {},
    plugins = {},
  }
  for i = 1, MODULE_COUNT do project.modules[i] = new_code("m" .. i, i) end
  for i = 1, PLUGIN_COUNT do project.plugins[i] = number() end
  choose_plugins(project)
  return project
end

local function any_spec(project)
  local specs = { project.rooms, project.desks, unpack(project.roots) }
  for _, spec in ipairs(specs) do
    for _, child in ipairs(spec.children) do specs[#specs + 1] = child.spec end
  end
  return pick(specs)
end

local function any_behavior(project) return pick { project.web, project.account, unpack(project.workers) } end
local function any_code(project) return pick { any_behavior(project), pick(project.modules) } end

-- Each gets the project, one of its specs, and a child of that spec.
local EDITS = {
  { "behaviour", function(project) rewrite(any_behavior(project)) end },
  { "behaviour's version", function(project) any_behavior(project).version = number() end },
  { "behaviour's name", function(project) pick(project.workers).name = "w" .. number() end },
  { "module", function(project) rewrite(pick(project.modules)) end },
  { "Lua data", function(project) any_code(project).lua_data = number() end },
  { "plug-in", function(project) project.plugins[random(PLUGIN_COUNT)] = number() end },
  { "choice of plug-ins", choose_plugins },
  { "site", function(project) project.sites[pick { "north", "east", "up", "down" }] = pick { number(), false } or nil end },
  { "entities' args", function(project) project.account_arg = number() end },
  { "added root", function(project) insert_anywhere(project.roots, new_root(pick { "shared", "a", "b" })) end },
  { "removed root", function(project) remove_any(project.roots) end },
  { "added child", function(_, spec) insert_anywhere(spec.children, new_child(spec.depth)) end },
  { "removed child", function(_, spec) remove_any(spec.children) end },
  { "order", function(_, spec) insert_anywhere(spec.children, table.remove(spec.children)) end },
  { "spec's form", function(_, spec) spec.form = pick(FORMS) end },
  { "spec's args", function(_, spec) spec.arg = number() end },
  { "restart limit", function(_, spec) spec.max_restarts = random(9) end },
  { "strategy", function(_, spec)
    if spec.owner ~= "shared" then
      spec.strategy = pick(STRATEGIES)
    elseif spec.strategy ~= "one_for_one" then -- a shared supervisor cannot change between independent children and a tree
      spec.strategy = pick(TREE_STRATEGIES)
    end
  end },
  { "child's args", function(_, _, child) child.arg = number() end },
  { "child's behaviour", function(project, _, child) child.worker = random(#project.workers) end },
  { "child's node", function(_, _, child) child.node = pick { "a", "b" } end },
  { "child's restart", function(_, _, child) child.restart = not child.restart and "transient" or nil end },
}

local MISTAKES = {
  refused = {
    { "syntax error", function(project) any_behavior(project).mistake = "((" end },
    { "error while loading", function(project) any_behavior(project).mistake = 'error "planted"' end },
    { "unknown strategy", function(_, spec) spec.strategy = "planted" end },
  },
  undone = {
    { "new child that fails", function(_, spec) insert_anywhere(spec.children, { id = "bad", worker = 1, arg = "fail" }) end },
    { "old child that fails", function(_, _, child)
      while child.spec do child = pick(child.spec.children) end
      child.arg = "fail"
    end },
  },
}

local function apply_any(changes, project)
  local change, spec = pick(changes), any_spec(project)
  change[2](project, spec, pick(spec.children))
  return change[1]
end

--- Makes a few valid edits, and returns their names.
function M.edit(project)
  local names = {}
  for i = 1, random(8) do names[i] = apply_any(EDITS, project) end
  return table.concat(names, ", ")
end

function M.edit_text_data(project) any_code(project).text_data = number() end

--- Changes all text data, which no worker may see unless the reload is applied.
function M.spoil_text_data(project)
  for _, list in ipairs { { project.web, project.account }, project.workers, project.modules } do
    for _, code in ipairs(list) do code.text_data = -code.text_data - 1 end
  end
end

--- Adds a mistake that must give a reload this outcome, and returns its name.
---@param outcome "refused"|"undone"
function M.spoil(project, outcome) return apply_any(MISTAKES[outcome], project) end

--- Returns the set of the paths of all children that are workers.
function M.paths(project)
  local paths = {}
  local function add(path, spec)
    if not spec then paths[path] = true end
    for _, child in ipairs(spec and spec.children or {}) do add(path .. "/" .. child.id, child.spec) end
  end

  for _, root in ipairs(project.roots) do add(root.name, root) end
  for id in pairs(project.sites) do add("sites/" .. id) end
  for i = 1, 3 do
    add("rooms/" .. i, project.rooms)
    add("desks/" .. i, project.desks)
  end
  return paths
end

return M
