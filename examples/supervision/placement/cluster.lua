--- cluster.lua - three nodes for main.lua. Run: dozor up examples/supervision/placement/cluster.lua
--- DOZOR_PORT_BASE changes the ports (default 14395, 14396, 14397).

local base = tonumber(os.getenv "DOZOR_PORT_BASE" or "") or 14395

local function id(name, offset) return ("%s@127.0.0.1:%d"):format(name, base + offset) end

return {
  cluster = { seeds = { id("a", 0) } },
  host = { log_level = "off" },
  behaviors = { "../behaviors" },
  nodes = { { id = id("a", 0), script = "main.lua" }, { id = id("b", 1) }, { id = id("c", 2) } },
}
