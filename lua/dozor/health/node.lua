--- node.lua - the checks that judge one node by its own facts, which the query `summary` returns.

local core = require "dozor.core"
local checks = require "dozor.health.checks"
local store = require "dozor.store.client"
local expected_nodes = require "dozor.routing.expected_nodes"
local parent_of = require("dozor.runtime.path").parent_of
local shared_view = require "dozor.inspect.shared_view"
local inspect_sql = require "dozor.inspect.sql"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

M.STARTING_MS = 60000 -- a start that takes longer needs a person

local LONG_MAILBOX, OVERLOADED_MAILBOX = 10000, 100000
local FULL_HEAP = 0.8 -- of worker_memory_mb; core/vm/vm.c measures the live heap from this size on
local RENEWAL_MS = 14 * 24 * 3600000
local NAMED = 5 -- how many children of one supervisor that have given up are problems of their own
local NO_POOL_NAME = require("dozor.runtime.pool_names").NONE

-- ---------------------------------------------------------------------------------------------- readiness --

--- Returns why the script is not ready, or nil. One that states nothing and never returns is assumed to be
--- ready soon after its start (events.lua), and soon after its last `supervisor.start_shared`.
local function script_obstacle(facts)
  local stated = facts.stated_readiness
  if stated and stated.is_ready then return nil end
  if stated then return "is not ready: " .. text.line(stated.reason or "the script says so", 160) end
  local may_be_starting = not facts.is_assumed_ready or facts.coordinator.starting_ms
  if facts.script_runs and may_be_starting then
    return "is not ready: the script is still starting the service"
  end
end

local function check_script(add, node, facts)
  local cause, stated = script_obstacle(facts), facts.stated_readiness
  if not cause then return end

  local starting_ms = not stated and facts.coordinator.starting_ms or facts.uptime_ms
  local is_start = starting_ms < M.STARTING_MS and not (stated and stated.has_been_ready)
  local since = stated and stated.since or facts.started_at + facts.uptime_ms - starting_ms
  add(is_start and "node_starting" or "node_not_ready", node, cause, "dozor logs", since)
end

--- Reports a supervisor of the cluster config that has not started. Returns true if there is one.
local function check_configured(add, node, facts)
  local waiting_for = facts.coordinator.starting_configured or facts.unstarted_entry
  if not waiting_for then return false end

  local code = facts.uptime_ms < M.STARTING_MS and "node_starting" or "node_not_ready"
  local cause = ("is not ready: %s of the config has not started yet"):format(waiting_for)
  add(code, node, cause, "dozor logs", facts.started_at)
  return true
end

local function check_store(add, node, facts)
  local lease, outage = facts.coordinator.lease, facts.coordinator.scan_outage
  local has_had_lease = lease and lease.last_valid_at
  local is_start = facts.uptime_ms < M.STARTING_MS and not has_had_lease
  local has_failed = facts.store_error and facts.store_error ~= store.OPENING

  if facts.store_error then
    local code = is_start and not has_failed and "node_starting" or "store_unavailable"
    local cause = "cannot save state: " .. text.line(facts.store_error, 800)
    add(code, node, cause, "dozor logs store_unavailable", facts.store_since)
  elseif outage then
    local cause = "cannot scan the store for alarms and messages: " .. text.line(outage.cause, 240)
    add("scan_failing", node, cause, "dozor logs scan", outage.since)
  end

  local cause = lease and shared_view.lease_problem(shared_view.lease(facts.coordinator))
  if not cause then return end
  local is_obstructed = has_failed or lease.other_stores[1]
  local code = is_start and not is_obstructed and "node_starting" or "lease_invalid"
  add(code, node, text.line(cause, 280), "dozor logs lease", lease.last_valid_at or facts.started_at)
end

