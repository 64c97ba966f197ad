--- exporter.lua - the process that sends a host's spans to an OpenTelemetry collector, over OTLP/HTTP with
--- Protocol Buffers (otlp.lua). core/proc/tracer.c encodes and queues the spans, and reads the sampler's
--- settings. The environment variables and the retries follow OpenTelemetry's specification of the OTLP
--- exporter.

local calendar = require "dozor.durable.calendar"
local core = require "dozor.core"
local http_client = require "dozor.http.client"
local log = require "dozor.log"
local metrics = require "dozor.runtime.metrics"
local otlp = require "dozor.telemetry.otlp"
local process = require "dozor.process"
local core_request = require "dozor.runtime.request"
local spawn = require "dozor.runtime.spawn"
local util = require "dozor.runtime.util"

local M = {}

local DELAY_MS, TIMEOUT_MS = 5000, 10000
local SHUTDOWN_MS = 700
local RETRY_PAUSES_MS = { 1000, 2000, 4000, 8000 }
local LONGEST_PAUSE_MS = 300000 -- a wrong Retry-After must not end the export for good
local IS_RETRYABLE = util.set_of { 429, 502, 503, 504 }
local RESPONSE_BYTES, SHOWN_MESSAGE_BYTES = 65536, 200
local WARN_EVERY_MS = 60000

-- ----------------------------------------------------------------------------------------------- settings --

local function variable(name)
  local value = os.getenv(name)
  if value ~= "" then return value end
end

--- Returns an option of the exporter, and the name of its variable. The variable for traces takes precedence.
local function option(suffix)
  local name = "OTEL_EXPORTER_OTLP_TRACES_" .. suffix
  if not variable(name) then name = "OTEL_EXPORTER_OTLP_" .. suffix end
  return variable(name), name
end

local function duration_ms(default, value, name)
  if not value then return default end
  if util.is_integer(tonumber(value), 1, 2 ^ 31) then return tonumber(value) end

  log.warn(("%s must be a number of milliseconds; using %d"):format(name, default), { value = value })
  return default
end

--- Parses "key=value,key=value". The text is never logged, because it may contain a credential.
local function pairs_of(list, name)
  local found = {}
  for item in (list or ""):gmatch "[^,]+" do
    local key, value = item:match "^%s*([^=%s]+)%s*=%s*(.-)%s*$"
    if key then
      found[util.percent_decode(key)] = util.percent_decode(value)
    else
      log.warn(("%s must be a list such as key=value,key=value; ignoring one of its items"):format(name))
    end
  end
  return found
end

--- Returns the options of each HTTP request, apart from its body. Raises if they are not valid.
local function read_request()
  local protocol, protocol_name = option "PROTOCOL"
  if protocol and protocol ~= "http/protobuf" then
    error(("%s is %s, but only http/protobuf is supported"):format(protocol_name, protocol), 0)
  end

  local url, url_name = option "ENDPOINT" ---@cast url -?
  if not url:lower():find "^https?://" then error(url_name .. " must begin with http:// or https://", 0) end
  if not url_name:find "TRACES" then url = url:gsub("/$", "") .. "/v1/traces" end

  local headers = http_client.read_headers(pairs_of(option "HEADERS"))
  headers["content-type"] = "application/x-protobuf"
  return {
    url = url,
    headers = headers,
    timeout_ms = duration_ms(TIMEOUT_MS, option "TIMEOUT"),
    ca_file = option "CERTIFICATE",
    cert_file = option "CLIENT_CERTIFICATE",
    key_file = option "CLIENT_KEY",
    max_body_bytes = RESPONSE_BYTES,
    max_redirects = 0,
  }
end

local function read_resource()
  local resource = pairs_of(variable "OTEL_RESOURCE_ATTRIBUTES", "OTEL_RESOURCE_ATTRIBUTES")
  resource["service.name"] = variable "OTEL_SERVICE_NAME"
    or resource["service.name"]
    or "unknown_service:dozor"

  resource["telemetry.sdk.name"] = "dozor"
  resource["telemetry.sdk.language"] = "lua"
  resource["telemetry.sdk.version"] = core_request.call(core.system(), core_request.STATS_HOST).version
  return resource
end

-- ------------------------------------------------------------------------------------------------ sending --

---@class dozor.runtime.Exporter
---@field request table
---@field resource table<string, string>
---@field is_stopping? true
---@field warned_at number
---@field resumes_at number no request is sent before this time of `core.now`, except in a shutdown
---@field exported dozor.Counter
---@field dropped dozor.Counter

local function drop(self, count, cause)
  self.dropped:inc(count)

  if core.now() < self.warned_at + WARN_EVERY_MS then return end
  self.warned_at = core.now()
  log.warn("spans were dropped; dozor_spans_dropped_total counts them", { count = count, cause = cause })
end

