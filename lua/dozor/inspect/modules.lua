--- modules.lua - measures the memory that modules and the files of behaviours keep, which belongs to no
--- process's state.

local core = require "dozor.core"
local nodes = require "dozor.control.nodes"
local process = require "dozor.process"
local sources = require "dozor.runtime.release.sources"
local spawn = require "dozor.runtime.spawn"
local util = require "dozor.runtime.util"

local M = {}

local MIN_BYTES = 2 ^ 20 -- on all workers together

--- The body of "@modules". Replies to one call with the bytes of each of this worker's files, by title.
function M.serve()
  local call = process.receive(10000)
  if not call then return end

  -- dozor's own modules are weighed first, so that what a user's module shares with them counts for them.
  local values, users = {}, {}
  for name, value in pairs(package.loaded) do
    local title = name == "_G" and "global variables" or "module " .. tostring(name)
    if (title .. "."):find "^module dozor%." then
      table.insert(values, value)
    else
      users[title] = value
    end
  end
  for name, value in pairs(sources.compiled) do
    users["behaviour " .. name] = value
  end

  local titles, own_count = util.sorted_keys(users), #values
  for _, title in ipairs(titles) do
    table.insert(values, users[title])
  end
  core.weigh(values)

  local bytes = {}
  for i, title in ipairs(titles) do
    bytes[title] = values[own_count + i]
  end
  process.reply(call.from, bytes)
end

--- Returns the bytes that each large module or behaviour's file keeps on these workers together, by title.
---@param workers integer[]
---@param timeout_ms number a worker that does not reply within this time is left out
---@return table<string, integer>
function M.largest(workers, timeout_ms)
  local function ask(worker)
    return process.call(assert(spawn.hidden("@modules", {}, { worker = worker })), true, timeout_ms)
  end

  local sums = {}
  for _, bytes in pairs(nodes.try_all(workers, ask, timeout_ms)) do
    util.add_counts(sums, bytes)
  end

  for title, bytes in pairs(sums) do
    if bytes < MIN_BYTES then sums[title] = nil end
  end
  return sums
end

return M
