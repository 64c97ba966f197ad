--- Each node starts a random tree that spans the cluster, and runs overlapping commands on it while nodes fail.
--- Afterwards every command has ended, and each child either runs exactly once or has a reason to be stopped.
---
---   dozor sim --swarm --nodes 3 tests/sim/lua/commands.lua

local dozor = require "dozor"
local update = require "dozor.planned.update"

local sim, supervisor = dozor.sim, dozor.supervisor

local STRATEGIES = { "one_for_one", "rest_for_one", "one_for_all" }
local MAX_DEPTH = 2

local function pick(list) return list[math.random(#list)] end
local function one_in(n) return math.random(n) == 1 end

-- The tree

local function random_worker(path)
  return {
    behavior = "puppet",
    args = { path, 0 },
    restart = pick { "permanent", "permanent", "permanent", "transient", "temporary" },
    name = one_in(2) and path or nil,
    global = one_in(5) and path or nil,
    shutdown_timeout_ms = one_in(8) and "brutal_kill" or nil,
  }
end

local function random_tree(path, depth)
  local spec = {
    strategy = pick(STRATEGIES),
    node_selector = pick { "round_robin", "random", "local_first", "hash" },
    restart_intensity = { max_restarts = "infinity" },
    children = {},
  }

  for i = 1, math.random(2, 4) do
    local id = "c" .. i
    local child
    if depth < MAX_DEPTH and one_in(4) then
      child = { supervisor = random_tree(path .. "." .. id, depth + 1) }
    else
      child = random_worker(path .. "." .. id)
    end

    child.id = id
    if one_in(3) then child.backoff = { first_ms = 500, max_ms = 2000 } end
    spec.children[i] = child
  end
  return spec
end

-- The path is unique, because this script runs again when its node restarts.
local root_path = dozor.node():match "^[^@]*" .. "_" .. dozor.unique_id():sub(-6)
local root_spec = random_tree(root_path, 0)
local has_started, root = pcall(supervisor.start, root_spec)
if not has_started then
  sim.note("the tree has not started: " .. tostring(root)) -- a fault can interrupt the start
  return
end

--- Returns a random child at any depth below `parent`, and a random node for the actions that need one.
local function random_target(parent, parent_spec, parent_path)
  local spec = pick(parent_spec.children)
  local path = parent_path .. "." .. spec.id
  local child = supervisor.child(parent, spec.id)
  local pid = child and child.pid
  if spec.supervisor and pid and not one_in(3) then return random_target(pid, spec.supervisor, path) end

  local node = pick(dozor.cluster.nodes()).id
  return { parent = parent, parent_spec = parent_spec, id = spec.id, spec = spec, path = path, pid = pid, node = node }
end

-- The actions

local actions = {}

function actions.restart(target) update.command(target.parent, { purpose = "restart", id = target.id }) end
function actions.restart_all(target) update.command(target.parent, { purpose = "restart" }) end
function actions.kill(target) update.command(target.parent, { purpose = "kill", id = target.id }) end
function actions.move(target) update.command(target.parent, { purpose = "move", id = target.id, to = target.node }) end
function actions.restart_child(target) supervisor.restart_child(target.parent, target.id) end

function actions.drain(target)
  update.command(target.parent, { purpose = "move", ids = { "c1", "c2", target.id }, from = target.node })
end

function actions.update(target)
  local siblings, args = target.parent_spec.children, target.spec.args
  if one_in(4) then target.parent_spec.strategy = pick(STRATEGIES) end
  if one_in(4) then table.insert(siblings, table.remove(siblings, 1)) end
  if args then args[2] = args[2] + 1 end

  supervisor.update(root, root_spec)
end

function actions.stop_and_start(target)
  supervisor.stop_child(target.parent, target.id)
  dozor.sleep(math.random(1000))
  supervisor.restart_child(target.parent, target.id)
end

function actions.fail_starts(target)
  sim.remember("fail " .. target.path, true)
  dozor.sleep(2000)
  sim.remember("fail " .. target.path, false)
end

local function cast_to_worker(target, order)
  if target.spec.behavior and target.pid then dozor.cast(target.pid, order) end
end

function actions.crash(target) cast_to_worker(target, { exit = pick { "boom", "out_of_memory" } }) end
function actions.finish(target) cast_to_worker(target, { exit = "normal" }) end
function actions.block(target) cast_to_worker(target, { block_ms = math.random(3000) }) end

local action_names = { "update" } -- twice as likely as the others
for name in pairs(actions) do
  table.insert(action_names, name)
end
table.sort(action_names)

local begun = {} -- describes each action, by the pid that runs it

local function run_random_action()
  local name, target = pick(action_names), random_target(root, root_spec, root_path)
  local description = ("%s %s (%s)"):format(name, target.path, target.node)
  sim.note(description)
  begun[dozor.self()] = description

  actions[name](target)
end

-- The checks

local function check_status(child, path)
  if child.status == "stopped" then
    local has_cause = child.spec.restart ~= "permanent" or child.is_stopped_manually or child.last_failure
    assert(has_cause, path .. " is stopped without a cause")
  else
    assert(child.status == "running", path .. " is " .. child.status)
  end
end

local function check_tree(parent, parent_path)
  update.send(parent, { dry_run = true }) -- fails if an update has never ended

  for _, child in ipairs(supervisor.children(parent)) do
    local path = parent_path .. "." .. child.id
    check_status(supervisor.child(parent, child.id), path)

    if child.spec.behavior then
      local count = #dozor.groups.members(path)
      assert(count == (child.pid and 1 or 0), ("%s is %s, and has %d processes"):format(path, child.status, count))
    elseif child.pid then
      check_tree(child.pid, path)
    end
  end
end

sim.check("every command has ended", function()
  for pid, description in pairs(begun) do
    assert(not dozor.alive(pid), description)
  end
end)

sim.check("each child runs once, or has a reason to be stopped", function() check_tree(root, root_path) end)

-- Any action may fail during the faults, and some lose their caller halfway.
while sim.phase() == "storm" do
  local has_spawned, caller = pcall(dozor.spawn, function() pcall(run_random_action) end)
  dozor.sleep(pick { 0, 5, 100, 300, 600, 2000 })
  if has_spawned and one_in(8) then dozor.kill(caller) end
end
