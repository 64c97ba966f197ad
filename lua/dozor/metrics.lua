--- metrics.lua - `dozor.metrics`: a program's own counters, gauges and histograms, which /metrics and the
--- dashboard show. `_meta/dozor.lua` documents the functions.

local check = require "dozor.check"
local metrics = require "dozor.runtime.metrics"

local M = {}

local function define(kind, name, options)
  if type(name) == "string" and name:find "^dozor_" then
    check.fail("name", 'a name without the reserved prefix "dozor_"', name)
  end
  return metrics.define(kind, name, options)
end

---@param name string
---@param options? dozor.MetricOptions
---@return dozor.Counter
function M.counter(name, options) return define("counter", name, options) end

---@param name string
---@param options? dozor.MetricOptions
---@return dozor.Gauge
function M.gauge(name, options) return define("gauge", name, options) end

---@param name string
---@param options? dozor.MetricOptions
---@return dozor.Histogram
function M.histogram(name, options) return define("histogram", name, options) end

return M
