--- rows.lua - the failure scenarios. Each row gets a new cluster of the nodes a, b and c, unless it names others.
--- `bound_ms` is the promised time until every account is served again. See world.lua for the vocabulary.

local dozor = require "dozor"
local clients = require "clients"
local machine = require "machine"
local mixed = require "mixed"
local patroni = require "patroni"

local rows = {}
local now, wait_until = clients.now, machine.wait_until

--- Longer than it takes for a lease to expire and for a silent node to be declared down.
local OUTAGE_MS = 7000

local function row(name, bound_ms, event, options)
  options = options or {}
  options.name, options.bound_ms, options.event = name, bound_ms, event
  rows[#rows + 1] = options
end

local function others(w, names) return ((w.row.nodes or "abc"):gsub("[" .. names .. "]", "")) end

local function signal_all(w, names, signal)
  for _, node in ipairs(w:named(names)) do
    node:signal_all(signal)
  end
end

-- -------------------------------------------------------------------------------------------------- nodes --

local function kill(name)
  return function(w)
    w:hit(name)
    w[name]:signal "sigkill"
    w:measure(others(w, name))
    w[name]:await_exit()
    w:start(name)
  end
end

row("kill-a", 200, kill "a", { is_short = true })
row("kill-b", 200, kill "b")
row("kill-c", 200, kill "c")

row("kill-with-10000", 500, function(w)
  local lists = {}
  for i = 1, 10000 do
    lists[i % 500 + 1] = lists[i % 500 + 1] or {}
    table.insert(lists[i % 500 + 1], "always-" .. i)
  end
  clients.each(lists, function(ids) w:ask("b", "/always-on", ids) end)
  local running = w:ask("b", "/running").active
  w:hit "a"
  local since = now()
  w.a:signal "sigkill"
  w:measure("bc", since) -- the count includes the accounts, and only a request starts them
  wait_until("all children run again", function() return w:ask("b", "/running").active == running end)
  w.recovery_ms = now() - since
  w.a:await_exit()
  w:start "a"
end)

row("kill-host-and-agent", 4000, function(w)
  w:hit "a"
  local since = now()
  w.a:kill_all()
  w:measure("bc", since)
  w:start "a"
end)

row("kill-and-restart-at-once", 4000, function(w)
  w:hit "a"
  local since = now()
  w.a:kill_all()
  w:start "a"
  w:measure("abc", since)
end)

--- The host replaces its agents, and nothing restarts.
row("kill-agents", 1000, function(w)
  w.a:signal_all("sigkill", w.a.pid)
  w:measure "abc"
end)

local function freeze(names)
  return function(w)
    w:hit(names)
    signal_all(w, names, "sigstop")
    w:measure(others(w, names))
    w:note "the nodes thaw"
    signal_all(w, names, "sigcont")
    w:await_ready(names)
  end
end

local function unplug(names)
  return function(w)
    w:hit(names)
    w:cut(names, "store")
    for name in names:gmatch "%a" do
      w:cut(name, others(w, name))
    end
    w:measure(others(w, names))
    dozor.sleep(OUTAGE_MS - w.recovery_ms % OUTAGE_MS)
    w:heal(names)
  end
end

row("freeze", 4000, freeze "a", { is_short = true })
row("freeze-host-only", 4000, function(w)
  w:hit "a"
  w.a:signal "sigstop"
  w:measure "bc"
  w.a:signal "sigcont"
  w:await_ready "a"
end)
row("freeze-1-of-2", 4000, freeze "a", { nodes = "ab" })
row("freeze-4-of-5", 4000, freeze "abcd", { nodes = "abcde" })
row("unplug", 4000, unplug "a")
row("unplug-1-of-2", 4000, unplug "a", { nodes = "ab" })
row("unplug-4-of-5", 4000, unplug "abcd", { nodes = "abcde" })

-- ------------------------------------------------------------------------------------------------ network --

--- `losers` are the nodes that must give up their leases under the partition rules.
local function cut(losers, ...)
  local cuts = { ... }
  return function(w)
    w:hit(losers)
    for _, sides in ipairs(cuts) do
      w:cut(unpack(sides))
    end
    w:measure(others(w, losers))
    dozor.sleep(OUTAGE_MS - w.recovery_ms % OUTAGE_MS)
    w:heal(losers)
  end
end

row("mesh-cut", 5000, cut("a", { "a", "bc" }), { is_short = true })
row("mesh-cut-2-of-5", 5000, cut("ab", { "ab", "cde" }), { nodes = "abcde" })
row("mesh-cut-one-link", 7000, cut("c", { "a", "c" }))
row("mesh-cut-one-way", 7000, cut("a", { "bc", "a", true }))

--- Only `a` is certain to keep its lease. If b and c give up before d does, d and e are tied, and e yields instead of d.
row("mesh-cut-chain", 7000, cut("bcde", { "b", "ac" }, { "d", "ce" }), { nodes = "abcde" })

--- Long enough for the pauses between the nodes' dials to grow. Requests time out meanwhile.
row("switch-outage", 4000, function(w)
  w:hit "abc"
  w:cut("abc", "store")
  w:cut("a", "bc")
  w:cut("b", "c")
  dozor.sleep(25000)
  w:note "the network heals"
  machine.heal()
  w:measure "abc"
  w:await_ready "abc"
end)
row("store-cut", 11000, cut("a", { "a", "store" }))

--- `a` has never read b's lease, but must stop its children, because nobody can tell it that b has taken them.
row("unplug-after-join", 5000, function(w)
  w:hit "ab"
  w:cut("a", "store")
  w.b.seeds = ("a@%s:7000"):format(w.a.ip) -- a node does not dial the holder of a lease that is not being renewed
  w:start "b"
  assert(w.a:count_in_log "node up" > 0, "a has not met b")
  w:cut("a", "b")
  w:measure "b"
  wait_until("a has stopped its children", function() return w.a:count_in_log "has lost its lease" > 0 end)
  w:heal "a"
end, { nodes = "ab", first_nodes = "a" })

-- ----------------------------------------------------------------------------------------------- database --

local function restart_database(stop)
  return function(w)
    stop(w.db.machine)
    w.db.machine:await_exit()
    dozor.sleep(OUTAGE_MS)
    w.db:start()
    w:measure "abc"
  end
end

row("database-restart", 1000, restart_database(function(db) db:signal "sigint" end))
row("database-crash", 1000, restart_database(machine.kill_all))

row("database-stall", 1000, function(w)
  w.db.machine:signal_all "sigstop"
  dozor.sleep(OUTAGE_MS)
  w.db.machine:signal_all "sigcont"
  w:measure "abc"
end)

--- TCP retransmits an unanswered SYN only once a second, so the bound is higher than for a database restart.
row("database-unplug", 2000, function(w)
  w:cut("abc", "store")
  dozor.sleep(OUTAGE_MS)
  w:heal()
  w:measure "abc"
end)

--- All accounts restart, but no request may fail.
local function fail_over(is_silent)
  return function(w)
    w.hurt = { a = true, b = true, c = true }
    if is_silent then w:cut("abc", "store") end
    w.db.machine:kill_all()
    w:promote_standby()
    w:measure "abc"
    w:await_ready "abc"
  end
end

row("database-failover", 4000, fail_over(false), { has_standby = true })
row("database-failover-unplugged", 4000, fail_over(true), { has_standby = true })
--- The old primary stays up, and its commits wait for the standby for ever.
row("database-switchover", 4000, function(w)
  w.hurt = { a = true, b = true, c = true }
  w:promote_standby()
  w:measure "abc"
  w:await_ready "abc"
  local lowest = w.standby:sql "SELECT min(token) FROM dozor_record WHERE lease IN (SELECT id FROM dozor_lease)"
  assert(tonumber(lowest) > 2 ^ 40, "a token is not in the range of the new timeline: " .. lowest)
end, { has_standby = true })

--- Both servers accept writes, and a running node looks for a later timeline only every 2 s. Changes that the
--- old primary accepts before that are lost, so the load pauses meanwhile.
row("two-primaries", 6000, function(w)
  w:hit "abc"
  w.clients:stop()
  w:drain()
  w.db:sql "ALTER SYSTEM RESET synchronous_standby_names"
  w.db:sql "SELECT pg_reload_conf()"
  w:promote_standby()
  local since = now()
  w.c:signal "sigkill"
  w.c:await_exit()
  w:start "c"
  w.clients:start()
  w:measure("abc", since)
  w:await_ready "abc"
  local sessions = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'dozor'"
  -- An agent for queries keeps its idle session for a minute. It would reconnect before its next query.
  wait_until("no node uses the old primary", function() return w.db:sql(sessions) == "0" end, 90000)
end, { has_standby = true })

--- To test a backup, an operator runs the node d on it, pays into every account there, and stops d. The copy has the id and
--- the leases of the real store, and a later timeline. The other nodes must keep their accounts, their leases and their primary.
local function run_on_copy(has_seeds)
  return function(w)
    local leases = "SELECT id FROM dozor_lease ORDER BY id"
    local before, copy = w.db:sql(leases), w:add_node_on_copy "d"
    w.d.seeds = has_seeds and ("a@%s:7000"):format(w.a.ip)
    local function check_leases()
      for _, node in ipairs(w.nodes) do
        assert(node:count_in_log "has lost its lease" == 0, node.name .. " has lost its lease")
      end
      assert(w.db:sql(leases) == before, "the leases in the real store have changed")
    end
    w:start "d"
    wait_until("only d has a lease in the copy", function() return tonumber(copy:sql(leases)) end)
    check_leases()
    for _, account in ipairs(w.clients.accounts) do
      local reply = w:ask("d", ("/accounts/%s/payments"):format(account), { id = "drill", amount = 1 })
      assert(reply.balance, "a payment through d has failed: " .. dozor.json.encode(reply))
    end
    w:measure "abc"
    w.d:signal "sigterm"
    assert(w.d:await_exit() == 0, "a graceful shutdown has failed")
    w:measure "abc"
    check_leases()
  end
end

row("physical-copy", 1000, run_on_copy(false))
row("physical-copy-with-seeds", 1000, run_on_copy(true))

--- Freezes the server process of a node's latest used connection for records, at a moment when it holds no locks.
local function freeze_records_connection(w, node)
  local sessions = "SELECT pid FROM pg_stat_activity WHERE application_name = 'dozor' AND client_addr = '%s' "
    .. "AND query LIKE '%%AS position) n%%' " -- leases and scans have no keyed statements
    .. "ORDER BY query_start DESC LIMIT 1"
  local pid = wait_until("the connection is found", function() return tonumber(w.db:sql(sessions:format(node.ip))) end)
  wait_until("the connection is frozen while it is idle", function()
    dozor.uv.kill(pid, "sigstop")
    if w.db:sql(("SELECT state FROM pg_stat_activity WHERE pid = %d"):format(pid)) == "idle" then return true end
    dozor.uv.kill(pid, "sigcont")
  end)
  return pid
end

--- The node replaces the connection, and nothing restarts.
row("hung-connection", 6000, function(w)
  local pid = freeze_records_connection(w, w.a)
  w:measure "abc"
  dozor.uv.kill(pid, "sigcont")
end)

--- The server accepts no new connection from the node either, so the node gives up its lease.
row("hung-connection-for-good", 16000, function(w)
  w:hit "abc"
  w.db:reject(w.a.ip)
  local pid = freeze_records_connection(w, w.a)
  w:measure "bc"
  dozor.uv.kill(pid, "sigcont")
  w.db:reject(nil)
  w:await_ready "abc"
end)

row("pgbouncer-kill", 200, kill "a", { has_pooler = true })
row("pgbouncer-freeze", 4000, freeze "a", { has_pooler = true })

-- ------------------------------------------------------------------------------------------------ Patroni --

--- The bounds count from the moment at which the new primary can commit. The time before that is Patroni's.
local function follow_promotion(w)
  w.patroni:await_commits()
  w:note "the new primary can commit"
  w:measure "abc"
  w:await_ready "abc"
end

--- All accounts restart, but no request may fail.
row("patroni-switchover", 4000, function(w)
  w.hurt = { a = true, b = true, c = true }
  w.patroni:begin_switchover()
  w.patroni:await_promotion()
  follow_promotion(w)
  w.patroni:await_standbys()
end, { has_patroni = true })

--- Patroni waits for the leader's key to expire, and requests time out meanwhile.
row("patroni-kill", 4000, function(w)
  local old = w.patroni.primary
  w:hit "abc"
  old:kill_all()
  w.patroni:await_promotion()
  follow_promotion(w)
  w.patroni:restart(old)
  w.patroni:await_standbys()
end, { has_patroni = true })

local function count_recoveries(w)
  local count = 0
  for _, node in ipairs(w.nodes) do
    count = count + node:count_in_log "the store is available again"
  end
  return count
end

--- The frozen machine's kernel still accepts connections, so each attempt waits for its timeout. After the
--- thaw, the old primary accepts writes until Patroni demotes it, but has no standby that would confirm them.
row("patroni-freeze", 15000, function(w)
  local old = w.patroni.primary
  w:hit "abc"
  old:signal_all "sigstop"
  local before = count_recoveries(w)
  dozor.sleep(0.75 * patroni.TTL_MS)
  assert(count_recoveries(w) == before, "a node reports the end of the outage before there is a new primary")
  w.patroni:await_promotion()
  follow_promotion(w)
  w:note "the old primary thaws"
  old:signal_all "sigcont"
  w.patroni:await_standbys()
end, { has_patroni = true })

-- ---------------------------------------------------------------------------------------------- deploying --

--- No node fails in these rows, so the bound applies to the slowest request.
local AT_ONCE_MS = 500

local function restart_gracefully(w, name)
  w:hit(name)
  w[name]:signal "sigterm"
  assert(w[name]:await_exit() == 0, "a graceful shutdown has failed")
  w:start(name)
end

local function restart_each(w)
  for name in ("abc"):gmatch "%a" do
    restart_gracefully(w, name)
  end
end

row("rolling-restart", AT_ONCE_MS, restart_each, { follows_readyz = true, is_short = true })

--- Upgrades dozor itself to the build of next.c, and rolls that back.
row("rolling-upgrade", AT_ONCE_MS, function(w)
  w.program = dozor.uv.exepath() .. "-next"
  assert(dozor.uv.fs_stat(w.program), "build the target dozor-next first")
  restart_each(w)
  w.program = dozor.uv.exepath()
  restart_each(w)
  assert(tonumber(w.db:sql "SELECT count(saved_by) FROM dozor_record") > 0, "the next version's column is empty")
end, { follows_readyz = true, is_short = true })

--- Upgrades from an earlier build, which has created the store, to this one, and rolls that back. The supervisor `crew` is on
--- a, which restarts first, so each build supervises children on the other.
local function upgrade_and_roll_back(w)
  w:hit "abc" -- a reload restarts the accounts
  for _, program in ipairs { dozor.uv.exepath(), w.program } do
    w.program = program
    restart_gracefully(w, "a")
    mixed.check(w)
    restart_gracefully(w, "b")
    restart_gracefully(w, "c")
  end
end

-- These rows check compatibility and not speed, so their bound is a call's timeout, and the clients get more time to see
-- /readyz fail.
for _, store in ipairs { "postgres", "sqlite" } do
  local options = { starts_old = true, has_config = true, follows_readyz = true, shutdown_delay_ms = 5000 }
  options.has_sqlite = store == "sqlite"
  row("release-upgrade-" .. store, 15000, upgrade_and_roll_back, options)
end

row("rolling-restart-two-at-once", AT_ONCE_MS, function(w)
  w:hit "ab"
  w.a:signal "sigterm"
  w.b:signal "sigterm"
  assert(w.a:await_exit() == 0 and w.b:await_exit() == 0, "a graceful shutdown has failed")
  w:start "ab"
end, { follows_readyz = true })

row("power-cut", 4000, function(w)
  w:hit "abc"
  for _, one in ipairs(w.machines) do
    one:signal_all "sigstop"
  end
  for _, one in ipairs(w.machines) do
    one:kill_all()
  end
  w.db:start()
  local since = now()
  w:start "abc"
  w:measure("abc", since)
end)

local function await_share(w, name)
  wait_until(name .. " has its share", function()
    dozor.sleep(500)
    return (w.clients:read_all(w.a)[name] or 0) >= #w.clients.accounts / 8
  end)
end

row("join", AT_ONCE_MS, function(w)
  w:hit "ab"
  w:start "c"
  await_share(w, "c")
end, { first_nodes = "ab", follows_readyz = true })

row("return", 200, function(w)
  kill "c"(w)
  await_share(w, "c")
end)

-- ---------------------------------------------------------------------------------------------- workflows --

local DEVICES = 5000

local function saved_state(w, supervisor)
  local text = w.db:sql(("SELECT state FROM dozor_state WHERE supervisor = '%s'"):format(supervisor))
  return text ~= "" and dozor.json.decode(text) or nil
end

--- Waits for as long as devices are being updated, and returns the fleet's state.
local function await_updates(w, count)
  local fleet = { finished = 0 }
  while fleet.finished < count do
    local before = fleet.finished
    wait_until(("more than %d devices are updated"):format(before), function()
      dozor.sleep(250)
      fleet = saved_state(w, "fleets") or fleet
      return fleet.finished > before
    end)
  end
  w:note(("%d devices are updated"):format(fleet.finished))
  return fleet
end

--- The pause lasts through the loss of a node.
local function pause_rollout(w)
  w:ask("a", "/rollout", "pause")
  wait_until("the running children have ended", function() return saved_state(w, "rollouts").workflow.items.running == 0 end)
  local begun = saved_state(w, "fleets").begun
  kill "a"(w)
  assert(saved_state(w, "fleets").begun == begun, "a paused rollout has begun an update")
  w:ask("a", "/rollout", "resume")
end

local function check_rollout(w)
  local workflow = wait_until("the rollout has ended", function()
    local saved = saved_state(w, "rollouts").workflow
    return saved.ended_at and saved
  end)
  local fleet = saved_state(w, "fleets")
  local children = w.db:sql "SELECT count(*) FROM dozor_state WHERE supervisor = 'updates'"
  local text = "%s children, %d begun, %d finished, all through %d, at most %d at once, result %s"
  local got = text:format(children, fleet.begun, fleet.finished, fleet.through, fleet.peak, workflow.result)
  w:note(got)
  assert(got == text:format(DEVICES, DEVICES, DEVICES, DEVICES, 5, DEVICES * (DEVICES + 1) / 2), got)
  assert(fleet.by_version[1] > 0 and fleet.by_version[2] > 0, "only one version of the child has run")
end

--- One workflow runs 5,000 children, five at a time. Each child runs once.
row("rollout", 1000, function(w)
  w:ask("a", "/rollout", { start = { devices = DEVICES } })
  for i, name in ipairs { "a", "b", "c" } do
    await_updates(w, 300 * i)
    kill(name)(w)
  end
  await_updates(w, 1500)
  restart_database(function(db) db:signal "sigint" end)(w)
  await_updates(w, 2000)
  pause_rollout(w)
  await_updates(w, 2500)
  w.release = 2
  restart_each(w)
  assert(saved_state(w, "fleets").finished < DEVICES, "the rollout has ended before the last event")
  await_updates(w, DEVICES)
  check_rollout(w)
end)

-- ------------------------------------------------------------------------------------------------- random --

--- A node that is lost this often within a minute is *flapping*, and is refused for a while.
local FLAPS = 5

--- Injects a series of faults into one node. Each fault may end at any stage of the failover. The node is
--- restarted before it could count as flapping, which has a row of its own.
local function interrupt(name)
  local faults = {
    function(w) w:cut(name, others(w, name)) end,
    function(w) w[name]:signal_all "sigstop" end,
    function(w)
      w:cut(name, others(w, name))
      w:cut(name, "store")
    end,
  }
  return function(w)
    for i = 1, 12 do
      w:hit(name)
      w:note(("fault %d"):format(i % #faults + 1))
      faults[i % #faults + 1](w)
      dozor.sleep(math.random(1500, 4500))
      w[name]:signal_all "sigcont"
      machine.heal()
      w:note "repaired"
      dozor.sleep(2000)
      w:await_ready(name)
      if i % (FLAPS - 1) == 0 then restart_gracefully(w, name) end
    end
  end
end

row("brief-faults-a", 5000, interrupt "a")
row("brief-faults-c", 5000, interrupt "c")

--- If the node thaws in time to keep its lease, its refusal adds a partition to the last freeze. The bound is
--- that of one freeze, so the next one begins only when every account has replied.
row("flapping", 4000 + 5000, function(w)
  for losses = 1, FLAPS do
    w:hit "a"
    w.a:signal_all "sigstop"
    wait_until("a is lost", function() return w.b:count_in_log "node lost peer_node=a@" >= losses end)
    w.a:signal_all "sigcont"
    if losses == FLAPS then
      wait_until("a is refused", function() return w.a:count_in_log "reason=denied" > 0 end)
    end
    wait_until("a is back", function() return w.b:count_in_log "node up peer_node=a@" > losses end)
    w:await_ready "a"
    w.clients:probe(w:named "bc")
  end
end)

local function restart(w, node, signal)
  if node.exit_code then return w:launch(node.name) end
  node:signal(signal)
end

local FAULTS = {
  kill = function(w, node) restart(w, node, "sigkill") end,
  terminate = function(w, node) restart(w, node, "sigterm") end,
  kill_agents = function(_, node) node:signal_all("sigkill", node.pid) end,
  freeze = function(_, node) node:signal_all "sigstop" end,
  cut = function(w, node) w:cut(node.name, others(w, node.name):sub(math.random(2)), math.random(2) == 1) end,
  cut_store = function(w, node) w:cut(node.name, "store") end,
  stall_database = function(w) w.db.machine:signal_all "sigstop" end,
  end_sessions = function(w)
    w.db.machine:signal_all "sigcont"
    w.db:sql "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'dozor'"
  end,
}

local function repair(w)
  w:note "everything is repaired"
  machine.heal()
  for _, one in ipairs(w.machines) do
    one:signal_all "sigcont"
  end
  for _, node in ipairs(w.nodes) do
    if node.exit_code then w:launch(node.name) end
  end
end

--- Faults overlap, so any request may fail. No read may be stale and no sum wrong, and the cluster recovers.
row("random", 11000, function(w)
  local names = {}
  for name in pairs(FAULTS) do
    names[#names + 1] = name
  end
  w:hit "abc"
  for _ = 1, 10 do
    for _ = 1, math.random(3) do
      local name, node = names[math.random(#names)], w.nodes[math.random(#w.nodes)]
      w:note(name .. " " .. node.name)
      FAULTS[name](w, node)
      dozor.sleep(math.random(2500))
    end
    repair(w)
    dozor.sleep(math.random(1500))
  end
  wait_until("no node is still shutting down", function()
    repair(w)
    return clients.is_ready(w.a) and clients.is_ready(w.b) and clients.is_ready(w.c)
  end)
  w:measure "abc"
  w:await_ready "abc"
end)

return rows
