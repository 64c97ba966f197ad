--- A durable child that reports each start to the process `starts`, if there is one. With the version "bad" its
--- `init` fails, with "slow" it takes a second, and with "crashing" the child crashes 100 ms later.
local dozor = require "dozor"

local M = { durable = { "n" } }

function M.init(id, version)
  pcall(dozor.cast, { name = "starts", node = "node-1@127.0.0.1:4001" }, { id = id, version = version })
  if version == "slow" then dozor.sleep(1000) end
  if version == "bad" then error "a planned failure" end
  if version == "crashing" then dozor.send_after(100, dozor.self(), "crash") end
  if version == "crashing at once" then dozor.send(dozor.self(), "crash") end
  return { n = 0, version = version }
end

function M.handle_call(message, state)
  if message.sleep then dozor.sleep(message.sleep) end
  if message.alarm then dozor.set_alarm("ring", message.alarm) end
  if message.finish then dozor.send(dozor.self(), "finish") end
  state.n = state.n + (message.add or 0)
  return { n = state.n, version = state.version, node = dozor.node(), pid = dozor.self() }
end

function M.handle_info(message)
  if message == "crash" then error "a planned failure" end
  if message == "finish" then dozor.exit "normal" end
end

return M
