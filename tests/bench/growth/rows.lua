--- rows.lua - the operations whose growth is measured. docs/look-up/performance.md lists their sizes.
---
--- A row's function sets up n things, passes the operation to `measure`, and checks its effect. The options:
---   n         the smaller size
---   rounds    how often the function runs, if one operation is too short to measure
---   config    further fields of cluster.lua
---   has_peer  the config also lists node b
local dozor = require "dozor"
local bench = require "bench"
local nodes = require "nodes"
local shell = require "shell"
local supervisor, measure = dozor.supervisor, nodes.measure

local TIMEOUT_MS = 120000
local CALLERS = 100

local rows = {}

local function row(name, options, run)
  options.name, options.run = name, run
  table.insert(rows, options)
end

local function expect(actual, wanted)
  if actual ~= wanted then error(("expected %s, got %s"):format(wanted, actual), 2) end
end

local function receive() return (assert(dozor.receive(TIMEOUT_MS), "a message is missing")) end

--- Polls rarely, because the checks add to the measured time.
local function wait_until(condition, what) bench.wait_until(condition, what, 50) end

--- Returns the results of fn(1) to fn(n), which `width` processes call concurrently.
local function parallel(n, fn, width)
  width = width or CALLERS
  local parent, results, callers = dozor.self(), {}, {}
  local function call_from(first)
    for i = first, n, width do results[i] = fn(i) end
  end
  for first = 1, width do
    callers[first] = dozor.spawn(function()
      receive()
      local ok, err = pcall(call_from, first)
      dozor.send(parent, ok or tostring(err))
    end)
  end

  for _, pid in ipairs(callers) do dozor.send(pid, "go") end
  for _ = 1, width do expect(receive(), true) end
  return results
end

local function spawn_workers(n, node)
  return parallel(n, function() return dozor.spawn("worker", {}, { node = node }) end)
end

local function kill_all(pids)
  for _, pid in ipairs(pids) do dozor.kill(pid) end
end

local function measure_command(...)
  local command = { dozor.uv.exepath(), ... }
  return measure(function() return shell.run(command) end)
end

-- Supervisors

local WORKER = 'child_template = { behavior = "worker" }'
local FILE_OWNER = 'child_template = { behavior = "file_owner" }'
local SESSION = 'child_template = { supervisor = "session", args = { "easy" } }'
local SPREAD = ', node_selector = "round_robin"'

--- These return the config of the supervisor "top".
local function own(fields) return ('supervisors = { { name = "top", %s } }'):format(fields) end
local function shared(fields) return "shared_" .. own(fields) end

local function start_child(i) return supervisor.ensure_child("top", "c" .. i) end
local function terminate_child(i) return supervisor.terminate_child("top", "c" .. i) end
local function active_count() return supervisor.count_children("top").active end
local function count_on(node) return supervisor.stats("top").children_by_node[node] or 0 end

local function start_children(n)
  measure(function() parallel(n, start_child) end)
  expect(active_count(), n)
end

local function terminate_children(n, callers)
  parallel(n, start_child)
  expect(active_count(), n)
  measure(function() parallel(n, terminate_child, callers) end)
  expect(active_count(), 0)
end

row("children-start", { n = 10000, config = own(WORKER) }, start_children)
row("children-shared", { n = 2500, config = shared(WORKER) }, start_children)

row("children-terminate", { n = 5000, rounds = 2, config = own(WORKER) }, function(n)
  terminate_children(n, n)
end)

row("children-files", { n = 500, rounds = 8, config = own(FILE_OWNER) }, terminate_children)

row("children-crash", { n = 5000 }, function(n)
  supervisor.start {
    name = "top",
    child_template = { behavior = "worker" },
    restart_intensity = { max_restarts = "infinity" },
  }
  local pids = parallel(n, start_child)

  measure(function()
    kill_all(pids)
    wait_until(function()
      return supervisor.stats("top").total_restarts == n and active_count() == n
    end, "the restarts")
  end)
end)

