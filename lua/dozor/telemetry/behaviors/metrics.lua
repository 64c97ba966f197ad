--- metrics.lua - a handler for http_server that serves this node's metrics and health checks.
--- `dozor run --metrics HOST:PORT` starts one.
---
---     { id = "metrics", behavior = "http_server", args = { { port = 9464, behavior = "metrics" } } }
---
--- GET /metrics    the metrics of this node in the OpenMetrics format; in Prometheus' text format if an
---                 Accept header does not name OpenMetrics
--- GET /healthz    200 while the node is responsive
--- GET /readyz     200, or 503 with the problems that keep this node from serving (health/checks.lua)

local dozor = require "dozor"
local core = require "dozor.core"
local telemetry_metrics = require "dozor.telemetry.metrics"
local monitor = require "dozor.health.monitor"
local redaction = require "dozor.runtime.redaction"

local M = { version = 1 }

local TYPE = "application/openmetrics-text; version=1.0.0; charset=utf-8"
local PLAIN = "text/plain; version=0.0.4; charset=utf-8"

--- Returns the response to /readyz. Causes are redacted, because the endpoint needs no key.
local function readiness()
  local lines, names = {}, table.concat(redaction.published_names(), "\0") .. "\0"
  for i, problem in ipairs(monitor.unready_problems()) do
    lines[i] = ("%s: %s %s\n"):format(problem.code, problem.subject, core.redact(problem.cause, names))
  end
  return lines[1] and dozor.http.response { status = 503, body = table.concat(lines) } or "ready\n"
end

function M.init() return {} end

function M.handle_call(request)
  if request.method ~= "GET" and request.method ~= "HEAD" then
    return dozor.http.response { status = 405, headers = { allow = "GET" }, body = "only GET is supported\n" }
  end

  if request.path == "/metrics" then
    local accept = request.headers and request.headers.accept
    local plain = accept and not accept:find "openmetrics"
    return dozor.http.response {
      headers = { ["content-type"] = plain and PLAIN or TYPE },
      body = telemetry_metrics.text(dozor.node(), plain),
    }
  end

  if request.path == "/healthz" then return "ok\n" end
  if request.path == "/readyz" then return readiness() end
  return nil
end

return M
