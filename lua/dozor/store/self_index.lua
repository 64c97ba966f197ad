--- self_index.lua - restores the `__index` that a constructor gives its class.
---
--- Many constructors run `self.__index = self`. In a new Lua state none of them has run yet, so a restored
--- object would lack its methods and its defaults. A record therefore notes which metatables were their own
--- `__index`. That cannot be guessed, because the metatable of a set has no `__index` on purpose.
---
--- A *note* lists the depths of those metatables, in the chain that Lua follows to look up a missing field.
--- The object's own metatable is at depth 1, and its class's metatable is at depth 2.

local M = {}

local MAX_DEPTH = 32 -- metatables may form a cycle

--- Returns the metatable that a look-up uses after this one.
---@param metatable table
---@return table?
local function next_metatable(metatable)
  local index = rawget(metatable, "__index")
  local found = type(index) == "table" and debug.getmetatable(index) or nil
  if not rawequal(found, metatable) then return found end
end

--- Returns the note for an object's metatable, or nil if it needs none.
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

--- Makes each metatable in the note its own `__index`, unless the code has given it one.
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
