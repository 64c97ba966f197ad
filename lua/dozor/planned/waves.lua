--- waves.lua - restarts children so that most of them keep running, and so that code which crashes soon after
--- its start reaches only one.

local process = require "dozor.process"
local spawn = require "dozor.runtime.spawn"
local util = require "dozor.runtime.util"

local M = {}

local MAX_WIDTH = 500

--- Returns how many of `count` children may be restarting at a time.
---@param count integer
function M.width(count) return math.max(1, math.min(math.floor(count / 4), MAX_WIDTH)) end

--- Calls `fn` for `width` items at a time, waits for all calls, and then raises the first error.
local function each(items, fn, width)
  local taken, running, failure = 0, {}, nil
  local function work()
    while taken < #items do
      taken = taken + 1
      local ok, err = pcall(fn, items[taken])
      if not ok then failure = failure or err end
    end
  end
  for _ = 1, math.min(width, #items) do
    running[process.monitor(assert(spawn.hidden(work)))] = true
  end

  local function is_down(message) return type(message) == "table" and running[message.ref] end
  while next(running) do
    running[process.receive("infinity", is_down).ref] = nil
  end
  if failure then error(failure, 0) end
end

--- Takes the turns in order, until one of each kind has started a process. Calls `watch` if more remain, and
--- then takes those, `width` at a time. Waits.
---@param turns dozor.planned.Turn[]
---@param take fun(turn: dozor.planned.Turn): any returns true if it has started a process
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
      each(table.move(same, first, math.min(first + size - 1, #same), 1, {}), take, width)
    end
  end
end

return M
