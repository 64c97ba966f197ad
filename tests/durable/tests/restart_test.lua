--- restart_test.lua - a restart changes nothing. Each seed generates a program of entities and workflows, whose states, arguments and
--- results hold every kind of value that the API returns. The program runs twice: undisturbed, and with sleeps, crashes, moves and
--- restarts of nodes. Every reply and every change to another entity must be the same.
---
---     SEEDS=17 dozor test tests/durable/tests/restart_test.lua       one seed
---     scripts/nightly restarts 300                                   a search
---
--- The folder `restart` has the parts. Begin with generator.lua and steps.lua. A new kind of value needs a function in values.lua.
---
--- A seed determines the program and its disturbances. The network's delays also depend on the seeds that ran before it, so a failure
--- prints the seeds that repeat it exactly.

local cluster = require "restart.cluster"
local director = require "restart.director"
local dozor = require "dozor"
local seed_of = require "support.seed"
local test = require "dozor.test"
local transcript = require "restart.transcript"

test.stub("director", director.stub) -- the next modules require it
local generator = require "restart.generator"
local steps = require "restart.steps"

local SEEDS = os.getenv "SEEDS" or ("%d-%d"):format(seed_of(1), seed_of(6))

test.expect_crash "a planned crash"
test.expect_crash "a reference cannot be sent or saved"
test.expect_crash "would change it again" -- the warning about a change through a plain reference

local function describe(number, step)
  local details = {}
  for _, field in ipairs { "before", "fault", "sender", "keeper", "slot", "flow", "repeats" } do
    if step[field] and step[field] ~= "none" then table.insert(details, field .. " = " .. step[field]) end
  end
  return ("%2d. %s %s: %s"):format(number, step.kind, step.label, table.concat(details, ", "))
end

--- Runs a step, and returns its transcript.
local function perform(step, run, is_disturbed)
  if is_disturbed then
    run.faults[step.label] = step.fault
    cluster.disturb[step.before](step.flow and "flows" or "keepers", step.flow or step.keeper)
  end

  local seen = steps[step.kind](step, run)
  test.eventually(function() return not run.is_restarting end)
  return transcript.lines_of(seen, run.labels)
end

--- Appends each step that it begins to `log`, and raises at the first difference.
local function compare_runs(program, log)
  local expected, run = {}, director.new_run()
  cluster.start(false)
  for number, step in ipairs(program) do
    log[1] = "undisturbed: " .. describe(number, step)
    expected[number] = perform(step, run, false)
  end
  cluster.stop()

  run = director.new_run()
  cluster.start(true)
  for number, step in ipairs(program) do
    log[number] = describe(number, step)
    local difference = transcript.difference(expected[number], perform(step, run, true))
    if difference then error(("the runs differ in a step of the kind %s\n%s"):format(step.kind, difference), 0) end
  end
end

for position, range in SEEDS:gmatch "()([^,]+)" do
  local first, last = range:match "^(%d+)%-?(%d*)$"
  first = assert(tonumber(first), "SEEDS must list numbers or ranges, such as 1-100,250")

  for seed = first, tonumber(last) or first do
    test(("seed %d"):format(seed), function()
      local log = {}
      local ok, err = pcall(compare_runs, generator.program(seed), log)
      if ok then return end

      local text = "%s\nreplay with SEEDS=%d, or exactly with SEEDS=%s%d-%d\n%s"
      error(text:format(tostring(err), seed, SEEDS:sub(1, position - 1), first, seed, table.concat(log, "\n")), 0)
    end)
  end
end

-- The runs above could find little if a simulated restart kept anything of the old node.
test("a restarted node is a new host, with new Lua states and new counters", function()
  local function new_ref(node)
    local host, number = cluster.call_on(node, "monitor", dozor.self()):match "/(%d+)%.%d+%.%d+%.(%d+)>"
    return host, tonumber(number)
  end
  cluster.start(true)

  local most_uses = 0
  for id = 1, 40 do
    most_uses = math.max(most_uses, dozor.ref("ledgers", tostring(id)):count_use())
  end
  local node, old_host, old_number = cluster.node_of(dozor.address("ledgers", "1")), nil, nil
  for _ = 1, 200 do
    old_host, old_number = new_ref(node)
  end

  cluster.disturb.crash_all()
  local host, number = new_ref(node)
  assert(host ~= old_host and number < old_number, ("%s.%d follows %s.%d"):format(host, number, old_host, old_number))
  assert(most_uses > 1)
  test.equal(dozor.ref("ledgers", "1", 60000):count_use(), 1)
end)
