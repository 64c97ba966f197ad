--- remote.lua - performs one action for the test on the node where it is spawned.
local core = require "dozor.core"
local dozor = require "dozor"
local spawn = require "dozor.runtime.spawn"

local WORKERS = { plain = true, durable = true, saving = true, checkpointed = true, native = true, sibling = true }

local actions = { call = dozor.call, cast = dozor.cast, shutdown = dozor.shutdown, start = dozor.supervisor.start, update = dozor.supervisor.update }
actions.load = core.load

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

--- While `is_broken`, this worker's reads and writes of the simulated records and leases fail.
function actions.break_store_on_worker(is_broken)
  local write = core.working_sim_write or core.sim_write
  local function failing_write(file, ...) return file ~= "store" and file ~= "leases" and write(file, ...) end
  core.working_sim_write, core.sim_write = write, is_broken and failing_write or write
end

function actions.break_store(is_broken)
  for worker = 1, math.huge do -- a node may have more workers than `core.worker_count`
    local exists, pid = pcall(spawn.hidden, "remote", {}, { worker = worker })
    if not exists then return assert(pid.code == "bad_argument", pid) end
    assert(unpack(dozor.call(pid, { "break_store_on_worker", is_broken })))
  end
end

return {
  init = function() return {} end,
  handle_call = function(msg) return { pcall(actions[msg[1]], unpack(msg, 2)) } end,
}
