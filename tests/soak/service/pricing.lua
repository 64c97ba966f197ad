-- A module that behaviours and compute jobs use. Each reload raises RELEASE, or makes it negative to fail.
local RELEASE = 0

local M = { RELEASE = RELEASE }

function M.price(cents) return cents end

return M