row("sessions-start", { n = 2500, config = own(SESSION) }, start_children)

-- Reloads

local function measure_reload(path, old, new)
  shell.write(path, (shell.read(path):gsub(old, new)))
  expect(dozor.json.decode(measure_command("reload", "--json")).outcome, "applied")
end

--- Calls each child of "top", or the child `inner_id` of each.
local function expect_replies(n, request, reply, inner_id)
  parallel(n, function(i)
    local address = dozor.address(unpack { "top", "c" .. i, inner_id })
    expect(dozor.call(address, request, TIMEOUT_MS), reply)
  end)
end

local function reload_code(n, inner_id)
  parallel(n, start_child)
  measure_reload("behaviors/worker.lua", "VERSION = 1", "VERSION = 2")
  expect_replies(n, "version", 2, inner_id)
end

row("reload-children", { n = 2500, config = own(WORKER) }, reload_code)
row("reload-sessions", { n = 2500, config = own(SESSION) }, function(n) reload_code(n, "w") end)
row("reload-shared", { n = 500, config = shared(SESSION) }, function(n) reload_code(n, "w") end)

row("reload-args", { n = 500, config = own(SESSION) }, function(n)
  parallel(n, start_child)
  measure_reload("cluster.lua", '"easy"', '"hard"')
  expect_replies(n, "level", "hard", "w")
end)

-- Two nodes

local function spread_children(n)
  local peer = nodes.start_peer()
  parallel(n, start_child)
  expect(count_on(peer) >= math.floor(n / 2), true)
end

row("node-drain", { n = 1000, has_peer = true, config = own(SESSION .. SPREAD) }, function(n)
  spread_children(n)
  measure_command("drain", "b")
  expect(count_on(dozor.node()), n)
end)

row("node-failover", { n = 10000, has_peer = true, config = own(WORKER .. SPREAD) }, function(n)
  spread_children(n)
  measure(function()
    nodes.kill_peer()
    wait_until(function() return count_on(dozor.node()) == n and active_count() == n end, "the failover")
  end)
end)

-- Weights

--- Each node has room for 60 % of the children, so the loss of one leaves 40 % pending.
local WEIGHTED = 'child_template = { behavior = "worker", weight = 5 }, node_selector = "least_loaded"'
local CAPACITY = ', cluster = { attributes = { capacity = 3 * os.getenv "SIZE" } }'

--- A list is expensive, but the statistics of a shared supervisor lack its pending children.
local function pending_count()
  return supervisor.stats("top").children_by_status.pending or #supervisor.children("top", { status = "pending" })
end

local function fail_over_without_room(n)
  nodes.start_peer()
  parallel(n, start_child)
  local fitting = math.floor(3 * n / 5)

  measure(function()
    nodes.kill_peer()
    wait_until(function() return count_on(dozor.node()) == fitting end, "the failover")
    wait_until(function() return pending_count() == n - fitting end, "the others")
  end)
end

row("weights-pending", { n = 10000, has_peer = true, config = own(WEIGHTED) .. CAPACITY }, fail_over_without_room)
row("weights-shared", { n = 2500, has_peer = true, config = shared(WEIGHTED) .. CAPACITY }, fail_over_without_room)

-- Groups

local function wait_for_members(n)
  wait_until(function()
    local ok, members = pcall(dozor.groups.members, "all") -- times out while the groups are busy
    return ok and #members == n
  end, n .. " members")
end

