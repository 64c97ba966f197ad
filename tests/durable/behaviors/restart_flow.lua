--- A workflow that runs the stages in its input, and waits for a signal before each of them (restart_test.lua). A stage passes on
--- what the earlier ones have returned, so each replay must get the same values from the history.

local director = require "director"
local dozor = require "dozor"
local observe = require "restart.observe"
local values = require "restart.values"

local HOUR_MS = 3600 * 1000
local RETRIED = { backoff = { first_ms = 300, max_ms = 300 }, timeout_ms = HOUR_MS }

--- Each function gets the flow, its stage, and one of the values that the workflow has seen.
local STAGES = {}

function STAGES.build(flow, stage)
  return flow.step("build", function() return { values.build(stage.recipe) } end, RETRIED)
end

function STAGES.work(flow, stage, value)
  return flow.step("work", function()
    dozor.ref("ledgers", stage.ledger, HOUR_MS):note { job = stage.label, given = value }
    director.pass(stage.label, dozor.self())
    return { value }
  end, RETRIED)
end

function STAGES.fail(flow, _, value)
  return { flow.try(flow.step, "fail", function() error { code = "broken", final = true, detail = value } end, RETRIED) }
end

function STAGES.call(flow, stage, value) return flow.ref("ledgers", stage.ledger):exchange { value } end

function STAGES.refusal(flow, stage, value)
  local ledger = flow.ref("ledgers", stage.ledger)
  return { flow.try(ledger.refuse, ledger, value) }
end

function STAGES.enqueue(flow, _, value) flow.queue("ledgers", "queued"):note { value } end

function STAGES.map(flow, _, value)
  return (flow.map("map", { { value }, { 2, value } }, function(item) return item end, RETRIED))
end

function STAGES.children(flow, _, value)
  return (flow.children("children", "flows", { { stages = {}, given = value }, { stages = {} } }))
end

return dozor.workflow {
  signals = { go = true },
  run = function(flow, state)
    local seen = { { state.given } }
    for number, stage in ipairs(state.stages) do
      table.insert(seen, flow.wait "go")
      table.insert(seen, { STAGES[stage.kind](flow, stage, seen[stage.choice % #seen + 1]) })
      state.seen, state["has_finished_" .. number] = seen[#seen], true
    end
    return { given = state.given, facts = observe.look(seen) }
  end,
}
