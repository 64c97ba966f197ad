--- json.lua - values as JSON text and back. Whole numbers keep all their digits. NaN and infinities become
--- null. Holes in a list become null, unless the list is mostly holes. 64-bit cdata integers become text,
--- because most readers of JSON would round them.

local core = require "dozor.core"
local check = require "dozor.check"

local M = {}

--- JSON's null: a value that tables can hold and messages can carry. It is true in a condition.
M.null = core.json_null
--- The value as JSON text. Raises bad_argument, with the path, for functions, userdata, coroutines, other
--- cdata, strings that are not UTF-8, cycles and more than 64 levels.
M.encode = core.json_encode
--- The value of a JSON text. Raises bad_argument, with line and column, when it is none or has more than 60
--- levels.
M.decode = core.json_decode

--- The same table, marked as a list: it is `[]` when it is empty. Lists that decode made are marked; the mark
--- of an empty one survives messages.
---@param list? table default: a new one
---@return table
function M.list(list)
  if list == nil then list = {} end
  if type(list) ~= "table" then check.fail("list", "a table", list) end
  return setmetatable(list, core.json_list)
end

--- json.empty_array is a new list each time.
return setmetatable(M, { __index = function(_, key) return key == "empty_array" and M.list() or nil end })