local function join_all(pids)
  parallel(#pids, function(i) dozor.call(pids[i], { join = "all" }, TIMEOUT_MS) end)
  wait_for_members(#pids)
end

row("group-join", { n = 10000 }, function(n)
  local pids = spawn_workers(n)
  measure(function() join_all(pids) end)
end)

row("group-node-loss", { n = 10000, has_peer = true }, function(n)
  join_all(spawn_workers(n, nodes.start_peer()))
  measure(function()
    nodes.kill_peer()
    wait_for_members(0)
  end)
end)

-- Processes

row("process-monitors", { n = 10000, rounds = 2 }, function(n)
  local pids = spawn_workers(n)
  measure(function()
    for _, pid in ipairs(pids) do dozor.monitor(pid) end
    kill_all(pids)
    for _ = 1, n do assert(receive().ref) end
  end)
end)

row("process-unlink", { n = 5000, rounds = 10 }, function(n)
  local pids = spawn_workers(n)
  measure(function()
    for i, pid in ipairs(pids) do
      dozor.link(pid)
      dozor.send(dozor.self(), i)
    end
    for _ = 1, n do dozor.unlink(pids[receive()]) end
  end)

  -- A remaining link would send an exit message.
  dozor.trap_exit(true)
  kill_all(pids)
  wait_until(function() return not dozor.alive(pids[n]) end, "the exits")
  expect(dozor.receive(0), nil)
end)

-- The period is so short that the worker is overloaded at both sizes.
row("process-intervals", { n = 10000 }, function(n)
  local PERIOD_MS, TICKS = 1, 20
  local parent = dozor.self()
  local ticker = {
    init = function() return { ticks = 0 } end,
    handle_cast = function(_, state) state.timer = dozor.send_interval(PERIOD_MS, "tick") end,
    handle_info = function(_, state)
      state.ticks = state.ticks + 1
      if state.ticks ~= TICKS then return end
      dozor.cancel_timer(state.timer)
      dozor.send(parent, "done")
    end,
  }
  local pids = parallel(n, function() return dozor.spawn(ticker) end)

  measure(function()
    for _, pid in ipairs(pids) do dozor.cast(pid, "start") end
    for _ = 1, n do expect(receive(), "done") end
  end)
end)

row("pool-members", { n = 2500 }, function(n)
  measure(function()
    local pool = dozor.spawn("pool", { { behavior = "worker", size = n } }, { timeout_ms = TIMEOUT_MS })
    expect(dozor.call(pool, "version"), 1)
    dozor.monitor(pool)
    dozor.stop(pool, "normal", TIMEOUT_MS)
    expect(receive().reason, "normal")
  end)
end)

-- Workers start after n behaviours have been loaded, each of which requires the same modules.
row("worker-start", { n = 100 }, function(n)
  local MODULES, WORKERS = 15, 5
  local source = shell.read "behaviors/worker.lua"
  for i = 1, MODULES do
    shell.write(("module%d.lua"):format(i), "return {}")
    source = ('require "module%d"\n'):format(i) .. source
  end
  for i = 1, n do
    shell.write(("behaviors/b%d.lua"):format(i), source)
    dozor.spawn("b" .. i)
  end

  measure(function()
    for _ = 1, WORKERS do
      local pid = dozor.spawn("b1", {}, { own_worker = true, timeout_ms = TIMEOUT_MS })
      expect(dozor.call(pid, "version"), 1)
    end
  end)
end)

-- The node checks the memory of n idle programs for two periods.
row("program-memory", { n = 100 }, function(n)
  local PERIOD_MS = 2000
  local function start(command)
    return (dozor.spawn("program", { { command = command, max_memory_mb = 8 } }))
  end
  local pids = parallel(n, function() return start { "sleep", "300" } end, 1)

  -- One more program exceeds the limit, which shows that the checks run.
  dozor.monitor(start { "sh", "-c", "text=$(seq 2000000); sleep 300; exit" })
  measure(function() dozor.sleep(2 * PERIOD_MS) end)
  local reason = dozor.json.encode(receive().reason)
  assert(reason:find "memory", reason)

  parallel(n, function(i)
    expect(dozor.alive(pids[i]), true)
    dozor.stop(pids[i])
  end)
end)

return rows
