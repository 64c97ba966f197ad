--- job.lua - a workflow that runs a step, waits in the way that its input names, and runs another step.
--- Each attempt of a step appends "NAME PHASE KEY" to the file WAY.steps.
local dozor = require "dozor"

local PHASE = os.getenv "PHASE"
local YEAR_MS = 365 * 24 * 3600 * 1000
local RETRY = { backoff = { first_ms = 500, max_ms = 900 } }

local function record(way, name, key)
  local file = assert(io.open(way .. ".steps", "a"))
  file:write(("%s %s %s\n"):format(name, PHASE, key))
  file:close()
end

local function attempt(way, name, key)
  record(way, name, key)
  if PHASE == "fill" then return nil, { code = "too_early" } end
  return name
end

local ways = {}

function ways.done() return "at once" end

function ways.signal(flow) return { flow.wait("go", YEAR_MS), (flow.wait "early") } end

function ways.child(flow) return (flow.wait "go") end

function ways.parent(flow) return flow.child("child", "jobs", { way = "child" }) end

function ways.long_sleep(flow) flow.sleep("sleep", YEAR_MS) end

function ways.sleep(flow)
  repeat
    flow.sleep("sleep", 900)
  until flow.step("phase", function() return PHASE end) == "check"
  return "awake"
end

function ways.retry(flow)
  return flow.step("flaky", function(key) return attempt("retry", "flaky", key) end, RETRY)
end

function ways.failed(flow)
  return flow.step("flaky", function(key) return attempt("failed", "flaky", key) end, { max_attempts = 1 })
end

function ways.map(flow)
  local function visit(name, key)
    if name == "flaky" then return attempt("map", name, key) end
    record("map", name, key)
    return name
  end
  return (flow.map("map", { "first", "flaky", "third" }, visit, RETRY))
end

function ways.running(flow)
  return flow.step("endless", function(key)
    record("running", "endless", key)
    if PHASE == "fill" then dozor.sleep(YEAR_MS) end
    return "ended"
  end)
end

return dozor.workflow {
  input = dozor.object { way = { type = "string" } },
  signals = { go = true, early = true },
  run = function(flow, job)
    local before = flow.step("before", function(key)
      record(job.way, "before", key)
      return { PHASE, 0.1 + 0.2, "\0\255" }
    end)
    flow.ref("accounts", "of " .. job.way):add "called"

    local outcome = ways[job.way](flow)
    flow.step("after", function(key) record(job.way, "after", key) end)
    return { before = before, outcome = outcome }
  end,
}
