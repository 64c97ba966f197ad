--- filler.lua - an entity whose turn holds 1 MB while it waits for the process "gate".

local dozor = require "dozor"

local Filler = { is_done = false }

function Filler:fill()
  local rows = require "table.new"(2 ^ 17, 0)
  dozor.call("gate", "pass", "infinity")
  self.is_done = #rows == 0
end

return dozor.entity(Filler)
