--- cases.lua - the axes of the matrix, and the tree of each case: ROOT/{elder, x, younger}. The *worker* is
--- x, or w if x is the supervisor x/{elder, w, younger}. The restart type and the state
--- belong to the *subject*, which is the worker unless the shape is "subtree".

local cluster = require "cluster"

local M = {}

local AXES = {
  -- supervisor.start; independent children of start_shared; a shared tree
  { "kind", { "start", "shared", "tree" } },
  { "how", { "listed", "added", "template" } },
  -- Everything begins on node B, but "outward" has the worker on C, and "inward" has everything else there.
  { "shape", { "flat", "subtree", "leaf", "outward", "inward" } },
  -- "saving" saves its state only in before_move, "checkpointed" only when it is stopped, and "native" is written in C.
  { "code", { "plain", "durable", "saving", "checkpointed", "pool", "native" } },
  { "restart", { "permanent", "transient", "temporary" } },
  -- A "finishing" child finishes during its handover.
  { "state", { "running", "finished", "finishing", "stopped", "sleeping" } },
  -- Of the subject's supervisor. The other supervisor has its `usual_strategy`.
  { "strategy", { "one_for_one", "rest_for_one", "one_for_all" } },
  -- A "heavy" subject has the weight 1. Every node has room for all of them; capacity.lua tests the lack of room.
  { "mass", { "light", "heavy" } },
}

local function usual_strategy(case, path)
  return (path == case.x or case.kind == "tree") and "rest_for_one" or "one_for_one"
end

function M.strategy_of(case, path) return path == case.parent and case.strategy or usual_strategy(case, path) end

local function new_case(values, op)
  local case = { op = op, values = { op.name, unpack(values) }, root = table.concat(values, "_") }
  for i, axis in ipairs(AXES) do
    case[axis[1]] = values[i]
  end
  case.name = op.name .. ":" .. case.root
  case.x = case.root .. "/x"
  case.worker = case.shape == "flat" and case.x or case.x .. "/w"
  case.subject = case.shape == "subtree" and case.x or case.worker
  case.parent = case.subject:match "^(.*)/"
  case.elder = case.parent .. "/elder"
  case.runs = case.state == "running" or case.state == "finishing"
  case.can_finish = case.state == "finished" or case.state == "finishing"
  case.is_spread = case.shape == "outward" or case.shape == "inward"
  case.is_on_demand = case.kind == "shared" and case.how == "template" and case.subject == case.x
  case.home = case.shape == "outward" and cluster.C or cluster.B
  case.local_name = case.how ~= "template" and case.root .. "_worker" or nil
  case.has_before_move = case.code ~= "pool" and case.code ~= "native" and case.code ~= "checkpointed"
  return case
end

local function is_possible(case)
  if case.kind == "tree" and case.how == "template" then return false end
  if case.parent == case.root and case.kind == (case.strategy == "one_for_one" and "tree" or "shared") then return false end
  if case.can_finish and (case.restart == "permanent" or case.code == "pool") then return false end
  if case.state == "finishing" and (case.op.is_crash or not case.has_before_move) then return false end
  if case.state == "sleeping" and not (case.is_on_demand and case.shape == "flat" and case.code ~= "pool") then return false end
  if case.code == "saving" and case.state ~= "running" then return false end -- it would repeat "durable"
  if case.code == "checkpointed" and case.state ~= "running" and case.state ~= "sleeping" then return false end
  return not case.op.applies or case.op.applies(case)
end

--- Durable workers take every combination. To save time, the other codes vary either the tree or their life.
--- What a strategy does to siblings is tried only with a listed, durable worker. A weight is tried only with a permanent, durable
--- worker that is running.
local function is_redundant(case)
  local is_usual = case.code == "durable" and case.restart == "permanent" and case.state == "running"
  if case.mass == "heavy" and not is_usual then return true end

  local is_about_siblings = case.op.is_indirect or case.strategy ~= usual_strategy(case, case.parent)
  if is_about_siblings then return case.code ~= "durable" or case.how ~= "listed" end
  if case.restart == "permanent" and case.state == "running" then return false end
  if case.code == "durable" then return case.is_spread and case.how ~= "listed" end
  return case.shape ~= "flat" or case.code ~= "plain" and case.how ~= "listed" and case.state ~= "sleeping"
