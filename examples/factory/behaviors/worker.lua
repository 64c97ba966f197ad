--- worker.lua - sends the median of a machine's samples to its site. The median ignores a single faulty reading.

local dozor = require "dozor"

local M = {}

function M.init() return {} end

function M.handle_cast(job)
  table.sort(job.samples)
  local median = job.samples[math.ceil(#job.samples / 2)]
  dozor.cast(dozor.address("sites", job.site), { machine = job.machine, celsius = median })
end

return M
