--- excerpt.lua - a bounded copy of any value, to be shown to people: it can be sent, and written as JSON.

local core = require "dozor.core"

local DEEPEST = 50

local function as_text(value)
  local ok, text = pcall(tostring, value)
  return ok and text or type(value)
end

--- The value in a form that JSON has, cut where `room.left` ends. `above` has the names of the tables it lies
--- in.
local function plain(value, name, above, depth, room)
  room.left = room.left - 8
  local kind = type(value)
  if kind == "number" or kind == "boolean" or value == core.json_null then return value end
  if kind ~= "table" or rawget(debug.getmetatable(value) or {}, "__tostring") or depth > DEEPEST then
    local text = as_text(value)
    room.left = room.left - #text
    return room.left < 0 and text:sub(1, room.size) or text
  end
  if above[value] then return "<" .. above[value] .. ">" end
  local copy = {}
  above[value] = name
  for key, element in next, value do
    if room.left < 0 then
      copy[#copy > 0 and #copy + 1 or "..."] = "..."
      break
    end
    local inside = type(key) == "string" and name .. "." .. key or ("%s[%s]"):format(name, as_text(key))
    if type(key) ~= "string" and type(key) ~= "number" then key = as_text(key) end
    if type(key) == "string" then
      room.left, key = room.left - #key, key:sub(1, room.size)
    end
    copy[key] = plain(element, inside, above, depth + 1, room)
  end
  above[value] = nil
  return getmetatable(value) == core.json_list and setmetatable(copy, core.json_list) or copy
end

return {
  as_text = as_text,
  ---@param value any
  ---@param name string stands for the value where it contains itself
  ---@param bytes integer about the size of the copy's text; "..." stands for the rest
  of = function(value, name, bytes) return plain(value, name, {}, 1, { left = bytes, size = bytes }) end,
}
