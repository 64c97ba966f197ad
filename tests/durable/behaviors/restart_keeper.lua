--- An entity that keeps values of every kind, and passes them on (restart_test.lua).

local director = require "director"
local dozor = require "dozor"
local observe = require "restart.observe"
local values = require "restart.values"

local HOUR_MS = 3600 * 1000

local Keeper = { slots = {}, timers = {}, finished = {}, calls = 0 }

function Keeper:build(order)
  self.calls = self.calls + 1
  self.slots[order.slot] = values.build(order.recipe)
  return { self.calls, self.slots[order.slot] }
end

function Keeper:keep(order)
  self.calls = self.calls + 1
  self.slots[order.slot] = order.value
  return { self.calls, order.value }
end

function Keeper:share(order) self.slots[order.slot] = self.slots[order.source] end

function Keeper:keep_reference(order) self.slots[order.slot] = dozor[order.kind]("ledgers", "a") end

function Keeper:refuse(order) return dozor.reject { code = "refused", detail = self.slots[order.slot] } end

function Keeper:use() return observe.use { slots = self.slots, calls = self.calls } end

--- Changes another entity, and may then fail. The job arrives as a call, a durable message or an alarm, which dozor repeats.
function Keeper:work(job)
  dozor.ref("ledgers", job.ledger, HOUR_MS):note { job = job.label, given = job.value, kept = self.slots[job.slot] }
  director.pass(job.label, dozor.self())

  self.finished[job.label] = true
  dozor.queue("ledgers", "queued"):note { job = job.label, kept = self.slots[job.slot] }
  return self.slots[job.slot]
end

function Keeper:schedule(order)
  if not self.finished[order.job.label] then dozor.set_alarm("work", order.delay_ms, { work = order.job }) end
end

function Keeper:has_finished(label) return self.finished[label] == true end

function Keeper:start_timers(order)
  local timers = {}
  for i = 1, order.count do
    timers[i] = dozor.send_after(order.delay_ms, order.receiver, self.id .. " " .. i)
  end
  table.insert(self.timers, timers)
end

--- Cancels the timers of each `start_timers`, except those of the latest call if `spares_latest`. Returns how many were pending.
function Keeper:cancel_timers(spares_latest)
  local count = 0
  for i = 1, #self.timers - (spares_latest and 1 or 0) do
    for _, timer in ipairs(self.timers[i]) do
      if dozor.cancel_timer(timer) then count = count + 1 end
    end
  end
  return count
end

return dozor.entity(Keeper, { backoff = { first_ms = 300, max_ms = 300 } })
