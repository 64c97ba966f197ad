-- The script of every node. Its arguments are its HTTP port and its number of workers.
local dozor = require "dozor"

dozor.every_worker(assert(loadstring(os.getenv "SOAK_SETUP" or "", "SOAK_SETUP")))

-- A supervisor spreads its children over the workers. A measurement fails if a worker has no probe.
local probes = {}
for i = 1, 4 * arg[2] do
  probes[i] = { id = "probe" .. i, behavior = "probe" }
end
dozor.supervisor.start { node_selector = "local", children = probes }

local web = { host = "127.0.0.1", port = tonumber((...)), behavior = "api" }
dozor.supervisor.start {
  node_selector = "local",
  children = { { id = "web", behavior = "http_server", args = { web } } },
}
