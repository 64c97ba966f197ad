--- The feature "weights" of swarm.lua: children with weights under a shared supervisor, and under an ordinary one on each node.
--- They weigh more than the nodes of unequal.lua can carry. behaviors/feed.lua checks each start.

local core = require "dozor.core"
local coordinator = require "dozor.routing.coordinator"
local dozor = require "dozor"
local mix = require "swarm.mix"
local verdict = require "verdict"

local S, random = dozor.supervisor, math.random

local TOLERANT = { max_restarts = 1000, within_ms = 1000 }
local SELECTORS = { "hash", "least_loaded", "round_robin" }
local FEEDS = 8
local KEPT_FEEDS = 2 -- see `leave_reservations`
local RECOVERY_MS = 10000
local LOOKS = 5 -- checks of the load; a pending child that starts may spoil one check, but a leak fails all of them

local M = {}

local function own_name(node) return "feeds of " .. node:match "^[^@]+" end

local function feed(id, least_weight, extra)
  return { id = id, behavior = "feed", args = { least_weight }, weight = least_weight + (extra or 0) }
end

--- The name may still belong to the supervisor of this node's previous life.
local function keep_own_supervisor()
  local subtree = { id = "tree", weight = 1, supervisor = { children = { feed("inner", 2) }, restart_intensity = TOLERANT } }
  local spec = { name = own_name(dozor.node()), children = { feed("f1", 3), feed("f2", 1), subtree } }
  spec.node_selector, spec.restart_intensity = mix.choose("own feeds", SELECTORS), TOLERANT
  while dozor.sim.phase() ~= "settled" do
    if not dozor.whereis(spec.name) then pcall(S.start, spec) end
    dozor.sleep(2000)
  end
end

local function any_node()
  local nodes = dozor.cluster.nodes()
  return nodes[random(#nodes)].id
end

local function add()
  local number = random(FEEDS)
  S.ensure_child("feeds", "f" .. number, feed(nil, 1 + number % 4, random(0, 2)))
end

local function kill(name, id) dozor.kill(S.child(name, id).pid) end

local function dry_run() coordinator.call("rebalance", { name = "feeds", dry_run = true }) end

local ACTIONS = {
  add, add, add,
  function() S.forget_child("feeds", "f" .. random(FEEDS)) end,
  function() S.restart_child("feeds", "f" .. random(FEEDS), any_node()) end,
  function() S.restart_child(own_name(dozor.node()), "f" .. random(2), any_node()) end,
  function() kill("feeds", "f" .. random(FEEDS)) end,
  function() kill(own_name(dozor.node()), "f" .. random(2)) end,
  dry_run,
}

--- A reservation that leaks in the storm rarely lasts, because the child's start or a node's restart ends it. This function
--- therefore frees room after the storm, and makes dry runs that reserve the room for moves that never happen. The child
--- "restless" has the selector round_robin, which keeps choosing other nodes.
local function leave_reservations()
  dozor.sleep(RECOVERY_MS)
  for number = KEPT_FEEDS + 1, FEEDS do
    pcall(S.forget_child, "feeds", "f" .. number)
  end
  for _ = 1, 3 do
    dozor.sleep(1000)
    pcall(dry_run)
  end
end

--- Any action may fail, for lack of room or because of a fault.
local function act()
  while dozor.sim.phase() == "storm" do
    pcall(ACTIONS[random(#ACTIONS)])
    dozor.sleep(random(500))
  end
  leave_reservations()
end

function M.start()
  local selector = mix.choose("feeds", SELECTORS)
  local children = { feed("listed", 4), feed("restless", 1), feed("huge", 21) } -- the last one fits nowhere
  children[2].node_selector = "round_robin"
  S.start_shared { name = "feeds", children = children, node_selector = selector, restart_intensity = TOLERANT }
  dozor.spawn(keep_own_supervisor)
  dozor.spawn(act)
end

--- Returns the sum of the weights of the children at and below the supervisor that run on this node.
local function weight_here(supervisor)
  local sum = 0
  for _, child in ipairs(S.children(supervisor)) do
    if child.pid and child.node_id == dozor.node() then sum = sum + child.spec.weight end
    if child.pid and child.spec.supervisor then sum = sum + weight_here(child.pid) end
  end
  return sum
end

--- Checks that the node's load is exactly that of its running children, after the cluster has settled.
function M.check_node()
  local sum
  for _ = 1, LOOKS do
    sum = weight_here "feeds"
    for _, node in ipairs(dozor.cluster.nodes()) do
      sum = sum + weight_here(own_name(node.id))
    end
    if core.load() == sum then return end
    dozor.sleep(500)
  end
  verdict.fail("room is leaked", "the load is %d, but %d runs", core.load(), sum)
end

return M
