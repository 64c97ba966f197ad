--- A child for commands.lua. It starts and stops slowly, and fails or blocks when it is told to.

local dozor = require "dozor"

local M = {}

function M.init(path, version)
  dozor.sleep(math.random(0, 200))
  if dozor.sim.phase() == "storm" and dozor.sim.remembered()["fail " .. path] then dozor.exit "cannot start" end

  dozor.sim.note(("started %s, version %d"):format(path, version))
  dozor.groups.join(path) -- lets the check count this child's processes

  -- A userdata makes the exit wait for a garbage collection.
  return { path = path, resource = math.random(4) == 1 and newproxy(true) }
end

function M.handle_cast(order)
  if order.exit then dozor.exit(order.exit) end
  dozor.sleep(order.block_ms)
end

function M.terminate(_, state)
  dozor.sim.note("stopping " .. state.path)
  dozor.sleep(math.random(0, 200))
end

return M
