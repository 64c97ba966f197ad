--- stubs_test.lua - test.http and test.stub on one node: with the simulated clock, and with --real-time.

local dozor = require "dozor"
local test = require "dozor.test"

local request = dozor.http.request

local function everywhere(callers, job, expected)
  for _, caller in ipairs(callers) do
    test.equal(dozor.call(caller, job), { ok = true, result = expected })
  end
end

--- Spawns a process on each worker. This needs the internal API, because the public API cannot select a worker.
local function callers()
  local core, host = require "dozor.core", require "dozor.runtime.request"
  local pids = {}
  for i, worker in ipairs(host.call(core.system(), host.STATS_HOST).workers) do
    pids[i] = require("dozor.runtime.spawn").start("caller", {}, { worker = worker.index }, 5000)
  end
  return pids
end

test.stub("mailer", { send = function(to) return "sent to " .. to end })

test("the handler gets the request, and its result is the response", function()
  local seen
  test.http(function(r)
    seen = r
    return { status = 201, headers = { Location = "/7" }, json = { id = 7 } }
  end)
  local url = "https://api.example/a%20b?x=1&y=c+d"
  test.equal(request { url = url, json = { 1 }, headers = { ["X-Key"] = "k" } }, {
    status = 201,
    url = url,
    headers = { location = "/7", ["content-type"] = "application/json" },
    body = '{"id":7}',
    json = { id = 7 },
  })
  test.equal(seen, {
    method = "POST",
    url = url,
    host = "api.example",
    path = "/a b",
    raw_path = "/a%20b",
    raw_query = "x=1&y=c+d",
    query = { x = "1", y = "c d" },
    headers = { ["x-key"] = "k", ["content-type"] = "application/json" },
    body = "[1]",
    json = { 1 },
  })
end)

test("routes can be the handler", function()
  test.http(dozor.http.routes { ["GET /users/:id"] = function(r) return { name = r.params.id } end })
  test.equal(request("http://api.example/users/ada").json, { name = "ada" })
  test.equal(request("http://api.example/other").status, 404)
end)

test("a handler can be slow, fail, or say too much, and delays no other request", function()
  test.http(function(r)
    if r.path == "/slow" then dozor.sleep "infinity" end
    if r.path == "/down" then error { code = "connect_failed", message = "refused" } end
    if r.path ~= "/unknown" then return "four" end
  end)
  test.raises("timeout", request, { url = "http://a/slow", timeout_ms = 20 })
  test.equal(select(2, pcall(request, "http://a/down")).code, "connect_failed")
  test.raises("too_large", request, { url = "http://a/", max_body_bytes = 3 })
  test.raises("test.http", request, "http://a/unknown")
  test.equal(request("http://a/").body, "four")
end)

test(
  "a stub outside a test applies to the tests of its file",
  function() everywhere(callers(), { "mail", "ada" }, "sent to ada") end
)

test("a stub replaces a module that running processes have loaded", function()
  local running, calls = callers(), 0
  everywhere(running, { "today" }, "the real day")
  test.stub("wall_clock", {
    today = function()
      calls = calls + 1
      return "monday"
    end,
  })
  everywhere(running, { "today" }, "monday")
  test.equal(calls, #running)
  test.stub("wall_clock", { today = function() return "tuesday" end })
  everywhere(running, { "today" }, "tuesday")
end)

test("the next test has the real module again", function()
  everywhere(callers(), { "today" }, "the real day")
  test.raises("not found", require, "cache_client")
end)

test("a stub can return objects, whose methods run in the test", function()
  local Client, data = {}, {}
  Client.__index = Client
  function Client:set(key, value) data[self.host .. key] = value end
  function Client:get(key) return data[self.host .. key] end
  test.stub("cache_client", { connect = function(host) return setmetatable({ host = host }, Client) end })
  everywhere(callers(), { "cache", "/k" }, 1)
  test.equal(data, { ["cache.example/k"] = 1 })
end)

test("a stub can be a function, and its errors reach the caller", function()
  test.stub("half", function(n) return assert(n % 2 == 0, "odd") and n / 2, nil, "more" end)
  test.equal({ require "half"(4) }, { 2, nil, "more" })
  test.raises("odd", require "half", 3)
  test.raises("module must be", test.stub, "dozor.http", {})
end)

test("a stub can replace the client functions of a behaviour", function()
  test.stub("worker", { status = function() return "stubbed" end })
  local pid = dozor.spawn "worker"
  test.equal({ dozor.behaviors.get("worker").status(pid), dozor.call(pid, "status") }, { "stubbed", 0 })
end)

test("dozor.compute calls the stub of its module, and a job cannot call another stub", function()
  test.equal(dozor.compute("mailer", "send", { "ann" }), "sent to ann")
  local err = dozor.compute("behaviors.caller", "handle_call", { { "mail", "ann" } }).result
  assert(err.message:find "for a computation, stub its own module", err.message)
end)

test("a stub of dozor.compute times out and raises like a job", function()
  test.stub("crunch", { slow = function() dozor.sleep(1000) end, broken = function() error("out of order", 0) end })
  local err = test.raises("timeout", dozor.compute, "crunch", "slow", {}, { timeout_ms = 10 })
  test.equal(err.message, "the computation crunch.slow did not finish within 10 ms (options.timeout_ms)")
  err = select(2, pcall(dozor.compute, "crunch", "broken"))
  test.equal({ err.code, err.message, getmetatable(err) }, { "error", "out of order", require("dozor.runtime.errors").META })
end)
