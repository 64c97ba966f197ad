-- lease-idle: what an idle node with a lease costs: CPU time of the host and its agents, and transactions in PostgreSQL.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"
local peers = require "peers"
local scale, url = ...
local MEASURE_MS = 5000 * math.max(tonumber(scale), 0.2)

local function output_of(command)
  local pipe = assert(io.popen(command))
  local output = pipe:read "*a"
  pipe:close()
  return output
end

---Returns the CPU seconds of all threads of these OS processes.
local function cpu(pids)
  local ns = 0
  for _, pid in ipairs(pids) do
    local threads = assert(dozor.uv.fs_scandir(("/proc/%d/task"):format(pid)))
    for thread in dozor.uv.fs_scandir_next, threads do
      for line in io.lines(("/proc/%d/task/%s/schedstat"):format(pid, thread)) do ns = ns + line:match "%d+" end
    end
  end
  return ns / 1e9
end

-- The server logs each statement of later sessions with the id of its transaction.
database.sql "ALTER SYSTEM SET log_line_prefix = '%v '"
database.sql "SELECT pg_reload_conf()"
database.sql(("ALTER DATABASE %s SET log_statement = 'all'"):format(database.sql "SELECT current_database()"))

peers.begin()
dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" }, idle_timeout_ms = 60000 }
dozor.call(dozor.address("accounts", "ann"), { pay = 1 })

local pids = { dozor.uv.os_getpid() }
for pid in output_of(("grep -ls '^PPid:.%d$' /proc/[0-9]*/status | sed s/status/cmdline/ | xargs grep -lszx agent"):format(pids[1])):gmatch "%d+" do
  pids[#pids + 1] = tonumber(pid)
end
assert(#pids > 1, "the agents were not found")
dozor.sleep(MEASURE_MS / 5)

local log = assert(io.open(url:match "host=(.*)" .. "/server.log"))
log:seek "end"
local before = cpu(pids)
local seconds = bench.timed(function() dozor.sleep(MEASURE_MS) end)
bench.result("cpu_percent", (cpu(pids) - before) / seconds * 100)
local seen, count = {}, 0
for line in log:lines() do
  local id = line:match "^(%d+/%d+) LOG:"
  if id and not seen[id] then seen[id], count = true, count + 1 end
end
assert(count > 0, "the server logged no renewal")
bench.result("transactions_per_s", count / seconds)
dozor.shutdown(0)
