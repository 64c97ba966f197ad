--- work.lua - the checks of the store and of the work in it: durable messages, alarms and workflows.

local core = require "dozor.core"
local command = require("dozor.health.checks").command
local locks = require "dozor.pg.locks"
local messages = require "dozor.inspect.messages"
local parking = require "dozor.durable.parking"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local MAX_COUNTED = require("dozor.store.common.operations").MAX_COUNTED
local LATE_MS = 60000 -- a durable message or an alarm that has waited for this long is stuck
local ALARMS = 10 -- how many failing alarms are named
local RECEIVERS = 5 -- how many receivers of failing messages are named
local FAILED_ATTEMPTS = 5 -- in a row; fewer may be bad luck with a service that sometimes fails
local FAILED_WORKFLOWS = 3 -- fewer that have failed in a step may be a coincidence

--- Reports a lock that blocks the store, once for all nodes.
local function check_store_lock(add, replies)
  for _, reply in ipairs(replies) do
    local blocker = reply.value.store_blocker
    if blocker then
      local what = ("%s by %s"):format(blocker.lock, text.line(locks.describe(blocker), 160))
      if blocker.awaits_standby then what = locks.STANDBY_WAIT end
      local since = blocker.age_ms and core.wall_ms() - blocker.age_ms
      return add("store_locked", "store", what, "dozor logs store", since)
    end
  end
end

--- Names the receivers of the first messages, and counts the rest of `total`. Skips the subjects in
--- `is_named`, because a dismissal identifies a problem by its code and subject.
local function add_failing_messages(add, list, total, is_named, is_info)
  local named = 0
  for _, message in ipairs(list) do
    if not is_named[message.key] and named < RECEIVERS then
      local what = "a message " .. messages.failure_text(message, 100)
      local since = core.wall_ms() - message.age_ms
      add("message_retrying", message.key, what, command("queue ls", message.key), since, is_info)
      is_named[message.key] = true
      named = named + 1
    end
  end

  if total <= named or is_named.queue then return end
  local more = text.plural(total - named, "more message is", "more messages are")
  local what = (total >= MAX_COUNTED and "at least " or "") .. more .. " failing"
  add("message_retrying", "queue", what, "dozor queue ls", nil, is_info)
  is_named.queue = true
end

