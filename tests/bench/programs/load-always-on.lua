-- load-always-on: 300,000 always-on durable children on three nodes: a cold start, idleness, SIGTERM of one node, and kill -9 of
-- another. CPU times include all nodes, their agents and PostgreSQL. With a third argument, this program is one of the other
-- nodes.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"
local ffi = require "ffi"
local scale, _, name = ...
local N, IDLE_MS = bench.scaled(tonumber(scale))(300000), 10000 * tonumber(scale)

local function start_shared(supervisor)
  dozor.supervisor.start_shared { name = supervisor, child_template = { behavior = "account" }, max_children = N }
end

database.join(name or "main")
start_shared "seed" -- takes a lease, so that the cold start includes no costs that are independent of N
if name then
  require("peers").end_with_input()
  print "ready"
  io.stdout:flush()
  bench.wait_until(function() return dozor.supervisor.is_running "accounts" end, "the cold start")
  start_shared "accounts"
  dozor.receive "infinity"
end

-- This process adopts the agents of a node that has died, so that their CPU time stays in the total.
local PR_SET_CHILD_SUBREAPER = 36
ffi.cdef "int prctl(int, unsigned long, unsigned long, unsigned long, unsigned long)"
assert(ffi.C.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0)

local function cpu() return bench.tree_cpu(dozor.uv.os_getpid()) + database.cpu() end

local function count_down() return N - dozor.supervisor.count_children("accounts").active end

local function count_on(node)
  return database.sql([[SELECT count(*) FROM dozor_record r JOIN dozor_lease l ON l.id = r.lease
    WHERE supervisor = 'accounts' AND position(convert_to($1, 'UTF8') IN holder) > 0]], node .. "@")
end

local function measure(figure, children, fn)
  assert(children > 0, "the node has no children")
  local before = cpu()
  bench.result(figure .. "_s", bench.timed(function()
    fn()
    bench.wait_until(function() return count_down() == 0 end, "all children", math.max(20, N / 1000)) -- a count walks them all
  end))
  bench.result(figure .. "_cpu_us", (cpu() - before) / children * 1e6)
  assert(count_on "" == N, "some records are not held by a node")
  assert(dozor.call(dozor.address("accounts", tostring(N)), {}) == 7, "a record was not restored")
end

local function stop(node, signal)
  dozor.uv.kill(node.pid, signal)
  bench.wait_until(function() return node.ended end, "the node to exit")
end

local function vacuum()
  database.sql "VACUUM ANALYZE"
  database.sql "CHECKPOINT"
end

dozor.call(dozor.supervisor.ensure_child("seed", "original"), { pay = 7 })
local terminated, killed = database.start_node "terminated", database.start_node "killed"
terminated.read()
killed.read()
database.copy("seed/original", "accounts", N)
vacuum()
measure("cold", N, function() start_shared "accounts" end)

vacuum() -- autovacuum would do this within a minute
local before = database.cpu()
local seconds = bench.timed(function() dozor.sleep(IDLE_MS) end)
bench.result("idle_percent", (database.cpu() - before) / seconds * 100)

measure("term", count_on "terminated", function()
  stop(terminated, "sigterm")
  bench.result("left_down", count_down())
  assert(database.sql "SELECT count(*) FROM dozor_record WHERE mark IS NULL" == 0, "some children are no longer always on")
end)

database.start_node("replacement").read()
measure("kill", count_on "killed", function() stop(killed, "sigkill") end)
os.exit(0) -- a shutdown would first move this node's children
