--- json.lua - `dozor.json`: JSON encoding and decoding. Integers keep all their digits. NaN and infinities
--- become null. Holes in a list become null, unless the list is mostly holes. 64-bit cdata integers become
--- strings, because most JSON parsers would round them.

local core = require "dozor.core"
local check = require "dozor.check"
local unknown_field = require "dozor.runtime.unknown_field"
local util = require "dozor.runtime.util"

local M = {}

M.null = core.json_null
M.encode = core.json_encode
M.decode = core.json_decode

--- Marks a table as a list, so that it is encoded as `[]` when empty, and returns the table. `decode` marks
--- the lists that it creates. A list keeps its mark when it is sent in a message.
---@param list? table default: a new table
---@return table
function M.list(list)
  if list == nil then list = {} end
  if type(list) ~= "table" then check.fail("list", "a table", list) end
  return setmetatable(list, core.json_list)
end

--- Each read of `json.empty_array` returns a new list.
local function read_field(_, key)
  if key == "empty_array" then return M.list() end
  return unknown_field.read("dozor.json", key, util.append({ "empty_array" }, util.sorted_keys(M)))
end

return setmetatable(M, { __index = read_field })
