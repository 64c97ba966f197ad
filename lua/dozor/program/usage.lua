--- usage.lua - lists this node's programs, with their CPU time and memory. /proc is read only on request.
---
--- The list is stored as a gauge that is never exported, and whose values are the programs' OS pids. Metrics
--- are shared by all workers, so any worker can read the list without waiting for another worker.

local core = require "dozor.core"
local program_family = require "dozor.program.family"
local metrics = require "dozor.runtime.metrics"
local process = require "dozor.process"

local M = {}

local LIST = "dozor_programs"
local TURN_MS = 5 -- after reading /proc for this long, a request lets the worker's other processes run

--- Adds the calling process's program to the list. The entry is removed when that process ends, even if the
--- process is killed.
---@param program { pid: integer }
function M.add(program)
  local list = metrics.define("gauge", LIST, { labels = { "pid", "child" }, max_series = 10000 })
  local labels = { pid = core.self(), child = core.own_path() or "" }
  core.at_end(function() list:remove(labels) end)
  list:set(program.pid, labels)
end

--- Removes the gauge LIST from the list of metrics `all`, and returns that gauge's series.
---@param all dozor.inspect.Metric[]
local function take_list(all)
  for i, metric in ipairs(all) do
    if metric.name == LIST then return table.remove(all, i).series end
  end
  return {}
end

--- Measures the memory and CPU time of each program in `list`, the result of `take_list`. Returns the
--- measurements, keyed by the pid of the dozor process that runs the program.
local function measure_all(list)
  local found, turn_began = {}, core.now()
  for _, series in ipairs(list) do
    found[series.labels[1]] = program_family.usage_of { pid = series.cells[1] }
    if core.now() - turn_began >= TURN_MS then
      process.sleep(1)
      turn_began = core.now()
    end
  end
  return found
end

--- Returns the resident memory or the CPU time of each program and its descendants. May suspend the caller.
---@param unit "bytes"|"seconds"
---@return table<dozor.Pid, number>
function M.measure(unit)
  local found = measure_all(take_list(metrics.read()))
  for pid, usage in pairs(found) do
    found[pid] = usage[unit]
  end
  return found
end

--- Removes the gauge LIST from the list of metrics `all`. In its place, adds metrics for the CPU time and
--- memory of each program that is a supervised child. May suspend the caller.
---@param all dozor.inspect.Metric[]
function M.export(all)
  local list = take_list(all)
  local usages = measure_all(list)

  local function add(name, kind, help, unit)
    local series = {}
    for _, program in ipairs(list) do
      local pid, child = unpack(program.labels)
      if child ~= "" then table.insert(series, { labels = { child }, cells = { usages[pid][unit] } }) end
    end

    local metric = { name = name, type = kind, help = help, labels = { "child" }, buckets = {}, dropped = 0 }
    metric.series = series
    if series[1] then table.insert(all, metric) end
  end

  local help = "CPU time of a program and its descendants (experimental)."
  add("dozor_program_cpu_seconds", "counter", help, "seconds")
  help = "Resident memory of a program and its descendants (experimental)."
  add("dozor_program_memory_bytes", "gauge", help, "bytes")
end

return M
