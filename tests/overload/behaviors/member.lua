--- member.lua - a member of the pool. It is busy until the gate opens, so further calls are queued.

local dozor = require "dozor"

return { init = function() return {} end, handle_call = function() return dozor.call("gate", "pass", "infinity") end }
