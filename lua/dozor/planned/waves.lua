--- waves.lua - restarts children in *waves*, which are small batches, so that most children keep running. One
--- child of each kind goes first, so that code which crashes soon after its start reaches only that child.

local tasks = require "dozor.runtime.tasks"
local util = require "dozor.runtime.util"

local M = {}

local MAX_WIDTH = 500

--- Returns how many of `count` children may be restarting at a time.
---@param count integer
function M.width(count) return math.max(1, math.min(math.floor(count / 4), MAX_WIDTH)) end

--- Calls `take` for each visit, in two phases, and waits for all of them.
---
--- The first phase takes the visits one at a time, in order. Once a visit has started a process, the further
--- visits of the same kind are postponed if they have `may_wait`. If any visit was postponed, calls `watch`.
--- The second phase then takes the postponed visits of each kind, `width` at a time.
---@param visits dozor.planned.Visit[]
---@param take fun(visit: dozor.planned.Visit): any returns true if it has started a process; never raises
---@param may_stop fun(): boolean asked before each wave, and before any other visit that would stop a running
---   child. If it returns false, that wave or visit is skipped. Children that are already down still start.
---@param watch fun()
---@param overlaps? boolean if true, the next visit begins as soon as one ends, without waiting for its wave
function M.run(visits, take, may_stop, watch, overlaps)
  local function take_alone(visit)
    local would_stop = visit.may_wait or visit.is_nested
    return (not would_stop or may_stop()) and take(visit)
  end

  local counts, is_tried, followers = {}, {}, {}
  for _, visit in ipairs(visits) do
    if visit.may_wait then counts[visit.kind] = (counts[visit.kind] or 0) + 1 end
    if visit.may_wait and is_tried[visit.kind] then
      table.insert(followers, visit)
    elseif take_alone(visit) then
      is_tried[visit.kind] = true
    end
  end

  if followers[1] then watch() end
  for _, same in ipairs(util.group_by(followers, function(visit) return visit.kind end)) do
    local width = M.width(counts[same[1].kind])
    if overlaps then
      tasks.each(same, take_alone, width)
    else
      for first = 1, #same, width do
        local wave = table.move(same, first, math.min(first + width - 1, #same), 1, {})
        if may_stop() then tasks.each(wave, take) end
      end
    end
  end
end

return M
