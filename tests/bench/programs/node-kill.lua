-- node-kill: kill -9 of a node with 10 of 30 children, until all 30 run.
local dozor = require "dozor"
local bench = require "bench"
local peers = require "peers"
local ROUNDS = bench.scaled(tonumber((...)) or 1)(3)
peers.begin()
peers.start("stays")

-- Like the Erlang program, this waits for a message from each started child. Polling would add up to 2 ms.
local function wait_for_starts(count)
  for _ = 1, count do assert(dozor.receive(60000) == "started") end
end

local samples = {}
for round = 1, ROUNDS do
  local dies = peers.start("dies" .. round)
  local children = {}
  for i = 1, 30 do children[i] = { id = "c" .. i, behavior = "announcer", args = { dozor.self() } } end
  local sup = dozor.supervisor.start { node_selector = "round_robin", children = children }
  assert(dozor.supervisor.stats(sup).children_by_node[dies.id] == 10, "ten of them run there")
  wait_for_starts(30)

  local t0 = bench.now()
  dies.kill()
  wait_for_starts(10)
  samples[round] = (bench.now() - t0) * 1e3

  peers.wait_moved(sup, 10)
  peers.wait_active(sup, 30)
  dozor.supervisor.stop(sup)
end
bench.result("all_running_ms", peers.median(samples))
dozor.shutdown(0)
