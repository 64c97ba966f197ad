--- The races of workflows.lua. A *booking* is a workflow that waits for one payment. Each race sends it a signal at an awkward
--- moment, and notes how it must end if the timing leaves only one correct outcome. The environment variable RACE chooses one race.

local clocks = require "clocks"
local core = require "dozor.core"
local dozor = require "dozor"
local plans = require "workflows.plans"
local test = require "dozor.test"
local verdict = require "verdict"

local random, remember, remembered = math.random, dozor.sim.remember, dozor.sim.remembered

local M = {}

local WAIT_MS = 1000 + clocks.ERROR_MS
local MAX_INTERRUPTIONS = 5 -- a message whose turn is interrupted this often counts as failed
local RACES_PER_NODE = 3

local function pick(list) return list[random(#list)] end

-- -------------------------------------------------------------------------------------------------------- bookings --

local function run_booking(flow, booking) return flow.wait("pay", booking.wait_ms) and "paid" or "expired" end

--- Notes the deadline, both by the clock of this node and in true time.
local function note_deadline(booking)
  local step = booking.workflow.dozor_run.step
  if not step then return end
  remember("deadline of " .. booking.name, step.deadline)
  remember("true deadline of " .. booking.name, step.deadline - dozor.wall_ms() + clocks.true_ms())
end

--- Notes the latest time at which the call can have been made. Its age is rounded, and is measured by a clock that may be 5 % fast. Only a
--- call that went straight into this process's mailbox is sure to arrive before the wait has expired.
local function note_call(booking, payment, from)
  local must_count = payment.local_pid == dozor.self() or booking.workflow.dozor_run.step
  remember("call to " .. booking.name, must_count and dozor.wall_ms() - math.floor(0.95 * core.call_age_ms(from)) + 2 or math.huge)
end

--- Returns the workflow, with handlers that observe it. As in the crash of a host, a killed process saves no failure.
local function new_behavior()
  local behavior = dozor.workflow { signals = { pay = true, remark = true }, run = run_booking }
  local handle_call, handle_cast, handle_info = behavior.handle_call, behavior.handle_cast, behavior.handle_info
  function behavior.handle_call(message, booking, from)
    if message.pay and booking.name then note_call(booking, message.pay, from) end
    local reply = handle_call(message, booking, from)
    if message.start then note_deadline(booking) end
    return reply
  end
  function behavior.handle_cast(message, booking, delivery)
    if message.remark then dozor.sleep(random(30)) end
    if message.pay then
      local deliveries = (remembered()["deliveries to " .. booking.name] or 0) + 1
      remember("deliveries to " .. booking.name, deliveries)
      if delivery.attempt >= MAX_INTERRUPTIONS then remember("failed in " .. booking.name, true) end
      if deliveries <= message.pay.crashes then dozor.kill(dozor.self()) end
    end
    handle_cast(message, booking, delivery)
  end
  function behavior.handle_info(message, booking)
    handle_info(message, booking)
    local early_ms = booking.sent_at + booking.wait_ms - clocks.true_ms()
    if booking.workflow.result == "expired" and early_ms > 2 * clocks.ERROR_MS then
      verdict.fail("a wait expires early", "%s, by %d ms", booking.name, early_ms)
    end
  end
  return behavior
end

function M.start_service()
  test.expect_crash "killed"
  dozor.behaviors.register("booking", new_behavior())
  dozor.supervisor.start_shared {
    name = "bookings",
    child_template = { behavior = "booking" },
    idle_timeout_ms = plans.idle_timeout_ms,
    restart_intensity = { max_restarts = 1000, within_ms = 1000 },
  }
end

-- ----------------------------------------------------------------------------------------------------------- races --

--- Returns true, or false and the error if a fault or the end of the booking has failed the request.
local function try(send, id, message)
  local ok, err = pcall(send, dozor.address("bookings", id), message, { id = dozor.unique_id() })
  if not ok and not verdict.IS_OUTAGE[err.code] and err.code ~= "already_finished" then
    verdict.fail("a workflow refuses a request", "%s: %s", id, tostring(err))
  end
  return ok, err
end

local function start(id, wait_ms) return try(dozor.call, id, { start = { name = id, wait_ms = wait_ms, sent_at = clocks.true_ms() } }) end

local races = {}

--- A call finds durable messages in the queue. When it returns, it is in the history, after those that no fault has parked.
function races.behind_messages(id)
  if not start(id, 600000) then return end
  local remarks = 0
  for _ = 1, random(4) do remarks = remarks + (try(dozor.enqueue, id, { remark = true }) and 1 or 0) end
  local message = pick { "cancel", { pay = {} } }
  if not try(dozor.call, id, message) then return end
  local is_read, rows = pcall(dozor.history, "bookings", id)
  if not is_read then return end
  for _, row in ipairs(rows) do
    if row.name == "remark" then remarks = remarks - 1 end
    if row.type == "cancel" or row.type == "signal" and row.name == "pay" then
      if remarks > 0 and verdict.is_graceful then verdict.fail("a call overtakes a message", "%s", id) end
      return
    end
  end
  verdict.fail("a call returns before it is in effect", "%s lacks its %s", id, message.pay and "payment" or "cancellation")
end

--- A called payment counts from the call, however long the store and the earlier messages then take.
function races.called_at_deadline(id)
  if not start(id, 1000) then return end
  local at = remembered()["true deadline of " .. id] - random(0, pick { 8, 40 })
  clocks.sleep_until(at - 15)
  for _ = 1, random(0, 3) do try(dozor.enqueue, id, { remark = true }) end
  clocks.sleep_until(at)
  local pid = core.find_route(dozor.address("bookings", id))
  local is_accepted, err = try(dozor.call, id, { pay = { local_pid = pid and dozor.node_of(pid) == dozor.node() and pid } })
  local is_refused = not is_accepted and err.code == "already_finished"
  if not (is_accepted or is_refused and clocks.ERROR_MS == 0) then return end -- a node whose clock is ahead may have ended the wait
  local margin_ms = remembered()["deadline of " .. id] - remembered()["call to " .. id]
  if margin_ms > 0 then remember("paid " .. id, ("its call was made %d ms before the deadline"):format(margin_ms)) end
end

local function enqueue_payment(id, lead_ms, crashes)
  if not start(id, WAIT_MS) then return end
  local last_chance = remembered()["deadline of " .. id] - clocks.ERROR_MS -- no node's clock has reached the deadline before this
  clocks.sleep_until(last_chance - lead_ms)
  if try(dozor.enqueue, id, { pay = { crashes = crashes } }) and clocks.true_ms() < last_chance then
    remember("paid " .. id, ("its message was enqueued in time, and %d crashes were planned"):format(crashes))
  end
end

function races.enqueued_at_deadline(id) enqueue_payment(id, random(10), 0) end

--- The booking dies while it handles the payment, and again while it recovers. The deadline passes meanwhile.
function races.second_crash(id) enqueue_payment(id, random(500), 2) end

--- The booking sleeps, and any node may wake it too early.
function races.unpaid(id) start(id, pick { 10000, 600000 }) end

local NAMES = { "behind_messages", "called_at_deadline", "called_at_deadline", "enqueued_at_deadline", "second_crash", "unpaid" }

local function run_race()
  dozor.sleep(random(10000))
  local name = os.getenv "RACE" or pick(NAMES)
  if dozor.sim.phase() == "storm" then races[name](("%s-%d"):format(name, random(1e9))) end
end

function M.start_clients()
  for _ = 1, RACES_PER_NODE do dozor.spawn(run_race) end
end

--- Checks the saved bookings, after the cluster has settled.
function M.check()
  local results, ids = {}, {}
  for _, row in ipairs(dozor.query("bookings", { limit = 1000 })) do results[row.id] = row.state.workflow.result end
  for key in pairs(remembered()) do ids[#ids + 1] = key:match "^paid (.*)" end
  table.sort(ids)
  for _, id in ipairs(ids) do
    if results[id] ~= "paid" and not remembered()["failed in " .. id] then
      verdict.fail("a payment in time does not count", "%s is %s, although %s", id, results[id] or "unfinished", remembered()["paid " .. id])
    end
  end
end

return M
