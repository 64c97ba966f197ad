--- status.lua - `dozor status`: lists the cluster's problems on one screen, worst first.

local core = require "dozor.core"
local child_path = require("dozor.runtime.path").join
local messages = require "dozor.operate.messages"
local nodes = require "dozor.operate.nodes"
local refuse = require("dozor.operate.serve").refuse
local shared_view = require "dozor.operate.shared_view"
local sql = require "dozor.operate.sql"
local text = require "dozor.operate.text"
local util = require "dozor.runtime.util"

local M = {}

local LINES = 15
local MAX_COUNTED = require("dozor.store.operations").MAX_COUNTED
local NO_POOL_NAME = require("dozor.runtime.pool_names").NONE
local EXIT_CODES = { fine = 0, degraded = 1, down = 2 }

--- The weights by which findings are sorted. A finding below DEGRADED does not make the cluster degraded.
local NODE_SILENT, GAVE_UP, PENDING, RESTARTING, WORKER_LOST = 100, 90, 80, 70, 60
local STORE_LOCKED, NO_LEASE, NO_SCAN, FAILING, WORKER_BLOCKED = 95, 85, 82, 75, 65
local MAILBOX_FULL, NEAR_LIMIT, DEGRADED, DRAINING, STOPPED = 55, 50, 40, 20, 10
--- These are lower than all others that degrade, because they never mean that the cluster is down.
local SERVER_FULL, SQL_BLOCKED, UNDELIVERED = 47, 46, 45

local LATE_MS = 60000 -- a durable message or an alarm that has waited for this long degrades the cluster
local ALARMS = 10 -- how many failing alarms are named
local RECEIVERS = 5 -- how many receivers of failing messages are named
local MANY, TOO_MANY = 10000, 100000 -- mailbox lengths that are reported, and that degrade the cluster

--- Returns the child's last start failure or exit reason as one line, or nil.
local function cause_of(child)
  local failure = child.failure or child.exit
  return failure ~= nil and text.line(text.reason(failure), 80) or nil
end

--- Returns a hint that suggests a command for a path. The dashboard links to that path.
local function hint_about(command, path)
  return { command = ("dozor %s %s"):format(command, text.quoted(path)), path = path }
end

local function check_group(add, sup, status, weight)
  local group = sup[status]
  if not group or #group.children == 0 then return end
  local child = group.children[1]
  local cause = cause_of(child)
  local what = ("%s %s%s"):format(text.number(group.count), status, cause and ": " .. cause or "")
  add(weight, sup.path, what, hint_about("why", child_path(sup.path, child.id)), child.since)
end

local function check_stopped(add, sup)
  for _, child in ipairs(sup.stopped and sup.stopped.children or {}) do
    local path = child_path(sup.path, child.id)
    if child.held then
      add(STOPPED, path, "stopped manually", hint_about("start", path))
    elseif child.failure ~= nil then
      local what = "stopped after failing to start: " .. cause_of(child)
      add(PENDING, path, what, hint_about("start", path), child.since)
    end
  end
end

local function check_limit(add, sup)
  if not sup.left or sup.left >= sup.most then return end
  local within = sup.within_ms >= 0 and " in " .. text.duration(sup.within_ms) or ""
  local form = "restarted children %s%s; %d more allowed before the supervisor gives up"
  local what = form:format(text.plural(sup.most - sup.left, "time"), within, sup.left)
  add(sup.left * 2 < sup.most and NEAR_LIMIT or STOPPED, sup.path, what, hint_about("why", sup.path))
end

local function check_mailbox(add, process)
  if not process or process.mailbox < MANY then return end
  local weight = process.mailbox >= TOO_MANY and MAILBOX_FULL or DRAINING
  local subject = process.child or process.name or process.behavior or process.pid
  add(weight, subject, text.plural(process.mailbox, "message") .. " waiting", "dozor ps")
end

local function check_overloads(add, events)
  local seen = {}
  for _, event in ipairs(events) do
    local who = event.who or event.pid
    if not seen[who] then add(MAILBOX_FULL, who, "is overloaded, and refuses calls", "dozor ps") end
    seen[who] = true
  end
end

