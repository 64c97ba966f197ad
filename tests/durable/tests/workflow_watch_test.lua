--- workflow_watch_test.lua - `await { after = revision }`.

local command = require "support.command"
local dozor = require "dozor"
local test = require "dozor.test"
local W = require "workflows"

local function next_after(revision) return W.ref():await({ after = revision }).workflow end

local function work() dozor.sleep(1000) end

test("a watcher gets each change once, through a restart", function()
  local failures = 1
  W.start(function(flow)
    flow.step("extract", function()
      work()
      failures = failures - 1
      assert(failures < 0, "503")
    end)
    flow.map("convert", { 1, 2 }, work, { max_concurrency = 1 })
    flow.sleep("settle", 60000)
  end)

  local seen, lines = next_after "", {}
  while not seen.ended_at do
    table.insert(lines, ("%s %s %s"):format(seen.status, seen.step, seen.items and seen.items.done or "-"))
    if seen.step == "settle" then dozor.spawn(command, { "restart", "orders/1" }) end
    seen = next_after(seen.revision)
  end

  local extract = "running extract -, waiting extract -, running extract -"
  test.equal(table.concat(lines, ", "), extract .. ", running convert 0, running convert 1, waiting settle -")
  test.equal(next_after(seen.revision), seen)
end)

test("a slow watcher gets the latest state, also of a later run", function()
  W.start(function(flow, state)
    flow.wait "next"
    flow.continue_as_new { round = state.round + 1 }
  end, { round = 1 })
  local first = next_after ""
  W.signal "next"
  W.signal "next"
  test.equal(W.ref():await({ after = first.revision }).round, 3)
end)

test("watching saves nothing, and delays no restart", function()
  W.start(function(flow) flow.wait "go" end)
  local revision, saves, me = next_after("").revision, W.saves(), dozor.self()
  dozor.spawn(function() dozor.send(me, next_after(revision).status) end)
  test.equal({ dozor.receive(60000), W.saves() }, { nil, saves })

  local began = dozor.now()
  command("restart", "orders/1")
  assert(dozor.now() - began < 1000)
  test.equal(dozor.receive(5000), nil)
  W.signal "go"
  test.equal(dozor.receive(5000), "done")
end)

test("a revision must be a string, and the only option", function()
  W.start(function(flow) flow.wait "go" end)
  for _, argument in ipairs { {}, { after = 1 }, { after = "", field = "a" } } do
    test.raises("invalid_input", dozor.call, W.address(), { await = argument })
  end
end)
