--- agenda.lua - decides in which order an owner (owner.lua) runs its due alarms (alarms.lua) and its durable
--- messages (inbox.lua). An alarm or a message that has failed is a *retry*, and any other is *fresh*.
---
---   1. An alarm fires only after the fresh and interrupted messages that were enqueued up to its time.
---   2. After a retry, and in a new process, the fresh work that is waiting goes before the next retry.
---   3. Retries run in the order of their times, and before fresh work that has arrived later.
---   4. The work runs in slices, and the mailbox gets as much time as each slice has taken.
---   5. After a crash, the work may pause for the mail that the crash has returned (pauses.lua).
---   6. A process that is asked to stop begins no more work, so that its mailbox gets all the remaining time.
---   7. A class may declare *ordered* calls. Such a call goes after the fresh messages and the alarm that
---      were due when it was made, after any interrupted message, and before a later alarm. The fresh
---      messages of such a class also wait for an earlier interrupted one.
---   8. Whatever has made an alarm late, such as an outage, may also have held up an ordered call. A process
---      that expects one therefore has a *grace period* before a late alarm, so that the call can arrive.

local core = require "dozor.core"
local alarms = require "dozor.durable.alarms"
local commit = require "dozor.durable.commit"
local coordinator = require "dozor.routing.coordinator"
local inbox = require "dozor.durable.inbox"
local process = require "dozor.process"
local timer = require "dozor.durable.timer"
local turn = require "dozor.durable.turn"

local table_new = require "table.new"

local M = {}

local RESUME = core.constants().OWNER_RESUME
local SLICE_MS = 10
--- An alarm that is later than LATE_MS waits for as long again, up to twice the longest pause of a caller.
local LATE_MS, LONGEST_GRACE_MS = 50, 2000
local NEVER = math.huge
local now = core.now

---@class dozor.durable.Agenda exists while an owner has work that is due, or is pausing
---@field cutoff? number the fresh work up to this time goes before the next retry; nil stands for now
---@field paused_until? number on the clock of `core.now`

---@class dozor.durable.Ordering
---@field is_ordered fun(message: any): boolean whether a call is ordered
---@field expects_call fun(state: any): boolean whether an ordered call could still prevent the next alarm

---@class dozor.durable.ExitReport
---@field key string
---@field has_failed boolean the turn of an alarm or a durable message has ended the process
---@field has_mail boolean
---@field has_work boolean other alarms or messages are due
---@field is_forgetting? boolean

local function has_due_alarm(owner)
  local at = timer.next_alarm_at(owner)
  return at ~= nil and at <= core.wall_ms()
end

local function has_work(owner) return inbox.has_work(owner) or has_due_alarm(owner) end

--- Returns what must run next, apart from fresh messages: an alarm's name, true for the retry of a message,
--- or nil. The second result is the time up to which fresh messages go first.
local function choose(owner, cutoff, time)
  local message_at = inbox.retry_at(owner)
  if (owner.alarm_at or NEVER) > time then return message_at < NEVER or nil, cutoff end
  local fresh, fresh_at = alarms.earliest(owner, false, time)
  local failed, failed_at = alarms.earliest(owner, true, time)
  if failed_at > time then failed_at = NEVER end
  local has_retry = math.min(failed_at, message_at) < NEVER
  if fresh_at <= (has_retry and cutoff or time) then return fresh, fresh_at end
  if failed_at < message_at then return failed, math.max(failed_at, cutoff) end
  return has_retry or nil, cutoff
end

local function fire(owner, agenda, name)
  local is_retry = owner.alarms[name].tries
  alarms.fire(owner, name)
  if is_retry then agenda.cutoff = nil end
end

--- Returns how much longer the alarm for this time must wait for the calls that are on their way.
local function grace_ms(owner, at, time)
  if time - at < LATE_MS or not owner.class.ordering.expects_call(owner.state) then return 0 end
  if not (owner.grace and owner.grace.alarm_at == at) then
    owner.grace = { alarm_at = at, ends_at = now() + math.min(time - at, LONGEST_GRACE_MS) }
  end
  return math.max(owner.grace.ends_at - now(), 0)
end

local function has_earlier_call(at) return core.wall_ms() - core.oldest_call_age_ms() < at end

--- Runs one turn, or reads a page of messages. Returns "turn", "read", "end" if the slice must end, or "wait"
--- during an alarm's grace period.
local function step(owner, agenda)
  if core.has_stop_request() then return "end" end
  local time = core.wall_ms()
  agenda.cutoff = math.min(agenda.cutoff or time, time) -- the clock may have been set back
  local choice, after = choose(owner, agenda.cutoff, time)
  if inbox.has_fresh(owner, choice and after or NEVER) then
    inbox.handle_fresh(owner)
    return "turn"
  end
  local is_alarm = type(choice) == "string"
  local may_have_more = inbox.has_work(owner)
  if choice then may_have_more = inbox.may_have_unread(owner, after, is_alarm) end
  if may_have_more then
    inbox.read(owner, time)
    return "read"
  end
  if is_alarm and owner.class.ordering then
    if grace_ms(owner, after, time) > 0 then return "wait" end
    if has_earlier_call(after) then return "end" end
  end
  if is_alarm then fire(owner, agenda, choice) end
  if choice ~= true then return "end" end
  inbox.handle_retry(owner)
  agenda.cutoff = nil
  return "turn"
