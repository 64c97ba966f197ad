--- The plans of workflows.lua. A plan lists the acts of one journey, and depends only on the seed, so all nodes agree on it.

local dozor = require "dozor"

local JOURNEYS, ACTS = 3, 6

local M = {
  SKEW_MS = 6000, -- the wall clocks of two nodes differ by less
  DEADLINE_MS = 7500,
  EXPIRY_MS = 500,
}

local state = dozor.sim.seed() % 2147483646 + 1

local function random(count)
  for _ = 1, 3 do state = state * 48271 % 2147483647 end
  return math.floor(state / 2147483647 * count) + 1
end

local function pick(list) return list[random(#list)] end

local function one_in(count) return random(count) == 1 end

--- Each kind of act, with a function that chooses its details.
local details = {}

function details.step(act)
  act.failures = random(3) - 1
  act.failure = pick { "raise", "return", "hang" }
  act.is_final = one_in(4)
end

--- Which items have run at the first failure is certain only if they run one at a time.
function details.map(act)
  act.is_strict = one_in(4)
  act.max_concurrency = act.is_strict and 1 or random(3)
  act.is_paused = one_in(3)
  act.items = {}
  for i = 1, 1 + random(3) do
    act.items[i] = { tag = act.tag .. "#" .. i, failures = one_in(4) and 1 or 0, failure = "raise", is_final = one_in(4) }
  end
end

details.children = details.map

function details.child(act) act.is_final = one_in(3) end

function details.call(act) act.is_refused = one_in(4) end

function details.enqueue() end

function details.sleep(act) act.ms = random(1500) end

function details.continue() end

--- Two signals are accepted one after the other, usually long before the wait for either.
function details.choice(act) act.names = pick { { "approve", "reject" }, { "reject", "approve" } } end

--- A signal is enqueued before the deadline. A journey that is paused or stopped continues only after the deadline.
function details.deadline(act)
  act.name = pick { "pay", "refund" }
  act.hindrance = pick { "none", "none", "pause", "stop" }
end

--- A signal is enqueued after the deadline. A paused journey is resumed only after that.
function details.expiry(act) act.is_paused = one_in(2) end

--- A signal is accepted during a pause.
function details.hold() end

function details.cancel(act)
  act.during = pick { "wait", "sleep", "step", "children" }
  act.is_enqueued = one_in(2)
  act.max_concurrency = 2
  act.items = {}
  for i = 1, 3 do act.items[i] = { tag = act.tag .. "#" .. i, waits = true } end
end

local KINDS = { "step", "map", "children", "child", "call", "enqueue", "sleep", "continue", "choice", "deadline", "expiry", "hold", "cancel" }
local IS_UNIQUE = { choice = true, deadline = true, expiry = true, cancel = true }

local function new_plan(number)
  local plan = { number = number, id = "j" .. number, till = tostring(random(2)), delay_ms = random(8000), acts = {} }
  local has = {}
  while #plan.acts < ACTS do
    local kind = pick(KINDS)
    if not (IS_UNIQUE[kind] and has[kind]) then
      local index = #plan.acts + 1
      plan.acts[index] = { kind = kind, index = index, tag = plan.id .. "." .. index, next_tag = plan.id .. "." .. index + 1 }
      details[kind](plan.acts[index])
      has[kind] = true
    end
  end
  plan.is_enqueued = one_in(2)
  plan.has_early_signal = one_in(3)
  plan.has_unread_signal = one_in(3)
  plan.status = pick { "done", "done", "failed", has.cancel and "done" or "cancelled" }
  return plan
end

M.idle_timeout_ms = pick { 50, 1000, 60000 }
for number = 1, JOURNEYS do M[number] = new_plan(number) end

return M
