--- link_order_test.lua - the order of one sender's messages to a process on another node, when they name that process in
--- different ways. The first message is large, so a small one overtakes it unless the link prevents that.

local dozor = require "dozor"
local test = require "dozor.test"

local LARGE = ("x"):rep(2e6)
local CHILDREN = 4 -- one child in 16 shares a lane with the sender, and so gets its messages in order by chance

--- Starts listeners on another node. Returns a table of functions for each, which send to it in the various ways.
local function start_listeners()
  local node, children, listeners = test.start_node(), {}, {}
  for i = 1, CHILDREN do
    local id = "c" .. i
    children[i] = { id = id, behavior = "listener", args = { id }, name = id, node_selector = { node = node } }
  end
  dozor.supervisor.start { name = "app", children = children }

  for i, child in ipairs(children) do
    local address = dozor.address("app", child.id)
    test.eventually(function() return dozor.groups.members(child.id)[1] end)
    local pid = dozor.whereis(address)

    -- The first send to an address waits in the router. Once it has arrived, the later ones go directly.
    dozor.send(address, {})
    dozor.call(address, "seen")

    listeners[i] = {
      pid = function(msg) dozor.send(pid, msg) end,
      address = function(msg) dozor.send(address, msg) end,
      name = function(msg) dozor.send({ name = child.id, node = node }, msg) end,
      group = function(msg) dozor.groups.send(child.id, msg) end,
      seen = function() return dozor.call(address, "seen") end,
    }
  end
  return listeners
end

for _, way in ipairs { "pid", "name", "group" } do
  test(("a call to an address follows a message to the process's %s"):format(way), function()
    for _, listener in ipairs(start_listeners()) do
      listener[way] { n = 1, text = LARGE }
      test.equal(listener.seen(), { 1 })
    end
  end)
end

for _, ways in ipairs { { "pid", "address" }, { "address", "pid" }, { "group", "address" }, { "address", "group" } } do
  test(("a message to a process's %s arrives before a later one to its %s"):format(ways[1], ways[2]), function()
    for _, listener in ipairs(start_listeners()) do
      listener[ways[1]] { n = 1, text = LARGE }
      listener[ways[2]] { n = 2 }
      test.eventually(function() return #listener.seen() == 2 end)
      test.equal(listener.seen(), { 1, 2 })
    end
  end)
end
