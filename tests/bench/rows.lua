--- rows.lua - the rows of the benchmarks, by the section of docs/performance.md that shows them.
local trials = require "trials"

---@class bench.Row
---@field id string
---@field name string
---@field trial string a key of `trials`; by default the id
---@field figure string
---@field unit string "/s" and "x": more is better; otherwise less is better
---@field rival? string
---@field theirs? string the rival's figure, if it has another name
---@field title? string its name in a table with several figures on each line
---@field short? string its name in the chart and in the README's excerpt, which show only rows that compare like with like

local NODE, PG, OTP = "Node.js", "Node.js + pg", "OTP"

local function row(id, name, figure, unit, rival, more)
  local r = more or {}
  r.id, r.name, r.figure, r.unit, r.rival, r.trial = id, name, figure, unit, rival, r.trial or id
  return r
end

local function accounts(id, name, figure, unit, short)
  return row(id, name, figure, unit, PG, { trial = "S", short = short })
end

--- Returns a section in which each measure has a row for each rival. Its table has a column for each rival instead.
local function side_by_side(name, trial, rivals, measures)
  local section = { name = name, rivals = rivals }
  for _, measure in ipairs(measures) do
    local id, title, figure = unpack(measure)
    for _, rival in ipairs(rivals) do table.insert(section, row(id, title, figure, "/s", rival, { trial = trial })) end
  end
  return section
end

--- Returns the section that has the same rows for each backlog.
local function backlogs(names)
  local section = { name = "backlogs" }
  for _, id in ipairs { "B1", "B2", "B3" } do
    table.insert(section, row(id, names[id], "per_s", "/s"))
    table.insert(section, row(id, "time for each, relative to a tenth of the backlog", "each_us_growth", "times"))
    table.insert(section, row(id, "peak memory", "peak_mib", "MiB"))
    table.insert(section, row(id, "peak memory with a tenth of the backlog", "small_peak_mib", "MiB"))
    table.insert(section, row(id, "failed calls to another child", "failed_calls", "calls"))
    table.insert(section, row(id, "slowest call to another child", "slowest_call_ms", "ms"))
  end
  return section
end

--- Returns the section with the CPU times of operations. Its table has a column for each part of the system.
local function operations(titles)
  local columns = { "total", "coordinator", "system thread", "busiest agent", "busiest backend" }
  local section = { name = "operations", columns = columns }
  for number, title in ipairs(titles) do
    for i, figure in ipairs { "total_us", "coordinator_us", "system_us", "agent_us", "backend_us" } do
      local name = title .. ": " .. columns[i]
      table.insert(section, row("T" .. number, name, figure, "us", nil, { title = title }))
    end
  end
  return section
end

local function slow_on_postgres(run) return { run = run, needs_postgres = true, is_slow = true } end

local M = {}