--- Reports failing and late messages. A first retry is only information, unless too many messages are failing
--- to list them all.
---@param totals dozor.inspect.QueueTotals
local function check_queue(add, totals)
  local stuck, retrying, is_named, now = {}, {}, {}, core.wall_ms()
  for _, message in ipairs(totals.examples) do
    local is_first_retry = parking.failures_of(message) == 1 and message.age_ms < LATE_MS
    table.insert(is_first_retry and totals.failing <= #totals.examples and retrying or stuck, message)
  end
  add_failing_messages(add, stuck, totals.failing - #retrying, is_named, false)

  local oldest = totals.oldest
  if oldest and oldest.age_ms >= LATE_MS and not is_named[oldest.key] then
    local waiting = messages.waiting_text(totals.count, totals.is_partial)
    local what = ("a message has waited for %s; %s in all"):format(text.duration(oldest.age_ms), waiting)
    add("message_retrying", oldest.key, what, command("queue ls", oldest.key), now - oldest.age_ms + LATE_MS)
    is_named[oldest.key] = true
  end

  add_failing_messages(add, retrying, #retrying, is_named, true)
end

--- Reports a session that keeps an old snapshot open. This is only information, because every backup does.
---@param snapshot dozor.store.OldSnapshot
local function check_snapshot(add, snapshot)
  local client_name = text.line(snapshot.application ~= "" and snapshot.application or snapshot.role, 40)
  local age = snapshot.age_ms and " for " .. text.duration(snapshot.age_ms) or ""
  local form = "PostgreSQL session %d (%s) has kept an old snapshot open%s, so vacuum cannot remove old rows"
  local query = ("psql -c 'SELECT * FROM pg_stat_activity WHERE pid = %d'"):format(snapshot.pid)
  local since = snapshot.age_ms and core.wall_ms() - snapshot.age_ms or nil
  add("snapshot_old", "store", form:format(snapshot.pid, client_name, age), query, since)
end

---@param alarm dozor.inspect.FailingAlarm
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

--- Reports an overdue alarm. If its supervisor is running, the alarm may be part of a backlog, so it is
--- reported only after LATE_MS, like a message.
---@param overdue dozor.inspect.Overdue
local function check_overdue(add, overdue, is_partial)
  local late_ms = core.wall_ms() - overdue.at
  if late_ms < LATE_MS and not overdue.is_orphaned then return end

  local what = ("an alarm is %s overdue"):format(text.duration(late_ms))
  if overdue.is_orphaned then what = what .. ": no node runs its supervisor" end
  if overdue.count > 1 then
    local count = (is_partial and "at least " or "") .. text.number(overdue.count)
    what = ("%s; %s children have overdue alarms"):format(what, count)
  end
  add("alarms_overdue", overdue.path, what, command("state show", overdue.path), overdue.at)
end

--- Whether the alarm retries a workflow's step that has failed only a few times, and only recently.
---@param alarm dozor.inspect.FailingAlarm
local function is_ordinary_retry(alarm)
  local is_recent = core.wall_ms() - (alarm.since or core.wall_ms()) < LATE_MS
  return alarm.is_step and alarm.count < FAILED_ATTEMPTS and is_recent
end

--- Reports the failing alarms that were only counted, any of which may be stuck.
local function check_unnamed(add, totals, unnamed, has_named, has_workflows)
  local count = has_named and unnamed or totals.failing
  local more = has_named and "more " or ""
  local bound = totals.failing >= MAX_COUNTED and "at least " or ""

  if has_workflows then
    local subject = text.plural(count, more .. "alarm or workflow is", more .. "alarms or workflows are")
    local has_only_retries = not has_named -- as in a short outage of a service that the steps call
    local message = bound .. subject .. " failing"
    add("workflows_stuck", "workflows", message, "dozor workflows", nil, has_only_retries)
  else
    local subject = text.plural(count, more .. "alarm is", more .. "alarms are")
    add("alarms_failing", "alarms", bound .. subject .. " failing", "dozor logs alarm")
  end
end

---@param totals dozor.inspect.AlarmTotals
local function check_alarms(add, totals)
  local unnamed, examples, has_workflows = totals.failing, {}, false
  for _, alarm in ipairs(totals.examples) do
    if alarm.is_workflow then has_workflows = true end
    if is_ordinary_retry(alarm) then
      unnamed = unnamed - 1
    elseif #examples < ALARMS then
      table.insert(examples, alarm)
    end
  end

  for _, alarm in ipairs(examples) do
    local code = alarm.is_workflow and "workflows_stuck" or "alarms_failing"
    add(code, alarm.path, failing_text(alarm), command("why", alarm.path), alarm.since)
    unnamed = unnamed - (alarm.name and 1 or alarm.count)
  end

  if unnamed > 0 then check_unnamed(add, totals, unnamed, #examples > 0, has_workflows) end

  for _, overdue in ipairs(totals.overdue) do
    check_overdue(add, overdue, totals.is_partial)
  end
end

local function workflows_command(path) return { text = "dozor workflows", path = path } end

---@param group dozor.inspect.Flagged
local function check_flagged(add, group)
  local bound = group.is_partial and "at least " or ""
  if group.flag == "large" then
    local what = ("its saved state is %s; the limit is 1 MiB"):format(text.bytes(group.size))
    if group.count > 1 then what = ("%s; %s%d records are that large"):format(what, bound, group.count) end
    return add("record_near_limit", group.example, what, command("state show", group.example))
  end

  local needs_person = group.flag == "step" and group.count >= FAILED_WORKFLOWS
  local what = bound .. text.plural(group.count, "workflow has failed", "workflows have failed")
  if group.cause then what = ("%s; the last cause: %s"):format(what, group.cause) end
  local code = needs_person and "workflow_steps_failing" or "workflows_failed"
  add(code, group.supervisor, what, workflows_command(group.supervisor), group.since)
end

local CHILD_PROBLEMS = { stopped = "has been stopped", lost = "has no unfinished record and no message" }

--- Reports each workflow that waits for a lost child, once even if several nodes have found it.
local function check_lost_children(add, replies)
  local is_reported = {}
  for _, reply in ipairs(replies) do
    for _, lost in ipairs(reply.value.lost_children or {}) do
      local what = ("waits for its child %s, which %s"):format(lost.child, CHILD_PROBLEMS[lost.problem])
      if not is_reported[lost.parent] then
        add("workflow_child_lost", lost.parent, what, command("why", lost.parent))
      end
      is_reported[lost.parent] = true
    end
  end
end

local function check_waiting_steps(add, replies)
  local totals = {}
  for _, reply in ipairs(replies) do
    for path, count in pairs(reply.value.waiting_steps or {}) do
      totals[path] = (totals[path] or 0) + count
    end
  end

  for _, path in ipairs(util.sorted_keys(totals)) do
    local what = text.plural(totals[path], "step is", "steps are")
      .. " waiting because of max_steps_per_worker"
    add("workflow_steps_waiting", path, what, workflows_command(path))
  end
end

--- Returns the totals of each store. Several nodes may have read a shared one.
---@param field "queue"|"alarms"|"flagged"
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

---@param add dozor.health.Add
---@param replies { value: table }[]
function M.check(add, replies)
  check_store_lock(add, replies)
  check_lost_children(add, replies)
  check_waiting_steps(add, replies)

  for _, totals in ipairs(totals_of(replies, "alarms")) do
    check_alarms(add, totals)
  end

  for _, totals in ipairs(totals_of(replies, "queue")) do
    check_queue(add, totals)
    if totals.old_snapshot then check_snapshot(add, totals.old_snapshot) end
  end

  for _, totals in ipairs(totals_of(replies, "flagged")) do
    for _, group in ipairs(totals.groups) do
      check_flagged(add, group)
    end
  end
end

return M
