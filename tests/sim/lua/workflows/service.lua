--- The service of workflows.lua. A *journey* is a workflow that performs a plan, a *leg* is its child workflow, and a *till* is an
--- entity that counts what they send. Version 2 of each workflow has steps that version 1 lacks.

local dozor = require "dozor"
local plans = require "workflows.plans"
local verdict = require "verdict"

local remember, remembered = dozor.sim.remember, dozor.sim.remembered

local BACKOFF = { first_ms = 100, max_ms = 1000 }
local UNCANCELLABLE = { cancellable = false }
local SIGNALS = { "approve", "reject", "pay", "refund", "late", "go", "early", "unread", "finish", "never" }

local Till = { counts = {} }

--- The delay lets faults hit a workflow between a call and its reply.
function Till:add(tag)
  dozor.sleep(math.random(300))
  self.counts[tag] = (self.counts[tag] or 0) + 1
  return tag
end

function Till:add_after_hours() return dozor.reject "closed" end

-- ---------------------------------------------------------------------------------------------------- inside steps --

local function check_key(tag, key)
  local notes = remembered()
  if (notes["key of " .. tag] or key) ~= key then verdict.fail("a step changes its key", "%s", tag) end
  if (notes["owner of " .. key] or tag) ~= tag then verdict.fail("two steps share a key", "%s", tag) end
  remember("key of " .. tag, key)
  remember("owner of " .. key, tag)
end

--- An item counts from its first attempt to the end of its last one, also if its node is lost in between.
local function check_concurrency(list, tag)
  remember("began " .. tag, true)
  local notes, running = remembered(), 0
  for i = 1, list.count do
    local item = list.tag .. "#" .. i
    if notes["began " .. item] and not notes["ended " .. item] then running = running + 1 end
  end
  if running > list.max_concurrency then verdict.fail("max_concurrency is exceeded", "%d items of %s run", running, list.tag) end
end

local function work(task, key)
  check_key(task.tag, key)
  local attempts = (remembered()["attempts of " .. task.tag] or 0) + 1
  remember("attempts of " .. task.tag, attempts)
  dozor.sleep(math.random(400))
  if attempts <= (task.failures or 0) then
    if task.failure == "hang" then dozor.sleep "infinity" end
    if task.failure == "return" then return nil, "a planned failure" end
    error "a planned failure"
  end
  remember("ended " .. task.tag, true)
  if task.is_final then error { code = "declined", final = true } end
  return task.tag
end

--- A step that tells the client how far the journey has got.
local function reach(flow, tag)
  flow.step("reach", function() remember("reached " .. tag, true) end, UNCANCELLABLE)
end

-- ------------------------------------------------------------------------------------------------------------ legs --

local function run_leg(flow, leg)
  local item, till = leg.item, flow.queue("tills", leg.till)
  flow.step("begin", function()
    check_key("leg " .. item.tag, flow.id)
    if leg.list then check_concurrency(leg.list, item.tag) end
  end, UNCANCELLABLE)
  if flow.version >= 2 then flow.sleep("rest", 50, UNCANCELLABLE) end
  till:add(item.tag)
  if item.waits then
    local _, err = flow.try(flow.wait, "never")
    till:add("undo " .. item.tag)
    error(err)
  end
  local ok, result = flow.try(flow.step, "work", function(key) return work(item, key) end)
  if not ok then flow.fail(result.cause) end
  return result
end

-- -------------------------------------------------------------------------------------------------------- journeys --

--- Each function performs an act, and returns its outcome.
local perform = {}

local function result_or_code(ok, result) return ok and result or result.code end

function perform.step(flow, act)
  local function attempt(key)
    if remembered()["reached " .. act.next_tag] then verdict.fail("a finished step runs again", "%s", act.tag) end
    return work(act, key)
  end
  return result_or_code(flow.try(flow.step, "work", attempt, { timeout_ms = 600 }))
end

local function limits_of(act)
  return { max_concurrency = act.max_concurrency, max_failures = act.is_strict and 0 or math.huge }
end

