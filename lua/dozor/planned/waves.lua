--- waves.lua - restarts shared children so that most of them keep running, and so that code which crashes
--- soon after its start reaches only one. core/supervisor/machine/wave.h has the same rule for the children
--- of a supervisor process.

local process = require "dozor.process"
local spawn = require "dozor.runtime.spawn"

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

--- Restarts one item of each kind, calls `watch` if there are more, and then restarts those. Waits.
---@generic T
---@param items T[]
---@param kind_of fun(item: T): any items that run the same behaviours are of one kind
---@param restart fun(item: T): any returns true if it has started a process
---@param watch fun()
function M.run(items, kind_of, restart, watch)
  local kinds, by_key = {}, {}
  for _, item in ipairs(items) do
    local key = kind_of(item)
    if not by_key[key] then
      by_key[key] = { tried = 0 }
      table.insert(kinds, by_key[key])
    end
    table.insert(by_key[key], item)
  end

  local has_followers = false
  each(kinds, function(kind)
    repeat
      kind.tried = kind.tried + 1
    until restart(kind[kind.tried]) or kind.tried == #kind
    has_followers = has_followers or kind.tried < #kind
  end, M.width(#items))

  if has_followers then watch() end
  for _, kind in ipairs(kinds) do
    each(table.move(kind, kind.tried + 1, #kind, 1, {}), restart, M.width(#kind))
  end
end

return M
