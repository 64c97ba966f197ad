--- invalid_messages_test.lua - run: dozor test examples/utilities

local dozor = require "dozor"
local test = require "dozor.test"

local OPS = { "subscribe", "unsubscribe", "publish", "acquire", "peek", "reset", "after", "every", "cancel" }
local FIELDS = { "to", "key", "topic", "pid", "tokens", "ms", "id", "serve", "fire", "ref" }
-- stylua: ignore
local VALUES = {
  "", "x", "<x", "<a@127.0.0.1:1/1.1.1>", 0, -1, 0 / 0, math.huge, false, true,
  {}, { name = 1 }, { name = "x", node = "y" }, dozor.json.null,
}
local REFUSALS = { bad_argument = true, unhandled_call = true, invalid_node_id = true }

--- Returns each operation without fields, and with each value in one field while the other fields are valid.
local function hostile_messages(receiver)
  local list = { "sweep", { op = "unknown" }, { type = "down" }, { type = "exit" }, unpack(VALUES) }
  for _, op in ipairs(OPS) do
    list[#list + 1] = { op = op }
    for _, field in ipairs(FIELDS) do
      for _, value in ipairs(VALUES) do
        local msg = { op = op, type = "down", to = receiver, pid = receiver, key = "k", topic = "t", ms = 0 }
        msg[field] = value
        list[#list + 1] = msg
      end
    end
  end
  return list
end

for _, name in ipairs { "event_bus", "rate_limiter", "timer_service" } do
  test(name .. " survives any message", function()
    local receiver = dozor.spawn { init = function() return {} end, handle_info = function() end }
    local pid = dozor.spawn(name)
    for _, msg in ipairs(hostile_messages(receiver)) do
      dozor.send(pid, msg)
      dozor.cast(pid, msg)
      local ok, err = pcall(dozor.call, pid, msg)
      if not ok and not REFUSALS[err.code] then
        error(("%s after %s"):format(tostring(err), dozor.json.encode(msg)))
      end
    end
  end)
end
