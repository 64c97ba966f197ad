--- The clients of workflows.lua, one for each plan. After a restart of its node, a client repeats its unfinished act with the same
--- request ids.

local dozor = require "dozor"
local plans = require "workflows.plans"
local verdict = require "verdict"

local remember, remembered = dozor.sim.remember, dozor.sim.remembered

local POLL_MS = 200

local function insist(send, plan, message, options)
  while true do
    local ok, result = pcall(send, dozor.address("journeys", plan.id), message, options)
    if ok then return result end
    if not verdict.IS_OUTAGE[result.code] then verdict.fail("a workflow refuses a request", "%s: %s", plan.id, tostring(result)) end
    dozor.sleep(POLL_MS)
  end
end

local function order(send, plan, operation, tag) insist(send, plan, operation, { id = operation .. " " .. tag }) end

local function signal(send, plan, name, tag)
  local value = name .. " " .. tag
  insist(send, plan, { [name] = value }, { id = value })
end

local function supervise(operation, plan)
  insist(function() return dozor.supervisor[operation]("journeys", plan.id) end, plan)
end

local function status_of(plan) return insist(dozor.call, plan, "get", { retry = true }).workflow end

--- Returns the last time at which the note was absent, or nil if it was there at once.
local function await_note(key)
  local absent_at
  while true do
    local now = dozor.wall_ms()
    if remembered()[key] then return absent_at end
    absent_at = now
    dozor.sleep(POLL_MS)
  end
end

local function resume(plan, act)
  remember("resuming " .. act.tag, true)
  order(dozor.call, plan, "resume", act.tag)
end

local serve = {}

local function count_begun(status)
  local items = status.items
  return items and items.running + items.done + items.failed
end

function serve.map(plan, act)
  if not act.is_paused then return end
  await_note("reached " .. act.tag)
  order(dozor.call, plan, "pause", act.tag)
  local before = status_of(plan)
  dozor.sleep(math.random(1500))
  local after = status_of(plan)
  local has_continued = after.status ~= "paused" or after.step ~= before.step or count_begun(after) ~= count_begun(before)
  if has_continued and not remembered()["resuming " .. act.tag] then verdict.fail("a paused workflow continues", "%s", act.tag) end
  resume(plan, act)
end

serve.children = serve.map

function serve.choice(plan, act)
  for _, name in ipairs(act.names) do signal(dozor.call, plan, name, act.tag) end
end

--- The wait has begun after `absent_at`, so a signal that is committed early enough is in time by the clock of any node.
function serve.deadline(plan, act)
  local absent_at = await_note("reached " .. act.tag)
  dozor.sleep(math.random(1000))
  if act.hindrance == "pause" then order(dozor.call, plan, "pause", act.tag) end
  if act.hindrance == "stop" then supervise("stop_child", plan) end
  signal(dozor.enqueue, plan, act.name, act.tag)
  if absent_at and dozor.wall_ms() < absent_at + plans.DEADLINE_MS - plans.SKEW_MS then remember("in time " .. act.tag, true) end
  if act.hindrance == "none" then return end
  dozor.sleep(plans.DEADLINE_MS)
  if act.hindrance == "pause" then resume(plan, act) else supervise("restart_child", plan) end
end

function serve.expiry(plan, act)
  await_note("reached " .. act.tag)
  while not remembered()["began " .. act.tag] and status_of(plan).step == "reach" and not remembered()["reached " .. act.next_tag] do
    dozor.sleep(POLL_MS)
  end
  remember("began " .. act.tag, true)
  if act.is_paused then order(dozor.call, plan, "pause", act.tag) end
  dozor.sleep(plans.EXPIRY_MS + plans.SKEW_MS + POLL_MS + 0.05 * plans.SKEW_MS) -- this node's timers may be 5 % fast
  signal(dozor.enqueue, plan, "late", act.tag)
  if not act.is_paused then return end
  dozor.sleep(POLL_MS)
  resume(plan, act)
end

function serve.hold(plan, act)
  await_note("reached " .. act.tag)
  order(dozor.call, plan, "pause", act.tag)
  signal(dozor.call, plan, "go", act.tag)
  dozor.sleep(math.random(1000))
  resume(plan, act)
end

function serve.cancel(plan, act)
  await_note("reached " .. act.tag)
  for i = 1, act.during == "children" and act.max_concurrency or 0 do await_note("began " .. act.items[i].tag) end
  dozor.sleep(math.random(1000))
  order(act.is_enqueued and dozor.enqueue or dozor.call, plan, "cancel", act.tag)
end

local function start(plan)
  if dozor.sim.phase() == "storm" then dozor.sleep(plan.delay_ms) end
  if not remembered()["starting " .. plan.id] then remember("starting " .. plan.id, remembered()["oldest code"]) end
  if plan.has_early_signal then signal(dozor.enqueue, plan, "early", plan.id) end
  local input = { number = plan.number, first = 1, trail = {}, left = { plan.has_early_signal and "early" or nil } }
  insist(plan.is_enqueued and dozor.enqueue or dozor.call, plan, { start = input }, { id = "start" })
  await_note("reached " .. plan.acts[1].tag)
  if plan.has_unread_signal then signal(dozor.call, plan, "unread", plan.id) end
end

local function finish(plan)
  signal(dozor.enqueue, plan, "finish", plan.id)
  if plan.status ~= "cancelled" then return end
  await_note("reached " .. plan.id)
  order(dozor.enqueue, plan, "cancel", plan.id)
end

local function once(name, fn, ...)
  if remembered()["served " .. name] then return end
  fn(...)
  remember("served " .. name, true)
end

return function(plan)
  once("the start of " .. plan.id, start, plan)
  for _, act in ipairs(plan.acts) do
    if serve[act.kind] then once(act.tag, serve[act.kind], plan, act) end
  end
  once("the end of " .. plan.id, finish, plan)
end
