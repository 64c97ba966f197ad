--- call.lua - `dozor call CHILD MESSAGE`: calls a process and prints its reply.

local core = require "dozor.core"
local find = require "dozor.operate.find"
local nodes = require "dozor.operate.nodes"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local serve = require "dozor.operate.serve"
local text = require "dozor.operate.text"

local M = {}

local KEYWORDS = { ["nil"] = true, ["true"] = true, ["false"] = true }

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

--- Parses the MESSAGE argument as a Lua expression. A single word is taken as a string.
local function message_of(source)
  if source:find "^[%a_][%w_]*$" and not KEYWORDS[source] then return source end
  local ok, result = pcall(nodes.query_isolated, "evaluate", source)
  local err = not ok and text.reason(result) or result.error
  if err then
    serve.refuse(
      [[the message is not a Lua value: %s; use a single word or a value such as '{ op = "add", n = 2 }']],
      err
    )
  end
  return result.value
end

local function key_text(key)
  if type(key) == "string" and key:find "^[%a_][%w_]*$" then return key end
  return "[" .. (type(key) == "string" and ("%q"):format(key) or tostring(key)) .. "]"
end

--- Formats a value as Lua source, with sorted keys. A long table gets one line per entry. A table that occurs
--- several times, or contains itself, is expanded only once.
local function show(value, indent, shown)
  if type(value) == "string" then return ("%q"):format(value):gsub("\\\n", "\\n") end
  if type(value) == "number" and value % 1 == 0 and math.abs(value) <= 2 ^ 53 then
    return ("%d"):format(value)
  end
  if type(value) ~= "table" then return tostring(value) end
  shown = shown or {}
  if shown[value] then return "{ ... }" end
  shown[value] = next(value) ~= nil
  local parts, keys = {}, {}
  for i, item in ipairs(value) do
    parts[i] = show(item, indent .. "  ", shown)
  end
  for key in pairs(value) do
    if parts[key] == nil then keys[#keys + 1] = key end
  end
  table.sort(keys, function(a, b) return tostring(a) < tostring(b) end)
  for _, key in ipairs(keys) do
    parts[#parts + 1] = key_text(key) .. " = " .. show(value[key], indent .. "  ", shown)
  end
  local line = "{ " .. table.concat(parts, ", ") .. " }"
  if #parts == 0 then return "{}" end
  if #indent + #line <= 100 and not line:find "\n" then return line end
  return "{\n" .. indent .. "  " .. table.concat(parts, ",\n" .. indent .. "  ") .. ",\n" .. indent .. "}"
end
M.show = show

local function failure_text(err)
  local code = type(err) == "table" and err.code
  if code == "call_failed" and err.reason ~= nil then return " exited: " .. text.reason(err.reason) end
  if code == "child_start_failed" and err.cause ~= nil then return " failed to start: " .. text.cause(err) end
  return ": " .. text.reason(err)
end

---@param client dozor.operate.Client
function M.call(client)
  local target = find.one(client.words[1], client.options.node)
  local message = message_of(client.words[2])
  local unit, dest = target.unit, target.pid
  if target.local_supervisors then
    serve.refuse("%s is a shared supervisor; call one of its children", target.path)
  end
  if unit and unit.id and target.child.status ~= "stopped" then dest = paths.address(unit.name, unit.id) end
  if not dest then
    serve.refuse("%s is not running; see dozor why %s", target.path, text.quoted(target.path))
  end
  client.audit("call", target.path, client.words[2])
  local ok, reply = pcall(process.call, dest, message)
  if not ok then
    client.err("dozor: %s%s\n", target.path, failure_text(reply))
    return 1
  end
  if client.options.json then
    client.json(reply)
  else
    client.out(show(reply, "") .. "\n")
  end
  return 0
end

return M
