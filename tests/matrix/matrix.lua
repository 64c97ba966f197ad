--- matrix.lua - every kind of child under every operation; run.sh runs it. Each test is one cluster, in which
--- several cases undergo the same operation while a client sends them messages.

local cases = require "cases"
local cluster = require "cluster"
local core = require "dozor.core"
local dozor = require "dozor"
local judge = require "rules"
local operations = require "operations"
local test = require "dozor.test"

local CASES_PER_CLUSTER, CLUSTERS_PER_RUN = 24, 6
local CALL_MS, QUIET_MS = 40000, 1500
local SAMPLE = { kill9 = true, restart = true, move = true, drain = true, sigterm = true, reload = true }
local IS_VERBOSE = os.getenv "VERBOSE"

local function address(case)
  return case.shape == "flat" and dozor.address(case.root, "x") or dozor.address(case.root, "x", "w")
end

--- Returns the record of what happens to a case. `marks(what?, path?)` defaults to all marks of the worker.
local function observe(case, world)
  local seen = { answered = 0, casts = 0, siblings = {}, first_pid = {}, aimed_at = {} }
  function seen.marks(what, path)
    local found = {}
    for _, mark in ipairs(world.marks[path or case.worker] or {}) do
      if mark.what == (what or mark.what) then found[#found + 1] = mark end
    end
    return found
  end
  return seen
end

-- The client.

local function by_address(case, verb, ...) return pcall(dozor[verb], address(case), ...) end
local function by_name(case, verb, ...) return cluster.on(case.home, verb, case.local_name, ...) end

local function call(case, msg, route)
  local seen = case.seen
  local ok, reply = (route or by_address)(case, "call", msg, CALL_MS)
  if ok and msg == "add" then seen.answered = seen.answered + 1 end
  if not ok then seen[reply.code == "call_failed" and "interrupted" or "refused"] = ("%s: %s: %s"):format(msg, reply.code, reply.message) end
  return ok and reply
end

local function in_background(world, fn)
  world.tasks = world.tasks + 1
  dozor.spawn(function()
    fn()
    world.tasks = world.tasks - 1
  end)
end

--- Sends calls and casts to a worker that is being stopped.
local function send_burst(world, case, route)
  for _ = 1, 4 do
    if case.code ~= "pool" then
      case.seen.casts = case.seen.casts + 1
      route(case, "cast", case.seen.casts) -- rule 6 notices a failure
    end
    in_background(world, function() call(case, "add", route) end)
    dozor.sleep(12)
  end
end

--- Keeps a long poll open. A pool also gets a call that waits in its queue.
local function keep_polling(world, case)
  while world.clients[case.worker] do
    if case.code == "pool" then in_background(world, function() call(case, "add") end) end
    if not call(case, "poll") then return end
    dozor.sleep(20)
  end
end

--- Reads the marks as they are written, and aims a burst at each step of a worker's stop.
local function follow_marks(world)
  while true do
    for line in world.file:lines() do
      if IS_VERBOSE then print(dozor.now(), line) end
      local path, what, node, pid, value = line:match "^(.-)\t(.-)\t(.-)\t(.-)\t(.*)$"
      world.marks[path] = world.marks[path] or {}
      table.insert(world.marks[path], { what = what, node = node, pid = pid, value = value })
      if what == "init" or what == "terminate" then world.changed_at = dozor.now() end
      if what == "alive" then world.uncounted = world.uncounted - 1 end

      local case = world.clients[path]
      if case and (what == "before_move" or what == "terminate") and not case.seen.aimed_at[what .. pid] then
        case.seen.aimed_at[what .. pid] = true
        in_background(world, function() send_burst(world, case, by_address) end)
        if case.local_name and case.op.is_in_place then in_background(world, function() send_burst(world, case, by_name) end) end
      end
    end
    dozor.sleep(10)
  end
end

-- One cluster.

--- Waits until no child has started or stopped for a while, and then lets each process mark itself as alive.
local function take_census(world)
  world.changed_at = dozor.now()
  cluster.wait_until(function() return dozor.now() - world.changed_at > QUIET_MS end)
  world.clients = {}
  cluster.wait_until(function() return world.tasks == 0 end)
  for _, node in ipairs { cluster.A, cluster.B, cluster.C } do
    local _, asked = assert(cluster.on(node, "census"))
    world.uncounted = world.uncounted + asked
  end
  cluster.wait_until(function() return world.uncounted == 0 end)
end

local function prepare(case)
  if case.state == "sleeping" then return assert(call(case, "add")) end
  if case.how ~= "listed" then
    dozor.supervisor.ensure_child(case.root, "x", case.how == "added" and cases.child_spec(case, 1) or {})
  end
  local pid = cluster.wait_until(function() return cluster.pid_of(case.worker) end)
  case.seen.answered = dozor.call(pid, "add")
  if case.can_finish then dozor.send(pid, case.runs and "finish_in_handover" or "finish") end
  if case.state == "stopped" then
    local parent = case.parent == case.root and case.root or cluster.pid_of(case.parent)
    dozor.supervisor.stop_child(parent, case.subject:match "[^/]*$")
  end
end

local function note_first_processes(case)
  local seen = case.seen
  local worker = seen.marks("alive")[1] or {}
  test.equal({ case.name, #seen.marks "init", worker.node }, { case.name, 1, case.runs and case.home or nil })
  seen.first_pid[case.worker] = worker.pid
  for _, suffix in ipairs { "/elder", "/younger", "/x/elder", "/x/younger" } do
    local path = case.root .. suffix
    if seen.marks("init", path)[1] then table.insert(seen.siblings, path) end
    seen.first_pid[path] = (seen.marks("alive", path)[1] or {}).pid
  end
end

local function note_outcome(case, problems)
  local seen = case.seen
  seen.has_finished = case.state == "finished" or seen.marks("finish")[1] ~= nil
  seen.count = tonumber((seen.marks("alive")[1] or {}).value)
  if case.state == "sleeping" then seen.count = call(case, "add") end
  for _, problem in ipairs(problems) do
    if problem.severity ~= "info" and problem.subject:find(case.root, 1, true) then seen.problem = problem.code end
  end
end

--- Checks that each node counts exactly the weights of the subjects that it runs.
local function check_loads(batch)
  for _, node in ipairs { cluster.A, cluster.B, cluster.C } do
    local expected = 0
    for _, case in ipairs(batch) do
      if case.mass == "heavy" and (case.seen.marks("alive")[1] or {}).node == node then expected = expected + 1 end
    end
    test.equal({ node, load = select(2, cluster.on(node, "load")) }, { node, load = expected })
  end
end

local function run(op, batch)
  cluster.write("marks", "")
  cluster.write("preferred", cluster.B)
  local world = { file = assert(io.open "marks"), marks = {}, clients = {}, tasks = 0, uncounted = 0 }
  local follower = dozor.spawn(function() follow_marks(world) end)
  cluster.start(cluster.B)
  cluster.start(cluster.C)
  for _, case in ipairs(batch) do
    case.seen = observe(case, world)
    dozor.supervisor[case.kind == "start" and "start" or "start_shared"](cases.root_spec(case, 1))
  end
  cluster.each(batch, prepare)
  take_census(world)
  cluster.each(batch, note_first_processes)

  world.marks = {}
  for _, case in ipairs(batch) do
    -- A message would start a temporary child on demand, and so hide what the operation has done to it.
    if case.state == "running" and not op.is_quiet and not (case.is_on_demand and case.restart == "temporary") then
      world.clients[case.worker] = case
      in_background(world, function() keep_polling(world, case) end)
    end
  end
  for _, case in pairs(world.clients) do
    cluster.wait_until(function() return case.seen.marks("poll")[1] end)
  end
  local result = op.run and op.run()
  cluster.each(batch, function(case) case.seen.result = result or op.each(case) end)
  take_census(world)
  check_loads(batch)

  dozor.kill(follower)
  world.file:close()
  local problems = cluster.command("status").json.problems
  cluster.each(batch, function(case) note_outcome(case, problems) end)
end

local function print_failure(case, findings)
  local steps = {}
  for _, mark in ipairs(case.seen.marks()) do
    if mark.what ~= "call" and mark.what ~= "poll" and mark.what ~= "cast" then
      steps[#steps + 1] = ("%s(%s) on %s"):format(mark.what, mark.value, mark.node:match "^[^@]*")
    end
  end
  print(table.concat(findings, "\n"))
  print("  the worker's marks: " .. table.concat(steps, ", "))
  print(("  to replay: VERBOSE=1 ONLY=^%s %s all"):format(case.name, os.getenv "REPLAY"))
end

local function check(batch, replay)
  run(batch[1].op, batch)
  local failed, log = 0, core.sim_logged()
  local entries = (log or ""):gsub("\n +", " ") -- a long field has a line of its own
  local losses = entries:gsub("[^\n]+", function(entry) return not entry:find "knows only its spec" and "" end)
  for _, case in ipairs(batch) do
    case.seen.log = losses
    local findings = judge(case, case.seen)
    if IS_VERBOSE then print(case.seen.result.text) end
    if findings[1] then
      failed = failed + 1
      print_failure(case, findings)
    end
    case.seen = nil
  end
  if IS_VERBOSE then print(log) end
  if failed > 0 then error(("%d cases have failed; to replay the whole cluster: %s"):format(failed, replay), 0) end
end

-- The tests.

local set, only = os.getenv "CASES", os.getenv "ONLY" or ""
local shard, shards = (os.getenv "SHARD" or "1/1"):match "^(%d+)/(%d+)$"
assert(set == "sample" or set == "pairs" or set == "all", "the last argument of run.sh must be sample, pairs or all")
assert(shard, "SHARD must be two numbers, as in 2/8")

local all, batches, open = cases.all(operations), {}, {}
for _, case in ipairs(set == "all" and all or cases.covering(all, set == "pairs")) do
  if case.name:find(only) and (set ~= "sample" or SAMPLE[case.op.name]) then
    if not open[case.op] or #open[case.op] == CASES_PER_CLUSTER then
      open[case.op] = {}
      batches[#batches + 1] = open[case.op]
    end
    table.insert(open[case.op], case)
  end
end

cluster.install(1, { "plain", "durable", "saving", "checkpointed", "sibling" })
dozor.load_plugin(assert(os.getenv "PLUGIN"))
test.expect_crash "bad release"

local first, step = tonumber(os.getenv "FIRST") or tonumber(shard), tonumber(shards)
local next_first = first + CLUSTERS_PER_RUN * step
if batches[next_first] then cluster.write("next", next_first) end
if batches[1] and not batches[first] then test("the other shards have all selected cases", function() end) end
for i = first, math.min(#batches, next_first - 1), step do
  local replay = ("ONLY='%s' SHARD=%d/%d %s %s"):format(only, i, #batches, os.getenv "REPLAY", set)
  local name = ("cluster %d/%d: %s, %d cases"):format(i, #batches, batches[i][1].op.name, #batches[i])
  test(name, function() check(batches[i], replay) end)
end
