--- service.lua - a service for export_spec.lua, which sends itself requests and then exits.
--- Usage: service.lua SCENARIO

local dozor = require "dozor"
local metrics = require "dozor.telemetry.metrics"

local S = dozor.supervisor
local PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-0"

local Account = { balance = 0 }

function Account:add(cents) self.balance = self.balance + cents end

function Account:refuse() return dozor.reject "no_funds" end
function Account:explain() return dozor.reject "no account for ann@example.com" end

function Account:crash() error "secret-in-an-error" end

dozor.behaviors.register("account", dozor.entity(Account))

dozor.behaviors.register("order", dozor.workflow {
  run = function(flow, state)
    flow.step("charge", function() dozor.http.request(state.url .. "/pay?card=secret-in-a-query") end)
    flow.queue("accounts", "ann"):add(1)
  end,
})

dozor.behaviors.register("web", {
  init = function() return {} end,
  handle_call = dozor.http.routes {
    ["GET /pay"] = function() return "paid" end,
    ["GET /accounts/:id/:operation"] = function(request)
      dozor.call(dozor.address("accounts", request.params.id), { [request.params.operation] = 5 })
      return "done"
    end,
    ["POST /orders"] = function(request)
      local order = dozor.ref("orders", "1")
      order:start { url = request.body }
      order:result()
      while dozor.count("accounts", { { "balance", "=", 1 } }) == 0 do dozor.sleep(5) end
      return "done"
    end,
  },
})

S.start_shared { name = "accounts", child_template = { behavior = "account" } }
S.start_shared { name = "orders", child_template = { behavior = "order" } }

local function serve(is_trusting)
  local server = dozor.spawn("http_server", { { port = 0, behavior = "web", trust_trace_context = is_trusting } })
  return "http://127.0.0.1:" .. dozor.behaviors.get("http_server").port(server)
end

local scenarios = {}

function scenarios.order()
  local url = serve(true)
  dozor.http.request { url = url .. "/orders", body = url, headers = { traceparent = PARENT .. "1", tracestate = "a=1" } }
end

function scenarios.failures()
  local url = serve()
  dozor.http.request(url .. "/accounts/%FF%1B/refuse")
  dozor.http.request(url .. "/accounts/a/explain")
  dozor.http.request(url .. "/accounts/bob/crash")
end

--- The statement fails, because no server has this socket.
function scenarios.sql()
  local db = dozor.spawn("postgres", { { url = "host=/nonexistent", size = 1 } })
  require("dozor.runtime.timings").begin_trace "report"
  assert(not pcall(dozor.behaviors.get("postgres").query, db, " select 'secret-in-sql'"))
end

--- The accounts show which of four requests are sampled.
function scenarios.flags()
  local urls = { trusting = serve(true), wary = serve() }
  for name, url in pairs(urls) do
    for _, flag in ipairs { "0", "1" } do
      dozor.http.request { url = ("%s/accounts/%s%s/add"):format(url, name, flag), headers = { traceparent = PARENT .. flag } }
    end
  end
end

--- Makes this many spans of about 300 bytes, and one for their root.
local function make_spans(count)
  require("dozor.runtime.timings").begin_trace "many"
  local address = dozor.address("accounts", ("x"):rep(200))
  for _ = 1, count do
    dozor.call(address, { add = 0 })
  end
  require("dozor.core").set_trace(nil)
end

local function counter(name) return tonumber(metrics.text(dozor.node()):match(name .. "_total%b{} (%d+)")) or 0 end

local function await_spans(count)
  while counter "dozor_spans_exported" + counter "dozor_spans_dropped" < count do dozor.sleep(20) end
end

local function print_counters()
  io.stdout:write(("exported %d, dropped %d\n"):format(counter "dozor_spans_exported", counter "dozor_spans_dropped"))
end

function scenarios.batches()
  make_spans(2000)
  await_spans(1)
end

function scenarios.counted()
  make_spans(9)
  await_spans(10)
  print_counters()
end

function scenarios.flood()
  make_spans(2000)
  io.stdout:write "all calls have returned\n"
end

--- The collector holds back its first response until /resume.
function scenarios.overflow()
  make_spans(35000)
  dozor.http.request(os.getenv "OTEL_EXPORTER_OTLP_ENDPOINT" .. "/resume")
  await_spans(35001)
  print_counters()
end

scenarios[...]()
io.stdout:write(("stopping at %d\n"):format(dozor.wall_ms()))
dozor.shutdown(0)
