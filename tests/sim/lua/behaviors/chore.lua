--- A job that ends at once. It checks that its `init` runs once, unless something has failed or the job was moved before its end.

local dozor = require "dozor"
local verdict = require "verdict"

local M = {}

function M.init(name, restart)
  local progress = dozor.sim.remembered()["chore " .. name]
  local may_have_moved = progress == "started" and restart ~= "temporary"
  if progress and verdict.is_graceful and not may_have_moved then verdict.fail("a start runs init twice", "%s (%s)", name, restart) end
  dozor.sim.remember("chore " .. name, "started")
  dozor.send(dozor.self(), "work")
  return name
end

function M.handle_info(_, name)
  dozor.sim.remember("chore " .. name, "finished")
  dozor.exit "normal"
end

return M