local function check_workers(add, node, found)
  for _, turn in ipairs(found.long_turns) do
    local form = "has been blocking a worker on %s for %s; other processes on that worker are waiting"
    local what = form:format(node, text.duration(turn.ms))
    add(WORKER_BLOCKED, turn.who or turn.pid or node, what, "dozor dump", core.wall_ms() - turn.ms)
  end
  local lost = found.worker_lost
  if not lost then return end
  local what = "abandoned " .. text.plural(found.workers_lost, "stuck worker")
  if lost.who then what = what .. ", most recently in " .. lost.who end
  add(WORKER_LOST, node, what, nil, lost.timestamp)
end

local function check_servers(add, node, servers)
  for _, server in ipairs(servers) do
    local is_full = server.connections >= server.max_connections
    local cause = is_full and "max_connections has been reached" or server.accept_error
    if cause then
      local open = text.plural(server.connections, "connection is", "connections are")
      local what = ("the server on %s accepts no connections: %s; %s open"):format(
        server.address,
        cause,
        open
      )
      add(SERVER_FULL, node, what)
    end
  end
end

--- A long statement that delays nobody does not degrade the cluster, because it may be a report.
---@param slow dozor.operate.SlowPool
local function check_slow_pool(add, node, slow)
  local statement = slow.statements[1]
  local what = ("on %s, %s"):format(node, sql.statement_text(statement, 80))
  if slow.queued > 0 then what = ("%s; %s queued"):format(what, text.plural(slow.queued, "call")) end
  local hint = "dozor logs SQL"
  if slow.pid then
    local word = slow.name == NO_POOL_NAME and slow.pid or slow.name
    hint = ("dozor why %s --node %s"):format(text.quoted(word), text.quoted(node))
  end
  local is_harmful = statement.blocker or slow.queued > 0
  add(is_harmful and SQL_BLOCKED or DRAINING, slow.name, what, hint, statement.since)
end

--- The nodes share the store, so one report is enough. It precedes the failures that the lock causes.
local function check_store_lock(add, replies)
  for _, reply in ipairs(replies) do
    local blocker = reply.value.store_blocker
    if blocker then
      local what = ("%s by %s"):format(blocker.lock, text.line(sql.blocker_text(blocker), 160))
      return add(STORE_LOCKED, "store", what, nil, blocker.age_ms and core.wall_ms() - blocker.age_ms)
    end
  end
end

---@param totals dozor.operate.QueueTotals
local function check_queue(add, totals)
  local is_named, named, now = {}, 0, core.wall_ms()
  for _, message in ipairs(totals.examples) do
    if not is_named[message.key] and named < RECEIVERS then
      local what = "a message " .. messages.failure_text(message, 100)
      add(UNDELIVERED, message.key, what, hint_about("queue ls", message.key), now - message.age_ms)
      is_named[message.key] = true
      named = named + 1
    end
  end
  if totals.failing > named then
    local bound = totals.failing >= MAX_COUNTED and "at least " or ""
    local more = text.plural(totals.failing - named, "more message is", "more messages are")
    add(UNDELIVERED, "queue", bound .. more .. " failing", "dozor queue ls")
  end
  local oldest = totals.oldest
  if oldest and oldest.age_ms >= LATE_MS and not is_named[oldest.key] then
    local waiting = messages.waiting_text(totals.count, totals.is_partial)
    local what = ("a message has waited for %s; %s in all"):format(text.duration(oldest.age_ms), waiting)
    add(UNDELIVERED, oldest.key, what, hint_about("queue ls", oldest.key), now - oldest.age_ms + LATE_MS)
  end
end

--- An old snapshot does not degrade the cluster, because every backup has one.
---@param snapshot dozor.store.OldSnapshot
local function check_snapshot(add, snapshot)
  local who = text.line(snapshot.application ~= "" and snapshot.application or snapshot.role, 40)
  local age = snapshot.age_ms and " for " .. text.duration(snapshot.age_ms) or ""
  local form = "PostgreSQL session %d (%s) has kept an old snapshot open%s, so vacuum cannot remove old rows"
  add(DRAINING, "store", form:format(snapshot.pid, who, age))
end

