--- metrics_spec.lua - the exported metrics: their values, and their conformance to the OpenMetrics format.

local dozor = require "dozor"
local S = dozor.supervisor

expect_crashes { "error object is a nil value", "bad argument #2 to 'handler'" }

--- Validates `text` against the format, and returns a map from each sample's name and labels to its value.
local function parse(text)
  local samples, family, kind, known = {}, nil, nil, {}
  truthy(text:sub(-6) == "# EOF\n", "it ends with # EOF")
  for line in text:sub(1, -7):gmatch "([^\n]*)\n" do
    local name, rest = line:match "^# TYPE ([%a_:][%w_:]*) (%l+)$"
    if name then
      family, kind = name, rest
      truthy(not known[name], "one family " .. name)
      truthy(kind == "gauge" or kind == "counter", kind)
      truthy(not name:find "_total$", "_total is for the samples of a counter")
      known[name] = true
    elseif line:sub(1, 7) == "# HELP " then
      truthy(line:sub(8, 8 + #family) == family .. " ", line)
    else
      local sample, labels, value = line:match "^([%a_:][%w_:]*){(.*)} (%S+)$"
      truthy(sample, "a sample: " .. line)
      equal(sample, family .. (kind == "counter" and "_total" or ""))
      truthy(tonumber(value), line)
      truthy(kind ~= "counter" or tonumber(value) >= 0, line)
      local left = labels:gsub('[%a_][%w_]*="([^"\\\n]*)",?', function(text_of_label)
        truthy(not text_of_label:find "^<", "no process ids")
        return ""
      end)
      equal(left, "")
      truthy(not samples[line:match "^(.*) "], "one sample " .. line)
      samples[line:match "^(.*) "] = tonumber(value)
    end
  end
  return samples
end

describe("metrics", function()
  it("count the supervisors that have failed, until they run again", function()
    local pid, spec = dozor.spawn("metrics", {}), { name = "failing", children = {} }
    local function failed()
      return parse(dozor.call(pid, { method = "GET", path = "/metrics" }).body)[('dozor_supervisors_failed{node="%s"}'):format(dozor.node())]
    end
    dozor.kill(S.start(spec))
    wait_until(function() return failed() == 1 end)
    raises("child_start_failed", S.start, { name = "failing", children = { { id = "x", behavior = { init = error } } } })
    equal(failed(), 1)
    local sup = S.start(spec)
    equal(failed(), 0)
    S.stop(sup)
    dozor.stop(pid)
  end)

  it("follow the format and count the children of each supervisor", function()
    local sup = S.start { name = "metered", children = {
      { id = "a", behavior = "counter" },
      { id = "in", supervisor = { children = { { id = "b", behavior = "counter" } } } },
    } }
    local pid = dozor.spawn("metrics", {})
    local answer = dozor.call(pid, { method = "GET", path = "/metrics" })
    equal(answer.status, 200)
    truthy(answer.headers["content-type"]:find "^application/openmetrics%-text")
    local samples, node = parse(answer.body), dozor.node()
    equal(samples[('dozor_children{node="%s",supervisor="metered",status="running"}'):format(node)], 3)
    equal(samples[('dozor_restarts_left{node="%s",supervisor="metered"}'):format(node)], 3)
    equal(samples[('dozor_nodes{node="%s",status="up"}'):format(node)], 1)
    equal(samples[('dozor_behavior_processes{node="%s",behavior="counter"}'):format(node)], 2)
    truthy(samples[('dozor_behavior_memory_bytes{node="%s",behavior="counter"}'):format(node)] > 0)
    local plain = dozor.call(pid, { method = "GET", path = "/metrics", headers = { accept = "*/*" } })
    contains(plain.headers["content-type"], "text/plain")
    contains(plain.body, "# TYPE dozor_restarts_total counter")
    S.restart_child(sup, "a")
    dozor.kill(S.child(sup, "a").pid)
    wait_until(function()
      local body = dozor.call(pid, { method = "GET", path = "/metrics" }).body
      return parse(body)[('dozor_restarts_total{node="%s",supervisor="metered"}'):format(node)] == 1
    end)
    S.stop(sup)
    dozor.stop(pid)
  end)

  it("keep the restarts of supervisors that have ended", function()
    for _, name in ipairs { "counted", false } do
      local sup = S.start { name = name or nil, children = {
        { id = "in", supervisor = { children = { { id = "b", behavior = "counter" } } } },
      } }
      local series = ('dozor_restarts_total{node="n",supervisor="%s"}'):format(S.stats(sup).path:match "^[^@]*")
      local function restarts() return parse(require("dozor.telemetry.metrics").text "n")[series] end
      equal(restarts(), 0)
      for count = 1, 2 do
        dozor.kill(S.child(S.child(sup, "in").pid, "b").pid)
        wait_until(function() return restarts() == count end)
        S.restart_child(sup, "in")
        equal(restarts(), count)
      end
      S.stop(sup)
      equal(restarts(), 2)
    end
  end)

  it_in_real_time("describe the OS process and the version", function()
    local function read(name) return parse(require("dozor.telemetry.metrics").text "n")[name .. '{node="n"}'] end
    local seconds, files = read "process_cpu_seconds_total", read "process_open_fds"
    local opened = {}
    for i = 1, 50 do opened[i] = assert(io.open "/dev/null") end
    truthy(math.abs(read "process_open_fds" - files - 50) < 10, "50 more files")
    for _, file in ipairs(opened) do file:close() end
    truthy(read "process_resident_memory_bytes" > 2 ^ 20, "the memory")
    truthy(read "process_max_fds" > files + 50, "the limit")
    truthy(seconds > 0 and read "process_cpu_seconds_total" > seconds, "the CPU time grows")
    truthy(math.abs(read "process_cpu_seconds_total" - os.clock()) < 0.5, "in seconds")
    truthy(require("dozor.telemetry.metrics").text("n"):find 'dozor_build_info{node="n",version="%d+%.%d+%.%d+[-%w.]*"} 1\n', "the version")
  end)

  it_in_real_time("report the open files and their limit when no descriptor is free", function()
    local ffi, text = require "ffi", require("dozor.telemetry.metrics").text
    ffi.cdef "int getrlimit(int, uint64_t *); int setrlimit(int, const uint64_t *);"
    local RLIMIT_NOFILE, limits = 7, ffi.new "uint64_t[2]"
    text "n" -- starts the health monitor, whose worker needs descriptors
    equal(ffi.C.getrlimit(RLIMIT_NOFILE, limits), 0)
    equal(ffi.C.setrlimit(RLIMIT_NOFILE, ffi.new("uint64_t[2]", 3, limits[1])), 0)
    local ok, page = pcall(text, "n")
    equal(ffi.C.setrlimit(RLIMIT_NOFILE, limits), 0)
    assert(ok, page)
    equal(parse(page)['process_max_fds{node="n"}'], 3)
    truthy(parse(page)['process_open_fds{node="n"}'] >= 3, "the open files")
  end)

  it("count crashes by behaviour, also those that are not logged", function()
    dozor.behaviors.register("spec_crashing", server { handle_call = error })
    for _ = 1, 30 do raises("call_failed", dozor.call, dozor.spawn "spec_crashing", "boom") end
    dozor.stop(dozor.spawn "spec_crashing")
    equal(parse(require("dozor.telemetry.metrics").text "n")['dozor_crashes_total{node="n",behavior="spec_crashing"}'], 30)
  end)

  it("are served together with the health and readiness checks", function()
    local pid = dozor.spawn("metrics", {})
    equal(dozor.call(pid, { method = "GET", path = "/healthz" }), "ok\n")
    equal(dozor.call(pid, { method = "POST", path = "/metrics" }).status, 405)
    equal(dozor.call(pid, { method = "GET", path = "/else" }), nil)
    wait_until(function() return dozor.call(pid, { method = "GET", path = "/readyz" }) == "ready\n" end, 5000)
    dozor.stop(pid)
  end)
end)

describe("the service's metrics", function()
  local metrics = dozor.metrics

  --- Returns the text of /metrics without the `node` label.
  local function page() return (require("dozor.telemetry.metrics").text("n"):gsub('node="n",?', "")) end

  it_in_real_time("count and time requests by server, route pattern and status", function()
    dozor.behaviors.register("spec_timed", { init = function() return {} end, handle_call = dozor.http.routes {
      ["GET /items/:id"] = function() return "ok" end,
      ["GET /later"] = function(_, _, from)
        dozor.spawn(function() dozor.sleep(30) dozor.reply(from, "ok") end)
        return dozor.NOREPLY
      end,
      ["GET /crash"] = function() error "boom" end,
    } })
    local server = dozor.spawn("http_server", { { port = 0, behavior = "spec_timed" } })
    local port = dozor.behaviors.get("http_server").port(server)
    local c = require("client").connect(port)
    local function get(paths) return c:send((paths:gsub("(%S+) ?", "GET %1 HTTP/1.1\r\nHost: a\r\n\r\n"))) end
    get("/later /items/1 /items/2 /else"):receive "404"
    get("/crash"):ended()
    local text = page():gsub('server="127.0.0.1:' .. port .. '",', "")
    contains(text, 'dozor_http_requests_total{route="GET /items/:id",status="2xx"} 2\n')
    contains(text, 'dozor_http_requests_total{route="(none)",status="4xx"} 1\n')
    contains(text, 'dozor_http_requests_total{route="GET /crash",status="5xx"} 1\n')
    contains(text, 'dozor_http_requests_total{route="GET /later",status="5xx"} 0\n')
    contains(text, 'dozor_http_request_duration_seconds_bucket{route="GET /later",le="0.025"} 0\n')
    contains(text, 'dozor_http_request_duration_seconds_bucket{route="GET /later",le="+Inf"} 1\n')
    dozor.stop(server)
  end)

  it("include the program's counters, gauges and histograms", function()
    local orders = metrics.counter("orders_total", { help = "Two\nlines.", labels = { "kind" } })
    orders:inc { kind = 'a"\255\196\141' }
    metrics.counter("orders", { labels = { "kind" } }):inc(2, { kind = 'a"\255\196\141' })
    local depth = metrics.gauge "depth"
    depth:inc(9)
    depth:set(5)
    depth:dec()
    local size = metrics.histogram("size", { buckets = { 1, 10 } })
    for _, value in ipairs { 1, 2, 30 } do size:observe(value) end
    local text = page()
    contains(text, '# TYPE orders counter\n# HELP orders Two\\nlines.\norders_total{kind="a\\"%FF\196\141"} 3\n')
    contains(text, "depth{} 4\n")
    contains(text, 'size_bucket{le="1"} 1\nsize_bucket{le="10"} 2\nsize_bucket{le="+Inf"} 3\nsize_count{} 3\nsize_sum{} 33\n')
  end)

  it("refuse a name that the samples of another metric use, in either order", function()
    metrics.histogram "euros"
    metrics.counter "sales"
    metrics.gauge "load_sum"
    contains(raises("bad_argument", metrics.gauge, "euros_count").message, 'the histogram "euros"')
    raises("bad_argument", metrics.counter, "euros_bucket")
    raises("bad_argument", metrics.gauge, "sales_total")
    contains(raises("bad_argument", metrics.histogram, "load").message, 'the gauge "load_sum"')
    metrics.gauge "sales_count"
    metrics.gauge "load"
    equal(page():find "\nload_count", nil)
  end)

  it("may have the name of a metric of the OS process, which is then left out", function()
    metrics.gauge("process_max_fds"):set(7)
    equal(select(2, page():gsub("# TYPE process_max_fds ", "")), 1)
    contains(page(), "process_max_fds{} 7\n")
  end)

  it("keep several labels apart, although a value has a NUL byte or is too long", function()
    local counter = metrics.counter("pairs_of_labels", { labels = { "a", "b" } })
    counter:inc { a = "x\0y", b = ("z"):rep(300) }
    counter:inc { a = "x?y", b = ("z"):rep(256) }
    for _, metric in ipairs(require("dozor.runtime.metrics").read()) do
      if metric.name == "pairs_of_labels" then counter = metric end
    end
    equal(counter.series, { { labels = { "x?y", ("z"):rep(256) }, cells = { 2 } } })
  end)

  it("list label values that are escaped alike as one series", function()
    local items = metrics.histogram("items", { labels = { "name" }, buckets = { 1 } })
    items:observe(1, { name = "\255" })
    items:observe(2, { name = "%FF" })
    local series = 'items_bucket{name="%FF",le="1"} 1\nitems_bucket{name="%FF",le="+Inf"} 2\n'
    contains(page(), "items\n" .. series .. 'items_count{name="%FF"} 2\nitems_sum{name="%FF"} 3\n#')
  end)

  it("write numbers with exactly the digits that they need", function()
    metrics.counter("exact", { labels = { "id" } }):inc(0.1, { id = 1798567890123456 })
    contains(page(), 'exact_total{id="1798567890123456"} 0.1\n')
  end)

  it("drop and count the values beyond max_series", function()
    local users = metrics.counter("users", { labels = { "id" }, max_series = 2 })
    for _, id in ipairs { 1, 2, 3, 4, 1 } do users:inc { id = id } end
    contains(page(), 'users_total{id="1"} 2\nusers_total{id="2"} 1\n#')
    contains(page(), 'dozor_metrics_dropped_total{metric="users"} 2\n')
  end)

  it("refuse invalid names, labels and values, and a second definition that differs", function()
    local counter = metrics.counter("checked", { labels = { "a" } })
    raises("bad_argument", metrics.counter, "a-b")
    raises("bad_argument", metrics.counter, "dozor_processes")
    raises("bad_argument", metrics.counter, "x", { labels = { "node" } })
    raises("bad_argument", metrics.histogram, "x", { buckets = { 2, 1 } })
    raises("bad_argument", metrics.gauge, "checked", { labels = { "a" } })
    local relabelled = raises("bad_argument", metrics.counter, "checked", { labels = { "a", "b" } })
    contains(relabelled.message, "is a counter with the labels { a }, and cannot become a counter with the labels { a, b }")
    raises("bad_argument", counter.inc, counter)
    raises("bad_argument", counter.inc, counter, { a = 1, b = 2 })
    raises("bad_argument", counter.inc, counter, -1, { a = 1 })
    raises("bad_argument", counter.inc, counter, 0 / 0, { a = 1 })
  end)
end)
