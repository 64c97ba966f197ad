--- timings.lua - the rates and latencies of the last one to two minutes, for `dozor why` and the dashboard.
--- runtime/timings.lua describes what is measured.

local core = require "dozor.core"
local metrics = require "dozor.runtime.metrics"
local core_request = require "dozor.runtime.request"
local text = require "dozor.control.text"
local timings = require "dozor.runtime.timings"
local util = require "dozor.runtime.util"

local M = {}

local BUCKETS, FAILURES, DURATION, WAIT = timings.BUCKETS, timings.FAILURES, timings.DURATION, timings.WAIT
local KINDS = { operation = "operation", step = "step", http_client = "HTTP to" }
local NOTABLE_MS = 25
local SHOWN_ROWS, SHOWN_CHILDREN = 12, 3

---@class dozor.inspect.SlowWork
---@field duration_ms number
---@field age_ms number since it has ended
---@field child? string
---@field trace_id? string

---@class dozor.inspect.RecentSeries
---@field kind dozor.runtime.TimedKind
---@field supervisor string empty for an HTTP request that no child has made
---@field name string the operation, the step or the host
---@field cells number[]
---@field rate number per second
---@field slowest dozor.inspect.SlowWork[]

---@class dozor.inspect.Timing
---@field kind dozor.runtime.TimedKind
---@field supervisor string
---@field name? string nil for the total of a supervisor
---@field count integer
---@field rate number per second
---@field failures integer
---@field p50_ms number estimated from the buckets, like the next two
---@field p99_ms number
---@field wait_p99_ms? number
---@field longest_wait_ms? number the upper bound of its bucket
---@field slowest dozor.inspect.SlowWork[] longest first

--- Returns this node's series that have had work recently.
---@param supervisor? string only those of this root supervisor
---@param host? table the reply to STATS_HOST
---@return dozor.inspect.RecentSeries[]
function M.of_node(supervisor, host)
  local list, uptime_ms = {}, (host or core_request.call(core.system(), core_request.STATS_HOST)).uptime_ms

  local function add(kind, labels)
    local series = core.metric_series(assert(timings.metric(kind)), table.concat(labels, "\0"))
    local cells, slowest, window_ms = core.recent_timings(series)
    local count = timings.count(cells, DURATION)
    if count == 0 then return end

    local rate = 1000 * count / math.max(math.min(window_ms, uptime_ms), 1000)
    local recent = { kind = kind, supervisor = labels[1], name = labels[2], cells = cells, rate = rate }
    recent.slowest = slowest
    table.insert(list, recent)
  end

  for _, metric in ipairs(metrics.read()) do
    if metric.type == "timings" then
      for _, series in ipairs(metric.series or {}) do
        if not supervisor or series.labels[1] == supervisor then add(metric.kind, series.labels) end
      end
    end
  end
  return list
end

