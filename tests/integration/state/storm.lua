--- storm.lua - keeps totals in many processes on four nodes, while the agents and all nodes except the first are killed at random.
--- The second node runs the supervisor.
--- Run: dozor up --store DIR tests/integration/state/storm.lua [--], see storm.sh
--- STORM_MS is the duration, STORM_METERS the number of processes, and STORM_PORT the first of four ports.

local port = tonumber(os.getenv "STORM_PORT")
local function node(n) return ("storm-%d@127.0.0.1:%d"):format(n, port + n - 1) end

return {
  cluster = { seeds = { node(1) } },
  host = { log_level = "error" },
  nodes = {
    { id = node(1), script = "counts.lua" },
    { id = node(2), script = "meters.lua", restart = true },
    { id = node(3), restart = true },
    { id = node(4), restart = true },
  },
}
