--- series_test.lua - which series of a metric end with the children that have updated them.

local dozor = require "dozor"
local metrics = require "dozor.runtime.metrics"
local test = require "dozor.test"

local S = dozor.supervisor

local defined = {} -- by name

--- Updates a metric. `what` is { the metric's name, a method, a number, a label }.
local function update(what) defined[what[1]][what[2]](defined[what[1]], what[3], what[4] and { id = what[4] }) end

dozor.behaviors.register("writer", {
  init = function(at_end) return { at_end = at_end } end,
  handle_call = function(what)
    if what == "crash" then error("out of order", 0) end
    if what == "load" then return dozor.behaviors.get "announces_release" ~= nil end
    update(what)
    return true
  end,
  terminate = function(_, writer)
    if writer.at_end then update(writer.at_end) end
  end,
})

--- Metrics outlive a test, so each test has names of its own.
local function define(kind, name, max_series)
  defined[name] = dozor.metrics[kind](name, { labels = { "id" }, max_series = max_series })
  return defined[name]
end

--- Returns the first cell of each exported series, by label.
local function exported(name)
  local found = {}
  for _, metric in ipairs(metrics.read()) do
    for _, series in ipairs(metric.name == name and metric.series or {}) do
      found[series.labels[1] or "no label"] = series.cells[1]
    end
  end
  return found
end

--- Adds a child that makes the updates. Returns its pid.
local function add_child(sup, spec, ...)
  spec.behavior = "writer"
  S.start_child(sup, spec)
  local pid = S.child(sup, spec.id).pid
  for _, what in ipairs { ... } do
    dozor.call(pid, what)
  end
  return pid
end

for _, start in ipairs { "start", "start_shared" } do
  test(start .. ": a gauge that a child has set ends with a stop, a kill and a crash", function()
    test.expect_crash "out of order"
    define("gauge", start)
    S[start] { name = "feeds", children = {} }
    local pids = {}
    for _, id in ipairs { "stopped", "killed", "crashed", "running", "" } do
      pids[id] = add_child("feeds", { id = "f" .. id }, { start, "set", 7, id }, { start, "inc", 1, id })
    end
    test.equal(exported(start), { stopped = 8, killed = 8, crashed = 8, running = 8, [""] = 8 })

    S.terminate_child("feeds", "fstopped")
    S.terminate_child("feeds", "f")
    dozor.kill(pids.killed)
    pcall(dozor.call, pids.crashed, "crash")
    test.eventually(function() return not dozor.alive(pids.killed) end)
    test.equal(exported(start), { running = 8 })
  end)
end

test("a successor does not add to a value that has ended", function()
  define("gauge", "inherited")
  local sup = S.start { children = {} }
  add_child(sup, { id = "first" }, { "inherited", "set", 7, "a" })
  S.terminate_child(sup, "first")
  add_child(sup, { id = "second" }, { "inherited", "inc", 2, "a" })
  test.equal(exported "inherited", { a = 2 })
end)

test("a gauge ends with a permanent child of a subtree that was added at run time", function()
  define("gauge", "nested")
  local sup = S.start { children = {} }
  local session = S.start_child(sup, { id = "s", restart = "transient", supervisor = { children = {} } })
  add_child(session, { id = "w" }, { "nested", "set", 1, "a" })
  S.terminate_child(sup, "s")
  test.equal(exported "nested", {})
end)

test("results, sums and the values of other code outlive their writers", function()
  local kept = define("gauge", "kept")
  define("counter", "counted")
  defined.bare = dozor.metrics.gauge "bare"
  local sup = S.start { children = {} }
  add_child(sup, { id = "job", restart = "temporary" }, { "kept", "set", 1, "job" })
  add_child(sup, { id = "last", args = { { "kept", "set", 2, "terminate" } } }, { "kept", "set", 9, "terminate" })
  add_child(sup, { id = "adds" }, { "kept", "inc", 3, "added" }, { "counted", "inc", 4, "a" }, { "bare", "set", 5 })
  add_child(sup, { id = "overruled" }, { "kept", "set", 9, "plain" })
  add_child(sup, { id = "loads" }, "load")
  kept:set(6, { id = "plain" })
  S.stop(sup)

  test.equal(exported "kept", { job = 1, terminate = 2, added = 3, plain = 6 })
  test.equal(exported "counted", { a = 4 })
  test.equal(exported "bare", { ["no label"] = 5 })
  test.equal(exported "release", { ["1.0"] = 1 })
end)

for kind, method in pairs { gauge = "set", counter = "inc", histogram = "observe" } do
  test("ended children never keep a running child from having a " .. kind, function()
    local name = "crowded_" .. kind
    local metric = define(kind, name, 4)
    local sup = S.start { children = {} }
    metric[method](metric, 1, { id = "plain" })
    add_child(sup, { id = "first" }, { name, method, 2, "first" })
    for i = 1, 30 do
      add_child(sup, { id = "old" .. i }, { name, method, 9, "old" .. i })
      S.terminate_child(sup, "old" .. i)
    end
    add_child(sup, { id = "new" }, { name, method, 3, "new" })

    test.equal(exported(name), { plain = 1, first = 2, new = 3, old30 = kind ~= "gauge" and 9 or nil })
  end)
end

test("the series of unsupervised processes never make room", function()
  local paths = define("counter", "paths", 2)
  for i = 1, 5 do
    dozor.receive(nil, { ref = select(2, dozor.spawn(function() paths:inc { id = i } end, {}, { monitor = true })) })
    S.stop(S.start { children = { { id = "exits", behavior = "writer" } } })
  end
  test.equal(exported "paths", { ["1"] = 1, ["2"] = 1 })
end)

test("remove ends a series at once, and frees its room", function()
  local watched = define("counter", "watched", 1)
  watched:inc(5, { id = "a" })
  watched:remove { id = "missing" }
  watched:remove { id = "a" }
  test.equal(exported "watched", {})

  watched:inc(1, { id = "b" })
  watched:remove { id = "b" }
  watched:inc(2, { id = "b" })
  test.equal(exported "watched", { b = 2 })
  test.raises("bad_argument", watched.remove, watched, { other = "b" })
  test.raises("bad_argument", watched.remove, watched)
end)
