--- self_index.lua - when a saved object is loaded, restores the `__index` that the object's constructor would
--- have set on its class.
---
--- Many constructors run `self.__index = self`. In a new Lua state, no constructor has run yet, so a restored
--- object would lack its methods and its defaults. A record therefore notes which metatables were their own
--- `__index`. Setting every missing `__index` would be wrong, because some metatables, such as that of a set,
--- have no `__index` on purpose.
---
--- To look up a missing field, Lua follows a chain of metatables. The object's own metatable is at depth 1 in
--- that chain. If that metatable's `__index` is a table (the object's class), the metatable of that table is
--- at depth 2, and so on. A *note* lists the depths of the metatables that were their own `__index` when the
--- object was saved.

local M = {}

local MAX_DEPTH = 32 -- metatables may form a cycle

--- Returns the metatable that follows `metatable` in the chain of look-ups, or nil.
---@param metatable table
---@return table?
local function next_metatable(metatable)
  local index = rawget(metatable, "__index")
  local found = type(index) == "table" and debug.getmetatable(index) or nil
  if not rawequal(found, metatable) then return found end
end

--- Returns the note for an object's metatable, or nil if no metatable in the chain is its own `__index`.
---@param metatable table
---@return integer[]?
function M.note(metatable)
  local depths = {}
  local current = metatable ---@type table?
  for depth = 1, MAX_DEPTH do
    if not current then break end
    if rawequal(rawget(current, "__index"), current) then table.insert(depths, depth) end
    current = next_metatable(current)
  end
  return depths[1] and depths or nil
end

--- Runs `mt.__index = mt` for each metatable `mt` whose depth is in `note`, unless `mt` already has an
--- `__index`.
---@param metatable table
---@param note integer[]
function M.restore(metatable, note)
  local current, at = metatable, 1 ---@type table?, integer
  for depth = 1, note[#note] do
    if not current then return end
    if depth == note[at] then
      if rawget(current, "__index") == nil then rawset(current, "__index", current) end
      at = at + 1
    end
    current = next_metatable(current)
  end
end

return M
