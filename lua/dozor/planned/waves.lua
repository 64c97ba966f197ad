--- waves.lua - restarts children so that most of them keep running, and so that code which crashes soon after
--- its start reaches only one.

local tasks = require "dozor.runtime.tasks"
local util = require "dozor.runtime.util"

local M = {}

local MAX_WIDTH = 500

--- Returns how many of `count` children may be restarting at a time.
---@param count integer
function M.width(count) return math.max(1, math.min(math.floor(count / 4), MAX_WIDTH)) end

--- Takes the turns in order, until one of each kind has started a process. Calls `watch` if more remain, and
--- then takes those, `width` at a time. Waits.
---@param turns dozor.planned.Turn[]
---@param take fun(turn: dozor.planned.Turn): any returns true if it has started a process; never raises
---@param watch fun()
---@param overlaps? boolean a wave need not wait for the end of the previous one
function M.run(turns, take, watch, overlaps)
  local counts, is_tried, followers = {}, {}, {}
  for _, turn in ipairs(turns) do
    if turn.may_wait then counts[turn.kind] = (counts[turn.kind] or 0) + 1 end
    if turn.may_wait and is_tried[turn.kind] then
      table.insert(followers, turn)
    elseif take(turn) then
      is_tried[turn.kind] = true
    end
  end

  if followers[1] then watch() end
  for _, same in ipairs(util.group_by(followers, function(turn) return turn.kind end)) do
    local width = M.width(counts[same[1].kind])
    local size = overlaps and #same or width
    for first = 1, #same, size do
      tasks.each(table.move(same, first, math.min(first + size - 1, #same), 1, {}), take, width)
    end
  end
end

return M
