--- cluster.lua - three nodes, each with a region attribute. The script on the first node places children by region.
--- Run: dozor up examples/supervision/geo/cluster.lua
--- DOZOR_PORT_BASE changes the ports (default 14389, 14390, 14391).

local base = tonumber(os.getenv("DOZOR_PORT_BASE") or "") or 14389

local function node(name, offset, region, script)
  return { id = ("%s@127.0.0.1:%d"):format(name, base + offset), attributes = { region = region }, script = script }
end

return {
  cluster = { seeds = { ("prague@127.0.0.1:%d"):format(base) } },
  behaviors = { "../behaviors" },
  host = { log_level = "error" },
  nodes = {
    node("prague", 0, "eu", "main.lua"),
    node("boston", 1, "us"),
    node("osaka", 2, "ap"),
  },
}
