--- values.lua - formats a state or a message for the dashboard, within a size limit. Headers and bodies
--- cannot be recognised in the resulting text, so the copy that cuts the value also omits its credentials.

local redaction = require "dozor.runtime.redaction"
local show = require("dozor.runtime.printer").show

local M = {}

local MAX_FIELDS = 100

--- Cuts each field of a table separately, so that a large one does not hide the others.
local function with_short_fields(value, most)
  local count, copy = 0, {}
  for name, field in pairs(value) do
    count = count + 1
    if count > MAX_FIELDS then return value end
    copy[name] = redaction.copy(name, field, most / 4)
  end
  return copy
end

--- Returns the value as Lua source of a size near `most` bytes or below, and whether something is missing.
---@param value any
---@param most integer
---@return string
---@return boolean is_truncated
function M.text(value, most)
  local copy, is_truncated = redaction.copy(nil, value, most)
  if not is_truncated or type(value) ~= "table" then return show(copy, ""), is_truncated end
  return show(redaction.copy(nil, with_short_fields(value, most), 2 * most), ""), true
end

return M
