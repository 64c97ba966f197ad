--- Progress: while other work keeps failing, a healthy call, message or alarm is served within a bound.
--- Run it with --nodes 3 --time-ms 10000 --calm-ms 110000. Each node gives one child work that fails in its own way, during the storm and
--- again after the cluster has recovered. Meanwhile it probes that child, which may be on any node.

local dozor = require "dozor"
local test = require "dozor.test"
local verdict = require "verdict"

local remember, remembered, random = dozor.sim.remember, dozor.sim.remembered, math.random

local RECOVERY_MS = 25000
local BOUND_MS = 3500 -- an attempt, a pause, a restart, and the 2 s after which a crash that reports nothing leads to a pause
local RESTART_MS = 300
local ATTEMPTS = 6 -- the failing work then succeeds, so that the run can settle
local PROBES = 5
local MAX_INTERRUPTIONS = require("dozor.store.common.operations").MAX_INTERRUPTIONS

local function pick(list) return list[random(#list)] end

--- `job.failures` is how often the job fails. The count is kept outside the state, because a failure discards the state.
local function run(job)
  local attempt = (remembered()["attempts " .. job.name] or 0) + 1
  remember("attempts " .. job.name, attempt)
  if attempt > (job.failures or 0) then return remember("served " .. job.name, true) end
  if job.ms > 0 then dozor.sleep(job.ms) end
  if job.ending == "exit" then dozor.exit "normal" end
  if job.ending == "kill" then dozor.kill(dozor.self()) end
  error "a planned crash"
end

dozor.behaviors.register("sufferer", {
  durable = { "jobs" },
  init = function() return { jobs = {} } end,
  handle_call = function(message, state)
    if message.job then run(message.job) end
    for _, job in ipairs(message.alarms or {}) do
      state.jobs[job.name] = job
      dozor.set_alarm(job.name, 0)
    end
    return true
  end,
  handle_cast = function(job) run(job) end,
  handle_info = function(alarm, state) run(state.jobs[alarm.name]) end,
})

dozor.supervisor.start_shared {
  name = "sufferers",
  child_template = { behavior = "sufferer", restart = "transient" },
  restart_intensity = { max_restarts = 1000, within_ms = 1000 },
}

--- The ways in which a job can reach a child.
local send = {}

function send.call(child, job) dozor.call(child, { job = job }, { retry = true }) end
function send.cast(child, job) dozor.cast(child, job) end
function send.message(child, job) dozor.enqueue(child, job) end
function send.alarm(child, job) dozor.call(child, { alarms = { job } }, { retry = true }) end

local function new_plan()
  local plan = { id = dozor.unique_id(), ms = pick { 0, 100, 500 }, ending = pick { "raise", "raise", "exit", "kill" } }
  plan.child = dozor.address("sufferers", plan.id)
  plan.kinds = pick { { "message" }, { "alarm" }, { "message", "alarm" }, { "call" }, { "message", "alarm", "call" } }
  plan.count = plan.ms == 0 and 40 or 20
  plan.text = ("%s that %s after %d ms"):format(table.concat(plan.kinds, ", "), plan.ending, plan.ms)
  return plan
end

local function failing_job(plan, name, failures)
  return { name = plan.id .. " " .. name, failures = failures, ms = plan.ms, ending = plan.ending }
end

local function keep_calling(plan)
  while not plan.is_over do
    pcall(dozor.call, plan.child, { job = failing_job(plan, "call", math.huge) })
    dozor.sleep(50)
  end
end

local function inflict(plan)
  local alarms, messages = {}, {}
  for i = 1, plan.count do
    local kind = plan.kinds[i % #plan.kinds + 1]
    if kind ~= "call" then table.insert(kind == "alarm" and alarms or messages, failing_job(plan, i, ATTEMPTS)) end
  end
  plan.messages, plan.alarms = messages, alarms
  dozor.call(plan.child, { alarms = alarms })
  for _, job in ipairs(messages) do dozor.enqueue(plan.child, job) end
  if plan.kinds[#plan.kinds] == "call" then dozor.spawn(function() keep_calling(plan) end) end
end

--- Whether a new alarm must still wait for a message that kills have only interrupted, or for the first attempt of an alarm behind that.
local function holds_alarms(plan)
  if plan.ending ~= "kill" then return false end
  local counts = remembered()
  for _, job in ipairs(plan.messages) do
    if (counts["attempts " .. job.name] or 0) < MAX_INTERRUPTIONS then return true end
  end
  for _, job in ipairs(plan.alarms) do
    if not counts["attempts " .. job.name] then return true end
  end
  return false
end

local function probe(plan, kind, bound_ms, failures)
  local job = failing_job(plan, dozor.unique_id(), failures)
  local began = dozor.now()
  local ok, err = pcall(send[kind], plan.child, job)
  if kind == "alarm" then began = dozor.now() end
  while ok and not remembered()["served " .. job.name] and dozor.now() - began <= bound_ms do
    if kind == "alarm" and holds_alarms(plan) then began = dozor.now() end
    dozor.sleep(50)
  end
  if ok and dozor.now() - began <= bound_ms then return end
  local problem = ok and ("has waited for %d ms"):format(dozor.now() - began) or tostring(err)
  verdict.fail("healthy work is served in time", "beside %s, a %s %s", plan.text, failures and "retry" or kind, problem)
end

--- Messages and alarms that have not failed yet keep their order, so a healthy one waits for the first attempts before it.
local function suffer_and_probe(plan)
  local cycle_ms = plan.count * (plan.ms + RESTART_MS)
  local first_attempts_end = dozor.now() + cycle_ms
  inflict(plan)
  while dozor.now() < first_attempts_end do
    probe(plan, "call", BOUND_MS)
    dozor.sleep(random(1000))
  end
  for _ = 1, PROBES do
    for _, kind in ipairs { "call", "message", "alarm" } do probe(plan, kind, BOUND_MS) end
    if plan.ending ~= "kill" then probe(plan, "cast", BOUND_MS) end
  end
  probe(plan, pick { "message", "alarm" }, 2 * (cycle_ms + BOUND_MS), 1)
end

local has_finished = false

test.expect_crash "a planned crash"
test.expect_crash "killed"
dozor.sim.check("the probes have finished", function() return has_finished end)

dozor.spawn(function()
  local during_storm, afterwards = new_plan(), new_plan()
  if dozor.sim.phase() == "storm" then pcall(inflict, during_storm) end
  while dozor.sim.phase() == "storm" do dozor.sleep(500) end
  during_storm.is_over = true
  dozor.sleep(RECOVERY_MS)
  dozor.sim.note("failing work: " .. afterwards.text)
  suffer_and_probe(afterwards)
  afterwards.is_over = true
  has_finished = true
end)
