--- batch.lua - the last stage of the pipeline. It splits a window into one job for each machine, and gives the jobs to
--- the workers in turn. A worker starts when it gets its first job.

local dozor = require "dozor"

local M = {}

local function jobs_of(readings)
  local jobs, by_machine = {}, {}
  for _, reading in ipairs(readings) do
    local key = reading.site .. " " .. reading.machine
    if not by_machine[key] then
      by_machine[key] = { site = reading.site, machine = reading.machine, samples = {} }
      table.insert(jobs, by_machine[key])
    end
    table.insert(by_machine[key].samples, reading.celsius)
  end
  return jobs
end

function M.init(worker_count) return { worker_count = worker_count, turn = 0 } end

function M.handle_cast(readings, state)
  for _, job in ipairs(jobs_of(readings)) do
    state.turn = state.turn % state.worker_count + 1
    dozor.cast(dozor.address("workers", "worker-" .. state.turn), job)
  end
end

return M
