--- shop.lua - the first node of dashboard.lua's cluster.

local dozor = require "dozor"

while #dozor.cluster.nodes() < 2 do dozor.sleep(10) end
dozor.supervisor.start { name = "shop", restart_intensity = { max_restarts = 9 }, children = {
  { id = "till", behavior = "counter" },
  { id = "clerk", name = "clerk", behavior = "clerk" },
  { id = "slow", name = "slow", behavior = "clerk", backoff = { first_ms = 1e6, max_ms = 1e6 } },
} }
dozor.cast("clerk", 7)
local function clerk(id) return { id = id, behavior = "clerk" } end
dozor.supervisor.start { name = "supply", strategy = "rest_for_one", children = {
  { id = "yard", supervisor = { children = { clerk "gate", clerk "crane" } } },
  clerk "sorter",
  { id = "depot", supervisor = { children = { clerk "shelf" } } },
  clerk "courier",
} }
local meters = {}
for i = 1, 10000 do meters[i] = { id = "c-" .. i, behavior = "counter" } end
dozor.supervisor.start { name = "meters", node_selector = function(nodes) return nodes[#nodes].id end, children = meters }
dozor.spawn("plug", {}, { name = "plug", node = dozor.cluster.nodes()[2].id })

local sold = dozor.metrics.counter("items_sold", { labels = { "item" } })
dozor.behaviors.register("front", { init = function() return {} end, handle_call = dozor.http.routes {
  ["GET /items/:id"] = function(request)
    sold:inc { item = request.params.id }
    return "sold"
  end,
  ["POST /orders"] = function() return dozor.http.response { status = 503 } end,
} })
local url = "http://127.0.0.1:" .. dozor.behaviors.get("http_server").port(dozor.spawn("http_server", { { port = 0, behavior = "front" } }))
dozor.spawn(function()
  while pcall(dozor.http.request, url .. "/items/tea") and pcall(dozor.http.request, { method = "POST", url = url .. "/orders" }) do
    dozor.sleep(100)
  end
end)
print "the shop is open"
