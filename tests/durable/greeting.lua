--- greeting.lua - the first exchange of profiles between two coordinators. Run: dozor test tests/durable/greeting.lua
--- It needs a node that has no coordinator yet, so it is kept out of the run of the whole folder.

local core = require "dozor.core"
local dozor = require "dozor"
local coordinator = require "dozor.routing.coordinator"
local process = require "dozor.process"
local test = require "dozor.test"

local function wait_for_lease(node)
  local dest = { name = coordinator.NAME, node = node }
  test.eventually(function() return dozor.call(dest, { "status" }).lease.state == "valid" end)
end

--- Starts a durable child on the node, which makes the node acquire a lease.
local function start_durable_child(node, name)
  local spec = { name = name, children = { { id = "x", behavior = "room" } }, node_selector = "local" }
  dozor.cast(dozor.spawn("agent", {}, { node = node }), { "supervisor.start", spec })
end

test("a node gets a lease although a peer has acquired one while its greeting was delayed", function()
  local b = test.start_node()
  coordinator.pid(b)
  dozor.sleep(100) -- simulated time, in which b's own greeting finds no coordinator here
  local call, has_greeted = process.call, false
  function process.call(dest, message, ...)
    if type(message) ~= "table" or message[1] ~= "greet" then return call(dest, message, ...) end
    process.call = call
    local in_flight = core.pack(message)
    wait_for_lease(dozor.node())
    local reply = call(dest, core.unpack(in_flight), ...)
    has_greeted = true
    return reply
  end
  coordinator.pid() -- on this worker, whose `process.call` is replaced
  start_durable_child(dozor.node(), "here")
  test.eventually(function() return has_greeted end)
  start_durable_child(b, "there")
  wait_for_lease(b)
end)
