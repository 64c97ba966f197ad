--- limits.lua - the highest temperature at which each kind of machine may run.

local MAX_CELSIUS = { press = 80, lathe = 75, oven = 250 }
local DEFAULT_CELSIUS = 70

local M = {}

function M.max_celsius(machine) return MAX_CELSIUS[machine] or DEFAULT_CELSIUS end

return M