M.sections = {
  { name = "service",
    accounts("S1", "writes", "write_per_s", "/s", "HTTP writes, committed to PostgreSQL"),
    accounts("S1", "writes, 99th percentile", "write_p99_ms", "ms"),
    accounts("S2", "reads", "read_per_s", "/s", "HTTP reads, never stale"),
    accounts("S2", "reads, 99th percentile", "read_p99_ms", "ms"),
    accounts("S3", "writes to one account", "hot_per_s", "/s", "HTTP writes, all to one account"),
    accounts("S4", "writes in the first 15 s of an empty database", "new_per_s", "/s"),
    accounts("S5", "writes with request ids", "once_per_s", "/s", "HTTP writes with idempotency keys"),
    accounts("S6", "writes to one account with request ids", "hot_once_per_s", "/s"),
    row("S7", "transfers, counted when the credit is saved", "transfer_per_s", "/s", PG),
    row("S8", "the same with request ids", "transfer_once_per_s", "/s", PG,
      { trial = "S7", short = "HTTP transfers with idempotency keys" }),
    accounts("S9", "500 writes a second: latency, median", "paced_write_p50_ms", "ms",
      "median latency at 500 HTTP writes a second"),
    accounts("S9", "500 writes a second: 99th percentile", "paced_write_p99_ms", "ms"),
    accounts("S10", "500 reads a second: latency, median", "paced_read_p50_ms", "ms"),
    accounts("S10", "500 reads a second: 99th percentile", "paced_read_p99_ms", "ms"),
  },
  { name = "workflows",
    row("W1", "steps, with 64 workflows at once", "workflow_per_s", "/s", "DBOS",
      { trial = "W", short = "workflow steps, committed to PostgreSQL" }),
    row("W2", "20 workflows a second: latency, median", "paced_workflow_p50_ms", "ms", "DBOS",
      { trial = "W" }),
  },
  side_by_side("rivals", "R", { PG, "Restate", "workerd" }, {
    { "R1", "writes", "write_per_s" },
    { "R2", "writes with request ids", "once_per_s" },
    { "R3", "reads", "read_per_s" },
    { "R4", "writes to one account", "hot_per_s" },
    { "R5", "writes to one account with request ids", "hot_once_per_s" },
    { "R6", "transfers, counted when the credit is saved", "transfer_per_s" },
  }),
  operations {
    "a write without a request id",
    "a write with a request id",
    "a wake",
    "a read with 16 workers and cold routes",
    "a transfer",
  },
  { name = "addresses",
    row("A1", "time of a local call to an address, relative to its pid", "slowdown", "times"),
    row("A2", "waking sleeping children, 64 callers", "wakes_per_s", "/s"),
    row("A3", "memory with 10,000 ids, all awake", "few_mib", "MiB"),
    row("A3", "memory with 1,000,000 ids, 10,000 awake", "many_mib", "MiB"),
    row("A4", "`kill -9` until a called child replies", "reply_ms", "ms"),
    row("A4", "`kill -9` until 10,000 always-on children run", "all_running_ms", "ms"),
    row("A5", "idle node with a lease: CPU, with its agents", "cpu_percent", "%"),
    row("A5", "idle node with a lease: transactions", "transactions_per_s", "a second"),
    row("A6", "from `enqueue` to the handler on another node, median", "awake_p50_ms", "ms"),
    row("A6", "the same, 99th percentile", "awake_p99_ms", "ms"),
    row("A6", "the same with a sleeping receiver, median", "asleep_p50_ms", "ms"),
    row("A6", "the same with a sleeping receiver, 99th percentile", "asleep_p99_ms", "ms"),
    row("A7", "memory of an awake durable child, among 500,000", "bytes_per_child", "B"),
    row("A7", "while they wake: longest pause of an ordinary worker", "worker_ms", "ms"),
    row("A7", "the same in CPU time of that worker", "worker_cpu_ms", "ms"),
    row("A7", "while they wake: longest pause of the coordinator's worker", "coordinator_ms", "ms"),
    row("A7", "the same in CPU time of the coordinator's worker", "coordinator_cpu_ms", "ms"),
  },
  { name = "load",
    row("L1", "one child at 10 times its capacity: answered in time", "answered_percent", "% of its capacity"),
    row("L1", "from the end of the load until calls are fast again", "recovery_ms", "ms"),
    row("L1", "memory after 5 s", "early_mib", "MiB"),
    row("L1", "memory after 20 s", "late_mib", "MiB"),
    row("L2", "300,000 always-on children on 3 nodes, idle", "idle_percent", "% of a PostgreSQL core"),
    row("L2", "cold start", "cold_s", "s"),
    row("L2", "cold start: CPU time per child, relative to 10,000", "cold_cpu_us_growth", "times"),
    row("L2", "SIGTERM of one node, until all children run", "term_s", "s"),
    row("L2", "SIGTERM: CPU time per child, relative to 10,000", "term_cpu_us_growth", "times"),
    row("L2", "SIGTERM: not running when the node has exited", "left_down", "children"),
    row("L2", "`kill -9` of one node, until all children run", "kill_s", "s"),
    row("L2", "`kill -9`: CPU time per child, relative to 10,000", "kill_cpu_us_growth", "times"),
    row("L3", "one node waking children, with commits of 50 ms", "one_per_s", "/s"),
    row("L3", "speed-up with 8 nodes", "speedup", "x"),
    row("L4", "database 20 ms away: a write alone, median", "alone_ms", "ms"),
    row("L4", "a write beside 32 wakes, relative to that", "slowdown", "times"),
    row("L5", "100,000 failing messages: an idle node reads", "buffers_per_s", "buffers a second"),
    row("L6", "saves of 128 KB with commits of 20 ms, one connection", "one_per_s", "/s"),
    row("L6", "speed-up with 4 connections", "speedup", "x"),
  },
  backlogs { B1 = "100,000 overdue alarms", B2 = "1,000,000 messages, one receiver", B3 = "1,000,000 messages, 100,000 receivers" },
  { name = "queries",
    row("Q1", "PostgreSQL: 50 rows among 1,000,000, the first page", "first_ms", "ms"),
    row("Q1", "PostgreSQL: a deep page", "deep_ms", "ms"),
    row("Q2", "SQLite: 50 rows among 1,000,000, the first page", "first_ms", "ms"),
    row("Q2", "SQLite: a deep page", "deep_ms", "ms"),
    row("Q3", "PostgreSQL's CPU time per save, without indexes", "plain_cpu_us", "us"),
    row("Q3", "the same with two indexes", "indexed_cpu_us", "us"),
    row("Q3", "saves by 64 callers, without indexes", "plain_per_s", "/s"),
    row("Q3", "the same with two indexes", "indexed_per_s", "/s"),
    row("Q4", "a call that reads a small state", "small_us", "us"),
    row("Q4", "a call that reads a state of 100 KB", "large_us", "us"),
  },
  { name = "processes",
    row("P1", "local call, an integer", "calls_per_s", "/s", OTP, { short = "local calls, an integer" }),
    row("P2", "local call, a map of 10 fields", "calls_per_s", "/s", OTP, { short = "local calls, a map of 10 fields" }),
    row("P3", "call between two threads", "calls_per_s", "/s", OTP),
    row("P4", "cast, one to one", "casts_per_s", "/s", OTP),
    row("P5", "cast, 16 to one", "casts_per_s", "/s", OTP),
    row("P5", "cast, 16 to one: peak memory", "peak_mib", "MiB", OTP),
    row("P6", "hops in a ring of 1,000 plain processes", "plain_hops_per_s", "/s", OTP),
    row("P6", "hops in a ring of 1,000 behaviours", "behavior_hops_per_s", "/s", OTP),
    row("P7", "start a behaviour", "starts_per_s", "/s", OTP),
    row("P7", "start and stop a behaviour", "cycles_per_s", "/s", OTP),
    row("P8", "memory of an idle behaviour", "bytes_per_process", "B", OTP),
    row("P8", "the same, against a hibernated `gen_server`", "bytes_per_process", "B", OTP,
      { theirs = "hibernated_bytes", short = "memory of an idle process (OTP: hibernated)" }),
    row("P10", "restarts, one after another", "restarts_per_s", "/s", OTP, { short = "restarts by a supervisor" }),
    row("P11", "kill until the replacement runs, median", "p50_us", "us", OTP),
    row("P11", "kill until the replacement runs, 99th percentile", "p99_us", "us", OTP),
    row("P12", "100,000 dynamic children: start one by one", "start_ms", "ms", OTP,
      { short = "adding 100,000 children, one by one" }),
    row("P12", "100,000 dynamic children: restart one", "restart_us", "us", OTP),
    row("P12", "100,000 dynamic children: stop all", "stop_ms", "ms", OTP),
    row("P19", "program start until a supervised child runs", "first_output_ms", "ms", OTP),
    row("P19", "memory of an idle node", "rss_mib", "MiB", OTP),
    row("P20", "speed-up from a second core", "speedup", "x", OTP),
  },
  { name = "nodes",
    row("P13", "one remote call after another, median", "p50_us", "us", OTP, { short = "one remote call after another" }),
    row("P14", "remote calls, 64 callers, an integer", "integers_per_s", "/s", OTP, { short = "remote calls, 64 callers" }),
    row("P14", "remote calls, 64 callers, 1 KB", "kilobytes_per_s", "/s", OTP),
    row("P15", "remote casts, small", "small_per_s", "/s", OTP),
    row("P15", "remote casts, 1 KB", "kilobytes_per_s", "/s", OTP),
    row("P16", "`kill -9` of a node until its 10 children run again", "all_running_ms", "ms", OTP),
    row("P18", "restarting 10,000 children of a lost node", "all_running_ms", "ms", OTP),
  },
  { name = "state",
    row("D1", "flushed: one change after another, median", "p50_us", "us", OTP,
      { trial = "D1 flushed", short = "one flushed change after another (OTP: Mnesia)" }),
    row("D1", "flushed: one change after another, 99th percentile", "p99_us", "us", OTP, { trial = "D1 flushed" }),
    row("D2", "flushed: changes by 1,000 processes", "changes_per_s", "/s", OTP, { trial = "D2 flushed" }),
    row("D1", "defaults: one change after another, median", "p50_us", "us", OTP),
    row("D1", "defaults: one change after another, 99th percentile", "p99_us", "us", OTP),
    row("D2", "defaults: changes by 1,000 processes", "changes_per_s", "/s", OTP),
  },
  { name = "network",
    row("N1", "JSON lines, 1,000 connections", "cpu_us", "us", NODE),
    row("N1", "JSON lines, 1,000 connections", "cpu_us", "us", OTP),
    row("N1", "JSON lines, 16 pipelined", "cpu_us", "us", NODE, { trial = "N1 pipelined" }),
    row("N1", "JSON lines, 16 pipelined", "cpu_us", "us", OTP, { trial = "N1 pipelined" }),
    row("N2", "HTTP, a small JSON response", "cpu_us", "us", NODE),
    row("N2", "HTTP, a small JSON response", "cpu_us", "us", OTP),
    row("N2", "HTTP, a small JSON response", "cpu_us", "us", "nginx"),
    row("N3", "accept a connection and reply once", "accept_cpu_us", "us", NODE),
    row("N3", "accept a connection and reply once", "accept_cpu_us", "us", OTP),
    row("N3", "memory of an idle connection", "bytes_per_connection", "B", NODE),
    row("N3", "memory of an idle connection", "bytes_per_connection", "B", OTP),
    row("C1", "HTTP client, 1,000 requests at once", "cpu_us", "us", NODE),
    row("C3", "a round trip on a socket", "cpu_us", "us", "blocking LuaSocket"),
  },
  { name = "alone",
    row("P9", "longest GC pause with 1,000,000 idle processes", "worst_pause_us", "us"),
    row("P9", "the same while the string table grows", "worst_pause_strings_us", "us"),
    row("P9", "the same while the string table shrinks", "worst_pause_shrinking_us", "us"),
    row("P9", "the same with 10,000 waiting processes", "worst_pause_waiting_us", "us"),
    row("P13", "a bare TCP round trip, for comparison with a remote call", "floor_us", "us"),
    row("P17", "a node freezes, until its 10 children run again", "all_running_ms", "ms"),
    row("P21", "CPU of an idle node with 100,000 processes and 3 peers", "idle_cpu_percent", "%"),
    row("P22", "longest wait of another supervisor while 100,000 children start", "start_ms", "ms"),
    row("P22", "the same while they are listed", "children_ms", "ms"),
    row("P22", "the same while they restart", "restart_ms", "ms"),
    row("P22", "the same while they stop", "stop_ms", "ms"),
    row("N4", "speed-up of a server from a second worker, by CPU time", "speedup", "x"),
    row("C2", "longest delay of a process beside 1,000 HTTP requests", "delay_ms", "ms", nil, { trial = "C1" }),
    row("C2", "the same in CPU time of its worker", "delay_cpu_ms", "ms", nil, { trial = "C1" }),
  },
}

