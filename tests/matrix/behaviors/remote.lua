--- remote.lua - performs one action for the test on the node where it is spawned.
local dozor = require "dozor"

local WORKERS = { plain = true, durable = true, saving = true, native = true, sibling = true }

local actions = { call = dozor.call, cast = dozor.cast, shutdown = dozor.shutdown, start = dozor.supervisor.start, update = dozor.supervisor.update }

--- Reaches every process, including any that its supervisor has lost track of. Returns their number.
function actions.census()
  local count = 0
  for _, pid in ipairs(dozor.processes()) do
    local info = dozor.info(pid)
    if info and WORKERS[info.behavior] then
      dozor.send(pid, "census")
      count = count + 1
    end
  end
  return count
end

return {
  init = function() return {} end,
  handle_call = function(msg) return { pcall(actions[msg[1]], unpack(msg, 2)) } end,
}
