--- A nested child in tests/path_test.lua. It starts and stops slowly, and forwards casts to their sender.
local dozor = require "dozor"

local M = {}

function M.init()
  dozor.sleep(100)
  return {}
end

function M.handle_call(message)
  if message.forget then return select(2, pcall(dozor.supervisor.forget_child, "rooms", message.forget)) end
  if message.helper_forgets then
    return dozor.spawn(dozor.supervisor.forget_child, { "rooms", message.helper_forgets }, { link = true })
  end
  if not message.ask then return dozor.self() end
  dozor.send(message.notify, "handling")
  dozor.sleep(message.after_ms)
  return dozor.call(message.ask, {}, 1000)
end

function M.handle_cast(message)
  if message.wait_fraction then require("dozor.routing.coordinator").WAIT_FRACTION = message.wait_fraction end
  if message.stops_node then return dozor.shutdown() end
  dozor.send(message.to, message.n)
end

function M.terminate() dozor.sleep(100) end

return M