---@param alarm dozor.operate.FailingAlarm
local function failing_text(alarm)
  if not alarm.name then return text.plural(alarm.count, "alarm is", "alarms are") .. " failing" end
  local cause = alarm.cause and ": " .. text.line(alarm.cause, 100) or ""
  if alarm.is_workflow then
    return ("the workflow is stuck after %s%s"):format(
      text.plural(alarm.count, "failure"),
      core.redact(cause)
    )
  end
  return ("alarm %s has failed %s%s"):format(text.name(alarm.name), text.plural(alarm.count, "time"), cause)
end

--- An alarm whose supervisor is running may be part of a backlog, or have a slow handler, so it gets as much
--- time as a message.
---@param overdue dozor.operate.Overdue
local function check_overdue(add, overdue, is_partial)
  local late_ms = core.wall_ms() - overdue.at
  if late_ms < LATE_MS and not overdue.is_orphaned then return end
  local what = ("an alarm is %s overdue"):format(text.duration(late_ms))
  if overdue.is_orphaned then what = what .. ": no node runs its supervisor" end
  if overdue.count > 1 then
    local count = (is_partial and "at least " or "") .. text.number(overdue.count)
    what = ("%s; %s children have overdue alarms"):format(what, count)
  end
  add(UNDELIVERED, overdue.path, what, hint_about("state show", overdue.path), overdue.at)
end

---@param totals dozor.operate.AlarmTotals
local function check_alarms(add, totals)
  local unnamed, examples = totals.failing, util.first(totals.examples, ALARMS)
  local has_workflows = false
  for _, alarm in ipairs(examples) do
    has_workflows = has_workflows or alarm.is_workflow
    local item = add(FAILING, alarm.path, failing_text(alarm), hint_about("why", alarm.path), alarm.since)
    item.about = alarm.is_workflow and "stuck_workflows" or nil
    unnamed = unnamed - (alarm.name and 1 or alarm.count)
  end
  if unnamed > 0 then
    local bound = totals.failing >= MAX_COUNTED and "at least " or ""
    local more = examples[1] and "more " or ""
    local subject = text.plural(unnamed, more .. "alarm is", more .. "alarms are")
    if has_workflows then
      subject = text.plural(unnamed, "more alarm or workflow is", "more alarms or workflows are")
    end
    add(FAILING, "alarms", bound .. subject .. " failing").about = "other_alarms"
  end
  if has_workflows then
    add(FAILING, "workflows", "some are stuck; list them by cause", "dozor workflows").about =
      "stuck_workflows"
  end
  for _, overdue in ipairs(totals.overdue) do
    check_overdue(add, overdue, totals.is_partial)
  end
end

local CHILD_PROBLEMS = { stopped = "has been stopped", lost = "has no unfinished record and no message" }

--- Several nodes may have found the same parent.
local function check_lost_children(add, replies)
  local is_reported = {}
  for _, reply in ipairs(replies) do
    for _, lost in ipairs(reply.value.lost_children or {}) do
      local what = ("waits for its child %s, which %s"):format(lost.child, CHILD_PROBLEMS[lost.problem])
      if not is_reported[lost.parent] then
        add(UNDELIVERED, lost.parent, what, hint_about("why", lost.parent))
      end
      is_reported[lost.parent] = true
    end
  end
end

