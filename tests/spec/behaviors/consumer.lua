--- consumer.lua - counts casts, and takes 1 ms for every `per_ms` of them. It passes each on to `next`, until it has had `most`.
--- Its start takes `start_ms`, and calls `asks`. It takes `wait_ms` more for each of its first `waits` casts, and `call_ms` for a call.
--- It passes on `copies` copies of each cast. It calls the process `asks_each` for each cast, or only for the first `asks_first`
--- casts. It calls the process `asks_for_calls` for each call.

local dozor = require "dozor"

local M = {}

function M.init(options)
  if options and options.start_ms then dozor.sleep(options.start_ms) end
  if options and options.asks then dozor.call(options.asks, "count", "infinity") end
  return { options = options or {}, count = 0 }
end

function M.handle_cast(message, state)
  local options = state.options
  state.count = state.count + 1
  if options.gate and state.count == 1 then dozor.call(options.gate, "pass", "infinity") end
  if options.per_ms and state.count % options.per_ms == 0 then dozor.sleep(1) end
  if options.next and state.count <= (options.most or math.huge) then
    for _ = 1, options.copies or 1 do dozor.cast(options.next, message) end
  end
  if options.wait_ms and state.count <= (options.waits or math.huge) then dozor.sleep(options.wait_ms) end
  if options.asks_each and state.count <= (options.asks_first or math.huge) then dozor.call(options.asks_each, "count") end
end

function M.handle_call(_, state)
  if state.options.call_ms then dozor.sleep(state.options.call_ms) end
  if state.options.asks_for_calls then dozor.call(state.options.asks_for_calls, "count") end
  return state.count
end

return M
