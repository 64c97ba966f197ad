-- enqueue-latency: a call enqueues a message with the time, and the message's handler reports how long it took. All nodes share
-- the clock.
local dozor = require "dozor"

local M = { durable = { "count" } }

function M.init() return { count = 0 } end

function M.handle_call(msg, state)
  if msg.to then dozor.enqueue(msg.to, { at = dozor.uv.hrtime(), reports_to = msg.reports_to }) end
  state.count = state.count + 1
  return state.count
end

function M.handle_cast(msg, state)
  state.count = state.count + 1
  dozor.send(msg.reports_to, { ms = (dozor.uv.hrtime() - msg.at) / 1e6, node = dozor.node(), count = state.count })
end

return M
