--- workflow_machine_test.lua - the workflow's state machine, without a process, a store or a clock. The invariants are checked after
--- every event.

local journals = require "dozor.workflow.journal"
local machine = require "dozor.workflow.machine"
local steps = require "dozor.workflow.steps"
local test = require "dozor.test"

local MIB = 1024 * 1024

--- A decision that stands in for the driver.
local Model = {}
Model.__index = Model

--- Applies an event, and returns the types of the new rows, such as "step pay done", or the code of the refusal.
function Model:apply(event, ...)
  self.actions = {}
  local err, lines = event(self, ...), {}
  if err then test.equal(self.actions, {}) end
  for _, action in ipairs(self.actions) do
    if action[1] == "append" then
      local row = action[2]
      self.journal:add(row)
      table.insert(lines, row.type .. (row.name and " " .. row.name or "") .. (row.status and " " .. row.status or ""))
    end
  end
  machine.check(self)
  return err and err.code or table.concat(lines, ", ")
end

function Model:signal(name, bytes) return self:apply(machine.signal, { name = name, bytes = bytes or 1 }, self.now, true) end

function Model:cancel() return self:apply(machine.cancel, self.now) end

function Model:wait(names, wait_ms)
  local command = { kind = "wait", name = names[1], names = names[2] and names, wait_ms = wait_ms, is_cancellable = true }
  return self:apply(steps.advance, command)
end

function Model:continue_as_new()
  local waiting = self.journal.waiting
  self:apply(machine.end_for_next_run)
  self.journal = journals.new()
  return self:apply(machine.begin_next_run, {}, 1, waiting)
end

function Model:end_attempt(command, status)
  return self:apply(steps.end_attempt, self.run.step.tasks[1], command, { status = status, error = { message = "503" } })
end

local function started()
  local workflow = machine.new(0)
  local model = setmetatable({ workflow = workflow, run = workflow.dozor_run, journal = journals.new(), now = 0 }, Model)
  function model.take_place() return true end
  function model.is_node_starting() return false end
  function model.delay_ms(_, failures) return failures * 1000 end
  test.equal(model:apply(machine.start, {}, { key = "k", version = 1 }), "start")
  return model
end

test("a signal that is taken makes room for another", function()
  local m = started()
  test.equal({ m:signal("a", 4 * MIB), m:signal "b" }, { "signal a", "too_many_signals" })
  test.equal({ m:wait { "a" }, m:signal("b", 4 * MIB) }, { "step a done", "signal b" })
end)

test("only one awaited signal may exceed the limit", function()
  local m = started()
  m:signal("other", 4 * MIB)
  m:wait { "pay" }
  test.equal({ m:signal "pay", m:signal "pay" }, { "signal pay", "too_many_signals" })
end)

test("a signal and a cancellation count up to the deadline, however late they are handled", function()
  for at, expected in pairs { [100] = { 1, "step pay cancelled" }, [101] = { nil, "step pay done" } } do
    local paid, cancelled = started(), started()
    for m, send in pairs { [paid] = Model.signal, [cancelled] = Model.cancel } do
      m:wait({ "pay" }, 100)
      m.now = at
      send(m, "pay")
      m.now = 500
      m.expires_until = 500
    end
    paid:wait { "pay" }
    test.equal({ paid.journal.steps[1].signal, cancelled:wait { "pay" } }, expected)
  end
end)

test("a wait expires only after the messages up to its deadline have been handled", function()
  local m = started()
  m:wait({ "pay" }, 100)
  m.now = 500
  m.expires_until = 99
  test.equal(m:wait { "pay" }, "")
  m.expires_until = 100
  test.equal(m:wait { "pay" }, "step pay done")
end)

test("signals keep their order relative to a cancellation in the next run", function()
  local m = started()
  m:signal "before"
  m:cancel()
  m:signal "after"
  m:continue_as_new()
  test.equal({ m:wait { "before" }, m:wait { "after" } }, { "step before done", "step after cancelled" })
  m:continue_as_new()
  m:cancel()
  test.equal(m:wait { "after" }, "step after done")
end)

test("a failed attempt is repeated after its delay, but not during a pause", function()
  local m, command = started(), { kind = "step", name = "ship", max_attempts = 2 }
  m:apply(steps.advance, command)
  test.equal({ m:end_attempt(command, "failed"), machine.settle(m), m.workflow.status }, { "", 1000, "waiting" })
  m:apply(machine.pause)
  m.now = 1000
  m:apply(steps.advance, command)
  test.equal({ m.actions, machine.settle(m), m.workflow.status }, { {}, math.huge, "paused" })
  m:apply(machine.resume)
  m:apply(steps.advance, command)
  test.equal(m:end_attempt(command, "failed"), "step ship failed")
end)

test("retry repeats only the failed item, and sees the signals from before and after the failure", function()
  local m, command = started(), { kind = "map", name = "ship", list = { 1, 2 }, max_attempts = 1, max_failures = 0, max_concurrency = 2 }
  m:apply(steps.advance, command)
  m:signal "before"
  m:end_attempt(command, "failed")
  m:end_attempt(command, "done")
  test.equal({ m:apply(steps.advance, command), m:apply(machine.finish, "failed", {}) }, { "step ship failed", "end failed" })
  test.equal({ m:signal "after", m:apply(machine.reopen, m.journal.steps[1]) }, { "signal after", "retry ship" })
  m:apply(steps.advance, command)
  test.equal({ m:end_attempt(command, "done"), m:apply(steps.advance, command) }, { "item ship done", "step ship done" })
  test.equal({ m:wait { "after", "before" }, m:wait { "after" } }, { "step before done", "step after done" })
end)

test("an aborted workflow refuses every operation", function()
  local m = started()
  m:wait { "pay" }
  m:apply(machine.pause)
  test.equal(m:apply(machine.abort), "end failed")
  for _, code in ipairs { m:signal "pay", m:cancel(), m:apply(machine.pause), m:apply(machine.abort) } do
    test.equal(code, "already_finished")
  end
end)

test("the invariants reject a record that differs from its history", function()
  for _, count in ipairs { "signals", "signal_bytes", "steps" } do
    local m = started()
    m.run[count] = 1
    test.raises("differs from the history", machine.check, m)
  end
end)

test("the awaited signal fits after new code has changed the names of the wait", function()
  local m = started()
  m:wait { "old", "pay" }
  m:signal("old", 4 * MIB)
  test.equal({ m:wait { "pay" }, m:signal "pay", m:wait { "pay" } }, { "", "signal pay", "step pay done" })
end)

test("a second cancellation spares the compensation, and keeps its place among the signals of the next run", function()
  local m = started()
  m:cancel()
  m:signal "before"
  test.equal(m:wait { "pay" }, "step pay cancelled")
  m:cancel()
  m:signal "after"
  test.equal({ m:wait { "undo" }, m:signal "undo", m:wait { "undo" } }, { "", "signal undo", "step undo done" })
  m:continue_as_new()
  test.equal({ m:wait { "before" }, m:wait { "after" } }, { "step before done", "step after cancelled" })
  test.equal(m:continue_as_new(), "start, signal after")
end)
