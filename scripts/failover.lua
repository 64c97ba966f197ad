--- failover.lua - runs three nodes as OS processes on this machine. The script on the first node kills another node
--- and shows that its children fail over. Run: dozor up scripts/failover.lua
--- DOZOR_PORT_BASE sets the first port (the defaults are 14369, 14370, 14371).

local base = tonumber(os.getenv("DOZOR_PORT_BASE") or "") or 14369

local function id(name, offset) return ("%s@127.0.0.1:%d"):format(name, base + offset) end

return {
  cluster = { seeds = { id("supervisor", 0) } },
  behaviors = { "../examples/supervision/behaviors", "../examples/supervision/failover/behaviors" },
  nodes = {
    { id = id("supervisor", 0), script = "../examples/supervision/failover/main.lua" },
    { id = id("worker1", 1) },
    { id = id("worker2", 2) },
  },
}
