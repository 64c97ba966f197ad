--- remote.lua - performs one action for the test on the node where it is spawned.
local core = require "dozor.core"
local dozor = require "dozor"

local WORKERS = { plain = true, durable = true, saving = true, checkpointed = true, native = true, sibling = true }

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

--- Makes every access of this worker to the simulated store fail, or work again.
function actions.set_outage(has_outage)
  core.working_sim_write = core.working_sim_write or core.sim_write
  core.sim_write = has_outage and function() return false end or core.working_sim_write
end

return {
  init = function() return {} end,
  handle_call = function(msg) return { pcall(actions[msg[1]], unpack(msg, 2)) } end,
}
