-- entity-failover: kill -9 of a node with 10,000 always-on durable children. Measures the time until a call to one child gets a
-- reply, and the time until all children run on this node. With a third argument, this program is the node that is killed.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"
local peers = require "peers"
local scale, _, is_victim = ...
local N = bench.scaled(tonumber(scale))(10000)

local function join(name)
  database.join(name)
  dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" } }
end

if is_victim then
  peers.end_with_input()
  join "victim"
  database.for_each(N, function(id) dozor.call(dozor.supervisor.ensure_child("accounts", id), { pay = 7 }) end)
  print "ready"
  io.stdout:flush()
  dozor.receive "infinity"
end

local victim = database.start_node "victim"
victim.read()
join "survivor"
bench.wait_until(function() return database.sql "SELECT count(*) FROM dozor_lease WHERE beat > 0" == 2 end, "a lease")
local account = dozor.address("accounts", tostring(math.ceil(N / 2)))
assert(dozor.call(account, {}) == 7 and dozor.node_of(dozor.whereis(account)) ~= dozor.node())

local killed_at = bench.now()
dozor.uv.kill(victim.pid, "sigkill")
assert(dozor.call(account, {}, { retry = true }) == 7)
bench.result("reply_ms", (bench.now() - killed_at) * 1e3)
bench.wait_until(function() return dozor.supervisor.count_children("accounts").active == N end, "all children")
bench.result("all_running_ms", (bench.now() - killed_at) * 1e3)
dozor.shutdown(0)