--- Interpolates within a bucket, as Prometheus' histogram_quantile does. Returns nil if there are no values.
local function quantile_ms(cells, at, fraction)
  local rank = fraction * timings.count(cells, at)
  if rank == 0 then return nil end

  for i, bound in ipairs(BUCKETS) do
    local lower, count = BUCKETS[i - 1] or 0, cells[at + i]
    if rank <= count then return 1000 * (lower + (bound - lower) * rank / count) end
    rank = rank - count
  end
  return 1000 * BUCKETS[#BUCKETS]
end

---@param all dozor.inspect.RecentSeries[]
---@return dozor.inspect.Timing
local function combine(all, name)
  local cells, timing = {}, { kind = all[1].kind, supervisor = all[1].supervisor, name = name, rate = 0 }
  timing.slowest = {}
  for _, series in ipairs(all) do
    util.add_counts(cells, series.cells)
    util.append(timing.slowest, series.slowest)
    timing.rate = timing.rate + series.rate
  end
  table.sort(timing.slowest, function(a, b) return a.duration_ms > b.duration_ms end)

  -- An estimate from a wide bucket can exceed the longest measured duration, so it is capped at that.
  local longest_ms = timing.slowest[1] and timing.slowest[1].duration_ms or math.huge
  timing.count = timings.count(cells, DURATION)
  timing.failures = cells[FAILURES]
  timing.p50_ms = math.min(assert(quantile_ms(cells, DURATION, 0.5)), longest_ms)
  timing.p99_ms = math.min(assert(quantile_ms(cells, DURATION, 0.99)), longest_ms)
  timing.longest_wait_ms = quantile_ms(cells, WAIT, 1)
  timing.wait_p99_ms = quantile_ms(cells, WAIT, 0.99)
  return timing
end

--- Merges the nodes' series. The results are sorted by p99, longest first.
---@param list dozor.inspect.RecentSeries[]
---@param is_total? boolean merge all series of one kind and supervisor
---@return dozor.inspect.Timing[]
function M.merge(list, is_total)
  local groups, merged = {}, {}
  for _, series in ipairs(list) do
    local key = table.concat({ series.kind, series.supervisor, is_total and "" or series.name }, "\0")
    if KINDS[series.kind] then -- a newer node may measure other kinds
      groups[key] = groups[key] or {}
      table.insert(groups[key], series)
    end
  end

  for i, key in ipairs(util.sorted_keys(groups)) do
    merged[i] = combine(groups[key], not is_total and groups[key][1].name or nil)
  end
  table.sort(merged, function(a, b) return a.p99_ms > b.p99_ms end)
  return merged
end

-- ----------------------------------------------------------------------------------------------- printing --

local function latency(ms)
  if not ms then return "" end
  if ms < 1 then return "< 1 ms" end
  if ms < 1000 then return ("%d ms"):format(ms + 0.5) end
  return text.duration(ms)
end

local function title_of(timing) return KINDS[timing.kind] .. " " .. text.line(timing.name, 60) end

---@param work dozor.inspect.SlowWork
local function work_text(work)
  local trace = work.trace_id and ", trace " .. work.trace_id or ""
  return ("%s (%s ago)%s"):format(latency(work.duration_ms), text.duration(work.age_ms), trace)
end

--- Names the children that have the most of a series' slowest work. One child that dominates is the cause.
---@param timing dozor.inspect.Timing
local function print_slowest(out, timing)
  local slowest = util.first(timing.slowest, 8)
  local groups = util.group_by(slowest, function(work) return work.child end)
  util.stable_sort(groups, function(group) return -#group end)

  if groups[1] then out("  the %d slowest of %s:\n", #slowest, title_of(timing)) end
  for _, group in ipairs(util.first(groups, SHOWN_CHILDREN)) do
    out("    %d by %s, up to %s\n", #group, text.name(group[1].child), work_text(group[1]))
  end
end

--- Prints a table of timings, and the children behind the two slowest.
---@param merged dozor.inspect.Timing[]
function M.print(out, merged)
  if not merged[1] then return end

  local rows = { { "  IN THE LAST 1-2 MINUTES", "PER S", "P50", "P99", "WAIT P99", "FAILED" } }
  for i, timing in ipairs(merged) do
    if i <= SHOWN_ROWS or timing.failures > 0 and #rows <= 2 * SHOWN_ROWS then
      local rate = timing.rate < 10 and ("%.2f"):format(timing.rate) or text.number(timing.rate)
      local row = { "  " .. title_of(timing), rate, latency(timing.p50_ms), latency(timing.p99_ms) }
      table.insert(rows, util.append(row, { latency(timing.wait_p99_ms), text.number(timing.failures) }))
    end
  end

  out(text.columns(rows, { [2] = true, [3] = true, [4] = true, [5] = true, [6] = true }))
  if #merged >= #rows then out("  and %s faster ones\n", text.number(#merged - #rows + 1)) end

  for _, timing in ipairs(util.first(merged, 2)) do
    print_slowest(out, timing)
  end
end

--- Prints the longest piece of each kind of work with which a child is among the slowest.
---@param merged dozor.inspect.Timing[] of its root supervisor
---@param child string
function M.print_child(out, merged, child)
  for _, timing in ipairs(merged) do
    for _, work in ipairs(timing.slowest) do
      if work.child == child and work.duration_ms >= NOTABLE_MS then
        out("  slow: %s took %s\n", title_of(timing), work_text(work))
        break
      end
    end
  end
end

--- Returns the longest operation of another supervisor, if this one's messages have had to wait and its own
--- handlers do not explain that. A handler that computes holds up every child on its worker.
---@param all dozor.inspect.Timing[]
---@param supervisor string
---@return { title: string, work: dozor.inspect.SlowWork }?
function M.find_neighbour(all, supervisor)
  local own_ms, has_waited, found = NOTABLE_MS, false, nil
  for _, timing in ipairs(all) do
    local work = timing.kind == "operation" and timing.slowest[1]
    if timing.supervisor == supervisor then
      has_waited = has_waited or (timing.longest_wait_ms or 0) > NOTABLE_MS
      own_ms = math.max(own_ms, work and work.duration_ms or 0)
    elseif work and work.child and not (found and found.work.duration_ms > work.duration_ms) then
      found = { title = title_of(timing), work = work }
    end
  end

  if has_waited and found and found.work.duration_ms > own_ms then return found end
end

---@param neighbour { title: string, work: dozor.inspect.SlowWork }
function M.print_neighbour(out, neighbour)
  local work = neighbour.work
  out(
    "  messages have waited, and %s of %s took %s\n",
    neighbour.title,
    text.name(work.child),
    work_text(work)
  )
  out "    if that was CPU time, it held up the other children on its worker    dozor profile\n"
end

return M
