--- workflows.lua - one workflow for each way to wait; see behaviors/job.lua.
local dozor = require "dozor"
local exact = require "exact"
local wait = require "support.wait"

local M = {}

local BEFORE = { "fill", 0.1 + 0.2, "\0\255" }

--- The status and the step in which the old program leaves each workflow.
local PLACES = {
  done = { "done" },
  failed = { "failed", "flaky" },
  signal = { "waiting", "go" },
  parent = { "waiting", "child" },
  child = { "waiting", "go" },
  long_sleep = { "waiting", "sleep" },
  sleep = { "waiting", "sleep" },
  retry = { "waiting", "flaky" },
  map = { "waiting", "map" },
}

-- A clean stop would wait for this step.
if os.getenv "ENDING" == "kill" then PLACES.running = { "running", "endless" } end

local function job(id) return dozor.ref("jobs", id) end

--- Returns the saved record of a workflow, without waking it.
local function row_of(way) return dozor.query("jobs", { where = { { "way", "=", way } } })[1] end

local function await_status(way, status, step)
  local function is_there()
    local row = row_of(way)
    return row and row.state.workflow.status == status and (not step or row.state.workflow.step == step)
  end
  wait.wait_until(is_there, { what = ("the workflow '%s' is %s"):format(way, status), pause_ms = 50 })
end

--- Returns the phases in which each step has run, as { name = "fill check" }.
--- The failed attempts of the old program count as one.
local function phases_of_steps(way)
  local phases, keys = {}, {}
  for line in io.lines(way .. ".steps") do
    local name, phase, key = line:match "^(%S+) (%S+) (.+)$"
    keys[name] = keys[name] or key
    exact.equal(("the key of %s in '%s'"):format(name, way), key, keys[name])

    local is_repeated_failure = name == "flaky" and phase == "fill" and phases[name] == "fill"
    if not is_repeated_failure then phases[name] = phases[name] and phases[name] .. " " .. phase or phase end
  end
  return phases
end

--- Waits for a workflow's end. Checks its result, and that its first steps have had their effects once.
local function expect_done(way, outcome, phases)
  await_status(way, "done")
  exact.equal("the result of " .. way, job(row_of(way).id):result(), { before = BEFORE, outcome = outcome })
  exact.equal("the calls of " .. way, dozor.ref("accounts", "of " .. way):get(), { "called" })

  phases.before, phases.after = "fill", phases.after or "check"
  exact.equal("the steps of " .. way, phases_of_steps(way), phases)
end

local function compare_resting_workflows()
  for _, way in ipairs { "done", "failed", "signal", "parent", "child", "long_sleep" } do
    local id = row_of(way).id
    exact.unchanged(way, { job(id):get(), (dozor.history("jobs", id)) })
  end
end

function M.fill()
  for way in pairs(PLACES) do
    if way ~= "child" then job(way):start { way = way } end
  end
  for way, place in pairs(PLACES) do
    await_status(way, unpack(place))
  end
  wait.wait_until(function() return not PLACES.running or phases_of_steps("running").endless end)

  job("signal"):early "sent before the upgrade"
  compare_resting_workflows()
end

function M.check()
  expect_done("sleep", "awake", {})
  expect_done("retry", "flaky", { flaky = "fill check" })
  expect_done("map", { "first", "flaky", "third" }, { first = "fill", flaky = "fill check", third = "fill" })
  if PLACES.running then expect_done("running", "ended", { endless = "fill check" }) end

  compare_resting_workflows()
  job("done"):start { way = "done" }
  expect_done("done", "at once", { after = "fill" })

  job("signal"):go(0.1)
  expect_done("signal", { 0.1, "sent before the upgrade" }, {})

  job(row_of("child").id):go "from the child"
  expect_done("parent", { before = BEFORE, outcome = "from the child" }, {})
  expect_done("child", "from the child", {})

  job("failed"):retry()
  expect_done("failed", "flaky", { flaky = "fill check" })

  job("long_sleep"):cancel()
  await_status("long_sleep", "cancelled")
  exact.equal("the steps of long_sleep", phases_of_steps "long_sleep", { before = "fill" })
end

return M