--- Reports a root supervisor that has exited. One that a child has started as its helper does not make the
--- node unready, and neither does a nested supervisor.
local function check_ended_root(add, node, root)
  local command = checks.command(root.again and "start" or "dismiss", root.path)
  if root.by_hand then
    local code = root.is_dynamic and "child_stopped" or "supervisor_stopped"
    local stopped_at = root.retry and root.retry.at or root.at
    return add(code, root.path, "stopped manually at " .. text.clock(stopped_at), command, stopped_at)
  end

  local verb = root.gave_up and "gave up" or "exited"
  local cause = ("%s at %s: %s"):format(verb, text.clock(root.at), text.line(text.reason(root.reason), 80))
  if core.is_clustered() then cause = ("%s (on %s)"):format(cause, node) end
  cause = cause .. text.next_attempt(root.retry)
  add(root.is_dynamic and "children_down" or "supervisor_failed", root.path, cause, command, root.at)
end

--- Whether the node has reached another, or may serve alone. No node of a config depends on the first one. It
--- gets a lease only after it has reached all others that have one, and without a store it waits for a time.
local function has_joined(facts)
  if not facts.awaits_seeds then return true end
  if not facts.is_one_of_listed then return false end

  local lease = facts.coordinator.lease
  if lease and lease.is_shared and lease.state ~= "none" then return lease.last_valid_at ~= nil end
  return facts.uptime_ms >= expected_nodes.WAIT_MS
end

--- Runs the checks that make a node unready. They need only the facts of the query `readiness`.
---@param add dozor.health.Add
---@param node string the node's name
---@param facts table
function M.check_readiness(add, node, facts)
  if facts.is_shutdown_announced then add("node_stopping", node, "is shutting down", "dozor nodes") end
  if not has_joined(facts) then
    local cause = "has not joined the cluster: its seeds are unreachable, or refuse its version or its secret"
    add("node_not_joined", node, cause, "dozor logs", facts.started_at)
  end
  if facts.is_draining then
    add(
      "node_draining",
      node,
      "is draining and not accepting new children",
      "dozor undrain " .. text.quoted(node)
    )
  end

  check_store(add, node, facts)
  for _, root in ipairs(facts.missed_roots) do
    if not root.is_dynamic then check_ended_root(add, node, root) end
  end

  if facts.is_coordinator_silent and not facts.has_been_ready then
    add("node_starting", node, "is not ready: its lease is not known yet", "dozor logs", facts.started_at)
  end
  if not check_configured(add, node, facts) then check_script(add, node, facts) end
end

-- ------------------------------------------------------------------------------------------- other checks --

local function check_database(add, node, facts)
  local lease = facts.coordinator.lease or {}
  local login = not facts.store_error and lease.login_failure
  if login then
    local cause = "cannot open new connections to the store: " .. text.line(login.cause, 240)
    add("store_login_failing", node, cause, "dozor logs connections", login.since)
  end

  if lease.other_stores and lease.other_stores[1] then
    local cause = "does not use the same store as " .. text.line(table.concat(lease.other_stores, ", "), 160)
    if lease.is_file then cause = cause .. "; nodes on several machines need one PostgreSQL database" end
    add("stores_differ", node, cause, "dozor logs store")
  end

  if facts.clock_offset_ms ~= 0 then
    local direction = facts.clock_offset_ms > 0 and "behind" or "ahead of"
    local cause = ("its clock is %s %s the database's"):format(
      text.duration(math.abs(facts.clock_offset_ms)),
      direction
    )
    add("clock_skew", node, cause, "dozor logs clock")
  end
end

local function check_id(add, node, peer)
  if not peer then return end
  local form = "has a loopback address in its id, so %s, on another machine, cannot connect to it; "
    .. "restart it with an address that the other nodes can reach"
  add("node_on_loopback", node, form:format(peer), "dozor nodes")
end

local function check_workers(add, node, facts)
  for _, turn in ipairs(facts.long_turns) do
    local form = "has been blocking a worker on %s for %s; other processes on that worker are waiting"
    local cause = form:format(node, text.duration(turn.ms))
    local subject = turn.process_name or turn.pid or node
    add("worker_blocked", subject, cause, "dozor dump", core.wall_ms() - turn.ms)
  end

  local lost = facts.worker_lost
  if not lost then return end
  local cause = "abandoned " .. text.plural(facts.workers_lost, "stuck worker")
  if lost.process_name then cause = cause .. ", most recently in " .. lost.process_name end
  add("worker_lost", node, cause, "dozor logs worker", lost.timestamp)
