--- export_spec.lua - the spans that a node sends over OTLP/HTTP. The node is export/service.lua, and this host is its
--- collector. The field numbers are those of OpenTelemetry's trace.proto.
--- Covers: core/vm/process/lib_trace.c

local dozor = require "dozor"
local ffi = require "ffi"

local SERVICE = debug.getinfo(1, "S").source:match "^@(.*/)" .. "export/service.lua"
local TRACE_ID, PARENT_ID = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
local INTERNAL, SERVER, CLIENT, CONSUMER = 1, 2, 3, 5

--- Returns the values of each field of a Protocol Buffers message, by number.
local function decode(bytes)
  local fields, at = setmetatable({}, { __index = function() return {} end }), 1
  local function varint()
    local byte = bytes:byte(at)
    at = at + 1
    return byte < 128 and byte or byte - 128 + 128 * varint()
  end
  local function take(count)
    at = at + count
    assert(at <= #bytes + 1, "a field is cut off")
    return bytes:sub(at - count, at - 1)
  end
  local readers = { [0] = varint }
  readers[1] = function() return tonumber(ffi.cast("const uint64_t *", take(8))[0] / 1000) / 1000 end
  readers[2] = function() return take(varint()) end
  while at <= #bytes do
    local tag = varint()
    local values = fields[math.floor(tag / 8)]
    table.insert(values, readers[tag % 8]())
    fields[math.floor(tag / 8)] = values
  end
  return fields
end

local function attributes_of(pairs_of_bytes)
  local attributes = {}
  for _, bytes in ipairs(pairs_of_bytes) do
    local pair = decode(bytes)
    local value = decode(pair[2][1])
    attributes[pair[1][1]] = value[1][1] or value[3][1]
  end
  return attributes
end

local function span_of(bytes)
  local fields, hex = decode(bytes), dozor.crypto.hex_encode
  return {
    trace_id = hex(fields[1][1]),
    id = hex(fields[2][1]),
    state = fields[3][1],
    parent = fields[4][1] and hex(fields[4][1]),
    name = fields[5][#fields[5]],
    kind = fields[6][1],
    began_ms = fields[7][1],
    ended_ms = fields[8][1],
    attributes = attributes_of(fields[9]),
    has_failed = fields[15][1] and decode(fields[15][1])[3][1] == 2,
  }
end

local requests, respond

dozor.behaviors.register("collector", {
  init = function() return {} end,
  handle_call = function(request, _, from)
    if request.method == "POST" then table.insert(requests, request) end
    return respond(request, from)
  end,
})

--- Runs a scenario to its end. Returns its output, its spans, and how long it has taken to stop.
local function run(scenario, variables, responder)
  requests = {}
  respond = responder or function() return "" end
  local server = dozor.spawn("http_server", { { port = 0, behavior = "collector" } })
  local env = { "no_proxy=*", "OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:" .. dozor.behaviors.get("http_server").port(server) }
  for name, value in pairs(variables or {}) do
    table.insert(env, name .. "=" .. value)
  end
  local uv, output = dozor.uv, ""
  local file = os.tmpname()
  local fd = assert(uv.fs_open(file, "a", 384))
  local code = dozor.await(function(done)
    local options = { args = { "run", "--store", "memory", SERVICE, scenario }, env = env, stdio = { nil, fd, fd } }
    assert(uv.spawn(uv.exepath(), options, done))
  end)
  local stopped_at = dozor.wall_ms()
  uv.fs_close(fd)
  for line in io.lines(file) do
    output = output .. line .. "\n"
  end
  os.remove(file)
  dozor.kill(server)
  truthy(code == 0, output)
  local spans = {}
  for _, request in ipairs(requests) do
    for _, bytes in ipairs(decode(decode(decode(request.body)[1][1])[2][1])[2]) do
      table.insert(spans, span_of(bytes))
    end
  end
  return output, spans, stopped_at - tonumber(output:match "stopping at (%d+)")
end

local function find(spans, name, parent)
  for _, span in ipairs(spans) do
    if span.name == name and (not parent or span.parent == parent.id) then return span end
  end
  error(("no span '%s' below '%s'"):format(name, parent and parent.name or "any"), 2)
end

describe("the exporter", function()
  it("sends one tree for a request, its operations, commits, steps, requests and messages", function()
    local began_at = dozor.wall_ms()
    local _, spans = run("order", {
      OTEL_SERVICE_NAME = "shop",
      OTEL_RESOURCE_ATTRIBUTES = "service.name=loses, deployment.environment.name=a%20test",
      OTEL_EXPORTER_OTLP_HEADERS = "authorization=Bearer%20key",
    })
    local request = requests[1]
    equal({ request.path, request.headers["content-type"] }, { "/v1/traces", "application/x-protobuf" })
    equal({ request.headers.authorization, request.headers.traceparent }, { "Bearer key" })
    local resource = attributes_of(decode(decode(decode(request.body)[1][1])[1][1])[1])
    equal({ resource["service.name"], resource["deployment.environment.name"] }, { "shop", "a test" })
    local root = find(spans, "POST /orders", { id = PARENT_ID })
    equal(root.attributes, {
      ["http.request.method"] = "POST",
      ["http.route"] = "/orders",
      ["http.response.status_code"] = 200,
      ["url.scheme"] = "http",
    })
    local start = find(spans, "orders start", root)
    local step = find(spans, "charge", start)
    local client = find(spans, "GET", step)
    local delivery = find(spans, "accounts add", start)
    equal({ root.kind, start.kind, step.kind, client.kind, delivery.kind }, { SERVER, SERVER, INTERNAL, CLIENT, CONSUMER })
    equal(find(spans, "commit", root).attributes, { ["dozor.child"] = "orders/1" })
    equal(step.attributes, { ["dozor.child"] = "orders/1", ["dozor.attempt"] = 1 })
    local served = find(spans, "GET /pay", client)
    truthy(root.began_ms < client.began_ms and client.began_ms < served.began_ms and served.ended_ms < root.ended_ms)
    for _, span in ipairs(spans) do
      equal({ span.trace_id, span.state, span.has_failed }, { TRACE_ID, "a=1" })
      truthy(began_at <= span.began_ms and span.began_ms <= span.ended_ms and span.ended_ms <= dozor.wall_ms() + 1)
    end
    truthy(not request.body:find "secret", "no query string")
  end)

  it("marks crashes but not rejections as errors, and sends only valid text", function()
    local output, spans = run "failures"
    local refused, crashed = find(spans, "accounts refuse"), find(spans, "accounts crash")
    equal({ refused.attributes["dozor.child"], refused.attributes["dozor.rejection"], refused.has_failed }, { "accounts/??", "no_funds" })
    equal(find(spans, "accounts explain").attributes["dozor.rejection"], "other")
    equal({ crashed.has_failed, crashed.attributes["error.type"] }, { true, "crash" })
    truthy(refused.trace_id ~= crashed.trace_id)
    contains(output, "trace_id=" .. crashed.trace_id)
    truthy(not requests[1].body:find "secret", "no error message")
  end)

  it("sends a statement's span, through its pool, without the statement's text", function()
    local _, spans = run "sql"
    local statement = find(spans, "SELECT", find(spans, "report"))
    equal({ statement.kind, statement.attributes["db.system.name"], statement.has_failed }, { CLIENT, "postgresql", true })
    truthy(not requests[1].body:find "secret", "no SQL text")
  end)

  it("follows a request's sampling flag only if the server trusts it", function()
    local function sampled(variables)
      local ids = {}
      for _, span in ipairs(select(2, run("flags", variables))) do
        if span.name == "accounts add" then table.insert(ids, span.attributes["dozor.child"]:match "/(.*)") end
      end
      table.sort(ids)
      return table.concat(ids, " ")
    end
    equal(sampled(), "trusting1 wary0 wary1")
    equal(sampled { OTEL_TRACES_SAMPLER = "parentbased_traceidratio", OTEL_TRACES_SAMPLER_ARG = "0" }, "trusting1")
    equal(sampled { OTEL_TRACES_SAMPLER = "always_on" }, "trusting0 trusting1 wary0 wary1")
    equal(sampled { OTEL_SDK_DISABLED = "true" }, "")
  end)

  it("reports the settings that it cannot follow", function()
    local output, spans = run("flags", { OTEL_EXPORTER_OTLP_PROTOCOL = "grpc", OTEL_TRACES_SAMPLER = "sometimes" })
    contains(output, "OTEL_EXPORTER_OTLP_PROTOCOL is grpc, but only http/protobuf is supported")
    contains(output, "OTEL_TRACES_SAMPLER must be")
    equal(spans, {})
  end)

  it("sends a batch again after a 503, but not after a 400", function()
    local function answering(status)
      return function() return dozor.http.response { status = #requests == 1 and status or 200 } end
    end
    local output = run("batches", nil, answering(503))
    truthy(requests[1].body == requests[2].body and not output:find "status 503", output)
    output = run("batches", nil, answering(400))
    truthy(requests[1].body ~= requests[2].body)
    contains(output, "the collector has responded with the status 400")
  end)

  it("waits for as long as Retry-After asks, in seconds or as a date", function()
    for _, is_date in ipairs { false, true } do
      local due_s, retried_ms
      run("counted", { OTEL_BSP_SCHEDULE_DELAY = "20" }, function()
        if due_s then
          retried_ms = retried_ms or dozor.wall_ms()
          return ""
        end
        due_s = is_date and math.ceil(dozor.wall_ms() / 1000) + 2 or dozor.wall_ms() / 1000 + 2
        local value = is_date and os.date("!%a, %d %b %Y %H:%M:%S GMT", due_s) or 2
        return dozor.http.response { status = 429, headers = { ["retry-after"] = value } }
      end)
      truthy(retried_ms >= 1000 * due_s - 100, "a longer pause than its own, which is at most 1.5 s")
    end
  end)

  it("counts the spans that a partial success rejects as dropped, and ignores a malformed response", function()
    local partial_success = "\10\11" .. "\8\1" .. "\18\7too old"
    for body, rejected in pairs { [partial_success] = 1, ["\10\0"] = 0, ["\10\2\8\128"] = 0, ["{}"] = 0 } do
      local output, spans = run("counted", { OTEL_BSP_SCHEDULE_DELAY = "20" }, function() return #requests == 1 and body or "" end)
      local exported, dropped = output:match "exported (%d+), dropped (%d+)"
      equal(tonumber(dropped), rejected)
      truthy(exported + dropped <= #spans, output)
      equal(output:find "rejected them: too old" ~= nil, rejected > 0)
    end
  end)

  it("lets no silent collector delay a call or the shutdown", function()
    local output, _, stop_ms = run("flood", { OTEL_EXPORTER_OTLP_TIMEOUT = "600000" }, function() return dozor.NOREPLY end)
    contains(output, "all calls have returned")
    contains(output, "the last spans were dropped")
    truthy(stop_ms < 5000, stop_ms)
  end)

  it("counts the spans that do not fit into its queue", function()
    local waiting
    local output, spans = run("overflow", { OTEL_EXPORTER_OTLP_TIMEOUT = "600000", OTEL_BSP_SCHEDULE_DELAY = "100" }, function(request, from)
      if request.path == "/resume" then dozor.reply(waiting, "") end
      if waiting then return "" end
      waiting = from
      return dozor.NOREPLY
    end)
    local exported, dropped = output:match "exported (%d+), dropped (%d+)"
    equal(tonumber(exported), #spans)
    truthy(#spans > 20000 and tonumber(dropped) > 1000, output)
    contains(output, "the queue is full")
  end)
end)
