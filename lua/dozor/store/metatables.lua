--- metatables.lua - the metatables that `init` gives a durable state. A *shape* remembers where they are, so
--- that a restore can put them back, and a record need not name them.

local core = require "dozor.core"

local M = {}

local metatable_of, set_metatable = debug.getmetatable, debug.setmetatable -- these ignore `__metatable`
local LIST = core.json_list

---@class dozor.store.Shape a table of the initial state that has a metatable, or contains one that has
---@field metatable? table
---@field [integer] any a key and the shape of its value, for each such field

--- A record marks its lists by itself. The encoder does not count their metatable either.
local function is_custom(metatable) return metatable ~= nil and metatable ~= LIST end
M.is_custom = is_custom

local function shape_of(value, shapes)
  if shapes[value] ~= nil then return shapes[value] end
  local metatable = metatable_of(value)
  -- Most tables here are plain and empty. They are not cached, to keep `shapes` small.
  if not metatable and next(value) == nil then return false end

  shapes[value] = false -- a cycle ends here
  local shape = metatable and { metatable = metatable } or false
  for key, field in next, value do
    local inner = type(field) == "table" and shape_of(field, shapes)
    if inner then
      shape = shape or {}
      shape[#shape + 1] = key
      shape[#shape + 1] = inner
    end
  end

  shapes[value] = shape
  return shape
end

--- Returns nil if the value contains no metatable.
---@param value any
---@return dozor.store.Shape?
function M.shape_of(value) return type(value) == "table" and shape_of(value, {}) or nil end

--- Gives the tables of a restored value their metatables. One that already has another keeps it.
---@param shape dozor.store.Shape
---@param value any
function M.restore(shape, value)
  if type(value) ~= "table" then return end
  if shape.metatable and not is_custom(metatable_of(value)) then set_metatable(value, shape.metatable) end
  for i = 1, #shape, 2 do
    M.restore(shape[i + 1], rawget(value, shape[i]))
  end
end

--- Marks each plain table that has replaced a list of the initial state, as a restore would. Returns how many
--- of the metatables that the encoder counts are where `init` has put them.
---@param shape dozor.store.Shape
---@param value any
---@return integer
local function maintain(shape, value)
  if type(value) ~= "table" then return 0 end

  local count, initial, metatable = 0, shape.metatable, metatable_of(value)
  if initial == LIST and not metatable then set_metatable(value, LIST) end
  if rawequal(metatable, initial) and is_custom(metatable) then count = 1 end

  for i = 1, #shape, 2 do
    count = count + maintain(shape[i + 1], rawget(value, shape[i]))
  end
  return count
end
M.maintain = maintain

--- Adds the tables whose metatables `restore` would give back to the set `placed`, and returns that set.
---@param shape? dozor.store.Shape
---@param value any
---@param placed table<table, true>
function M.find_placed(shape, value, placed)
  if not shape or type(value) ~= "table" then return placed end

  if rawequal(metatable_of(value), shape.metatable) then placed[value] = true end
  for i = 1, #shape, 2 do
    M.find_placed(shape[i + 1], rawget(value, shape[i]), placed)
  end
  return placed
end

return M