--- Returns the totals of each store. Several nodes may have read a shared one.
---@param field "queue"|"alarms"
---@return table[]
local function totals_of(replies, field)
  local list, has_shared = {}, false
  for _, reply in ipairs(replies) do
    local totals = reply.value[field]
    if totals and not (totals.is_shared and has_shared) then
      list[#list + 1] = totals
      has_shared = has_shared or totals.is_shared
    end
  end
  return list
end
M.totals_of = totals_of

--- Reports the problems in one node's reply to the query `summary`.
local function check_node(add, node, found)
  if found.awaits_seeds then
    add(PENDING, node, "has not joined the cluster: no seed node has been reached", "dozor logs")
  end
  check_workers(add, node, found)
  check_servers(add, node, found.servers)
  for _, slow in ipairs(found.slow_pools or {}) do
    check_slow_pool(add, node, slow)
  end
  if found.store then
    local what = "cannot save state: " .. text.line(found.store, 240)
    add(GAVE_UP, node, what, "dozor logs store_unavailable", found.store_since)
  end
  local outage = not found.store and found.shared.scan_outage
  if outage then
    local what = "cannot scan the store for alarms and messages: " .. text.line(outage.cause, 240)
    add(NO_SCAN, node, what, "dozor logs scan", outage.since)
  elseif found.read_error then
    local what = "cannot check alarms and messages: " .. text.line(text.reason(found.read_error), 160)
    add(UNDELIVERED, node, what)
  end
  local problem = shared_view.lease_problem(found.shared.lease)
  if problem then add(NO_LEASE, node, text.line(problem, 280), "dozor logs lease") end
  for _, err in pairs(found.shared.refused or {}) do
    add(GAVE_UP, node, text.line(err.message, 160), "dozor logs")
  end
  check_mailbox(add, found.fullest)
  check_overloads(add, found.overloads)
end

local function check_lost(add, lost, expected)
  local what = (lost.reason == "failed" and "exited with an error at " or "lost at ") .. text.clock(lost.at)
  if lost.moved > 0 then
    local count = (lost.more and "at least " or "") .. text.plural(lost.moved, "child", "children")
    what = ("%s; %s moved in %s"):format(what, count, text.duration(lost.moved_ms))
  end
  local name = text.short(lost.node)
  local hint = expected > 0 and "dozor nodes" or "dozor nodes forget " .. text.quoted(name)
  add(NODE_SILENT, name, what, hint, lost.at)
end

local function count_members()
  local count = 0
  for _, node in ipairs(require("dozor.cluster").nodes()) do
    if node.status ~= "suspect" then count = count + 1 end
  end
  return count
end

local function check_count(add, expected)
  local count = count_members()
  if count >= expected then return end
  add(NODE_SILENT, "cluster", ("has %d of the %d expected nodes"):format(count, expected), "dozor nodes")
end

local function last_heartbeat(id)
  for _, node in ipairs(require("dozor.cluster").nodes()) do
    if node.id == id then return node.last_heartbeat_at end
  end
end

--- Reports a node that did not respond to the client, and returns its name. `seen` is "NAME PROCESS STATE".
local function check_unresponsive(add, seen)
  local name, pid, state = seen:match "^(%S+) (%d+) (.*)$"
  if not name then return end
  if state == "stopping" then
    add(DRAINING, text.short(name), "is stopping")
    return name
  end
  local hint = state == "stopped" and "kill -CONT " .. pid or "dozor dump --node " .. text.short(name)
  local process = pid == "0" and "it" or "its process " .. pid
  local what = ("is not responding; %s is %s"):format(process, state)
  add(NODE_SILENT, text.short(name), what, hint, last_heartbeat(name))
  return name
end

--- Returns the largest `expect_nodes` of the nodes that have replied, or 0 if none has that option.
local function expected_nodes(replies)
  local expected = 0
  for _, reply in ipairs(replies) do
    expected = math.max(expected, reply.value.expect_nodes)
  end
  return expected
end

--- Merges the replies into one entry per lost node, with the total number of children that moved off it.
local function merge_losses(replies)
  local by_node, list = {}, {}
  for _, lost in ipairs(nodes.concat_replies(replies, "lost")) do
    local known = by_node[lost.node]
    if known then
      known.moved = known.moved + lost.moved
      known.moved_ms = math.max(known.moved_ms, lost.moved_ms)
      known.at = math.min(known.at, lost.at)
      known.more = known.more or lost.more
      known.is_replaced = known.is_replaced and lost.is_replaced
    else
      by_node[lost.node] = util.merge({}, lost) -- a copy, because the same replies are summed again later
      list[#list + 1] = by_node[lost.node]
    end
  end
  return list
end

--- Returns the lost nodes that the cluster lacks. There are none if it has the expected number of nodes.
---@return dozor.operate.Loss[]
function M.losses(replies)
  local expected, list = expected_nodes(replies), {}
  if expected > 0 and count_members() >= expected then return list end
  for _, lost in ipairs(merge_losses(replies)) do
    if not lost.is_replaced then list[#list + 1] = lost end
  end
  return list
end

--- Reports the latest exit of each root supervisor, which may have exited on several nodes in turn.
local function check_ended(add, replies)
  local all, seen = nodes.concat_replies(replies, "ended"), {}
  table.sort(all, function(a, b) return a.at > b.at end)
  for _, sup in ipairs(all) do
    local is_last = not seen[sup.path]
    seen[sup.path] = true
    if is_last and sup.missed then
      local hint = sup.again and hint_about("start", sup.path) or "dozor events"
      if sup.by_hand then
        add(STOPPED, sup.path, "stopped manually at " .. text.clock(sup.at), hint)
      else
        local verb = sup.gave_up and "gave up" or "exited"
        local what = ("%s at %s: %s"):format(verb, text.clock(sup.at), text.line(text.reason(sup.reason), 80))
        add(GAVE_UP, sup.path, what, hint, sup.at)
      end
    end
  end
end

--- Reports a shared tree that is not running.
local function check_tree(add, all)
  local tree, hint = all.tree, hint_about("why", all.path)
  if all.is_running and not tree then return end
  if all.is_stopped then return add(STOPPED, all.path, "stopped", hint_about("start", all.path)) end
  if tree and tree.retry_in_ms then
    local reason = tree.last_failure or tree.last_exit
    local gave_up = type(reason) == "table" and reason.code == "max_restarts_exceeded"
    local what = ("%s and will restart in %s: %s"):format(
      gave_up and "gave up" or "exited",
      text.duration(tree.retry_in_ms),
      text.line(text.cause(gave_up and reason.cause or reason), 80)
    )
    add(GAVE_UP, all.path, what, hint, tree.down_since)
  elseif not tree then
    local cause = all.first_missing and all.first_missing.cause
    local detail = cause and ": " .. text.line(text.cause(cause), 80) or ""
    add(GAVE_UP, all.path, "is not running" .. detail, hint)
  elseif tree.status ~= "running" then
    add(PENDING, all.path, "is " .. tree.status, hint)
  end
end

---@param all dozor.operate.Shared
local function check_shared(add, all)
  if all.kind ~= "units" then return check_tree(add, all) end
  if all.missing > 0 then
    local first = all.first_missing or { path = all.path }
    local cause = first.cause and text.line(text.cause(first.cause), 80) or "always on, but not running yet"
    local what = ("%s missing: %s"):format(text.number(all.missing), cause)
    add(PENDING, all.path, what, hint_about("why", first.path))
  end
  for _, id in ipairs(all.stopped_ids) do
    add(STOPPED, child_path(all.path, id), "stopped", hint_about("start", child_path(all.path, id)))
  end
end

---@param failure dozor.failover.Failure
local function check_failing(add, failure)
  local cause = failure.cause ~= nil and ": " .. text.line(text.cause(failure.cause), 80) or ""
  local line = ("its start has failed %s%s"):format(text.plural(failure.count, "time"), cause)
  add(FAILING, failure.path, line, hint_about("why", failure.path), failure.since)
end

local function merge_group(total, group)
  if not total or not group then return total or group end
  total.count = total.count + group.count
  util.append(total.children, group.children)
  return total
end

--- Merges the nodes' `notable` lists, which contain the supervisors with recent restarts or with children
--- that are not running. A shared supervisor gets a single entry.
---@param replies { value: { notable: table[] } }[] modified in place, so call this function only once
---@return table[]
local function merge_notable(replies)
  local list, first_by_path = {}, {}
  for _, sup in ipairs(nodes.concat_replies(replies, "notable")) do
    local all = sup.is_local_supervisor and first_by_path[sup.path]
    if all then
      all.left = all.left and math.min(all.left, sup.left or all.left)
      all.restarting = merge_group(all.restarting, sup.restarting)
      all.pending = merge_group(all.pending, sup.pending)
    else
      list[#list + 1] = sup
      if sup.is_local_supervisor then first_by_path[sup.path] = sup end
    end
  end
  return list
end

--- Returns all findings, worst first.
local function collect(replies, silent, unresponsive, notable, all_shared)
  local findings, seen = {}, {}
  local function add(weight, subject, what, hint, since)
    local item =
      { weight = weight, subject = subject, text = what, hint = hint, since = since, at = #findings }
    if type(hint) == "table" then
      item.hint = hint.command
      item.path = hint.path
    end
    findings[#findings + 1] = item
    return item
  end
  for _, line in ipairs(unresponsive) do
    local name = check_unresponsive(add, line)
    if name then seen[name] = true end
  end
  for _, node in ipairs(silent) do
    if not seen[node.node] then
      local weight = node.stopping and DRAINING or NODE_SILENT
      add(weight, text.short(node.node), node.why, nil, last_heartbeat(node.node))
    end
    seen[node.node] = true
  end
  local expected = expected_nodes(replies)
  for _, lost in ipairs(M.losses(replies)) do
    if not seen[lost.node] then check_lost(add, lost, expected) end
  end
  check_count(add, expected)
  check_ended(add, replies)
  check_store_lock(add, replies)
  for _, reply in ipairs(replies) do
    check_node(add, text.short(reply.node), reply.value)
  end
  for _, sup in ipairs(notable) do
    check_group(add, sup, "pending", PENDING)
    check_group(add, sup, "restarting", RESTARTING)
    check_limit(add, sup)
    check_stopped(add, sup)
  end
  local is_reported = {}
  for _, all in ipairs(all_shared) do
    check_shared(add, all)
    if all.first_missing then is_reported[all.first_missing.path] = true end
  end
  for _, failure in ipairs(shared_view.merge_failing(replies)) do
    if not is_reported[failure.path] then check_failing(add, failure) end
  end
  for _, totals in ipairs(totals_of(replies, "alarms")) do
    check_alarms(add, totals)
  end
  check_lost_children(add, replies)
  for _, totals in ipairs(totals_of(replies, "queue")) do
    check_queue(add, totals)
    if totals.old_snapshot then check_snapshot(add, totals.old_snapshot) end
  end
  for _, node in ipairs(require("dozor.cluster").nodes()) do
    if node.status == "draining" and not seen[node.id] then
      add(DRAINING, text.short(node.id), "is draining and not accepting new children")
    end
  end
  table.sort(findings, function(a, b)
    if a.weight ~= b.weight then return a.weight > b.weight end
    return a.at < b.at
  end)
  return findings
end

--- Adds the children that no local supervisor lists to the totals.
local function add_resting(sum, all_shared)
  sum.sleeping = 0
  sum.missing = 0
  for _, all in ipairs(all_shared) do
    if all.kind == "units" then
      sum.children = sum.children + all.unlisted + all.stopped
      sum.stopped = sum.stopped + all.stopped
      sum.sleeping = sum.sleeping + all.sleeping
      sum.missing = sum.missing + all.missing
      sum.is_partial = sum.is_partial or all.is_partial
    end
  end
end

--- Adds up the durable messages of all stores. Returns nil if no store has been read.
local function add_up_queues(replies)
  local sum
  for _, totals in ipairs(totals_of(replies, "queue")) do
    sum = sum or { count = 0, failing = 0, oldest_ms = 0, is_partial = false }
    sum.count = sum.count + totals.count
    sum.failing = sum.failing + totals.failing
    sum.oldest_ms = math.max(sum.oldest_ms, totals.oldest and totals.oldest.age_ms or 0)
    sum.is_partial = sum.is_partial or totals.is_partial
  end
  return sum
end

local function add_up(replies, silent, unresponsive)
  local lost = M.losses(replies)
  local sum = {
    nodes = #replies + #silent + #lost,
    up = #replies,
    children = 0,
    running = 0,
    stopped = 0,
    processes = 0,
    complete = true,
    leases = {},
  }
  local known = {}
  for _, list in ipairs { silent, lost } do
    for _, node in ipairs(list) do
      known[node.node] = true
    end
  end
  local has_replied = {}
  for _, reply in ipairs(replies) do
    has_replied[reply.node] = true
  end
  for _, line in ipairs(unresponsive) do
    local name = line:match "^%S+"
    if not known[name] and not has_replied[name] then
      sum.nodes = sum.nodes + 1
      known[name] = true
    end
  end
  if count_members() < expected_nodes(replies) then sum.nodes = math.max(expected_nodes(replies), sum.up) end
  for _, reply in ipairs(replies) do
    for _, key in ipairs { "children", "running", "stopped", "processes" } do
      sum[key] = sum[key] + reply.value[key]
    end
    sum.complete = sum.complete and reply.value.complete and reply.value.shared.is_complete
    sum.leases[reply.node] = (reply.value.shared.lease or {}).state
    -- Children on a node that did not reply are not counted as running.
    for node in pairs(known) do
      sum.running = sum.running - (reply.value.by_node[node] or 0)
    end
  end
  return sum
end

--- Returns the earliest known start time of a finding that degrades the cluster.
local function since(findings)
  local first
  for _, item in ipairs(findings) do
    if item.weight >= DEGRADED and item.since then first = math.min(first or math.huge, item.since) end
  end
  return first
end

local function headline(state, sum)
  if sum.since then
    local elapsed = text.duration(core.wall_ms() - sum.since)
    state = ("%s since %s (%s)"):format(state, text.clock(sum.since), elapsed)
  end
  return ("%s  %d of %s up, %s of %s%s%s\n"):format(
    state,
    sum.up,
    text.plural(sum.nodes, "node"),
    text.number(sum.running),
    text.plural(sum.children, "child", "children"),
    sum.complete and " running" or " running (the count is incomplete)",
    sum.sleeping > 0 and ", " .. shared_view.sleeping_text(sum) or ""
  )
end

--- A lock may concern a single record, so only the failures that it causes can mean "down".
local function overall_state(sum, findings)
  local worst = findings[1]
  if not worst or worst.weight < DEGRADED then return "fine" end
  if worst.weight == STORE_LOCKED then worst = findings[2] end
  if not worst or worst.weight <= SERVER_FULL then return "degraded" end
  if sum.running == 0 and (sum.children > sum.stopped or worst.weight == GAVE_UP) then return "down" end
  return "degraded"
end

--- Combines the nodes' replies to the query `summary`.
---@return table sum the totals, the `state` ("fine", "degraded" or "down") and the `findings`, worst first
---@return table[] notable the supervisors with recent restarts or with children that are not running
function M.summarize(replies, silent, unresponsive)
  local notable, all_shared = merge_notable(replies), shared_view.merge(replies)
  local findings = collect(replies, silent, unresponsive, notable, all_shared)
  local sum = add_up(replies, silent, unresponsive)
  add_resting(sum, all_shared)
  sum.queue = add_up_queues(replies)
  sum.since = since(findings)
  sum.state = overall_state(sum, findings)
  sum.findings = require("dozor.json").list(findings)
  for _, item in ipairs(findings) do
    item.degrades = item.weight >= DEGRADED
    item.weight = nil
    item.at = nil
  end
  return sum, notable
end

--- Returns the value of --expect-nodes, or nil.
local function expected_by(client)
  local value = client.options["expect-nodes"]
  if not value then return nil end
  local count = tonumber(value)
  if util.is_integer(count, 1, 4096) then return count end
  return refuse("--expect-nodes must be an integer from 1 to 4096, not '%s'", value)
end

---@param client dozor.operate.Client
function M.status(client)
  local expected = expected_by(client)
  local replies, silent = nodes.query("summary", { reader = messages.reader() }, client.options.node)
  for _, reply in ipairs(replies) do
    reply.value.expect_nodes = expected or reply.value.expect_nodes
  end
  local sum = M.summarize(replies, silent, client.silent)
  local findings = sum.findings
  if client.options.json then
    for _, item in ipairs(findings) do
      item.about = nil -- only for the dashboard
    end
    sum.told = findings -- the key in the output of --json
    sum.findings = nil
    client.json(sum)
  else
    client.out(headline(sum.state == "fine" and "fine" or sum.state:upper(), sum))
    local rows = {}
    for i = 1, math.min(#findings, LINES) do
      rows[i] = { "  " .. findings[i].subject, findings[i].text, findings[i].hint or "" }
    end
    client.out(text.columns(rows))
    if #findings > LINES then
      client.out("  %s more; see dozor status --json\n", text.number(#findings - LINES))
    end
  end
  return EXIT_CODES[sum.state]
end

return M
