--- metrics.lua - implements counters, gauges and histograms with the host's cells (core/base/metrics.h), and
--- reads their values. A counter or gauge has one cell. A histogram has one cell for its sum, one for each
--- bucket, and one for larger values. Users go through `dozor.metrics`; dozor's own metrics call M.define
--- directly.

local core = require "dozor.core"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"
local loading = require "dozor.runtime.loading"
local util = require "dozor.runtime.util"

local M = {}

local metric_update = core.metric_update
local COUNT, ADD, SET, OBSERVE = 0, 1, 2, 3 -- enum metric_change

local DEFAULT_SERIES, MAX_SERIES = 1000, 10000
local MAX_LABELS, MAX_BUCKETS, LABEL_BYTES = 16, 64, 256
local SECONDS = { 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10 }
local RESERVED_LABELS = { node = true, le = true }
local NAME = "^[%a_][%w_]*$"

-- ------------------------------------------------------------------------------------------------- series --

local function label_value(metric, labels, name)
  local value = labels[name]
  local kind = type(value)
  if kind == "string" then return value end
  if kind == "number" then return core.format_number(value) end
  if kind == "boolean" then return tostring(value) end
  check.fail(("the label %s of %s"):format(name, metric.name), "a string, a number or a boolean", value)
end

--- LuaJIT compiles all of this but `gsub`, and a single label needs no new string.
local function key_part(metric, labels, name)
  local text = label_value(metric, labels, name)
  if #text > LABEL_BYTES then text = text:sub(1, LABEL_BYTES) end
  if text:find("\0", 1, true) then text = text:gsub("%z", "?") end
  return text
end

local function check_labels(metric, labels)
  if type(labels) ~= "table" then check.fail("labels", "a table that maps label names to values", labels) end
  for name in pairs(labels) do
    if not metric.is_label[name] then
      local known = table.concat(metric.labels, ", ")
      local expected = known == "" and "declared in its `labels`" or "one of " .. known
      check.fail("a label of " .. metric.name, expected, name)
    end
  end
end

local function key_of(metric, labels)
  local names = metric.labels
  if labels == nil and not names[1] then return "" end

  -- Skip `check_labels` if `labels` contains only the metric's first label, which is known to be valid. The
  -- loop in `check_labels` would end LuaJIT's trace.
  local name = type(labels) == "table" and next(labels)
  if name ~= names[1] or next(labels, name) ~= nil then check_labels(metric, labels) end

  local key = names[1] and key_part(metric, labels, names[1]) or ""
  for i = 2, #names do
    key = key .. "\0" .. key_part(metric, labels, names[i])
  end
  return key
end

---@param may_end? boolean if true, the series may be removed when the calling child's process ends
local function update(metric, labels, change, number, may_end)
  return metric_update(metric.handle, key_of(metric, labels), change, number, may_end)
end

local function remove(metric, labels) core.metric_remove(metric.handle, key_of(metric, labels)) end

local function check_finite(argument, value)
  if type(value) ~= "number" or value - value ~= 0 then check.fail(argument, "a finite number", value) end
end

--- Normalizes the arguments of `inc` and `dec`. The amount defaults to 1, and may be omitted before the
--- labels.
local function amount_and_labels(amount, labels)
  if labels == nil and type(amount) == "table" then return 1, amount end
  if amount == nil then return 1, labels end
  check_finite("amount", amount)
  return amount, labels
end

-- -------------------------------------------------------------------------------------------------- types --

local Counter, Gauge, Histogram = { remove = remove }, { remove = remove }, { remove = remove }
local TYPES =
  { counter = { __index = Counter }, gauge = { __index = Gauge }, histogram = { __index = Histogram } }

function Counter:inc(amount, labels)
  amount, labels = amount_and_labels(amount, labels)
  if amount < 0 then check.fail("amount", "a number >= 0, because a counter only increases", amount) end
  update(self, labels, COUNT, amount)
end

function Gauge:set(value, labels)
  check_finite("value", value)
  -- The top-level code of a Lua file runs in whichever child first needs the file. If that code sets a gauge,
  -- the value does not describe the child, so the gauge's series must not be removed when the child ends.
  update(self, labels, SET, value, self.labels[1] ~= nil and not loading.is_in_file())
end

function Gauge:inc(amount, labels)
  amount, labels = amount_and_labels(amount, labels)
  update(self, labels, ADD, amount)
end

function Gauge:dec(amount, labels)
  amount, labels = amount_and_labels(amount, labels)
  self:inc(-amount, labels)
end

