--- literal.lua - evaluates the Lua source of a value that an operator has typed.

local core = require "dozor.core"

local M = {}

--- Evaluates a Lua expression. The expression may loop forever, so call this in a separate process.
---@param source string
---@return { value: any, error: string? }
function M.evaluate(source)
  local chunk, err = loadstring("return " .. source, "=message")
  if not chunk then return { error = (tostring(err):gsub("^message:%d+: ", "")) } end

  local function refuse(_, name) error(name .. " is not defined; put strings in quotes", 0) end
  setfenv(chunk, setmetatable({}, { __index = refuse }))

  local ok, value = pcall(function()
    local message = chunk()
    core.pack(message) -- raises if the value cannot be sent as a message
    return message
  end)
  return ok and { value = value } or { error = tostring(value) }
end

return M
