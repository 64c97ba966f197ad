--- cluster.lua - sixteen camera feeds on three nodes of different sizes. See README.md.

local net = os.getenv "FLEET_NET" -- such as "10.0.0"; unset on a laptop

local function node(name, n, capacity)
  local id = net and ("%s@%s.%d:4369"):format(name, net, n) or ("%s@127.0.0.1:%d"):format(name, 7000 + n)
  return { id = id, attributes = { role = "video", capacity = capacity } }
end

--- A feed's weight is what it costs to decode: one for every five frames a second.
local function feed(id, fps)
  return { id = id, supervisor = "feed", args = { id, fps }, weight = fps / 5 }
end

-- The weights add up to 50, so any two nodes have room for all feeds.
local feeds = {}
for i = 1, 6 do table.insert(feeds, feed("gate" .. i, 25)) end
for i = 1, 10 do table.insert(feeds, feed("aisle" .. i, 10)) end

return {
  nodes = { node("large", 1, 60), node("medium", 2, 40), node("small", 3, 20) },
  plugins = { "decoder.so" },

  shared_supervisors = {
    { name = "office", children = { { id = "limits", behavior = "dataset" } } },
    { name = "feeds", node_selector = { where = { role = "video" }, by = "least_loaded" }, children = feeds },
  },
}
