--- interval_test.lua - dozor.send_interval in durable turns, in handovers, and in a child that goes to sleep.

local core = require "dozor.core"
local dozor = require "dozor"
local store = require "dozor.store.client"
local test = require "dozor.test"
local W = require "workflows"

local room = dozor.address("rooms", "1")

--- Starts a durable room. Returns a list that gets the time of each tick.
local function start_room(idle_ms)
  local ticks = {}
  local Room = { durable = { "calls" }, init = function() return { calls = 0 } end }
  function Room.handle_call(msg, state)
    if msg.period_ms then dozor.send_interval(msg.period_ms, "tick") end
    state.calls = state.calls + 1
    return dozor.now()
  end
  function Room.handle_info() table.insert(ticks, dozor.now()) end
  W.start_shared("rooms", Room, { idle_timeout_ms = idle_ms or W.DAY_MS })
  dozor.call(room, {})
  return ticks
end

test("an interval starts after its turn is saved, and counts from the call", function()
  local ticks, run = start_room(), store.run
  function store.run(operation)
    if operation[1] == "save" then
      store.run = run
      dozor.sleep(350)
    end
    return run(operation)
  end
  local began = dozor.call(room, { period_ms = 100 })
  test.eventually(function() return #ticks == 3 end)
  assert(ticks[1] - began >= 350, "a tick has overtaken the save")
  test.equal({ ticks[2] - began, ticks[3] - began }, { 400, 500 })
end)

test("an interval keeps an idle child awake, which is reported once", function()
  local ticks = start_room(1000)
  dozor.call(room, { period_ms = 5000 })
  dozor.sleep(21000)
  local count, report = core.take_crashes()
  test.equal({ #ticks, count, report:match "send_interval" }, { 4, 1, "send_interval" })
end)

test("ticks do not hold up the handover of a child that is always behind", function()
  local turns = {}
  dozor.behaviors.register("behind", {
    init = function()
      table.insert(turns, "init")
      dozor.send_interval(10, "tick")
    end,
    handle_info = function()
      dozor.sleep(25)
      table.insert(turns, "tick")
    end,
    before_move = function()
      dozor.sleep(50)
      table.insert(turns, "before_move")
    end,
  })
  local function spec(release) return { children = { { id = "only", behavior = "behind", args = { release } } } } end
  local supervisor = dozor.supervisor.start(spec(1))
  dozor.sleep(100)
  dozor.supervisor.update(supervisor, spec(2))
  dozor.sleep(100)

  local history = table.concat(turns, " ")
  assert(history:find "^init tick [tick ]*before_move init tick [tick ]*$", history)
end)
