--- keeper.lua - restarts a failed external program and its dependents. Run: dozor run examples/services/keeper.lua

local dozor = require "dozor"

dozor.supervisor.start {
  strategy = "rest_for_one",
  children = {
    { id = "clock", behavior = "program", args = { { command = "echo ready; sleep 1; echo broken; exit 3", ready = { line = "ready" } } } },
    { id = "reader", behavior = "cache" },
  },
}