--- Returns the pause that a Retry-After header asks for, in seconds or as a date (RFC 9110, section 10.2.3).
local function retry_after_ms(value)
  if value:find "^%d+$" then return 1000 * tonumber(value) end

  local day, name, year, hour, minute, second =
    value:match "^%a+, (%d%d) (%u%l%l) (%d%d%d%d) (%d%d):(%d%d):(%d%d) GMT$"
  local month_at = name and ("JanFebMarAprMayJunJulAugSepOctNovDec"):find(name)
  if not month_at then return 0 end

  local days = calendar.first_day(tonumber(year) --[[@as integer]], (month_at + 2) / 3) + day - 1
  return 1000 * (((days * 24 + hour) * 60 + minute) * 60 + second) - core.wall_ms()
end

local function postpone(self, pause_ms)
  self.resumes_at = math.max(self.resumes_at, core.now() + math.min(pause_ms, LONGEST_PAUSE_MS))
end

--- Counts the spans of a batch that the collector has answered with a success, which may be a partial one.
local function count_accepted(self, count, body)
  local is_valid, rejected, message = pcall(otlp.decode_rejection, body)
  rejected = is_valid and rejected > 0 and math.min(rejected, count) or 0

  self.exported:inc(count - rejected)
  if rejected == 0 then return end
  drop(self, rejected, "the collector has rejected them: " .. message:sub(1, SHOWN_MESSAGE_BYTES))
end

--- Returns nothing after a success. Otherwise returns the cause, and whether another attempt may succeed.
local function post(self, body, count)
  local pause_ms = self.is_stopping and 0 or self.resumes_at - core.now()
  if pause_ms > 0 then process.receive(pause_ms, function() return self.is_stopping end) end

  self.request.body = body
  local ok, response = pcall(http_client.send_unmeasured, self.request) ---@type boolean, any
  if not ok then return tostring(response.message), response.code ~= "too_large" end
  if response.status >= 200 and response.status < 300 then
    return count_accepted(self, count, response.body)
  end

  local is_retryable = IS_RETRYABLE[response.status]
  if is_retryable then postpone(self, retry_after_ms(response.headers["retry-after"] or "")) end
  return ("the collector has responded with the status %d"):format(response.status), is_retryable
end

local function send_batch(self, spans, count)
  local body = otlp.encode_request(self.resource, spans)
  local cause, is_retryable = post(self, body, count)
  for _, pause_ms in ipairs(RETRY_PAUSES_MS) do
    if not is_retryable or self.is_stopping then break end
    postpone(self, pause_ms * (0.5 + math.random()))
    cause, is_retryable = post(self, body, count)
  end

  if cause then drop(self, count, cause) end
end

--- Sends the batches that are full, and then the one that is being filled.
local function send_queue(self)
  repeat
    local spans, count, overflow, has_more = core.take_spans()
    if overflow > 0 then drop(self, overflow, "the queue is full, because the collector does not keep up") end
    if count > 0 then send_batch(self, spans, count) end
  until not has_more
end

local function run_sender(self)
  local delay_ms = duration_ms(DELAY_MS, variable "OTEL_BSP_SCHEDULE_DELAY", "OTEL_BSP_SCHEDULE_DELAY")
  while not self.is_stopping do
    process.receive(delay_ms)
    repeat
    until not process.receive(0) -- one pass serves all the batches that have been announced
    send_queue(self)
  end
  send_queue(self)
end

--- The body of the exporter's process, which is a shutdown hook. A helper does the sending, so that the
--- shutdown need not wait for a collector.
function M.run()
  local is_valid, request = pcall(read_request)
  if not is_valid then
    local cause = type(request) == "table" and request.message or request
    log.error("spans will not be exported", { cause = cause })
    repeat -- waits for the shutdown, because the host would restart this process
    until type(process.receive()) == "table"
    return
  end

  local self = { request = request, resource = read_resource(), warned_at = -math.huge, resumes_at = 0 }
  self.exported =
    metrics.define("counter", "dozor_spans_exported", { help = "Spans that the collector took." })
  self.dropped = metrics.define("counter", "dozor_spans_dropped", { help = "Spans that were not exported." })
  local sender = assert(spawn.hidden(function() run_sender(self) end, nil, { link = true }))

  -- The shutdown request is a table. Any other message announces a full batch.
  local message = process.receive()
  while type(message) ~= "table" do
    process.send(sender, "a batch is full")
    message = process.receive()
  end

  self.is_stopping = true
  process.unlink(sender)
  process.monitor(sender)
  process.send(sender, "stop")

  local limit_ms = math.min(SHUTDOWN_MS, message.time_left_ms)
  if process.receive(limit_ms, {}) then return end
  process.kill(sender)
  log.warn "the last spans were dropped, because the collector has not responded in time for the shutdown"
end

return M
