--- update_model_test.lua - `supervisor.update` on random trees over three nodes, compared with a model. Each seed
--- updates one tree several times, while children crash, starts fail and nodes are lost.
---
---     SEEDS=17 dozor test tests/durable/tests/update_model_test.lua        one seed
---     SEEDS=1-1000 dozor test tests/durable/tests/update_model_test.lua    a search
---
--- A seed determines the tree, the edits and the faults. The network's delays also depend on the seeds that ran
--- before it, so a failure prints the seeds that repeat it exactly.

local dozor = require "dozor"
local ledgers = require "update_model.ledger"
local oracle = require "update_model.oracle"
local specs = require "update_model.specs"
local test = require "dozor.test"

local S = dozor.supervisor

local SEEDS = os.getenv "SEEDS" or "1-16,43,66,78" -- 16 and the later ones make an ended child permanent
local KINDS = { "ordinary", "shared_children", "shared_tree" }
local ROUNDS = 8
local SETTLE_MS = 60000

test.expect_crash "planted"

--- Returns a function like math.random(low, high), with a state of its own.
local function generator(seed)
  local state = seed % 2147483646 * 7919 % 2147483646 + 1
  return function(low, high)
    state = state * 48271 % 2147483647
    return low + math.floor(state / 16) % (high - low + 1)
  end
end

local function start_node(number) return test.start_node { attributes = { number = number, is_extra = true } } end

--- Calls a function of the API on a node, and returns the results of its `pcall` there.
local function call_on(node, ...)
  local agent = dozor.spawn("agent", {}, { node = node })
  local results = dozor.call(agent, { ... }, SETTLE_MS)
  dozor.kill(agent)
  return unpack(results, 1, 2)
end

-- ------------------------------------------------------------------------------------------------ snapshots

---@return update_model.Snapshot
local function snapshot(supervisor, pid)
  local tree = { pid = pid, stats = S.stats(supervisor), order = {}, children = {} }
  for i, record in ipairs(S.children(supervisor)) do
    tree.order[i], tree.children[record.id] = record.id, record
    if pid and not record.pid then record.is_stopped_manually = (S.child(pid, record.id) or {}).is_stopped_manually end
    if record.pid and record.spec.supervisor then record.tree = snapshot(record.pid, record.pid) end
  end
  return tree
end

local function snapshot_root(world)
  if world.kind == "shared_children" then return snapshot(world.name) end
  local pid = assert(dozor.global.whereis(world.name), "the root does not run")
  return snapshot(pid, pid)
end

