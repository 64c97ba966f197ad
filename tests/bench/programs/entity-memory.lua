-- entity-memory: 64 callers wake 500,000 durable children, which stay awake. Measures the resident memory that
-- each adds to the host, and the longest pauses of the ordinary workers and of the coordinator's worker.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"
local spawn = require "dozor.runtime.spawn" -- the public `spawn` cannot choose a worker

local N = bench.scaled(tonumber((...)))(500000)

local function start_ticker(worker) return spawn.hidden("ticker", {}, { worker = worker }) end

local function report(name, tickers)
  local delay_ms = 0
  local cpu_ms = 0
  for _, ticker in ipairs(tickers) do
    local longest = dozor.call(ticker, "longest")
    delay_ms = math.max(delay_ms, longest.delay_ms)
    cpu_ms = math.max(cpu_ms, longest.cpu_ms)
  end
  bench.result(name .. "_ms", delay_ms)
  bench.result(name .. "_cpu_ms", cpu_ms)
end

dozor.supervisor.start_shared {
  name = "accounts",
  child_template = { behavior = "account" },
  idle_timeout_ms = 3600000,
  max_children = 2 * N,
}
database.add_sleepers("accounts", N)

local coordinator = start_ticker(dozor.info(dozor.whereis "$coordinator").worker)
local workers = {}
for i = 1, dozor.info(dozor.self()).worker - 1 do -- the script's worker follows the ordinary ones
  workers[i] = start_ticker(i)
end

local before_kb = bench.status_kb "VmRSS"
database.wake("accounts", N)
bench.result("bytes_per_child", (bench.status_kb "VmRSS" - before_kb) * 1024 / N)
report("worker", workers)
report("coordinator", { coordinator })
assert(dozor.supervisor.count_children("accounts").active == N + 1, "some children are not awake")
os.exit(0) -- a graceful shutdown would release every record
