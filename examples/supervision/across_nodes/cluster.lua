--- cluster.lua - runs three nodes as OS processes on this machine. The script on the first node shows the three strategies, with
--- children on all nodes. Run: dozor up examples/supervision/across_nodes/cluster.lua
--- DOZOR_PORT_BASE changes the ports (default 14379, 14380, 14381).

local base = tonumber(os.getenv("DOZOR_PORT_BASE") or "") or 14379

local function id(name, offset)
  return ("%s@127.0.0.1:%d"):format(name, base + offset)
end

return {
  cluster = { seeds = { id("a", 0) } },
  behaviors = { "../behaviors" },
  host = { log_level = "error" },
  nodes = {
    { id = id("a", 0), script = "main.lua" },
    { id = id("b", 1) },
    { id = id("c", 2) },
  },
}
