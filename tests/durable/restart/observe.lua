--- observe.lua - lists what code can find out about a value. A message loses metatables and sharing, so this must run where the
--- value is.

local dozor = require "dozor"

local M = {}

local HOUR_MS = 3600 * 1000
local JSON_LIST = getmetatable(dozor.json.list())

local function text_of(value)
  if value == nil then return "nil" end
  if value == 0 and type(value) == "number" then return "number 0" end -- guarantees.md: -0 becomes 0
  if type(value) == "number" then return ("number %.17g"):format(value) end
  return type(value) .. " " .. tostring(value):gsub("[%c\128-\255]", function(byte) return "\\" .. byte:byte() end)
end

local function outcome_of(fn, ...)
  local ok, result = pcall(fn, ...)
  if ok then return text_of(result) end
  return "raises " .. (type(result) == "table" and result.code or "an error")
end

--- Describes the behaviour that a table gets from its metatable.
local function behaviour_of(object)
  local metatable = getmetatable(object)
  if metatable == JSON_LIST and next(object) ~= nil then metatable = nil end -- guarantees.md: a restored list has this mark

  return table.concat({
    "metatable: " .. (type(metatable) == "table" and "a table" or text_of(metatable)),
    "default: " .. text_of(object.default),
    "method: " .. outcome_of(function() return object:method() end),
    "call: " .. outcome_of(object),
    "text: " .. tostring(object):gsub("^table: .*", "plain"),
    "json: " .. (next(object) == nil and dozor.json.encode(object) or "-"),
  }, ", ")
end

--- The function that `M.use` applies to a field's value, by the field's name.
local USES = { monitor = dozor.demonitor, timer = dozor.cancel_timer }

function USES.echo(pid) return dozor.call(pid, "hello") end

function USES.address(address) return dozor.call(address, "name", { retry = true, timeout_ms = HOUR_MS }) end

local function sorted_keys(object)
  local keys = {}
  for key in pairs(object) do
    table.insert(keys, key)
  end
  table.sort(keys, function(a, b) return text_of(a) < text_of(b) end)
  return keys
end

local function add_facts(facts, value, path, first_paths, uses)
  local function add(text) facts[path .. ": " .. text] = true end
  if type(value) ~= "table" then return add(text_of(value)) end
  if first_paths[value] then return add("the same table as " .. first_paths[value]) end

  first_paths[value] = path
  add(behaviour_of(value))
  for _, key in ipairs(sorted_keys(value)) do
    if uses[key] then add(key .. " gives " .. outcome_of(uses[key], value[key])) end
    add_facts(facts, value[key], path .. "." .. tostring(key), first_paths, uses)
  end
end

--- Returns a set with a line for each fact about the value. Has no effect, so a workflow's `run` may call it.
---@param value any
---@return table<string, true>
function M.look(value)
  local facts = {}
  add_facts(facts, value, "value", {}, {})
  return facts
end

--- Like `look`, but also uses the pids, monitors, timers and addresses in the value. Waits.
---@param value any
---@return table<string, true>
function M.use(value)
  local facts = {}
  add_facts(facts, value, "value", {}, USES)
  return facts
end

return M