end

--- Reports a node that is short of memory. A healthy node may use most of its memory permanently, so the
--- problem's severity is only `info`, unless the node has just refused work.
local function check_memory(add, node, memory)
  if not memory or not (memory.is_short or memory.has_refused) then return end

  local cause = ("uses %s of its %s of memory"):format(
    text.bytes(memory.used_bytes),
    text.bytes(memory.limit_bytes)
  )
  if memory.has_refused then cause = cause .. ", and has just refused load" end
  add("memory_short", node, cause, "dozor ps --by memory", nil, not memory.has_refused)
end

local function check_heap(add, node, heap)
  if not heap or heap.bytes <= FULL_HEAP * heap.limit_bytes then return end
  local form = "worker %d has %s of live Lua data, and worker_memory_mb allows %s"
  local cause = form:format(heap.worker, text.bytes(heap.bytes), text.bytes(heap.limit_bytes))
  add("heap_near_limit", node, cause, "dozor ps --by memory")
end

local function check_load(add, node, facts)
  if not facts.capacity or facts.load <= facts.capacity then return end
  local cause = ("carries %s of %s"):format(text.number(facts.load), text.number(facts.capacity))
  add("node_over_capacity", node, cause .. ", and accepts no child with a weight", "dozor nodes")
end

--- Reports a certificate that expires within RENEWAL_MS. A short-lived one is reported only in the last third
--- of its lifetime, when it is usually renewed.
local function check_certificate(add, node, certificate)
  local left_ms = certificate.expires_at - core.wall_ms()
  local margin_ms = math.min(RENEWAL_MS, (certificate.expires_at - certificate.issued_at) / 3)
  if left_ms > 0 and left_ms >= margin_ms then return end

  local when = (left_ms > 0 and "expires in %s" or "expired %s ago"):format(text.duration(math.abs(left_ms)))
  local cause = ("the certificate %s %s; replace %s"):format(certificate.name, when, certificate.file)
  local since = certificate.expires_at - math.max(margin_ms, 0)
  add("certificate_expiring", node, text.line(cause, 280), "dozor logs certificate", since)
end

--- Returns the certificates of the node and of its servers, each once. Servers often share their files.
local function certificates_of(facts)
  local all, distinct = util.append({}, facts.certificates), {}
  for _, server in ipairs(facts.servers) do
    util.append(all, server.certificates or {})
  end

  local function key_of(certificate) return certificate.file .. "\0" .. certificate.name end
  for i, same in ipairs(util.group_by(all, key_of)) do
    distinct[i] = same[1]
  end
  return distinct
end

local function check_servers(add, node, servers)
  for _, server in ipairs(servers) do
    local is_full = server.connections >= server.max_connections
    local obstacle = is_full and "max_connections has been reached" or server.accept_error
    if obstacle then
      local form = "the server on %s accepts no connections: %s; %s open"
      local open = text.plural(server.connections, "connection is", "connections are")
      add("server_full", node, form:format(server.address, obstacle, open), "dozor ps")
    end

    if server.certificate_error then
      local form = "the server on %s would fail when its node starts again: %s"
      local cause = form:format(server.address, server.certificate_error)
      add("certificate_unusable", node, text.line(cause, 280), "dozor logs certificate")
    end

    for _, reason in ipairs(server.sni_errors or {}) do
      local cause = ("a certificate in tls.sni of the server on %s: %s"):format(server.address, reason)
      add("certificate_unusable", node, text.line(cause, 280), "dozor logs certificate")
    end
  end
end

