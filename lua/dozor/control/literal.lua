--- literal.lua - converts between a value and its Lua source, as operators type and read it.

local core = require "dozor.core"
local buffer = require "string.buffer"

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

local function quoted(value) return (("%q"):format(value):gsub("\\\n", "\\n")) end

local function key_text(key)
  if type(key) == "string" and key:find "^[%a_][%w_]*$" then return key end
  return "[" .. (type(key) == "string" and quoted(key) or tostring(key)) .. "]"
end

local LINE_BYTES = 100
local MAX_INDENT = 16 -- a deeper table stays on one line, or its indentation could dwarf its contents

--- Returns the text of a value if it fits into its line. Otherwise returns the table's `keys` as text, and
--- the layouts of its `items`. It builds no long text, because each enclosing table would copy it.
---@param indent integer
---@return string|{ keys: table<integer, string>, items: any[] }
local function layout_of(value, indent, shown)
  if type(value) == "string" then return quoted(value) end
  if type(value) == "number" and value % 1 == 0 and math.abs(value) <= 2 ^ 53 then
    return ("%d"):format(value)
  end
  if type(value) ~= "table" then return tostring(value) end
  if next(value) == nil then return "{}" end
  if shown[value] then return "{ ... }" end
  shown[value] = true
  local items, keys, others = {}, {}, {}
  for i, item in ipairs(value) do
    items[i] = layout_of(item, indent + 2, shown)
  end
  for key in pairs(value) do
    if items[key] == nil then others[#others + 1] = key end
  end
  table.sort(others, function(a, b) return tostring(a) < tostring(b) end)
  for _, key in ipairs(others) do
    items[#items + 1] = layout_of(value[key], indent + 2, shown)
    keys[#items] = key_text(key) .. " = "
  end
  local parts, width = {}, indent + 2
  for i, item in ipairs(items) do
    width = width + #(keys[i] or "") + (type(item) == "string" and #item or math.huge) + 2
    if width > LINE_BYTES then return { keys = keys, items = items } end
    parts[i] = (keys[i] or "") .. item
  end
  return "{ " .. table.concat(parts, ", ") .. " }"
end

local function write_layout(out, layout, indent)
  if type(layout) == "string" then return out:put(layout) end
  local is_flat, inner = #indent >= MAX_INDENT, indent .. "  "
  local space = is_flat and " " or "\n" .. inner
  out:put "{"
  for i, item in ipairs(layout.items) do
    out:put(i > 1 and "," or "", space, layout.keys[i] or "")
    write_layout(out, item, inner)
  end
  return out:put(is_flat and " }" or ",\n" .. indent .. "}")
end

--- Formats a value as Lua source, with sorted keys. A long table gets one line per entry. A table that occurs
--- several times, or contains itself, is expanded only once.
---@param indent string
---@return string
function M.show(value, indent)
  return write_layout(buffer.new(), layout_of(value, #indent, {}), indent):tostring()
end

return M
