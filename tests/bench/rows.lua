--- rows.lua - the rows of the benchmarks, by the section of docs/look-up/performance.md that shows them.
local trials = require "trials"

---@class bench.Row
---@field id string for --only, which also takes its first word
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
  return row(id, name, figure, unit, PG, { trial = "service", short = short })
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

local BROADCASTS = {
  { "broadcast-small-1k", "100 B to 1,000 members" },
  { "broadcast-small-10k", "100 B to 10,000 members" },
  { "broadcast-large-1k", "60 KB to 1,000 members" },
  { "broadcast-large-10k", "60 KB to 10,000 members" },
}

local function broadcasts()
  local section = { name = "broadcasts" }
  for _, case in ipairs(BROADCASTS) do
    table.insert(section, row(case[1], case[2] .. ": CPU time of a delivery", "cpu_us", "us", OTP))
    table.insert(section, row(case[1], case[2] .. ": additional memory", "peak_mib", "MiB", OTP))
  end
  return section
end

--- Returns the section that has the same rows for each backlog.
local function backlogs(names)
  local section = { name = "backlogs" }
  for _, id in ipairs { "backlog-alarms", "backlog-one-receiver", "backlog-many-receivers" } do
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
local function operations(measures)
  local columns = { "total", "coordinator", "system thread", "busiest agent", "busiest backend" }
  local section = { name = "operations", columns = columns }
  for _, measure in ipairs(measures) do
    local id, title = unpack(measure)
    for i, figure in ipairs { "total_us", "coordinator_us", "system_us", "agent_us", "backend_us" } do
      local name = title .. ": " .. columns[i]
      table.insert(section, row(id, name, figure, "us", nil, { title = title }))
    end
  end
  return section
end

local function slow_on_postgres(run) return { run = run, needs_postgres = true, is_slow = true } end

local MANY_PROCESSES = { erl_flags = { "+P", "2000000" } } -- OTP's default limit is too low

--- Returns a trial that counts CPU time, so that no idle thread may busy-wait.
local function without_spinning(name)
  local erl_flags = { "+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none" }
  return { run = trials.program(name, { dozor_flags = { "--spin-us", "0" }, erl_flags = erl_flags }) }
end

local M = {}