end

--- Returns every case of these operations.
function M.all(operations)
  local trees, cases = {}, {}
  local function expand(values, depth)
    if depth > #AXES then return table.insert(trees, new_case(values, operations[1])) end
    for _, value in ipairs(AXES[depth][2]) do
      values[depth] = value
      expand(values, depth + 1)
    end
  end
  expand({}, 1)

  -- Most combinations are dropped, so each is tested before it gets a table of its own.
  for _, op in ipairs(operations) do
    for _, tree in ipairs(trees) do
      tree.op = op
      if is_possible(tree) and not is_redundant(tree) then cases[#cases + 1] = new_case({ unpack(tree.values, 2) }, op) end
    end
  end
  return cases
end

--- True for a finished child that its group runs again. That takes three values, so pairs could miss it.
local function is_finished_member(case)
  return case.root:find "_listed_flat_durable_transient_finished_" and case.strategy ~= "one_for_one"
end

--- Returns cases in which each operation meets every value or, with `has_pairs`, every pair of values.
function M.covering(cases, has_pairs)
  local STRIDE = 104729 -- a prime above the number of cases, so each is visited once, in a scattered order
  local chosen, covered = {}, {}
  for n = 1, #cases do
    local case, is_new = cases[n * STRIDE % #cases + 1], false
    for i = 2, #case.values do
      for j = i, has_pairs and #case.values or i do
        local key = case.op.name .. " " .. case.values[i] .. " " .. case.values[j]
        is_new = is_new or not covered[key]
        covered[key] = true
      end
    end
    if is_new or has_pairs and is_finished_member(case) then chosen[#chosen + 1] = case end
  end
  return chosen
end

local function selector(is_on_c) return { where = { role = "work" }, by = is_on_c and "on_c" or "preferred" } end

local function sibling(parent, id) return { id = id, behavior = "sibling", args = { parent .. "/" .. id } } end

--- Returns the spec of x, without an id. Another `revision` changes only the worker's arguments.
function M.child_spec(case, revision)
  local worker = { behavior = case.code, args = { case.worker, revision } }
  if case.code == "pool" then
    worker = { behavior = "pool", args = { { behavior = "plain", args = worker.args, size = 1 } } }
  end
  worker.name = case.local_name
  local weight = case.mass == "heavy" and 1 or nil
  if case.subject == case.worker then worker.restart, worker.weight = case.restart, weight end
  if case.shape == "flat" then return worker end

  worker.id = "w"
  if case.is_spread then worker.node_selector = selector(case.shape == "outward") end
  local children = { sibling(case.x, "elder"), worker, sibling(case.x, "younger") }
  local x = { supervisor = { strategy = M.strategy_of(case, case.x), children = children } }
  if case.shape == "subtree" then x.restart, x.weight = case.restart, weight end
  if case.shape == "subtree" and case.can_finish then
    worker.restart, worker.significant, x.supervisor.auto_shutdown = "transient", true, "any_significant"
  end
  return x
end

function M.root_spec(case, revision)
  local root = { name = case.root, node_selector = selector(case.shape == "inward") }
  local x = M.child_spec(case, revision)
  if case.how ~= "template" then root.strategy = M.strategy_of(case, case.root) end
  if case.state == "sleeping" then root.idle_timeout_ms = 200 end
  if case.how == "template" then
    root.child_template = x
  elseif case.how == "added" then
    root.children = { sibling(case.root, "elder") }
  else
    x.id = "x"
    root.children = { sibling(case.root, "elder"), x, sibling(case.root, "younger") }
  end
  return root
end

return M
