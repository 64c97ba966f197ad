--- cluster.lua - the config for `dozor up`: two nodes on this machine.
local supervisors = require "supervisors"

local port = tonumber(os.getenv "FIRST_PORT")

return {
  nodes = { { id = "a@127.0.0.1:" .. port, script = "main.lua" }, { id = "b@127.0.0.1:" .. port + 1 } },
  shared_supervisors = supervisors.shared,
  supervisors = { supervisors.tree },
}
