--- main.lua - a timer triggers orders, a rate limiter admits some of them, and an event bus announces those.
--- Run: dozor run examples/utilities/main.lua

local dozor = require "dozor"

local bus = dozor.behaviors.get "event_bus"
local limiter = dozor.behaviors.get "rate_limiter"
local timers = dozor.behaviors.get "timer_service"

local sup = dozor.supervisor.start {
  children = {
    { id = "bus", name = "bus", behavior = "event_bus" },
    { id = "limiter", name = "limiter", behavior = "rate_limiter", args = { { rate = 0.01, burst = 2 } } },
    { id = "timers", name = "timers", behavior = "timer_service" },
  },
}

local function is_tick(msg) return msg == "tick" end

bus.subscribe("bus", "orders.*")
local timer = timers.every("timers", 10, "tick")

for order = 1, 3 do
  dozor.receive(5000, is_tick)
  if limiter.acquire("limiter", "customer 7").allowed then
    bus.publish("bus", "orders.new", order)
    local event = dozor.receive(5000, { type = "bus" })
    print(("%s: order %d"):format(event.topic, event.data))
  else
    print(("order %d is refused: the customer has used up a burst of 2"):format(order))
  end
end

timers.cancel("timers", timer)
dozor.supervisor.stop(sup)
