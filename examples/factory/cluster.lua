--- cluster.lua - a factory with two core nodes, and an edge node at each of its two sites. See README.md.

local net = os.getenv "FACTORY_NET" -- such as "10.0.0"; unset on a laptop

local function id(name, n)
  if net then return ("%s@%s.%d:4369"):format(name, net, n) end
  return ("%s@127.0.0.1:%d"):format(name, 7000 + n)
end

local function core(name, n) return { id = id(name, n), attributes = { role = "core" } } end

local function edge(site, n)
  return {
    id = id(site, n),
    attributes = { role = "edge", site = site },
    supervisors = { { "collectors", site } }, -- behaviors/collectors.lua returns a function of the site
  }
end

local on_core = { where = { role = "core" } }

return {
  nodes = { core("core1", 1), core("core2", 2), edge("north", 3), edge("south", 4) },
  plugins = { "parser.so" },

  -- Each supervisor starts before those that send to it. The collectors start last.
  shared_supervisors = {
    "alerts", -- behaviors/alerts.lua returns the spec
    {
      name = "sites",
      node_selector = "by_site", -- behaviors/by_site.lua returns the selector
      rebalance = true, -- a site moves back when its edge node returns
      children = {
        { id = "north", behavior = "site", args = { "north" } },
        { id = "south", behavior = "site", args = { "south" } },
      },
    },
    {
      name = "workers",
      strategy = "simple_one_for_one",
      node_selector = on_core,
      child_template = { behavior = "worker" },
    },
    {
      name = "pipeline",
      strategy = "rest_for_one",
      node_selector = on_core,
      children = {
        { id = "parser", behavior = "parser" },
        { id = "window", behavior = "window", args = { 1000 } }, -- its length in ms
        { id = "batch", behavior = "batch", args = { 4 } }, -- the number of workers
      },
    },
  },
}
