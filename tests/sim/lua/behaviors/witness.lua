--- The durable child of the failover simulations. Each message specifies its handler's actions. At the start of each turn, the
--- child checks the guarantees that an owner can see, against the notes of the whole run.

local dozor = require "dozor"
local store = require "dozor.store.client"
local verdict = require "verdict"

local remember, remembered, random = dozor.sim.remember, dozor.sim.remembered, math.random

local UNSAVED = "a failed handler's change is saved"

--- `violation` is set only in a state that must not be saved, and names the guarantee.
local M = { durable = { "count", "applied", "alarms", "sent", "received", "violation" } }

local function is_storm() return dozor.sim.phase() == "storm" end

-- -------------------------------------------------------------------------------------------------------------------- starts --

local function fail_once(key)
  local fails = is_storm() and not remembered()["failed " .. key] and random(3) == 1
  remember("failed " .. key, fails)
  if fails then error "a planned crash in init" end
end

--- Sets an alarm at the start of a process. The first call records it in `alarms`, unless it has fired by then.
local function set_start_alarm(state, name)
  dozor.set_alarm(name, 2000)
  state.start_alarms[name] = true
end

---@param options { supervisor: string, [string]: boolean } the features of swarm/mix.lua that concern the start
---@param id string
function M.init(options, id)
  local key = options.supervisor .. "/" .. id
  local state = { key = key, options = options, count = 0, applied = {}, alarms = {}, start_alarms = {} }
  state.sent = {} -- the number of the last durable message to each receiver
  state.received = {} -- and from each sender
  state.deferred = {} -- the calls whose replies this process has deferred
  if options.slow_init and is_storm() then dozor.sleep(random(1500)) end
  if options.failing_init then fail_once(key) end
  if options.alarm_in_init and is_storm() then set_start_alarm(state, "init") end
  return state
end

--- The alarm may be the one that has woken the child. If `restored` replaced it, the child would fall asleep before it fires.
function M.restored(state)
  if state.options.alarm_in_restored and (is_storm() or state.alarms.restored) then set_start_alarm(state, "restored") end
end

--- A node is *stranded* if it stops while another node is drained and the third is absent. Its children cannot move, so the
--- stop may interrupt a cast that has begun (docs/look-up/shared-children.md). The casts that have not begun
--- must still be handled.
function M.terminate(reason, state)
  local is_stranded = remembered()["stranded " .. dozor.node()]
  if is_stranded and reason == "shutdown" and state.cast then remember("done " .. state.cast.stream, state.cast.number) end
  if reason == "idle" and state.helper and dozor.alive(state.helper) then
    verdict.fail("a child sleeps while its helper works", "%s", state.key)
  end
  for _, from in ipairs(reason == "idle" and state.deferred or {}) do
    if dozor.is_waiting(from) then verdict.fail("a child sleeps while a caller waits", "%s", state.key) end
  end
end

-- --------------------------------------------------------------------------------------------------------------------- turns --

local function begin_turn(state)
  local notes, token, key = remembered(), dozor.fencing_token(), state.key
  local last = notes["token " .. key] or 0
  if token < last then verdict.fail("two owners", "%s takes a turn with token %d after one with %d", key, token, last) end
  if token > last then remember("token " .. key, token) end
  if token ~= state.token then
    if token == last then verdict.fail("two owners", "two processes of %s have token %d", key, token) end
    state.token = token
  end
  local acknowledged = notes["count " .. key] or 0
  if state.count < acknowledged then
    verdict.fail("a change is lost", "%s begins a turn with %d, and %d was acknowledged", key, state.count, acknowledged)
  end
  if state.violation then verdict.fail(state.violation, "%s", key) end
  state.earlier_count = state.count
end

--- A wait commits the earlier turns, so their changes count as acknowledged afterwards.
local function work(state, ms)
  dozor.sleep(ms)
  if state.earlier_count > (remembered()["count " .. state.key] or 0) then remember("count " .. state.key, state.earlier_count) end
  local last = remembered()["token " .. state.key]
  if state.token < last then
    verdict.fail("two owners", "%s resumes a turn with token %d after one with %d", state.key, state.token, last)
  end
end

local function set_alarm(state, name, when)
  dozor.set_alarm(name, when)
  state.alarms[name] = true
end

local function enqueue(state, batch)
  for i = 1, batch.count do
    state.sent[batch.to] = (state.sent[batch.to] or 0) + 1
    local message = { sender = state.key, number = state.sent[batch.to], failure = i == 1 and batch.failure or nil }
    dozor.enqueue(dozor.address(batch.to:match "^(.-)/(.*)$"), message)
  end
end

--- The ways in which a call can end, other than by returning the count.
local endings = {}

function endings.early_reply(state, _, from)
  dozor.reply(from, state.count)
  work(state, random(500))
  if random(3) == 1 then error "a planned crash after a reply" end
  return dozor.NOREPLY
end

function endings.deferred_reply(state, _, from)
  table.insert(state.deferred, from)
  dozor.send_after(random(2500), dozor.self(), { type = "reply", from = from })
  return dozor.NOREPLY
end

function endings.no_reply() end

function endings.kill() dozor.kill(dozor.self()) end

function endings.raise(state)
  state.violation = UNSAVED
  error "a planned crash in a crowd"
end

function endings.forwarded_error(_, _, from) return dozor.reply_error(from, select(2, pcall(dozor.call, "nobody", "hello"))) end

