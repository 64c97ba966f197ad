--- steps.lua - the client's side of each kind of step. Each function gets a restart.Step and its restart.Run, and returns what the
--- client has seen. It ends only after all its effects, so that their order is the same in every run.

local director = require "director"
local dozor = require "dozor"
local generator = require "restart.generator"
local store = require "dozor.store.client"
local test = require "dozor.test"
local values = require "restart.values"

local M = {}

local TIMEOUT_MS = 120000
local TIMER_COUNT, TIMER_MS = 40, 1000

local function keeper_of(step, id) return dozor.ref("keepers", step.keeper, { timeout_ms = TIMEOUT_MS, id = id }) end

local function flow_of(step) return dozor.ref("flows", step.flow, TIMEOUT_MS) end

--- Returns a result, or the parts of an error that do not depend on where the entity runs.
local function outcome_of(fn, ...)
  local ok, result = pcall(fn, ...)
  if ok then return { result = result } end
  return { code = result.code, detail = result.detail, cause = type(result.reason) == "table" and result.reason.code or nil }
end

local function wait_until(condition)
  test.eventually(function() return condition() or dozor.sleep(50) end, TIMEOUT_MS)
end

local function wait_for_messages(key)
  wait_until(function() return store.call("count_messages", key) == 0 end)
end

-- ----------------------------------------------------------------------------------------------------------------------- a state

function M.build(step) return keeper_of(step):build { slot = step.slot, recipe = step.recipe } end

function M.keep(step) return keeper_of(step):keep { slot = step.slot, value = values.build(step.recipe) } end

function M.share(step) return keeper_of(step):share { slot = step.slot, source = step.source } end

function M.keep_reference(step)
  return outcome_of(function() return keeper_of(step):keep_reference { slot = step.slot, kind = step.reference } end)
end

function M.refuse(step)
  return outcome_of(function() return keeper_of(step):refuse { slot = step.slot } end)
end

function M.use()
  local facts = {}
  for _, id in ipairs(generator.KEEPERS) do
    facts[id] = { facts = keeper_of({ keeper = id }):use() }
  end
  return facts
end

function M.read_ledgers()
  local entries = {}
  for _, id in ipairs { "queued", unpack(generator.LEDGERS) } do
    entries[id] = dozor.ref("ledgers", id, TIMEOUT_MS):list()
  end
  return entries
end

-- ------------------------------------------------------------------------------------------------------------------- request ids

--- Sends a request that `M.again` can repeat. The digest of an `enqueue` is computed by its sender, so an `enqueue` is sent from
--- the keeper's node. After a restart, that node may have forgotten the hosts of the pids in the message.
function M.with_id(step, run)
  local value = values.build(step.recipe)
  local order = step.sender == "build" and { recipe = step.recipe } or { value = value }
  order.slot = step.slot

  run.requests[step.label] = function(is_changed)
    order.is_changed = is_changed or nil
    local address, options = dozor.address("keepers", step.keeper), { id = step.label, timeout_ms = TIMEOUT_MS }
    if step.sender ~= "enqueue" then return outcome_of(dozor.call, address, { [step.sender] = order }, options) end

    local outcome = outcome_of(director.call_beside, address, "enqueue", address, { keep = order }, options)
    wait_for_messages("keepers/" .. step.keeper)
    return outcome
  end
  return run.requests[step.label]()
end

function M.again(step, run) return run.requests[step.repeats](step.is_changed) end

-- ----------------------------------------------------------------------------------------------------------------- repeated work

local function job_of(step) return { label = step.label, ledger = step.ledger, slot = step.slot, value = values.build(step.recipe) } end

local function wait_for_job(step)
  wait_until(function() return keeper_of(step):has_finished(step.label) end)
  wait_for_messages "ledgers/queued"
end

function M.work(step)
  local job, reply = job_of(step), nil
  if step.sender == "message" then
    dozor.queue("keepers", step.keeper):work(job)
  elseif step.sender == "call" then
    reply = keeper_of(step):work(job)
  else
    wait_until(function()
      reply = outcome_of(function() return keeper_of(step, step.label):work(job) end)
      return reply.code ~= "call_failed"
    end)
  end

  wait_for_job(step)
  return reply
end

--- Sets an alarm, and sets it again after its first attempt, unless that has succeeded.
function M.alarm(step, run)
  local job = job_of(step)
  for _, delay_ms in ipairs(step.delays_ms) do
    keeper_of(step):schedule { job = job, delay_ms = delay_ms }
    test.eventually(function() return run.has_passed[step.label] end)
  end
  wait_for_job(step)
end

-- ------------------------------------------------------------------------------------------------------------------------ timers

--- All keepers start new timers, and then cancel their old ones. Returns the results, and which timers have fired.
function M.timers(step)
  M.use() -- starts the keepers, which could otherwise take longer than the timers
  for _, id in ipairs(generator.KEEPERS) do
    keeper_of({ keeper = id }):start_timers { count = TIMER_COUNT, delay_ms = TIMER_MS, receiver = dozor.self() }
  end

  local seen = { cancelled = {}, fired = {} }
  for _, id in ipairs(generator.KEEPERS) do
    seen.cancelled[id] = keeper_of({ keeper = id }):cancel_timers(not (step.cancels_latest and id == step.keeper))
  end

  for message in function() return dozor.receive(TIMER_MS + 100) end do
    seen.fired[message] = true
  end
  return seen
end

-- --------------------------------------------------------------------------------------------------------------------- workflows

function M.flow(step, run)
  local input = { stages = step.stages, given = values.build(step.recipe) }
  run.requests[step.label] = function(is_changed)
    input.is_changed = is_changed or nil
    return flow_of(step):start(input)
  end
  return run.requests[step.label]()
end

function M.signal(step)
  local flow = flow_of(step)
  flow:go { values.build(step.recipe) }

  local seen = { state = flow:await("has_finished_" .. step.number).seen }
  if step.is_last then seen.result = flow:result() end
  wait_for_messages "ledgers/queued"
  return seen
end

return M