--- Lists every supervisor and every child of a snapshot.
local function flatten(tree, path, spec, supervisors, children)
  local supervisor = { dest = tree.pid or path, path = path, spec = spec }
  supervisors[#supervisors + 1] = supervisor
  for _, id in ipairs(tree.order) do
    local record = tree.children[id]
    children[#children + 1] = { record = record, path = path .. "/" .. id, parent = supervisor }
    for _, child in ipairs(record.tree and spec.children or {}) do
      if child.id == id then flatten(record.tree, path .. "/" .. id, child.supervisor, supervisors, children) end
    end
  end
  return supervisors, children
end

local function snapshot_text(tree, indent)
  local lines = {}
  for i, id in ipairs(tree.order) do
    local record = tree.children[id]
    lines[i] = ("\n%s%s %s %s%s%s"):format(indent, id, record.is_stopped_manually and "stopped manually" or record.status,
      record.pid or "", oracle.is_added(id) and record.spec and " " .. tostring(record.spec.restart) or "",
      record.tree and snapshot_text(record.tree, indent .. "  ") or "")
  end
  return table.concat(lines)
end

local function is_at_rest(tree)
  for _, record in pairs(tree.children) do
    if record.status ~= "running" and record.status ~= "stopped" then return false end
    if record.tree and not is_at_rest(record.tree) then return false end
  end
  return true
end

--- Waits until no child is on its way to a start or a stop, and returns a snapshot.
local function settle(world, quiet_ms)
  local deadline = dozor.now() + SETTLE_MS
  while true do
    local clock = world.ledger.clock
    dozor.sleep(quiet_ms)
    local ok, tree = pcall(snapshot_root, world)
    if ok and is_at_rest(tree) and world.ledger.clock == clock then return tree end
    assert(dozor.now() < deadline, "the tree does not come to rest: " .. (ok and snapshot_text(tree, "  ") or tostring(tree)))
  end
end

-- ------------------------------------------------------------------------------------- between two updates

local function add_child(world, supervisor)
  local id = ("added_%03d"):format(world.specs:next_number())
  if supervisor.spec.child_template then return S.ensure_child(supervisor.dest, id) end
  S.start_child(supervisor.dest, world.specs:worker(supervisor.path .. "/" .. id, id))
end

--- Adds a child, or makes one stop, finish, crash or start again.
local function disturb(world, tree)
  local supervisors, children = flatten(tree, world.name, world.spec, {}, {})
  local choice = world.random(1, 7)
  if choice <= 2 or not children[1] then return add_child(world, world.specs:pick(supervisors)) end

  local child = world.specs:pick(children)
  local record = child.record
  if not record.pid then return S.restart_child(child.parent.dest, record.id) end
  if choice == 3 then return S.stop_child(child.parent.dest, record.id) end
  if record.tree then return S.stop(record.pid, "planted crash") end
  dozor.cast(record.pid, choice <= 6 and "normal" or "planted crash")
end

-- ------------------------------------------------------------------------------------------------ an update

--- Updates the share of one node. Returns the error, if there is one.
local function update_on(world, node, spec)
  local ok, err = call_on(node, "supervisor.update", world.name, spec)
  return not ok and (err.message or tostring(err)) or nil
end

--- Updates an ordinary supervisor from any node, or a shared one on all nodes. If one of those fails, the nodes
--- before it get the old spec again. Returns the error, if there is one.
local function update(world, round, new)
  local nodes, done = { unpack(world.nodes) }, {}
  table.insert(nodes, 1, table.remove(nodes, world.random(1, #nodes)))
  if world.kind == "ordinary" then nodes = { nodes[1] == round.lost_node and world.nodes[1] or nodes[1] } end

  for _, node in ipairs(nodes) do
    local has_replied, err = pcall(update_on, world, node, new)
    assert(has_replied or node == round.lost_node, err)
    if has_replied and err then
      world.ledger:set_trap(nil)
      for _, other in ipairs(done) do
        local has_reverted, revert_err = pcall(update_on, world, other, world.spec)
        assert(other == round.lost_node or (has_reverted and not revert_err), revert_err)
        round.was_reverted = true
      end
      return err
    end
    done[#done + 1] = node
  end
end

--- Chooses the faults of a round, and sets them off. Returns a function that waits until they have happened.
local function inject_faults(world, round, before, note)
  local random, pending = world.random, 0
  local function soon(what, fn)
    local delay_ms = world.specs:chance(75) and random(0, 80) or random(0, 700)
    note(("%s after %d ms"):format(what, delay_ms))
    pending = pending + 1
    dozor.spawn(function()
      dozor.sleep(delay_ms)
      fn()
      pending = pending - 1
    end)
  end

  if world.specs:chance(35) then
    local trap = { skip = world.specs:pick { 0, 0, 0, 1, 1, 2, 3 }, crash_ms = world.specs:chance(40) and random(0, 400) or nil }
    trap.fails_again = not trap.crash_ms and world.specs:chance(25)
    world.ledger:set_trap(trap)
  end

  local _, children = flatten(before, world.name, world.spec, {}, {})
  for _ = 1, children[1] and world.specs:pick { 0, 0, 0, 0, 0, 1, 1, 2 } or 0 do
    local child = world.specs:pick(children)
    if child.record.pid and not child.record.tree then
      round.crashed[child.path] = true
      soon(child.path .. " crashes", function() dozor.cast(child.record.pid, "planted crash") end)
    end
  end

  if world.specs:chance(15) then
    round.lost_number = random(2, 3)
    round.lost_node = world.nodes[round.lost_number]
    world.ledger.lost_node = round.lost_node
    if world.specs:chance(70) then
      round.is_lost_during = true
      soon(round.lost_node .. " is lost", function() test.crash_node(round.lost_node) end)
    else
      note(round.lost_node .. " is lost before the update")
      test.crash_node(round.lost_node)
    end
  end
  return function() test.eventually(function() return pending == 0 end) end
end

--- True if a new supervisor has started a child on another node, after its first start had failed.
local function has_started_elsewhere(round, failed, after)
  local old, new = round.before, after
  for id in failed.path:match("^(.*)/"):gmatch "/([^/]+)" do
    old, new = old and (old.children[id] or {}).tree, new and (new.children[id] or {}).tree
  end
  local child = new and new.children[failed.path:match "[^/]+$"]
  local is_new_supervisor = new and new.pid ~= (old and old.pid)
  return is_new_supervisor and child and child.pid and dozor.node_of(child.pid) ~= dozor.node_of(failed.pid)
end

--- Returns whether the update had to fail or to succeed. A start that fails during other faults may belong to a
--- usual restart, and a child that the update has started may be lost with its node.
local function expected_outcome(round, failed_starts, after)
  if round.is_lost_during then return "either" end
  if not failed_starts[1] then return "success" end
  if has_started_elsewhere(round, failed_starts[1], after) then return "either" end
  return (round.lost_node or next(round.crashed)) and "either" or "error"
end

local function play_round(world, note)
  local ledger = world.ledger
  local at_rest = { ledger = ledger, began = ledger.clock, strays = world.strays }
  for _ = 1, world.random(0, 3) do disturb(world, settle(world, 100)) end
  local before, old = settle(world, 100), world.spec
  note("the tree:" .. snapshot_text(before, "  "))
  note("the old spec: " .. specs.text(old))
  oracle.check_spec(at_rest, world.name, before, old)

  local new, is_refused = world.specs:edited(old, world.kind), world.specs:chance(6)
  local last_id = before.order[#before.order]
  if is_refused then world.specs:spoil(new, world.kind, last_id and oracle.is_added(last_id) and last_id) end
  note("the new spec: " .. specs.text(new))

  ledger.log, ledger.failed_starts = {}, {}
  local round = { ledger = ledger, before = before, began = ledger.clock, crashed = {}, strays = world.strays }
  local await_faults = not is_refused and inject_faults(world, round, before, note)
  local err = update(world, round, new)
  ledger:set_trap(nil)
  note("the result: " .. tostring(err or "success"))
  if await_faults then await_faults() end

  round.has_failed = err ~= nil
  world.spec = err and old or new
  if round.lost_node then
    -- `test.start_node` passes the table that `start_shared` got to the new node.
    for key in pairs(world.started) do world.started[key] = nil end
    for key, value in pairs(world.spec) do world.started[key] = value end
    test.equal(start_node(round.lost_number), round.lost_node)
  end
  local after = settle(world, round.lost_node and 5000 or 600)
  note("the tree:" .. snapshot_text(after, "  "))
  ledger.lost_node = nil

  oracle.check_outcome(is_refused and "error" or expected_outcome(round, ledger.failed_starts, after), err)
  -- The first start that fails is part of the update, unless other faults have caused it. Later ones are crashes.
  local has_faults = round.lost_node or next(round.crashed)
  for i, process in ipairs(ledger.failed_starts) do
    if i > 1 or has_faults or not err then round.crashed[process.path] = true end
  end
  round.is_racing = err or round.lost_node or next(round.crashed)

  oracle.check_processes(ledger, after)
  oracle.check_spec(round, world.name, after, world.spec)
  assert(before.pid == after.pid or dozor.node_of(before.pid) == round.lost_node, "the root has a new pid")
  oracle.check_update(round, world.name, before, after, old, is_refused and old or new)
end

local function play(seed, kind, seeds_so_far)
  local world = { name = "top" .. seed, kind = kind, strays = {}, random = generator(seed) }
  local second, third = start_node(2), start_node(3)
  world.nodes = { dozor.node(), second, third }
  for _, node in ipairs { second, third } do
    test.eventually(function() return #select(2, call_on(node, "cluster.nodes")) == 3 end)
  end
  world.ledger = ledgers.new(generator(seed + 1000000))
  world.specs = specs.new(world.random, world.ledger.pid)
  world.spec, world.started = world.specs:root(world.name, kind), {}
  for key, value in pairs(world.spec) do world.started[key] = value end
  S[kind == "ordinary" and "start" or "start_shared"](world.started)
  test.eventually(function() return S.count_children(world.name).active == #(world.spec.children or {}) end)

  for number = 1, ROUNDS do
    local notes = {}
    local ok, err = pcall(play_round, world, function(text) notes[#notes + 1] = text end)
    if not ok then
      local text = "%s\nin update %d; replay with SEEDS=%d, or exactly with SEEDS=%s\n%s\n%s"
      error(text:format(tostring(err), number, seed, seeds_so_far, table.concat(notes, "\n"), table.concat(world.ledger.log, "\n")), 0)
    end
  end
end

for position, range in SEEDS:gmatch "()([^,]+)" do
  local first, last = range:match "^(%d+)%-?(%d*)$"
  first = assert(tonumber(first), "SEEDS must list numbers or ranges, such as 1-100,250")
  for seed = first, tonumber(last) or first do
    local kind = KINDS[(seed - 1) % #KINDS + 1]
    local seeds_so_far = ("%s%d-%d"):format(SEEDS:sub(1, position - 1), first, seed)
    test(("seed %d, %s"):format(seed, kind), function() play(seed, kind, seeds_so_far) end)
  end
end
