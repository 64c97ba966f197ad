-- The script of every node. Its arguments are its HTTP port and its number of workers.
local dozor = require "dozor"

dozor.every_worker(assert(loadstring(os.getenv "SOAK_SETUP" or "", "SOAK_SETUP")))

-- Starts a probe on each worker. `spread` skips a worker that is busy, so a worker may get several.
for worker = 1, tonumber(arg[2]) do
  while not dozor.whereis("probe" .. worker) do
    local pid = dozor.spawn("probe", nil, { spread = true })
    local name = "probe" .. dozor.info(pid).worker
    if dozor.whereis(name) then dozor.stop(pid) else dozor.register(name, pid) end
  end
end

local web = { host = "127.0.0.1", port = tonumber((...)), behavior = "api" }
dozor.supervisor.start {
  node_selector = "local",
  children = { { id = "web", behavior = "http_server", args = { web } } },
}
