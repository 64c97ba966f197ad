--- transcript.lua - writes what a client has seen as lines that are equal in two runs, and compares such lines.

local observe = require "restart.observe"

local M = {}

local MAX_SHOWN = 6

local function add_lines(lines, seen, path)
  if type(seen) == "table" and seen.facts then
    for fact in pairs(seen.facts) do
      table.insert(lines, path .. " observes " .. fact)
    end
    seen.facts = nil
  end

  for key, inner in pairs(type(seen) == "table" and seen or {}) do
    add_lines(lines, inner, path .. "." .. tostring(key))
  end
end

--- Returns the sorted lines for a step's result, and may modify that result. A field `facts` contains the facts that observe.lua
--- has collected in another process.
---@param seen any
---@param labels table<string, string> replace the pids, refs and timer handles
---@return string[]
function M.lines_of(seen, labels)
  local lines = {}
  add_lines(lines, seen, "reply")
  for fact in pairs(observe.look(seen)) do
    table.insert(lines, fact)
  end

  for i, line in ipairs(lines) do
    lines[i] = line:gsub("<[^<>]*>", labels):gsub("%d+", labels)
  end
  table.sort(lines)
  return lines
end

local function add_surplus(report, heading, lines, others)
  local counts, shown = {}, 0
  for _, line in ipairs(others) do
    counts[line] = (counts[line] or 0) + 1
  end

  for _, line in ipairs(lines) do
    counts[line] = (counts[line] or 0) - 1
    if counts[line] < 0 and shown < MAX_SHOWN then
      table.insert(report, heading .. line)
      shown = shown + 1
    end
  end
end

--- Returns some of the lines that only one of the runs has, or nil if they agree.
---@param undisturbed string[]
---@param disturbed string[]
---@return string?
function M.difference(undisturbed, disturbed)
  local report = {}
  add_surplus(report, "only undisturbed: ", undisturbed, disturbed)
  add_surplus(report, "only disturbed:   ", disturbed, undisturbed)
  return report[1] and table.concat(report, "\n")
end

return M