M.sections = {
  { name = "service",
    accounts("service-write", "writes", "write_per_s", "/s", "HTTP writes, committed to PostgreSQL"),
    accounts("service-write", "writes, 99th percentile", "write_p99_ms", "ms"),
    accounts("service-read", "reads", "read_per_s", "/s", "HTTP reads, never stale"),
    accounts("service-read", "reads, 99th percentile", "read_p99_ms", "ms"),
    accounts("service-hot", "writes to one account", "hot_per_s", "/s", "HTTP writes, all to one account"),
    accounts("service-cold", "writes in the first 15 s of an empty database", "new_per_s", "/s"),
    accounts("service-write-id", "writes with request ids", "once_per_s", "/s", "HTTP writes with idempotency keys"),
    accounts("service-hot-id", "writes to one account with request ids", "hot_once_per_s", "/s"),
    row("service-transfer", "transfers, counted when the credit is saved", "transfer_per_s", "/s", PG),
    row("service-transfer-id", "the same with request ids", "transfer_once_per_s", "/s", PG,
      { trial = "service-transfer", short = "HTTP transfers with idempotency keys" }),
    row("service-transfer-confirmed", "transfers, answered after the credit is saved", "transfer_confirmed_per_s", "/s", PG,
      { trial = "service-transfer" }),
    accounts("service-write-latency", "500 writes a second: latency, median", "paced_write_p50_ms", "ms",
      "median latency at 500 HTTP writes a second"),
    accounts("service-write-latency", "500 writes a second: 99th percentile", "paced_write_p99_ms", "ms"),
    accounts("service-read-latency", "500 reads a second: latency, median", "paced_read_p50_ms", "ms"),
    accounts("service-read-latency", "500 reads a second: 99th percentile", "paced_read_p99_ms", "ms"),
  },
  { name = "workflows",
    row("workflow-steps", "steps, with 64 workflows at once", "workflow_per_s", "/s", "DBOS",
      { trial = "workflow", short = "workflow steps, committed to PostgreSQL" }),
    row("workflow-latency", "20 workflows a second: latency, median", "paced_workflow_p50_ms", "ms", "DBOS",
      { trial = "workflow" }),
  },
  side_by_side("rivals", "rivals", { PG, "Restate", "workerd" }, {
    { "rivals-write", "writes", "write_per_s" },
    { "rivals-write-id", "writes with request ids", "once_per_s" },
    { "rivals-read", "reads", "read_per_s" },
    { "rivals-hot", "writes to one account", "hot_per_s" },
    { "rivals-hot-id", "writes to one account with request ids", "hot_once_per_s" },
    { "rivals-transfer", "transfers, counted when the credit is saved", "transfer_per_s" },
  }),
  operations {
    { "cpu-write", "a write without a request id" },
    { "cpu-write-id", "a write with a request id" },
    { "cpu-wake", "a wake" },
    { "cpu-cold-read", "a read with 16 workers and cold routes" },
    { "cpu-transfer", "a transfer" },
  },
  { name = "addresses",
    row("address-call", "time of a local call to an address, relative to its pid", "slowdown", "times"),
    row("entity-wake", "waking sleeping children, 64 callers", "wakes_per_s", "/s"),
    row("entity-ids", "memory with 10,000 ids, all awake", "few_mib", "MiB"),
    row("entity-ids", "memory with 1,000,000 ids, 10,000 awake", "many_mib", "MiB"),
    row("entity-failover", "`kill -9` until a called child replies", "reply_ms", "ms"),
    row("entity-failover", "`kill -9` until 10,000 always-on children run", "all_running_ms", "ms"),
    row("lease-idle", "idle node with a lease: CPU, with its agents", "cpu_percent", "%"),
    row("lease-idle", "idle node with a lease: transactions", "transactions_per_s", "a second"),
    row("enqueue-latency", "from `enqueue` to the handler on another node, median", "awake_p50_ms", "ms"),
    row("enqueue-latency", "the same, 99th percentile", "awake_p99_ms", "ms"),
    row("enqueue-latency", "the same with a sleeping receiver, median", "asleep_p50_ms", "ms"),
    row("enqueue-latency", "the same with a sleeping receiver, 99th percentile", "asleep_p99_ms", "ms"),
    row("entity-memory", "memory of an awake durable child, among 500,000", "bytes_per_child", "B"),
    row("entity-memory", "while they wake: longest pause of an ordinary worker", "worker_ms", "ms"),
    row("entity-memory", "the same in CPU time of that worker", "worker_cpu_ms", "ms"),
    row("entity-memory", "while they wake: longest pause of the coordinator's worker", "coordinator_ms", "ms"),
    row("entity-memory", "the same in CPU time of the coordinator's worker", "coordinator_cpu_ms", "ms"),
  },
  { name = "load",
    row("load-overload", "one child at 10 times its capacity: answered in time", "answered_percent", "% of its capacity"),
    row("load-overload", "from the end of the load until calls are fast again", "recovery_ms", "ms"),
    row("load-overload", "memory after 5 s", "early_mib", "MiB"),
    row("load-overload", "memory after 20 s", "late_mib", "MiB"),
    row("load-always-on", "300,000 always-on children on 3 nodes, idle", "idle_percent", "% of a PostgreSQL core"),
    row("load-always-on", "cold start", "cold_s", "s"),
    row("load-always-on", "cold start: CPU time per child, relative to 10,000", "cold_cpu_us_growth", "times"),
    row("load-always-on", "SIGTERM of one node, until all children run", "term_s", "s"),
    row("load-always-on", "SIGTERM: CPU time per child, relative to 10,000", "term_cpu_us_growth", "times"),
    row("load-always-on", "SIGTERM: not running when the node has exited", "left_down", "children"),
    row("load-always-on", "`kill -9` of one node, until all children run", "kill_s", "s"),
    row("load-always-on", "`kill -9`: CPU time per child, relative to 10,000", "kill_cpu_us_growth", "times"),
    row("load-nodes", "one node waking children, with commits of 50 ms", "one_per_s", "/s"),
    row("load-nodes", "speed-up with 8 nodes", "speedup", "x"),
    row("load-distant-store", "database 20 ms away: a write alone, median", "alone_ms", "ms"),
    row("load-distant-store", "a write beside 32 wakes, relative to that", "slowdown", "times"),
    row("load-failing-messages", "100,000 failing messages: an idle node reads", "buffers_per_s", "buffers a second"),
    row("load-connections", "saves of 128 KB with commits of 20 ms, one connection", "one_per_s", "/s"),
    row("load-connections", "speed-up with 4 connections", "speedup", "x"),
  },
  { name = "checkpoints",
    row("checkpoint-rooms", "a call, median", "p50_ms", "ms"),
    row("checkpoint-rooms", "a call, 99th percentile", "p99_ms", "ms"),
    row("checkpoint-rooms", "the slowest call", "slowest_ms", "ms"),
    row("checkpoint-rooms", "records written", "saves_per_s", "a second"),
  },
  backlogs {
    ["backlog-alarms"] = "100,000 overdue alarms",
    ["backlog-one-receiver"] = "1,000,000 messages, one receiver",
    ["backlog-many-receivers"] = "1,000,000 messages, 100,000 receivers",
  },
  { name = "queries",
    row("query-postgres", "PostgreSQL: 50 rows among 1,000,000, the first page", "first_ms", "ms"),
    row("query-postgres", "PostgreSQL: a deep page", "deep_ms", "ms"),
    row("query-sqlite", "SQLite: 50 rows among 1,000,000, the first page", "first_ms", "ms"),
    row("query-sqlite", "SQLite: a deep page", "deep_ms", "ms"),
    row("query-indexes", "PostgreSQL's CPU time per save, without indexes", "plain_cpu_us", "us"),
    row("query-indexes", "the same with two indexes", "indexed_cpu_us", "us"),
    row("query-indexes", "saves by 64 callers, without indexes", "plain_per_s", "/s"),
    row("query-indexes", "the same with two indexes", "indexed_per_s", "/s"),
  },
  { name = "processes",
    row("call-integer", "local call, an integer", "calls_per_s", "/s", OTP,
      { short = "local calls, an integer (OTP: gen_server)" }),
    row("call-map", "local call, a map of 10 fields", "calls_per_s", "/s", OTP,
      { short = "local calls, a map (OTP: gen_server)" }),
    row("call-threads", "call between two threads", "calls_per_s", "/s", OTP),
    row("cast-single", "cast, one to one", "casts_per_s", "/s", OTP),
    row("cast-fan-in", "cast, 16 to one", "casts_per_s", "/s", OTP),
    row("cast-fan-in", "cast, 16 to one: peak memory", "peak_mib", "MiB", OTP),
    row("process-ring", "hops in a ring of 1,000 plain processes", "plain_hops_per_s", "/s", OTP),
    row("process-ring", "hops in a ring of 1,000 behaviours", "behavior_hops_per_s", "/s", OTP),
    row("process-start", "start a behaviour", "starts_per_s", "/s", OTP),
    row("process-start", "start and stop a behaviour", "cycles_per_s", "/s", OTP),
    row("process-memory", "memory of an idle behaviour", "bytes_per_process", "B", OTP),
    row("process-memory", "the same, against a hibernated `gen_server`", "bytes_per_process", "B", OTP,
      { theirs = "hibernated_bytes", short = "memory of an idle process (OTP: hibernated)" }),
    row("restart-rate", "restarts, one after another", "restarts_per_s", "/s", OTP, { short = "restarts by a supervisor" }),
    row("restart-latency", "kill until the replacement runs, median", "p50_us", "us", OTP),
    row("restart-latency", "kill until the replacement runs, 99th percentile", "p99_us", "us", OTP),
    row("supervisor-children", "100,000 dynamic children: start one by one", "start_ms", "ms", OTP,
      { short = "adding 100,000 children, one by one" }),
    row("supervisor-children", "100,000 dynamic children: restart one", "restart_us", "us", OTP),
    row("supervisor-children", "100,000 dynamic children: stop all", "stop_ms", "ms", OTP),
    row("node-start", "program start until a supervised child runs", "first_output_ms", "ms", OTP),
    row("node-start", "memory of an idle node", "rss_mib", "MiB", OTP),
    row("process-cores", "speed-up from a second core, with `own_worker`", "speedup", "x", OTP),
  },
  { name = "actors", mean = "geometric mean of %d actor benchmarks, of which dozor loses %d (OTP: plain processes)",
    row("actors-create", "300,000 processes that each handle one message", "processes_per_s", "/s", OTP,
      { short = "short-lived processes (OTP: plain processes)" }),
    row("actors-fib", "fib(26) with a process for each call: processes", "processes_per_s", "/s", OTP),
    row("actors-skynet", "a tree with 1,000,000 leaves: processes", "processes_per_s", "/s", OTP),
    row("actors-ping-pong", "ping-pong of casts: round trips", "round_trips_per_s", "/s", OTP,
      { short = "ping-pong of casts (OTP: plain processes)" }),
    row("actors-big", "120 processes ping each other: round trips", "round_trips_per_s", "/s", OTP),
    row("actors-chameneos", "100 chameneos and one mall: meetings", "meetings_per_s", "/s", OTP),
    row("actors-philosophers", "20 dining philosophers and one arbiter: meals", "meals_per_s", "/s", OTP),
    row("actors-trapezoid", "100 processes integrate a function, with `spread`: trapezoids", "trapezoids_per_s", "/s", OTP),
    row("actors-counting", "one process casts to a counter: messages", "messages_per_s", "/s", OTP),
    row("actors-fork-join", "one process casts to 60 others in turn: messages", "messages_per_s", "/s", OTP),
    row("actors-bounded-buffer", "40 producers, 40 consumers and a buffer: items", "items_per_s", "/s", OTP),
    row("actors-banking", "1,000 accounts call each other: transfers", "transfers_per_s", "/s", OTP),
    row("actors-queens", "20 processes place 12 queens, with `spread`: solutions", "solutions_per_s", "/s", OTP),
    row("actors-sieve", "a pipeline of filters finds the primes up to 200,000: numbers", "numbers_per_s", "/s", OTP),
    row("actors-radix-sort", "a pipeline of 30 stages sorts 100,000 numbers", "numbers_per_s", "/s", OTP),
  },
  broadcasts(),
  { name = "neighbours",
    row("actors-latency", "computing in handlers: a call, median", "p50_ms", "ms", OTP),
    row("actors-latency", "computing in handlers: the slowest call", "worst_ms", "ms", OTP),
    row("actors-compute", "computing in `dozor.compute`: a call, median", "p50_ms", "ms", OTP),
    row("actors-compute", "computing in `dozor.compute`: the slowest call", "worst_ms", "ms", OTP),
  },
  { name = "updates",
    row("supervisor-update", "`supervisor.update`", "update_ms", "ms"),
    row("supervisor-update", "`supervisor.update`, shared children", "shared_update_ms", "ms"),
    row("supervisor-update", "`dozor reload`", "reload_ms", "ms"),
    row("supervisor-update", "`dozor reload`, shared children", "shared_reload_ms", "ms"),
  },
  { name = "subtrees",
    row("reload-subtrees", "a node's own template", "own_ms", "ms"),
    row("reload-subtrees", "a shared template", "shared_ms", "ms"),
    row("reload-supervisors", "for comparison: 96 children of 8 shared supervisors, on 3 nodes", "reload_ms", "ms"),
  },
  { name = "nodes",
    row("remote-latency", "one remote call after another, median", "p50_us", "us", OTP,
      { short = "one remote call after another" }),
    row("remote-calls", "remote calls, 64 callers, an integer", "integers_per_s", "/s", OTP,
      { short = "remote calls, 64 callers" }),
    row("remote-calls", "remote calls, 64 callers, 1 KB", "kilobytes_per_s", "/s", OTP),
    row("remote-casts", "remote casts, small", "small_per_s", "/s", OTP),
    row("remote-casts", "remote casts, 1 KB", "kilobytes_per_s", "/s", OTP),
    row("node-kill", "`kill -9` of a node until its 10 children run again", "all_running_ms", "ms", OTP),
    row("node-mass-restart", "restarting 10,000 children of a lost node", "all_running_ms", "ms", OTP),
  },
  { name = "state",
    row("durable-latency", "one change after another, median", "p50_us", "us", OTP,
      { short = "one flushed change after another (OTP: Mnesia)" }),
    row("durable-latency", "one change after another, 99th percentile", "p99_us", "us", OTP),
    row("durable-throughput", "changes by 1,000 processes", "changes_per_s", "/s", OTP),
  },
  { name = "network",
    row("server-lines", "JSON lines, 1,000 connections", "cpu_us", "us", NODE),
    row("server-lines", "JSON lines, 1,000 connections", "cpu_us", "us", OTP),
    row("server-lines", "JSON lines, 16 pipelined", "cpu_us", "us", NODE, { trial = "server-lines pipelined" }),
    row("server-lines", "JSON lines, 16 pipelined", "cpu_us", "us", OTP, { trial = "server-lines pipelined" }),
    row("server-http", "HTTP, a small JSON response", "cpu_us", "us", NODE),
    row("server-http", "HTTP, a small JSON response", "cpu_us", "us", OTP),
    row("server-http", "HTTP, a small JSON response", "cpu_us", "us", "nginx"),
    row("server-connections", "accept a connection and reply once", "accept_cpu_us", "us", NODE),
    row("server-connections", "accept a connection and reply once", "accept_cpu_us", "us", OTP),
    row("server-connections", "memory of an idle connection", "bytes_per_connection", "B", NODE),
    row("server-connections", "memory of an idle connection", "bytes_per_connection", "B", OTP),
    row("client-http", "HTTP client, 1,000 requests at once", "cpu_us", "us", NODE),
    row("client-socket", "a round trip on a socket", "cpu_us", "us", "blocking LuaSocket"),
  },
  { name = "programs",
    row("program-calls", "calls to one Python worker, 1 caller", "one_per_s", "/s", OTP),
    row("program-calls", "the same with 16 callers", "many_per_s", "/s", OTP),
  },
  { name = "alone",
    row("gc-pause", "longest GC pause with 1,000,000 idle processes", "worst_pause_us", "us"),
    row("gc-pause", "the same while the string table grows", "worst_pause_strings_us", "us"),
    row("gc-pause", "the same while the string table shrinks", "worst_pause_shrinking_us", "us"),
    row("gc-pause", "the same with 10,000 waiting processes", "worst_pause_waiting_us", "us"),
    row("remote-latency", "a bare TCP round trip, for comparison with a remote call", "floor_us", "us"),
    row("node-freeze", "a node freezes, until its 10 children run again", "all_running_ms", "ms"),
    row("node-idle", "CPU of an idle node with 100,000 processes and 3 peers", "idle_cpu_percent", "%"),
    row("supervisor-fairness", "longest wait of another supervisor while 100,000 children start", "start_ms", "ms"),
    row("supervisor-fairness", "the same while they are listed", "children_ms", "ms"),
    row("supervisor-fairness", "the same while they restart", "restart_ms", "ms"),
    row("supervisor-fairness", "the same while they stop", "stop_ms", "ms"),
    row("supervisor-files", "stopping 1,000 dynamic children with open files, beside a heap of 30 MB", "stop_ms", "ms"),
    row("supervisor-files", "the same for listed children, which stop one at a time", "listed_ms", "ms"),
    row("server-workers", "speed-up of a server from a second worker, by CPU time", "speedup", "x"),
    row("client-delay", "longest delay of a process beside 1,000 HTTP requests", "delay_ms", "ms", nil, { trial = "client-http" }),
    row("client-delay", "the same in CPU time of its worker", "delay_cpu_ms", "ms", nil, { trial = "client-http" }),
  },
}