function Histogram:observe(value, labels)
  check_finite("value", value)
  local buckets, below = self.buckets, 0
  while buckets[below + 1] and value > buckets[below + 1] do
    below = below + 1
  end
  update(self, labels, OBSERVE + below, value)
end

-- ----------------------------------------------------------------------------------------------- defining --

local function check_list(argument, list, limit)
  local expected = ("a list of at most %d entries"):format(limit)
  check.list(argument, list, expected)
  if #list > limit then check.fail(argument, expected, list) end
end

local function label_set(labels)
  local set = {}
  check_list("labels", labels, MAX_LABELS)
  for _, name in ipairs(labels) do
    local is_valid = type(name) == "string" and name:find(NAME) and not name:find "^__"
    if not is_valid or RESERVED_LABELS[name] or set[name] then
      check.fail("a label", 'a unique name of letters, digits and _, other than "node" and "le"', name)
    end
    set[name] = true
  end
  return set
end

local function check_buckets(buckets)
  check_list("buckets", buckets, MAX_BUCKETS)
  for i, bound in ipairs(buckets) do
    check_finite("a bucket", bound)
    if i > 1 and bound <= buckets[i - 1] then
      check.fail("a bucket", "larger than the previous bucket", bound)
    end
  end
end

local function signature(about)
  local labels, buckets = table.concat(about.labels, ", "), table.concat(about.buckets, ", ")
  if buckets ~= "" then buckets = (" and the buckets { %s }"):format(buckets) end
  return ("a %s with the labels { %s }%s"):format(about.type, labels, buckets)
end

--- Defines a metric, or finds the one that any worker has defined under this name.
---@param kind "counter"|"gauge"|"histogram"
---@param name string
---@param options? dozor.MetricOptions
function M.define(kind, name, options)
  if type(name) ~= "string" or not name:find(NAME) then
    check.fail("name", "a string of letters, digits and _", name)
  end
  local known = { "help", "labels", "max_series", kind == "histogram" and "buckets" or nil }
  options = check.options("options", options, known)

  local labels, limit = options.labels or {}, options.max_series or DEFAULT_SERIES
  local buckets = {}
  if kind == "histogram" then buckets = options.buckets or SECONDS end
  local is_label = label_set(labels)
  check_buckets(buckets)
  if options.help ~= nil then check.text("help", options.help) end
  if not util.is_integer(limit, 1, MAX_SERIES) then
    check.fail("max_series", "an integer from 1 to " .. MAX_SERIES, limit)
  end

  if kind == "counter" then name = name:gsub("(.)_total$", "%1") end
  local about = { type = kind, help = options.help, labels = labels, buckets = buckets }
  local cells = kind == "histogram" and #buckets + 2 or 1
  local handle, first, first_name = core.metric_define(name, core.json_encode(about), cells, limit, kind)
  if not handle then
    check.fail("name", "the name of an existing metric (the limit of 1000 metrics has been reached)", name)
  end

  -- An earlier definition takes precedence, so this one must agree with it.
  first = core.json_decode(first)
  if first_name ~= name then
    local expected = 'a name that does not clash with the %s "%s" (a %s)'
    local rule = "counter also uses NAME_total, and a histogram NAME_bucket, NAME_count and NAME_sum"
    check.fail("name", expected:format(first.type, first_name, rule), name)
  end
  if signature(first) ~= signature(about) then
    local text =
      "the metric %s is %s, and cannot become %s while the node runs; use another name, or restart the node"
    errors.raise("bad_argument", text:format(name, signature(first), signature(about)), { argument = "name" })
  end

  local metric =
    { name = name, handle = handle, labels = first.labels, is_label = is_label, buckets = first.buckets }
  if not labels[1] then update(metric, nil, COUNT, 0) end -- exports the metric before its first update
  return setmetatable(metric, TYPES[kind])
end

-- ------------------------------------------------------------------------------------------------ reading --

local function split(key, count) return util.first(util.words(key .. "\0", "(%Z*)%z"), count) end

--- The metrics of this host, sorted by name. Each series is { labels = { value, ... }, cells = { ... } }.
---@return table[] metrics each { name, type, help, labels, buckets, dropped, series }
function M.read()
  local list = {}
  for name, found in pairs(core.metrics_read()) do
    local metric = core.json_decode(found.about)
    metric.name = name
    metric.dropped = found.dropped
    metric.series = {}
    for i, key in ipairs(util.sorted_keys(found.series)) do
      metric.series[i] = { labels = split(key, #metric.labels), cells = found.series[key] }
    end
    list[#list + 1] = metric
  end

  table.sort(list, function(a, b) return a.name < b.name end)
  return list
end

return M