function endings.returned_state(state)
  local other = { violation = "a returned state replaces the record" }
  return state.count, setmetatable(other, { __index = state })
end

function endings.monitor_before_raise(state, message)
  state.violation = UNSAVED
  dozor.cast(message.observer, state.key)
  dozor.monitor(message.observer)
  error "a planned crash after a monitor"
end

function endings.group_before_raise(state)
  state.violation = UNSAVED
  dozor.groups.send("observers", state.key)
  dozor.groups.send("nobody", state.key)
  error "a planned crash after a broadcast"
end

function endings.alarms(state) return state.alarms end

function M.handle_call(message, state, from)
  begin_turn(state)
  for name in pairs(state.start_alarms) do
    if is_storm() then state.alarms[name] = true end
  end
  if message.once then
    if remembered()["ran " .. message.once] then verdict.fail("a call without retry runs twice", "%s", state.key) end
    remember("ran " .. message.once, true)
  end
  if message.client then
    if message.number <= (state.applied[message.client] or 0) then
      verdict.fail("an id is applied twice", "%s has applied %d of %s before", state.key, message.number, message.client)
    end
    state.applied[message.client] = message.number
  end
  if message.alarm then set_alarm(state, message.alarm, message.delay_ms) end
  if message.deadline then set_alarm(state, "after " .. message.deadline.after, { at = message.deadline.at }) end
  if message.helper_ms then state.helper = dozor.spawn(dozor.sleep, { message.helper_ms }, { link = true }) end
  if message.enqueue then enqueue(state, message.enqueue) end
  if message.add then state.count = state.count + 1 end
  if message.work_ms then work(state, message.work_ms) end
  if message.ending then return endings[message.ending](state, message, from) end
  return state.count
end

local function on_durable_message(message, state, delivery)
  local last = state.received[message.sender] or 0
  if message.number ~= last + 1 then
    verdict.fail("a message is repeated or out of order", "%s gets %d of %s after %d", state.key, message.number, message.sender, last)
  end
  local failure = is_storm() and not remembered()["failed " .. delivery.id] and message.failure
  if failure then remember("failed " .. delivery.id, true) end
  state.received[message.sender] = message.number
  if failure == "slow" then work(state, random(1500)) end
  if failure == "raise" then error "a planned crash in a durable message" end
  if failure == "kill" then dozor.kill(dozor.self()) end
end

function M.handle_cast(message, state, delivery)
  begin_turn(state)
  if delivery then return on_durable_message(message, state, delivery) end
  local stream = state.key .. " " .. message.sender
  local last, done = remembered()["cast " .. stream] or 0, remembered()["done " .. stream] or 0
  if message.number <= last then verdict.fail("casts are out of order", "%s: %d after %d", stream, message.number, last) end
  if message.is_lossless and message.number > done + 1 then
    verdict.fail("a cast is lost", "%s: %d after %d", stream, message.number, done)
  end
  remember("cast " .. stream, message.number)
  state.cast = { stream = stream, number = message.number }
  if message.work_ms then work(state, message.work_ms) end
  state.cast = nil
  if message.alarm then set_alarm(state, message.alarm, message.delay_ms) end
  remember("done " .. stream, message.number)
  if message.crash then error "a planned crash in a cast" end
end

local MESSAGE_PAGE = require("dozor.store.common.operations").MESSAGE_PAGE

--- A message that has failed holds up no alarm. One that crashes have only interrupted counts as failed after five attempts.
local function has_failed_message(key)
  for _, message in ipairs(store.call("list_messages", 0, true, key, 0, key .. "\0")) do
    if (message.attempts > 0 and message.cause or message.attempts >= 5) and message.sender == message.id then return true end
  end
  return false
end

--- The order of alarms and messages assumes synchronized clocks. Here each message has the time of its sender's node, and a full page
--- of messages from a node whose clock is ahead hides an older message behind them. The read of that page may have parked them.
local function has_misleading_page(key)
  local ready = store.call("list_messages", 0, false, key, 0, key .. "\0")
  local all = store.call("list_messages", 0, true, key, 0, key .. "\0")
  table.move(ready, 1, #ready, #all + 1, all)
  for _, message in ipairs(ready) do
    local newer_ahead = 0
    for _, other in ipairs(all) do
      if other.seq < message.seq and other.age_ms < message.age_ms then newer_ahead = newer_ahead + 1 end
    end
    if newer_ahead >= MESSAGE_PAGE then return true end
  end
  return false
end

local function on_alarm(state, name)
  local sender = name:match "^after (.*%d)$"
  if sender and not state.received[sender] and not has_failed_message(state.key) and not has_misleading_page(state.key) then
    verdict.fail("an alarm overtakes a message", "%s has not handled the message of %s", state.key, sender)
  end
  if not state.alarms[name] and name ~= "init" and name ~= "restored" then
    verdict.fail("an alarm comes twice", "%s has handled %s", state.key, name)
  end
  if state.options.may_crash and random(10) == 1 and is_storm() then error "a planned crash in an alarm" end
  state.alarms[name] = nil
  state.start_alarms[name] = nil
  if state.options.alarm_in_info and random(2) == 1 and is_storm() then set_alarm(state, name .. "+", random(3000)) end
  remember(("rang %s %s"):format(state.key, name), true)
end

function M.handle_info(message, state)
  begin_turn(state)
  if message.type == "alarm" then on_alarm(state, message.name) end
  if message.type == "reply" then dozor.reply(message.from, state.count) end
end

return M
