--- Workflows end the same with and without faults, every child workflow reports to its parent, and every accepted signal is in a
--- history once. workflows/plans.lua chooses what the workflows do, and workflows/model.lua computes how they must end.
--- workflows/races.lua adds signals at awkward moments, clocks.lua wrong clocks, and workflows/copy.lua a node on a copy of the store.
--- Run it in this folder, with --swarm --nodes 3 --time-ms 15000 --calm-ms 25000. To deploy version 2 of the workflows while
--- those of version 1 are running, add --upgrade workflows/old --no-rollback.

local clocks = require "clocks"
local copy = require "workflows.copy"
local dozor = require "dozor"
local model = require "workflows.model"
local plans = require "workflows.plans"
local races = require "workflows.races"
local serve = require "workflows.clients"
local start_service = require "workflows.service"
local verdict = require "verdict"

local VERSION, NODES = ... or 2, copy.exists and 2 or 3 -- the nodes on the real store
local GRACE_MS = 15000
local SAME_END = "a workflow ends differently"
local HAS_ENDED = { done = true, failed = true, cancelled = true }

local remember, remembered = dozor.sim.remember, dozor.sim.remembered

local function saved_states(supervisor)
  local states = {}
  for _, row in ipairs(dozor.query(supervisor, { limit = 1000 })) do states[row.id] = row.state end
  return states
end

local function count(counts, key) counts[key] = (counts[key] or 0) + 1 end

local function expect_same(guarantee, got, expected)
  local differences = {}
  for _, map in ipairs { got, expected } do
    for key in pairs(map) do
      if got[key] ~= expected[key] then table.insert(differences, ("%s is %s instead of %s"):format(key, got[key], expected[key])) end
    end
  end
  table.sort(differences)
  if differences[1] then verdict.fail(guarantee, "%s", differences[1]) end
end

--- The only two things that faults may change: whether a delayed client has been in time, and which code has begun a run.
local function facts_of(plan, journey)
  local facts, oldest = {}, remembered()["starting " .. plan.id]
  function facts.has_missed(act) return not remembered()["in time " .. act.tag] and journey.trail[act.index] == "expired" end
  function facts.version_of(first)
    oldest = math.max(oldest, remembered()[("version of %s.%d"):format(plan.id, first)])
    return oldest
  end
  return facts
end

local function check_end(plan, journey, ending)
  local got, expected = { status = journey.workflow.status }, { status = plan.status }
  got.result = journey.workflow.result or journey.workflow.error.code
  expected.result = ({ done = plan.id, failed = "declined", cancelled = "cancelled" })[plan.status]
  for i = 1, math.max(#journey.trail, #ending.trail) do
    local name = ("%s.%d (%s)"):format(plan.id, i, plan.acts[i] and plan.acts[i].kind or "a signal")
    got[name] = journey.trail[i]
    expected[name] = ending.trail[i]
  end
  expect_same(SAME_END, got, expected)
end

--- Counts the signals in a journey's history, and adds each outcome of a child to that child's entry in `reports`.
local function read_history(plan, signals, reports)
  local items = {}
  local function report(id, status) reports[id] = reports[id] and reports[id] .. " and " .. status or status end
  for _, row in ipairs(dozor.history("journeys", plan.id, { limit = 1000 })) do
    if row.type == "signal" and not row.is_carried_over then count(signals, row.value) end
    if row.type == "item" then table.insert(items, row) end
    if row.type == "step" and row.kind == "child" then report(row.key, row.status) end
    for _, item in ipairs(row.type == "step" and row.kind == "children" and items or {}) do
      report(row.key .. "-" .. item.index, item.status)
    end
    if row.type == "step" then items = {} end
  end
end

local function add_all(total, map)
  for key, value in pairs(map) do total[key] = value end
end

local function check_children(reports, expected)
  local by_id, by_tag = {}, {}
  for id, leg in pairs(saved_states "legs") do
    by_id[id] = leg.workflow.status
    by_tag[leg.item.tag] = by_tag[leg.item.tag] and "started twice" or leg.workflow.status
  end
  expect_same("a child has not reported once", reports, by_id)
  expect_same(SAME_END, by_tag, expected)
end

--- If faults have held up a journey throughout the storm, its plan may take longer than the calm.
local function await_journeys()
  local deadline = dozor.now() + GRACE_MS
  while dozor.now() < deadline and dozor.count("journeys", { { "workflow.ended_at", ">", 0 } }) < #plans do dozor.sleep(1000) end
  dozor.sleep(1000) -- for their last messages
end

local function check_workflows()
  await_journeys()
  local journeys, signals, reports, effects = saved_states "journeys", {}, {}, {}
  local expected = { effects = {}, legs = {}, signals = {} }
  for _, plan in ipairs(plans) do
    local journey = journeys[plan.id] or { workflow = {} }
    if not HAS_ENDED[journey.workflow.status] then
      return verdict.fail("a workflow does not end", "%s: %s", plan.id, dozor.json.encode(journey))
    end
    local ending = model.ending_of(plan, facts_of(plan, journey))
    check_end(plan, journey, ending)
    read_history(plan, signals, reports)
    for name, total in pairs(expected) do add_all(total, ending[name]) end
  end
  for _, till in pairs(saved_states "tills") do add_all(effects, till.counts) end
  check_children(reports, expected.legs)
  expect_same("a signal is not in a history once", signals, expected.signals)
  expect_same("a step has not had its effect once", effects, expected.effects)
  races.check()
end

local node = tonumber(dozor.node():match "^n(%d+)@")

local function note_version()
  remember("code of " .. node, VERSION)
  local oldest = VERSION
  for other = 1, NODES do oldest = math.min(oldest, remembered()["code of " .. other] or 1) end
  remember("oldest code", oldest)
end

clocks.set()
if node > NODES then copy.switch_to_copy() else copy.stay_on_original() end
note_version()
start_service(VERSION)
races.start_service()
if node > NODES then return end

races.start_clients()
for number = node, #plans, NODES do dozor.spawn(serve, { plans[number] }) end

if node == 1 then
  local is_done = false
  dozor.sim.check("the workflows have ended", function()
    if not is_done then check_workflows() end
    is_done = true
  end)
end
