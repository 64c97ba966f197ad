--- remote_start_test.lua - a start on another node is cancelled like a local one.

local dozor = require "dozor"
local test = require "dozor.test"

--- Starts a child on another node, and waits until that start has timed out.
local function time_out(start_timeout_ms, terminate_ms)
  test.start_node { attributes = { is_extra = true } }
  test.raises("timeout", dozor.supervisor.start_child, dozor.supervisor.start { children = {} }, {
    id = "slow",
    behavior = "never_ready",
    args = { dozor.self(), terminate_ms },
    node_selector = { where = { is_extra = true } },
    start_timeout_ms = start_timeout_ms,
  })
end

for _, case in ipairs { { "the default timeout" }, { "its own timeout", 500 } } do
  test("a remote start that exceeds " .. case[1] .. " fails only after its terminate", function()
    time_out(case[2], 3000)
    test.equal(dozor.receive(0), "terminated")
  end)
end

test("the terminate of a cancelled remote start is killed at the shutdown timeout", function()
  time_out(500, 6000)
  test.equal(dozor.receive(10000), nil)
end)

--- These names resolve on the other node, to a spec and to another worker's table, so each start has a relay.
for field, name in pairs { supervisor = "never_ready_tree", behavior = "never_ready_table" } do
  test("a cancelled remote start of a registered " .. field .. " runs terminate", function()
    local node = test.start_node()
    dozor.spawn("registrar", {}, { node = node, own_worker = true })

    test.raises("timeout", dozor.supervisor.start_child, dozor.supervisor.start { children = {} }, {
      id = "slow",
      [field] = name,
      args = { dozor.self(), 3000 },
      node_selector = { node = node },
      start_timeout_ms = 500,
    })
    test.equal(dozor.receive(0), "terminated")
  end)
end

test("a caller on a lost node is no longer waiting", function()
  local node, caller = test.start_node(), nil
  local server = dozor.spawn {
    init = function() return {} end,
    handle_call = function(request, _, from)
      if request == "is waiting?" then return caller ~= nil and dozor.is_waiting(caller) end
      caller = from
      return dozor.NOREPLY
    end,
  }
  dozor.cast(dozor.spawn("forwarder", {}, { node = node }), { to = server, message = "take", timeout_ms = "infinity" })
  test.eventually(function() return dozor.call(server, "is waiting?") end)

  test.crash_node(node)
  test.eventually(function() return #dozor.cluster.nodes() == 1 end)
  test.equal(dozor.call(server, "is waiting?"), false)
end)
