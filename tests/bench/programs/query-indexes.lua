-- query-indexes: 64 callers change 10,000 awake orders, first in a store without indexes, and then with two. Each save changes
-- both indexes.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"
local N, ROUNDS = bench.scaled(tonumber((...)))(10000), 5

local function measure(name, behavior, indexes)
  dozor.supervisor.start_shared { name = name, child_template = { behavior = behavior } }
  database.wait_for_indexes(indexes)
  local function change_all(round)
    database.for_each(N, function(id) dozor.call(dozor.address(name, id), { customer = "c" .. id % 100, created = round }) end)
  end
  change_all(0)
  local before = database.cpu()
  local seconds = bench.timed(function()
    for round = 1, ROUNDS do change_all(round) end
  end)
  bench.result(name .. "_cpu_us", (database.cpu() - before) / (N * ROUNDS) * 1e6)
  bench.result(name .. "_per_s", N * ROUNDS / seconds)
  assert(dozor.count(name, { { "created", "=", ROUNDS } }) == N, "some changes were not saved")
end

measure("plain", "order", 0)
measure("indexed", "indexed_order", 2)
dozor.shutdown(0)
