--- update_waves_test.lua - the order in which an update restarts independent children, and its watch for crashes.

local dozor, test, H = require "dozor", require "dozor.test", require "harness"
local update = require "dozor.planned.update"
local supervisor, equal = dozor.supervisor, test.equal

test.expect_crash "setting"

local function child(id, setting, behavior)
  return { id = id, behavior = behavior or "tunable", args = { setting, id } }
end

local function top(...) return { name = "sup", children = { ... } } end

local function start(spec)
  dozor.spawn("journal", {}, { global = "journal" })
  supervisor.start(spec)
  H.journal()
end

--- Calls `fn` in another process. The returned table gets the fields `ok` and `result`.
local function begin(fn, ...)
  local outcome, args = {}, { ... }
  dozor.spawn(function()
    outcome.ok, outcome.result = pcall(fn, unpack(args))
  end)
  return outcome
end

local function journal_after(ms)
  dozor.sleep(ms)
  return H.journal()
end

test("an update watches for 500 ms after its first child, and again after its last", function()
  start(top(child("a", 1), child("b", 1), child("c", 1)))
  local outcome = begin(supervisor.update, "sup", top(child("a", 2), child("b", 2), child("c", 2)))
  equal(journal_after(495), "-a1 +a2")
  equal(journal_after(10), "-b1 +b2 -c1 +c2")
  dozor.sleep(490)
  equal(outcome.ok, nil)
  dozor.sleep(10)
  equal(outcome.ok, true)
end)

test("an update that starts nothing does not watch", function()
  start(top(child("a", 1), child("b", 1)))
  local outcome = begin(supervisor.update, "sup", top(child("a", 1)))
  equal(journal_after(5), "-b1")
  equal(outcome.ok, true)
end)

test("one child of each behaviour is watched before the others restart", function()
  local other = {
    init = function(setting, id)
      if setting == "flaky" then dozor.send_after(495, dozor.self(), "crash") end
      return dozor.call("journal", "+" .. id .. setting)
    end,
    handle_info = function() error "a flaky setting" end,
  }
  local function spec(n, x)
    return top(child("a", n), child("b", n), child("x", x, other), child("y", n, other))
  end
  start(spec(1, 1))
  equal(test.raises("child_start_failed", supervisor.update, "sup", spec(2, "flaky")).child_id, "x")
  equal(H.journal(), "-a1 +a2 +xflaky -a2 +a1 +x1")
end)

test("a crash ends the watch at once", function()
  start(top(child("a", 1)))
  local outcome = begin(supervisor.update, "sup", top(child("a", "flaky")))
  equal(journal_after(305), "-a1 +aflaky +a1")
  equal(outcome.result.code, "child_start_failed")
end)

test("a quarter restarts at a time, and none waits for the stop of another", function()
  local slow = {
    init = function(_, n)
      dozor.call("journal", "+" .. n)
      return n
    end,
    terminate = function(_, n)
      pcall(dozor.call, "journal", "-" .. n)
      if n > 1 then dozor.sleep(n == 2 and 200 or 100) end
    end,
  }
  local function spec(setting)
    local children = {}
    for n = 1, 11 do
      children[n] = { id = "c" .. n, behavior = slow, args = { setting, n } }
    end
    return top(unpack(children))
  end
  start(spec(1))

  local outcome = begin(supervisor.update, "sup", spec(2))
  equal(journal_after(450), "-1 +1")
  equal(journal_after(100), "-2 -3")
  equal(journal_after(100), "+3")
  equal(journal_after(100), "+2 -4 -5")
  test.eventually(function() return outcome.ok end)
end)

test("a reload watches the first child of a template before the others restart", function()
  local function pool(setting)
    return { name = "sup", child_template = { behavior = "tunable", args = { setting } } }
  end
  start(pool(1))
  for _, id in ipairs { "a", "b", "c" } do
    supervisor.start_child("sup", { id })
  end
  H.journal()

  local outcome = begin(update.request, "sup", { spec = pool(2), reload = true })
  equal(journal_after(495), "-a1 +a2")
  equal(journal_after(10), "-b1 +b2 -c1 +c2")
  test.eventually(function() return outcome.ok end)
end)

for _, moment in ipairs { { "plan", 0 }, { "visit", 100 }, { "watch", 400 } } do
  local step, after_ms = unpack(moment)
  test("the loss of a nested supervisor's node during the " .. step .. " is no failure", function()
    local node = test.start_node()
    local function spec(setting)
      local inner = { children = { child("a", setting) } }
      return top { id = "n", supervisor = inner, node_selector = { node = node } }
    end
    start(spec(1))

    -- The child's calls keep it busy for 200 ms, which delays its stop.
    local busy = supervisor.child(H.pid "n", "a").pid
    for _ = 1, 20 do
      begin(dozor.call, busy, "setting")
    end
    local outcome = begin(supervisor.update, "sup", spec(2))
    equal(journal_after(after_ms), step == "watch" and "-a1 +a2" or "")
    equal(outcome.ok, nil)
    test.crash_node(node)
    H.settle()
    equal(outcome, { ok = true })

    test.start_node()
    H.settle()
    equal(H.journal(), "+a2")
  end)
end
