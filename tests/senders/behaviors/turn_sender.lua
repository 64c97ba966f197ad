--- turn_sender.lua - sends a batch of a job in each call, or a whole job in `init` or for a call with a `method`, such as
--- an HTTP request. It replies to "ping".

local flood = require "flood"

local M = {}

function M.init(job, when)
  if when == "init" then flood.run(job, flood.send_batch) end
  return { job = job, batches = 0 }
end

function M.handle_call(msg, state)
  if msg == "ping" then return true end
  if msg.method then
    flood.run(msg.job or state.job, flood.send_batch)
    return { status = 200, body = "sent" }
  end

  state.batches = state.batches + 1
  return flood.send_batch(msg.job, msg.batch) or false
end

return M
