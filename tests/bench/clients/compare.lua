--- compare.lua - see ../compare-clients.
local dozor = require "dozor"
local uv = dozor.uv

local here = arg[0]:match "^(.*)/[^/]*$" or "."
local quick = ... == "--quick"
assert(quick or not ..., "compare-clients: the only option is --quick")
local runs, crowd, rounds, trips =
  quick and 1 or 3, quick and 50 or 1000, quick and 2 or 3, quick and 500 or 30000

--- Starts a program and returns its output once that matches the pattern; nil if it is not installed.
local function start(pattern, file, ...)
  local out, text = uv.new_pipe(), ""
  if not uv.spawn(file, { args = { ... }, stdio = { nil, out, 2 } }) then return nil end
  dozor.await(function(done)
    out:read_start(function(_, data)
      text = text .. (data or "")
      if not data or text:find(pattern) then done() end
    end)
  end, 120000)
  return assert(text:match(pattern), file .. " has failed")
end

local function start_dozor(pattern, script, ...)
  return start(pattern, uv.exepath(), "run", "--log-level", "error", "--workers", "1", here .. script, ...)
end

local samples = {}

--- Adds the figures of a line "RESULT name=value ..." to those of this client.
local function note(client, line)
  for name, value in (line or ""):gmatch "(%S+)=(%S+)" do
    samples[client .. " " .. name] = samples[client .. " " .. name] or {}
    table.insert(samples[client .. " " .. name], tonumber(value))
  end
end

local function median(key)
  local list = samples[key] or {}
  table.sort(list)
  return list[math.ceil(#list / 2)]
end

local RESULT = "RESULT ([^\n]*)\n"
local url = "http://127.0.0.1:"
  .. start_dozor("PORT (%d+)\n", "/../servers/server.lua", "http")
  .. "/meters/17?unit=kwh"
local lines_port = start_dozor("PORT (%d+)\n", "/../servers/server.lua", "lines")
for _ = 1, runs do
  note("request", start_dozor(RESULT, "/request.lua", url, crowd, rounds))
  note("fetch", start(RESULT, "node", here .. "/fetch.js", url, crowd, rounds))
  note("waiting", start_dozor(RESULT, "/round_trip.lua", "waiting", lines_port, trips))
  note("blocking", start_dozor(RESULT, "/round_trip.lua", "blocking", lines_port, trips))
end

local ROW = "%-3s %-58s %7s %7s %6s  %s"
local function row(id, measure, ours, other, wanted)
  local ratio = other and ("%.2fx"):format(ours / other) or ""
  print(
    ROW:format(id, measure, ("%.3g"):format(ours), other and ("%.3g"):format(other) or "-", ratio, wanted)
  )
end

print(ROW:format("", "measure", "dozor", "other", "ratio", "wanted"))
row(
  "C1",
  crowd .. " concurrent requests, CPU for each, us",
  median "request cpu_us",
  median "fetch cpu_us",
  "<= 1x of fetch"
)
row(
  "C2",
  "longest delay of a neighbour, by the worker's CPU time, ms",
  median "request delay_cpu_ms",
  nil,
  "<= 10 ms"
)
row("C2", "the same by the clock (needs idle cores), ms", median "request delay_ms", nil, "<= 10 ms")
row(
  "C3",
  "a socket round trip, CPU, us",
  median "waiting cpu_us",
  median "blocking cpu_us",
  "<= 1.5x of blocking"
)
dozor.shutdown(0)
