--- metrics.lua - a node's metrics in the OpenMetrics format. Nested supervisors are counted
--- under their root supervisor, which keeps the number of series small.

local core = require "dozor.core"
local checks = require "dozor.health.checks"
local expected_nodes = require "dozor.routing.expected_nodes"
local monitor = require "dozor.health.monitor"
local queries = require "dozor.inspect.queries"
local core_request = require "dozor.runtime.request"
local root_label = require("dozor.runtime.path").root_label
local store = require "dozor.store.client"
local supervisor = require "dozor.supervisor"
local timings = require "dozor.runtime.timings"
local util = require "dozor.runtime.util"

local M = {}

local MAX_ROOTS = 1000
local STATUSES = { "running", "starting", "restarting", "stopping", "stopped", "pending" }

-- --------------------------------------------------------------------------------------------- the format --

--- Escapes a label value. Values may come from clients, and invalid UTF-8 makes Prometheus reject the page.
local function escape(value)
  local valid = util.to_utf8(tostring(value))
  return (valid:gsub("\\", "\\\\"):gsub('"', '\\"'):gsub("\n", "\\n"))
end

--- Writes a family { name, type, help, samples }, where a sample is { value, label, label value, ... } with
--- an optional `suffix`. Samples with equal escaped labels are summed, because a series may appear only once.
--- A number in place of `samples` is a single sample without labels.
local function write_family(out, family, node_id, plain)
  local name, kind, help, samples = unpack(family)
  if type(samples) == "number" then samples = { { samples } } end

  local sample_name = kind == "counter" and name .. "_total" or name
  if plain then name = sample_name end
  help = plain and escape(help):gsub('\\"', '"') or escape(help)
  out[#out + 1] = ("# TYPE %s %s\n# HELP %s %s\n"):format(name, kind, name, help)

  local order, sums = {}, {}
  for _, sample in ipairs(samples) do
    local labels = { ('node="%s"'):format(escape(node_id)) }
    for i = 2, #sample, 2 do
      labels[#labels + 1] = ('%s="%s"'):format(sample[i], escape(sample[i + 1]))
    end

    local series = ("%s%s{%s}"):format(sample_name, sample.suffix or "", table.concat(labels, ","))
    if not sums[series] then order[#order + 1] = series end
    sums[series] = (sums[series] or 0) + sample[1]
  end

  for _, series in ipairs(order) do
    out[#out + 1] = ("%s %s\n"):format(series, core.format_number(sums[series]))
  end
end

-- -------------------------------------------------------------------------- requests and recorded metrics --

local CLASSES = 5 -- a route's first cells count its responses by status class (core/serve/timing.h)

--- Returns a sample with the labels of the series, plus `label` if it is given.
local function sample_of(metric, series, value, suffix, label, label_value)
  local sample = { value, suffix = suffix }
  for i, name in ipairs(metric.labels) do
    sample[2 * i] = name
    sample[2 * i + 1] = series.labels[i]
  end
  return util.append(sample, { label, label_value })
end

--- Adds the samples of a histogram. Cell `at` contains the sum, and the next cells contain the buckets.
local function add_histogram(samples, metric, series, at)
  local count = 0
  for i = 1, #metric.buckets + 1 do
    local bound = metric.buckets[i] and core.format_number(metric.buckets[i]) or "+Inf"
    count = count + series.cells[at + i]
    samples[#samples + 1] = sample_of(metric, series, count, "_bucket", "le", bound)
  end

  samples[#samples + 1] = sample_of(metric, series, count, "_count")
  samples[#samples + 1] = sample_of(metric, series, series.cells[at], "_sum")
end

--- Adds the HTTP metrics. A used route always has a series for 5xx, so that `rate` sees its first errors.
local function request_families(add, metric)
  local requests, durations = {}, {}
  for _, series in ipairs(metric.series) do
    local before = #requests
    for class = 1, CLASSES do
      if series.cells[class] > 0 or (class == CLASSES and #requests > before) then
        requests[#requests + 1] = sample_of(metric, series, series.cells[class], nil, "status", class .. "xx")
      end
    end
    if #requests > before then add_histogram(durations, metric, series, CLASSES + 1) end
  end

  add("dozor_http_requests", "counter", "HTTP responses by status class.", requests)
  local help = "Time from receiving a complete request to sending its response."
  add("dozor_http_request_duration_seconds", "histogram", help, durations)
end

local function timing_families(add, metric)
  local durations, waits, failures, help = {}, {}, {}, metric.families
  for _, series in ipairs(metric.series) do
    if timings.count(series.cells, timings.DURATION) > 0 then
      add_histogram(durations, metric, series, timings.DURATION)
      failures[#failures + 1] = sample_of(metric, series, series.cells[timings.FAILURES])
    end
    if timings.count(series.cells, timings.WAIT) > 0 then
      add_histogram(waits, metric, series, timings.WAIT)
    end
  end

  add(metric.name .. "_duration_seconds", "histogram", help.duration, durations)
  if help.wait then add(metric.name .. "_wait_duration_seconds", "histogram", help.wait, waits) end
  add(metric.name .. "_" .. help.failures[1], "counter", help.failures[2], failures)
end

local function recorded_family(add, metric)
  local samples = {}
  for _, series in ipairs(metric.series) do
    if metric.type == "histogram" then
      add_histogram(samples, metric, series, 1)
    else
      samples[#samples + 1] = sample_of(metric, series, series.cells[1])
    end
  end
  add(metric.name, metric.type, metric.help or metric.name, samples)
end

local WRITERS = { requests = request_families, timings = timing_families }

local function recorded_families(add, recorded)
  local dropped = {}
  for _, metric in ipairs(recorded) do
    local write = WRITERS[metric.type] or recorded_family
    if metric.type ~= "restarts" then write(add, metric) end -- see restart_families
    if metric.dropped > 0 then dropped[#dropped + 1] = { metric.dropped, "metric", metric.name } end
  end

  add("dozor_metrics_dropped", "counter", "Values dropped because their metric reached max_series.", dropped)
end

-- --------------------------------------------------------------------------------------- built-in metrics --

local function by_supervisor()
  local roots = {}
  for _, pid in ipairs(supervisor.list()) do
    local ok, stats = pcall(supervisor.stats, pid)
    if ok then
      local name = root_label(stats.path)
      local sum = roots[name] or { statuses = {} }
      roots[name] = sum
      if stats.restarts_left then sum.left = math.min(sum.left or math.huge, stats.restarts_left) end
      util.add_counts(sum.statuses, stats.children_by_status)
    end
  end
  return roots
end

--- Adds the restarts and moves of each root (core/supervisor/info_events.c), or zeros for a running root
--- with none.
local function restart_families(add, running, recorded)
  local restarts, moves = {}, {}

  local function count(name, restart_count, move_count)
    table.insert(restarts, { restart_count, "supervisor", name })
    table.insert(moves, { move_count, "supervisor", name })
  end

  for _, name in ipairs(running) do
    count(name, 0, 0)
  end
  for _, metric in ipairs(recorded) do
    if metric.type == "restarts" then
      for _, series in ipairs(metric.series or {}) do
        if series.cells[1] > 0 then count(series.labels[1], unpack(series.cells)) end
      end
    end
  end

  add("dozor_restarts", "counter", "Child restarts, including moves to another node.", restarts)
  add("dozor_moves", "counter", "Children moved because their node was lost.", moves)
end

local function supervisor_families(add, recorded)
  local children, left = {}, {}
  local roots = by_supervisor()
  for _, name in ipairs(util.sorted_keys(roots)) do
    local sup = roots[name]
    for _, status in ipairs(STATUSES) do
      children[#children + 1] = { sup.statuses[status] or 0, "supervisor", name, "status", status }
    end
    if sup.left then left[#left + 1] = { sup.left, "supervisor", name } end
  end

  add("dozor_children", "gauge", "Number of children by state.", children)
  restart_families(add, util.sorted_keys(roots), recorded)
  add("dozor_restarts_left", "gauge", "Restarts remaining before a supervisor gives up.", left)
end

local function work_families(add)
  local roots = require("dozor.inspect.work").by_root(MAX_ROOTS)
  local finished, failed, oldest = {}, {}, {}
  for i, name in ipairs(util.sorted_keys(roots)) do
    finished[i] = { roots[name].finished, "supervisor", name }
    failed[i] = { roots[name].failed, "supervisor", name }
    oldest[i] = { roots[name].oldest_ms / 1000, "supervisor", name }
  end

  add("dozor_work_finished", "counter", "Messages, temporary children and attempts that finished.", finished)
  add("dozor_work_failed", "counter", "Work that failed, including dropped messages.", failed)
  add("dozor_work_oldest_age_seconds", "gauge", "Age of the oldest unfinished work.", oldest)
end

--- Adds the metrics of problems. A check without problems has the value 0, so that alerts see an increase.
local function problem_families(add, problems, facts)
  local counts, lowered, samples, failed = {}, {}, {}, 0
  for _, problem in ipairs(problems) do
    local is_lowered = problem.severity ~= checks.BY_CODE[problem.code].severity -- recent or dismissed
    util.add_counts(is_lowered and lowered or counts, { [problem.code] = 1 })
  end

  for _, check in ipairs(checks.ALL) do
    table.insert(samples, { counts[check.code] or 0, "code", check.code, "severity", check.severity })
    if lowered[check.code] or check.begins_as_info then
      table.insert(samples, { lowered[check.code] or 0, "code", check.code, "severity", "info" })
    end
  end
  add("dozor_problems", "gauge", "The cluster's problems, as dozor status lists them.", samples)

  for _, root in ipairs(facts.missed_roots) do
    failed = failed + ((root.by_hand or root.parent) and 0 or 1)
  end
  add("dozor_supervisors_failed", "gauge", "Root supervisors that gave up or were killed.", failed)
end

local function failing_families(add, totals, starts)
  local samples = {}
  if totals then samples[1] = { totals.failing, "kind", "alarm" } end
  samples[#samples + 1] = { #starts, "kind", "start" }
  local help = "Alarms in the store, and starts of children on this node, that keep failing."
  add("dozor_failing", "gauge", help, samples)

  if not totals then return end
  local overdue_ms = totals.overdue[1] and core.wall_ms() - totals.overdue[1].at or 0
  help = "Time since the oldest overdue alarm was due; 0 unless an alarm is 10 s late."
  add("dozor_alarm_overdue_seconds", "gauge", help, overdue_ms / 1000)
end

local function queue_families(add, totals)
  if not totals then return end

  local help = "Durable messages that have not been handled; 100000 means at least that many."
  add("dozor_queue_messages", "gauge", help, totals.count)
  help = "Durable messages that are failing; 100000 means at least that many."
  add("dozor_queue_failing_messages", "gauge", help, totals.failing)

  local age_ms = totals.oldest and math.max(totals.oldest.age_ms, 0) or 0
  help = "Age of the oldest of the counted durable messages."
  add("dozor_queue_oldest_age_seconds", "gauge", help, age_ms / 1000)
end

local function server_families(add, servers)
  local open, limits = {}, {}
  for i, server in ipairs(servers) do
    open[i] = { server.connections, "server", server.address }
    limits[i] = { server.max_connections, "server", server.address }
  end

  add("dozor_server_connections", "gauge", "Open connections of a TCP or HTTP server.", open)
  add("dozor_server_max_connections", "gauge", "The server's option max_connections.", limits)
end

local function behavior_families(add)
  local sums = queries.behaviors()

  local function samples(key)
    local list = {}
    for i, name in ipairs(util.sorted_keys(sums)) do
      list[i] = { sums[name][key], "behavior", name }
    end
    return list
  end

  add("dozor_behavior_processes", "gauge", "Number of processes by behaviour.", samples "processes")
  local help = "Messages waiting in process mailboxes, by behaviour."
  add("dozor_behavior_messages", "gauge", help, samples "messages")
  help = "Process memory outside the Lua heap, including messages, by behaviour."
  add("dozor_behavior_memory_bytes", "gauge", help, samples "bytes")
end

--- Counts the open descriptors, or returns nil without /proc. Since Linux 6.2, that is the directory's size.
local function count_open_files(uv, max_fds)
  local directory = uv.fs_stat "/proc/self/fd"
  if directory and directory.size > 0 then return directory.size end

  local entries, _, code = uv.fs_scandir "/proc/self/fd"
  if not entries then return code == "EMFILE" and max_fds or nil end

  local count = 0
  while uv.fs_scandir_next(entries) do
    count = count + 1
  end
  return count
end

--- Adds the OS process's metrics under Prometheus' standard names, unless the program has used those names.
local function process_families(add, recorded, host)
  local uv, is_taken = require "dozor.uv", {}
  for _, metric in ipairs(recorded) do
    is_taken[metric.name] = true
  end

  local function add_value(name, kind, help, value)
    if value and not (is_taken[name] or is_taken[name .. "_total"]) then add(name, kind, help, value) end
  end

  local usage = assert(uv.getrusage())
  local seconds = usage.utime.sec + usage.stime.sec + (usage.utime.usec + usage.stime.usec) / 1e6
  local help = "User and system CPU time, without the store's agents."
  add_value("process_cpu_seconds", "counter", help, seconds)

  help = "Number of open file descriptors."
  add_value("process_open_fds", "gauge", help, count_open_files(uv, host.max_fds))
  add_value("process_max_fds", "gauge", "The limit on open file descriptors.", host.max_fds)
  add_value("process_resident_memory_bytes", "gauge", "Resident memory of the OS process.", host.memory_bytes)
end

--- Adds the metrics of the node's memory. `memory` is nil on a simulated node.
local function memory_families(add, memory)
  if not memory then return end

  local help = "Memory of the node's container, or else of its OS process, that the kernel cannot drop."
  add("dozor_memory_used_bytes", "gauge", help, memory.used_bytes)
  help = "Memory of the node's container or machine, including the swap that it may use."
  add("dozor_memory_limit_bytes", "gauge", help, memory.limit_bytes)
  help = "Times that load was refused, delayed or ended because the node was short of memory."
  add("dozor_memory_refusals", "counter", help, memory.refusals)
end

--- Returns this node's metrics as text.
---@param node_id string
---@param plain? boolean use Prometheus' text format, in which a counter's family name ends in _total
---@return string
function M.text(node_id, plain)
  local host, out = core_request.call(core.system(), core_request.STATS_HOST), {}
  local lua_bytes, nodes = 0, {}
  for _, worker in ipairs(host.workers) do
    lua_bytes = lua_bytes + worker.memory_bytes
  end

  for _, record in ipairs(require("dozor.cluster").nodes()) do
    nodes[record.status] = (nodes[record.status] or 0) + 1
  end
  local states = {}
  for _, status in ipairs { "up", "suspect", "draining" } do
    states[#states + 1] = { nodes[status] or 0, "status", status }
  end

  local report, facts = monitor.report(host)
  local function add(...) write_family(out, { ... }, node_id, plain) end

  local help = "Always 1; the label is dozor's version."
  add("dozor_build_info", "gauge", help, { { 1, "version", host.version } })
  add("dozor_uptime_seconds", "gauge", "Time since the host started.", host.uptime_ms / 1000)
  add("dozor_processes", "gauge", "Number of processes on this node.", host.processes)
  add("dozor_lua_memory_bytes", "gauge", "Memory used by Lua.", lua_bytes)
  memory_families(add, host.memory)
  add("dozor_workers_lost", "counter", "Worker threads abandoned because they were stuck.", host.workers_lost)

  add("dozor_nodes", "gauge", "Number of cluster nodes by status, as seen from this node.", states)
  help = "Nodes that are lost, or with expect_nodes, the number that the cluster lacks."
  add("dozor_missing_nodes", "gauge", help, queries.missing_nodes(expected_nodes.count()))
  help = "Messages waiting in the fullest mailbox."
  add("dozor_fullest_mailbox_messages", "gauge", help, facts.backlogs[1] and facts.backlogs[1].mailbox or 0)
  add("dozor_messages_received", "counter", "Messages received from other nodes.", host.cluster.messages_in)
  add("dozor_messages_sent", "counter", "Messages sent to other nodes.", host.cluster.messages_out)
  help = "Broadcasts that members of groups have lost, one for each member (experimental)."
  add("dozor_broadcasts_dropped", "counter", help, (core.broadcast_totals()))

  local recorded = queries.metrics()
  require("dozor.program.usage").export(recorded)
  supervisor_families(add, recorded)
  work_families(add)
  server_families(add, host.servers)
  if store.is_open() then
    help = "1 if this node can save state, otherwise 0."
    add("dozor_store_available", "gauge", help, facts.store_error and 0 or 1)
  end

  problem_families(add, report.problems, facts)
  failing_families(add, facts.alarms, facts.shared.failing or {})
  queue_families(add, facts.queue)
  behavior_families(add)
  if not core.simulated then process_families(add, recorded, host) end
  recorded_families(add, recorded)

  out[#out + 1] = "# EOF\n"
  return table.concat(out)
end

return M
