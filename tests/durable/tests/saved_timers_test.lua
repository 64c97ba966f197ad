--- saved_timers_test.lua - a timer's handle in a saved state cancels only its own timer. Run: dozor test tests/durable

local dozor = require "dozor"
local test = require "dozor.test"

local S = dozor.supervisor
local HOUR_MS = 3600000

local function new_timer() return dozor.send_after(HOUR_MS, "nobody", "never") end

dozor.behaviors.register("session", {
  durable = { "first" },
  init = function() return { first = new_timer() } end,
  handle_call = function(message, session)
    if message == "start" then return { session.first, new_timer() } end
    return { dozor.cancel_timer(message) }
  end,
})

local STARTS = {
  ["a shared child"] = function() S.start_shared { name = "sessions", child_template = { behavior = "session" } } end,
  ["a durable child"] = function() S.start { name = "sessions", children = { { id = "a", behavior = "session" } } } end,
}

local function call(message) return dozor.call(dozor.address("sessions", "a"), message) end

for kind, start in pairs(STARTS) do
  test("the handle of another host cancels no timer of " .. kind .. " that has the same number", function()
    start()
    local timer = call("start")[2]
    test.equal(call((timer:gsub("/%d+", "/12345"))), { false })
    test.equal(call(timer), { true })
  end)

  -- After a rollback, a node of 1.2 raises an error for any handle that is not a ref.
  test(kind .. " gets refs as handles, also in init", function()
    start()
    local timers = call "start"
    for i = 1, 2 do
      assert(tostring(timers[i]):find "^<ref .*>$", timers[i])
      test.equal(call(timers[i]), { true })
    end
  end)
end

test("a plain process's handle from an earlier run of its node cancels nothing", function()
  local function start_timers()
    local node = test.start_node()
    local agent, timers = dozor.spawn("agent", {}, { node = node }), {}
    for i = 1, 20 do
      timers[i] = dozor.call(agent, { "send_after", HOUR_MS, "nobody", "never" })[2]
    end
    return node, agent, timers
  end

  local node, _, old_timers = start_timers()
  test.crash_node(node)
  local _, agent, timers = start_timers()
  for i = 1, #timers do
    test.equal(dozor.call(agent, { "cancel_timer", old_timers[i] }), { true, false })
  end
  test.equal(dozor.call(agent, { "cancel_timer", timers[1] }), { true, true })
end)