--- `run` takes a contender and a scale. A trial with `is_slow` runs only once, unless two
--- builds are compared. An unlisted trial runs the program with its name.
M.trials = {
  S = { run = trials.accounts, needs_postgres = true },
  S7 = { run = trials.transfers, needs_postgres = true },
  W = { run = trials.workflows, needs_postgres = true },
  R = { run = trials.rivals, needs_postgres = true },
  T1 = { run = trials.operation "write", needs_postgres = true },
  T2 = { run = trials.operation "write_once", needs_postgres = true },
  T3 = { run = trials.operation "wake", needs_postgres = true },
  T4 = { run = trials.operation("cold_read", 16), needs_postgres = true },
  T5 = { run = trials.operation "transfer", needs_postgres = true },
  A1 = { run = trials.program("a1", { workers = 1 }) },
  A2 = { run = trials.on_postgres "a2", needs_postgres = true },
  A3 = slow_on_postgres(trials.on_postgres "a3"),
  A4 = { run = trials.on_postgres "a4", needs_postgres = true },
  A5 = slow_on_postgres(trials.on_postgres "a5"),
  A6 = { run = trials.on_postgres "a6", needs_postgres = true },
  A7 = slow_on_postgres(trials.on_postgres "a7"),
  L1 = slow_on_postgres(trials.on_postgres "l1"),
  L2 = slow_on_postgres(trials.at_two_sizes(trials.on_postgres "l2", 1 / 30)),
  L3 = slow_on_postgres(trials.on_postgres("l3", { commit_ms = 50 })),
  L4 = slow_on_postgres(trials.on_postgres("l4", { delay_ms = 20 })),
  L5 = slow_on_postgres(trials.on_postgres "l5"),
  L6 = slow_on_postgres(trials.on_postgres("l6", { commit_ms = 20 })),
  B1 = slow_on_postgres(trials.at_two_sizes(trials.on_postgres "b1", 0.1)),
  B2 = slow_on_postgres(trials.at_two_sizes(trials.on_postgres "b2", 0.1)),
  B3 = slow_on_postgres(trials.at_two_sizes(trials.on_postgres "b3", 0.1)),
  Q1 = slow_on_postgres(trials.on_postgres "q1"),
  Q2 = { run = trials.program "q2", is_slow = true },
  Q3 = slow_on_postgres(trials.on_postgres "q3"),
  Q4 = { run = trials.program("q4", { workers = 1 }) },
  P9 = { run = trials.program "p9", is_slow = true },
  P12 = { run = trials.program "p12", is_slow = true },
  P17 = { run = trials.program "p17", is_slow = true },
  P21 = { run = trials.program "p21", is_slow = true },
  ["D1 flushed"] = { run = trials.program("d1", { flush = true }) },
  ["D2 flushed"] = { run = trials.program("d2", { flush = true }) },
  N1 = { run = trials.server("lines", 1000, 1) },
  ["N1 pipelined"] = { run = trials.server("lines", 1000, 16) },
  N2 = { run = trials.server("http", 64, 1) },
  N3 = { run = trials.server("idle", 10000, 1) },
  N4 = { run = trials.two_workers, is_slow = true },
  C1 = { run = trials.http_client },
  C3 = { run = trials.socket_client },
}

---@type bench.Row[]
M.all = {}
for _, section in ipairs(M.sections) do
  for _, r in ipairs(section) do
    M.all[#M.all + 1] = r
    M.trials[r.trial] = M.trials[r.trial] or { run = trials.program(r.trial:lower()) }
  end
end

return M