local function list_of(act) return { tag = act.tag, count = #act.items, max_concurrency = act.max_concurrency } end

local function describe_list(ok, results, failures)
  local err = not ok and results
  if err then results, failures = err.results, err.failures end
  for _, failure in ipairs(failures) do results[failure.index] = failure.error.code end
  return (err and err.code .. " " or "") .. table.concat(results, " ")
end

function perform.map(flow, act)
  local function attempt(item, key)
    check_concurrency(list_of(act), item.tag)
    return work(item, key)
  end
  return describe_list(flow.try(flow.map, "items", act.items, attempt, limits_of(act)))
end

local function run_legs(flow, act, plan)
  local inputs = {}
  for i, item in ipairs(act.items) do inputs[i] = { item = item, list = list_of(act), till = plan.till } end
  return flow.children("legs", "legs", inputs, limits_of(act))
end

function perform.children(flow, act, plan) return describe_list(flow.try(run_legs, flow, act, plan)) end

function perform.child(flow, act, plan)
  return result_or_code(flow.try(flow.child, "leg", "legs", { item = act, till = plan.till }))
end

function perform.call(flow, act, plan)
  local till = flow.ref("tills", plan.till)
  if not act.is_refused then return till:add(act.tag) end
  return result_or_code(flow.try(function() return till:add_after_hours() end))
end

function perform.enqueue(flow, act, plan)
  flow.queue("tills", plan.till):add(act.tag)
  return "sent"
end

function perform.sleep(flow, act)
  flow.sleep("sleep", act.ms)
  return "slept"
end

function perform.continue(flow, act, _, journey)
  table.insert(journey.trail, "continued")
  flow.continue_as_new { number = journey.number, first = act.index + 1, trail = journey.trail, left = journey.left }
end

function perform.choice(flow, _, _, journey)
  local value, name = flow.wait { "approve", "reject" }
  table.insert(journey.left, name == "approve" and "reject" or "approve")
  return value
end

function perform.deadline(flow, act, _, journey)
  local value = flow.wait({ "pay", "refund" }, plans.DEADLINE_MS)
  if not value then table.insert(journey.left, act.name) end
  return value or "expired"
end

function perform.expiry(flow, _, _, journey)
  local value = flow.wait("late", plans.EXPIRY_MS)
  if not value then table.insert(journey.left, "late") end
  return value or "expired"
end

function perform.hold(flow, act)
  local value = flow.wait "go"
  flow.step("proceed", function()
    if not remembered()["resuming " .. act.tag] then verdict.fail("a paused workflow continues", "%s", act.tag) end
  end)
  return value
end

local endless = { children = run_legs }

function endless.wait(flow) flow.wait "never" end

function endless.sleep(flow) flow.sleep("hibernate", 3600000) end

function endless.step(flow)
  flow.step("poll", function() return nil, "a planned failure" end)
end

function perform.cancel(flow, act, plan)
  local _, err = flow.try(endless[act.during], flow, act, plan)
  flow.step("compensate", function() dozor.sleep(50) end)
  flow.ref("tills", plan.till):add("undo " .. act.tag)
  return err.code
end

--- Before its end, a journey takes the signals that its acts have left, so that no enqueued one comes after the end.
local function run_journey(flow, journey, code_version)
  local plan = plans[journey.number]
  flow.step("begin", function()
    if flow.version > code_version then verdict.fail("old code continues a new run", "%s", plan.id) end
    remember(("version of %s.%d"):format(plan.id, journey.first), flow.version)
  end, UNCANCELLABLE)
  for i = journey.first, #plan.acts do
    local act = plan.acts[i]
    if code_version >= 2 and flow.version >= 2 then flow.ref("tills", plan.till):add("stamp " .. act.tag) end
    reach(flow, act.tag)
    table.insert(journey.trail, perform[act.kind](flow, act, plan, journey))
  end
  for _, name in ipairs(journey.left) do table.insert(journey.trail, (flow.wait(name))) end
  table.insert(journey.trail, (flow.wait "finish"))
  reach(flow, plan.id)
  if plan.status == "cancelled" then flow.wait "never" end
  if plan.status == "failed" then flow.fail { code = "declined" } end
  return plan.id
end

--- Starts the supervisors, with this version of the workflows.
return function(version)
  local signals = {}
  for _, name in ipairs(SIGNALS) do signals[name] = true end
  local function run(flow, journey) return run_journey(flow, journey, version) end
  dozor.behaviors.register("till", dozor.entity(Till))
  dozor.behaviors.register("leg", dozor.workflow { version = version, backoff = BACKOFF, run = run_leg })
  dozor.behaviors.register("journey", dozor.workflow { version = version, backoff = BACKOFF, signals = signals, run = run })
  for _, name in ipairs { "till", "leg", "journey" } do
    dozor.supervisor.start_shared { name = name .. "s", child_template = { behavior = name }, idle_timeout_ms = plans.idle_timeout_ms }
  end
end
