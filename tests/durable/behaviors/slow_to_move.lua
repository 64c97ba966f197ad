--- Takes a second to get ready for a move.
local dozor = require "dozor"

return { init = function() return {} end, before_move = function() dozor.sleep(1000) end }
