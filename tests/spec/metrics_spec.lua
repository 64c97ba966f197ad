--- metrics_spec.lua - figures for monitors: the grammar of the OpenMetrics format, and what they say.

local dozor = require "dozor"
local S = dozor.supervisor

--- Checks a text against the format; returns the samples as written -> value.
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

  it("come with answers for those who ask whether it lives and is ready", function()
    local pid = dozor.spawn("metrics", {})
    equal(dozor.call(pid, { method = "GET", path = "/healthz" }), "ok\n")
    equal(dozor.call(pid, { method = "POST", path = "/metrics" }).status, 405)
    equal(dozor.call(pid, { method = "GET", path = "/else" }), nil)
    wait_until(function() return dozor.call(pid, { method = "GET", path = "/readyz" }) == "ready\n" end, 5000)
    dozor.stop(pid)
  end)
end)
