--- ringer.lua - an entity that records its alarm.

local dozor = require "dozor"

local Ringer = { has_rung = false }

function Ringer:arm() dozor.set_alarm("ring", 10) end

function Ringer:ring() self.has_rung = true end

return dozor.entity(Ringer)