--- Reports a pool's slow statement. It degrades the cluster only if it waits for a lock or delays other
--- calls, because some statements are expected to be slow.
---@param slow dozor.inspect.SlowPool
local function check_slow_pool(add, node, slow)
  local statement = slow.statements[1]
  local cause = ("on %s, %s"):format(node, inspect_sql.statement_text(statement, 80))
  if slow.queued > 0 then cause = ("%s; %s queued"):format(cause, text.plural(slow.queued, "call")) end

  local command = "dozor logs SQL"
  if slow.pid then
    local word = slow.name == NO_POOL_NAME and slow.pid or slow.name
    command = ("dozor why %s --node %s"):format(text.quoted(word), text.quoted(node))
  end

  local is_harmful = statement.blocker or slow.queued > 0
  add(is_harmful and "sql_blocked" or "sql_slow", slow.name, cause, command, statement.since)
end

local function check_mailboxes(add, facts)
  local fullest, is_reported = facts.backlogs[1], {}
  if fullest and fullest.mailbox >= LONG_MAILBOX then
    local is_overloaded = fullest.mailbox >= OVERLOADED_MAILBOX
    local code = is_overloaded and "process_overloaded" or "mailbox_long"
    local subject = fullest.child or fullest.name or fullest.behavior or fullest.pid
    add(code, subject, text.plural(fullest.mailbox, "message") .. " waiting", "dozor ps")
  end

  for _, event in ipairs(facts.overloads) do
    local name = event.process_name or event.pid
    if not is_reported[name] then
      add("process_overloaded", name, "is overloaded, and refuses calls", "dozor ps")
    end
    is_reported[name] = true
  end
end

--- Reports the ended supervisors that leave the node ready. Many children of one parent are a single problem.
local function check_ended_parts(add, node, ended)
  local function group_of(root) return root.parent and parent_of(root.path) .. "/" or root.path end
  for _, group in ipairs(util.group_by(ended, group_of)) do
    if #group > NAMED then
      local last = util.top(group, "at", 1)[1]
      local form = "%s of its child supervisors %s, the last at %s: %s"
      local verb = last.gave_up and "gave up" or "exited"
      local cause =
        form:format(text.number(#group), verb, text.clock(last.at), text.line(text.reason(last.reason), 80))
      add("children_down", parent_of(last.path), cause, checks.command("why", last.path), last.at)
    elseif group[1].is_dynamic then
      for _, root in ipairs(group) do
        check_ended_root(add, node, root)
      end
    end
  end
end

---@param loss dozor.routing.Forgotten
local function check_forgotten(add, loss)
  local form = "gave up, and started again at %s without %s added at run time"
  local cause = form:format(text.clock(loss.at), text.plural(loss.count, "child", "children"))
  local command = ("dozor dismiss %s children_forgotten"):format(text.quoted(loss.path))
  add("children_forgotten", loss.path, cause, command, loss.at)
end

--- Runs all checks of one node.
---@param add dozor.health.Add
---@param node string the node's name
---@param facts table
function M.check(add, node, facts)
  M.check_readiness(add, node, facts)
  check_database(add, node, facts)
  check_id(add, node, facts.peer_beyond_loopback)
  check_workers(add, node, facts)
  check_servers(add, node, facts.servers)
  check_memory(add, node, facts.memory)
  check_heap(add, node, facts.heap)
  check_load(add, node, facts)
  for _, certificate in ipairs(certificates_of(facts)) do
    check_certificate(add, node, certificate)
  end

  check_mailboxes(add, facts)
  check_ended_parts(add, node, facts.missed_roots)
  for _, loss in ipairs(facts.forgotten_children or {}) do
    check_forgotten(add, loss)
  end
  for _, slow in ipairs(facts.slow_pools or {}) do
    check_slow_pool(add, node, slow)
  end

  for _, err in pairs(facts.coordinator.refused or {}) do
    add("supervisor_conflict", node, text.line(err.message, 160), "dozor logs")
  end
  if facts.outdated[1] then
    local cause = "has children that still run other code of " .. table.concat(facts.outdated, ", ")
    add("children_outdated", node, text.line(cause, 200), "dozor reload")
  end

  local failure = facts.local_failure or facts.read_failure
  if failure then add("check_failed", node, text.line(failure, 200), "dozor logs") end
end

return M
