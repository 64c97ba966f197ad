-- crunch.lua: a long computation.
local hrtime = require("dozor").uv.hrtime

local M = {}

--- Computes until that many seconds have passed. Returns the time that it took, and the computed value.
function M.run(seconds)
  local began, value, took = hrtime(), 1, 0
  while took < seconds do
    for i = 1, 10000 do value = (value * 31 + i) % 1000003 end
    took = (hrtime() - began) / 1e9
  end
  return took, value
end

return M
