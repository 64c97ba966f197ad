--- Calls a function of the API on its node: call { "supervisor.stats", "rooms" }.
local dozor = require "dozor"

local function run(message)
  local fn = dozor
  for name in message[1]:gmatch "[^.]+" do fn = fn[name] end
  return { pcall(fn, unpack(message, 2)) }
end

return { init = function() return {} end, handle_call = run, handle_cast = run }
