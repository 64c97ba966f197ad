-- load-connections: every commit takes 20 ms. A node saves large records, first over one connection and then over four. There are
-- enough children to fill every batch. With a third argument, this program is that node.
local dozor = require "dozor"
local bench = require "bench"
local peers = require "peers"
local scale, url, name = ...
local CHILDREN, BYTES, MEASURE_MS = 512, 128000, 5000 * tonumber(scale)

local function saves_per_s(connections)
  local node = peers.run { "run", "--log-level", "error", "--store", url, "--store-prefix", "with" .. connections,
    "--store-connections", connections, "--workers", "1", arg[0], scale, url, "node" }
  local per_s = tonumber(node.read())
  bench.wait_until(function() return node.ended end, "the node to exit")
  return per_s
end

if not name then
  local one = saves_per_s "1"
  bench.result("one_per_s", one)
  bench.result("speedup", saves_per_s "4" / one)
  return dozor.shutdown(0)
end

peers.end_with_input()
dozor.behaviors.register("document", {
  durable = true,
  init = function() return { version = 0, text = ("x"):rep(BYTES) } end,
  handle_call = function(_, state)
    state.version = state.version + 1
    return state.version
  end,
})
dozor.supervisor.start_shared { name = "documents", child_template = { behavior = "document" } }

local saves, awake = 0, 0
for i = 1, CHILDREN do
  dozor.spawn(function()
    local document = dozor.address("documents", tostring(i))
    for version = 1, math.huge do
      assert(dozor.call(document, "edit", 60000) == version)
      saves = saves + 1
      if version == 1 then awake = awake + 1 end
    end
  end, {}, { link = true })
end
bench.wait_until(function() return awake == CHILDREN end, "the children")
local before = saves
local seconds = bench.timed(function() dozor.sleep(MEASURE_MS) end)
print((saves - before) / seconds)
io.stdout:flush()
os.exit(0) -- a shutdown would first wait for the children's saves