end

--- Runs a slice, and returns how long its turns have taken. A slice reads at most twice without a turn, which
--- is enough unless every page consists of messages that must be parked. Returns nil during a grace period.
local function run_slice(owner, agenda)
  local began, reads = now(), 0
  while true do
    local result = step(owner, agenda)
    if result == "wait" then return nil end
    local time = now()
    if result == "read" then
      reads = reads + 1
      if reads == 1 then began = time end
    end
    if result == "end" or reads == 2 or time > began + SLICE_MS then return time - began end
  end
end

--- Runs a slice, and arranges for the next one. That begins after the messages that are now in the mailbox,
--- or earlier if they take longer than this slice did.
local function work(owner)
  local agenda = owner.agenda or table_new(0, 1)
  owner.agenda = agenda
  local pause_ms = agenda.paused_until and agenda.paused_until - now()
  if pause_ms and pause_ms > 0 then return timer.wake_within(owner, pause_ms) end
  core.set_owner_timer(RESUME, nil)
  if owner.has_new_alarms then commit.commit_turn(owner) end -- a luv callback has changed them
  local took_ms = run_slice(owner, agenda)
  commit.commit_unless_backlog(owner)
  if not took_ms then return timer.wake_within(owner, owner.grace.ends_at - now()) end
  if not has_work(owner) then
    owner.agenda = nil
    inbox.close(owner)
  elseif core.has_mail() then
    core.set_owner_timer(RESUME, math.max(took_ms, SLICE_MS))
  end
  if inbox.has_work(owner) then inbox.hint() end
  timer.set(owner)
end

--- Runs the work that precedes an ordered call, and begins the call's turn. If the process exits meanwhile,
--- the caller repeats the call.
---@param owner dozor.durable.Owner
---@param from dozor.From
function M.begin_ordered_call(owner, from)
  local called_at = core.wall_ms() - core.call_age_ms(from)
  local trace, code = core.trace(), core.mark_repeatable(from)
  inbox.catch_up(owner)
  local name, at = alarms.earliest(owner, false, called_at)
  if at < called_at then
    local wait_ms = grace_ms(owner, at, core.wall_ms())
    if wait_ms > 0 then process.sleep(wait_ms) end
    if not has_earlier_call(at) then alarms.fire(owner, assert(name)) end
  end
  commit.commit_finished_turns(owner)
  if inbox.has_work(owner) then
    inbox.hint()
  else
    inbox.close(owner)
  end
  timer.set(owner)
  core.mark_repeatable(from, code)
  core.set_trace(trace)
  turn.of(owner).called_at = called_at
end

--- Ends a grace period and runs the work, so that the process can make room for another child.
---@param owner dozor.durable.Owner
function M.end_grace(owner)
  if not (owner.grace and owner.agenda) then return end
  owner.grace.ends_at = 0
  work(owner)
end

--- Begins the work of a process that has loaded its record.
---@param owner dozor.durable.Owner
---@param pause_ms? number
function M.start(owner, pause_ms)
  if pause_ms then owner.agenda = { paused_until = now() + pause_ms } end
  if pause_ms then return timer.wake_within(owner, pause_ms) end
  if inbox.has_work(owner) then inbox.hint() end
  timer.set(owner)
end

--- Handles OWNER_DELIVER and OWNER_RESUME. Either may stand for a new message.
---@param owner dozor.durable.Owner
function M.on_hint(owner)
  inbox.on_hint(owner)
  work(owner)
end

--- Handles OWNER_TIMER.
---@param owner dozor.durable.Owner
function M.on_timer(owner)
  timer.on_expiry(owner)
  if not has_due_alarm(owner) then alarms.correct_schedules(owner) end
  if owner.agenda or owner.has_new_alarms or has_work(owner) then return work(owner) end
  alarms.sleep_if_idle(owner)
  timer.set(owner)
end

--- Saves the failure of the alarm or the message whose turn the exit has interrupted, and tells the
--- coordinator what the next process must know.
---@param owner dozor.durable.Owner
---@param reason any
---@param can_save boolean
function M.on_exit(owner, reason, can_save)
  local has_failed, is_forgetting = turn.is_retried(owner), turn.is_forgetting(owner)
  core.set_owner_timer(RESUME, nil)
  timer.cancel(owner)
  if can_save then
    alarms.on_exit(owner, reason)
    inbox.on_exit(owner, reason)
  end
  if not owner.key or not (has_failed or is_forgetting or owner.agenda) then return end
  local report = { key = owner.key, has_failed = has_failed, has_mail = core.has_mail() }
  report.has_work = has_work(owner)
  report.is_forgetting = is_forgetting
  process.cast(coordinator.NAME, { "owner_exits", report })
end

return M