--- `run` takes a contender and a scale. A trial with `is_slow` runs only once, unless two
--- builds are compared. An unlisted trial runs the program with its name.
M.trials = {
  service = { run = trials.accounts, needs_postgres = true },
  ["service-transfer"] = { run = trials.transfers, needs_postgres = true },
  workflow = { run = trials.workflows, needs_postgres = true },
  rivals = { run = trials.rivals, needs_postgres = true },
  ["cpu-write"] = { run = trials.operation "write", needs_postgres = true },
  ["cpu-write-id"] = { run = trials.operation "write_once", needs_postgres = true },
  ["cpu-wake"] = { run = trials.operation "wake", needs_postgres = true },
  ["cpu-cold-read"] = { run = trials.operation("cold_read", 16), needs_postgres = true },
  ["cpu-transfer"] = { run = trials.operation "transfer", needs_postgres = true },
  ["address-call"] = { run = trials.program("address-call", { workers = 1 }) },
  ["entity-wake"] = { run = trials.on_postgres "entity-wake", needs_postgres = true },
  ["entity-ids"] = { run = trials.on_postgres "entity-ids", needs_postgres = true },
  ["entity-failover"] = { run = trials.on_postgres "entity-failover", needs_postgres = true },
  ["lease-idle"] = slow_on_postgres(trials.on_postgres "lease-idle"),
  ["enqueue-latency"] = { run = trials.on_postgres "enqueue-latency", needs_postgres = true },
  ["entity-memory"] = slow_on_postgres(trials.on_postgres "entity-memory"),
  ["load-overload"] = slow_on_postgres(trials.on_postgres "load-overload"),
  ["load-always-on"] = slow_on_postgres(trials.at_two_sizes(trials.on_postgres "load-always-on", 1 / 30)),
  ["load-nodes"] = slow_on_postgres(trials.on_postgres("load-nodes", { commit_ms = 50 })),
  ["load-distant-store"] = slow_on_postgres(trials.on_postgres("load-distant-store", { delay_ms = 20 })),
  ["load-failing-messages"] = slow_on_postgres(trials.on_postgres "load-failing-messages"),
  ["load-connections"] = slow_on_postgres(trials.on_postgres("load-connections", { commit_ms = 20 })),
  ["checkpoint-rooms"] = { run = trials.on_postgres "checkpoint-rooms", needs_postgres = true },
  ["backlog-alarms"] = slow_on_postgres(trials.at_two_sizes(trials.on_postgres "backlog-alarms", 0.1)),
  ["backlog-one-receiver"] = slow_on_postgres(trials.at_two_sizes(trials.on_postgres "backlog-one-receiver", 0.1)),
  ["backlog-many-receivers"] = slow_on_postgres(trials.at_two_sizes(trials.on_postgres "backlog-many-receivers", 0.1)),
  ["query-postgres"] = slow_on_postgres(trials.on_postgres "query-postgres"),
  ["query-sqlite"] = { run = trials.program "query-sqlite", is_slow = true },
  ["query-indexes"] = slow_on_postgres(trials.on_postgres "query-indexes"),
  ["actors-create"] = { run = trials.program("actors-create", MANY_PROCESSES) },
  ["actors-fib"] = { run = trials.program("actors-fib", MANY_PROCESSES) },
  ["actors-skynet"] = { run = trials.program("actors-skynet", MANY_PROCESSES) },
  ["actors-latency"] = { run = trials.program("actors-latency", { dozor_flags = { "--max-turn-ms", "0" } }) },
  ["broadcast-small-1k"] = without_spinning "broadcast-small-1k",
  ["broadcast-small-10k"] = without_spinning "broadcast-small-10k",
  ["broadcast-large-1k"] = without_spinning "broadcast-large-1k",
  ["broadcast-large-10k"] = without_spinning "broadcast-large-10k",
  ["gc-pause"] = { run = trials.program "gc-pause", is_slow = true },
  ["supervisor-children"] = { run = trials.program "supervisor-children", is_slow = true },
  ["node-freeze"] = { run = trials.program "node-freeze", is_slow = true },
  ["node-idle"] = { run = trials.program "node-idle", is_slow = true },
  ["server-lines"] = { run = trials.server("lines", 1000, 1) },
  ["server-lines pipelined"] = { run = trials.server("lines", 1000, 16) },
  ["server-http"] = { run = trials.server("http", 64, 1) },
  ["server-connections"] = { run = trials.server("idle", 10000, 1) },
  ["server-workers"] = { run = trials.two_workers },
  ["client-http"] = { run = trials.http_client },
  ["client-socket"] = { run = trials.socket_client },
  ["program-calls"] = { run = trials.program "program-calls", obstacle = trials.obstacle_to_program_calls },
}

---@type bench.Row[]
M.all = {}
for _, section in ipairs(M.sections) do
  for _, r in ipairs(section) do
    M.all[#M.all + 1] = r
    M.trials[r.trial] = M.trials[r.trial] or { run = trials.program(r.trial) }
  end
end

return M
