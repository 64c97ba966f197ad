-- integrator: integrates a fixed function over one part of an interval by the trapezoidal rule, reports the area and exits.
local dozor = require "dozor"

local function f(x) return math.sin(x * x * x - 1) / (x + 1) * math.sqrt(1 + math.exp(math.sqrt(2 * x))) end

return {
  init = function() end,
  handle_cast = function(part)
    local step = part.width / part.steps
    local sum = (f(part.left) + f(part.left + part.width)) / 2
    for i = 1, part.steps - 1 do sum = sum + f(part.left + i * step) end
    dozor.send(part.from, sum * step)
    dozor.exit()
  end,
}
