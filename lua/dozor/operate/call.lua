--- call.lua - `dozor call CHILD MESSAGE`: calls a process and prints its reply.

local core = require "dozor.core"
local buffer = require "string.buffer"
local address = require "dozor.failover.caller.address"
local shared_specs = require "dozor.failover.caller.shared_specs"
local find = require "dozor.operate.find"
local nodes = require "dozor.operate.nodes"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local serve = require "dozor.operate.serve"
local text = require "dozor.operate.text"
local timings = require "dozor.runtime.timings"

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
local function show(value, indent)
  return write_layout(buffer.new(), layout_of(value, #indent, {}), indent):tostring()
end
M.show = show

local function failure_text(err)
  local code = type(err) == "table" and err.code
  if code == "call_failed" and err.reason ~= nil then return " exited: " .. text.reason(err.reason) end
  if code == "child_start_failed" and err.cause ~= nil then return " failed to start: " .. text.cause(err) end
  return ": " .. text.reason(err)
end

local function keeps_history(unit)
  local known = shared_specs.get(unit.name)
  local child = known and known.children and (known.children[unit.id] or known.template)
  local behavior = child and child.is_durable and shared_specs.behavior_of(child)
  return behavior and type(behavior.history) == "table"
end

--- Only a call with a request id can name its caller for a history.
local function send(client, unit, dest, message)
  if not paths.is_address(dest) or not keeps_history(unit) then return process.call(dest, message) end
  return address.call_once(dest, message, nil, nil, (client.options.user or "somebody") .. ", by dozor call")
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
  timings.begin_trace "dozor call"
  local ok, reply = pcall(send, client, unit, dest, message)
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
