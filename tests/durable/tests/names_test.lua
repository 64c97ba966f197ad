--- names_test.lua - messages to a child's local name during a planned restart.

local dozor = require "dozor"
local test = require "dozor.test"

local S = dozor.supervisor
local PAUSE_MS, LIMIT_MS = 100, 5000

local function child(id, options)
  options.to, options.pause_ms = dozor.self(), PAUSE_MS
  return { id = id, name = id, behavior = "named", args = { options } }
end

--- The first child's `terminate` and `init` keep the name "n" vacant for two pauses.
local function tree(options, first)
  return { name = "top", strategy = "one_for_all", children = { child("first", first or {}), child("n", options) } }
end

local function begin_update(spec) dozor.spawn(function() pcall(S.update, "top", spec) end) end

local function await_vacancy() test.eventually(function() return not dozor.whereis "n" end) end

local function time_until_noproc()
  local began = dozor.now()
  test.raises("noproc", dozor.call, "n", "version", 60000)
  return dozor.now() - began
end

for _, start in ipairs { "start", "start_shared" } do
  test("every way of sending to a name reaches the successor, under supervisor." .. start, function()
    S[start](tree { version = 1, alias = "alias" })
    test.eventually(function() return dozor.whereis "alias" end)
    local remote = dozor.spawn("agent", {}, { node = test.start_node() })
    local here = { name = "n", node = dozor.node() }
    begin_update(tree { version = 2, alias = "alias" })
    await_vacancy()

    dozor.cast("n", { 1 })
    dozor.send(here, { 2 })
    dozor.send_after(0, "n", { 3 })
    dozor.cast(remote, { "cast", here, { 4 } })
    dozor.cast("alias", { 5 })
    test.equal(dozor.call(remote, { "call", here, "version" }), { true, 2 })
    for i = 1, 5 do test.equal(dozor.receive(1000), { i }) end
  end)
end

test("a call during the old process's terminate waits", function()
  S.start(tree { version = 1 })
  begin_update(tree { version = 2 })
  test.eventually(function() return dozor.info("n").status == "stopping" end)
  test.equal(dozor.call("n", "version", { timeout_ms = 1000 }), 2)
end)

test("messages outlast a failed start, and reach the process of the undo", function()
  test.expect_crash "cannot start"
  S.start(tree { version = 1 })
  begin_update(tree { fails = true })
  await_vacancy()
  test.equal(dozor.call("n", "version"), 1)
end)

test("messages also outlast a failed start whose exit waits for a finaliser", function()
  test.expect_crash "cannot start"
  S.start(tree { version = 1 })
  begin_update(tree { fails = true, opens = "/dev/null" })
  await_vacancy()
  test.equal(dozor.call("n", "version"), 1)
end)

test("a long poll in the handover makes no call to the name time out", function()
  local poller = { init = function() return {} end, handle_call = function(m) return m == "poll" and dozor.NOREPLY or m end }
  local function spec(version) return { name = "top", children = { { id = "n", name = "n", behavior = poller, args = { version } } } } end
  S.start(spec(1))
  local old = dozor.whereis "n"
  dozor.spawn(function() pcall(dozor.call, "n", "poll", "infinity") end)
  begin_update(spec(2))
  repeat
    test.equal(dozor.call("n", "quick"), "quick")
    dozor.sleep(PAUSE_MS)
  until dozor.whereis "n" ~= old
end)

test("calls from init and terminate do not wait", function()
  S.start(tree({ version = 1 }, { calls = "n" }))
  S.update("top", tree({ version = 2 }, { calls = "n" }))
  for _ = 1, 3 do test.equal(dozor.receive(0).code, "noproc") end
end)

--- Restarts "n", whose callback `during` applies `action` to "peer" after PAUSE_MS. "peer" is busy from the beginning
--- of that callback, and calls "n" after `delay_ms`. Returns the result of that call.
local function cross_calls(during, action, delay_ms, is_on_other_worker)
  local behavior = is_on_other_worker and "calls_back" or require "behaviors.calls_back" -- a table runs on this worker
  local function spec(callback)
    local options = { to = dozor.self(), pause_ms = PAUSE_MS, during = callback == during and during, action = action }
    options.args = action == "call" and { { 0 } } or {}
    return { name = "top", children = { { id = "n", name = "n", behavior = behavior, own_worker = is_on_other_worker, args = { options } } } }
  end
  local peer = {
    init = function() return {} end,
    handle_call = function(request)
      dozor.sleep(request[1])
      return request[2] and select(2, pcall(dozor.call, request[2], "count")) or true
    end,
  }
  dozor.spawn(peer, {}, { name = "peer" })
  S.start(spec "terminate")
  begin_update(spec "init")
  test.equal(dozor.receive(1000), during)

  local result = dozor.call("peer", { delay_ms, "n" }, 1000)
  test.equal(dozor.receive(1000), true)
  return result
end

for _, during in ipairs { "init", "terminate" } do
  for _, order in ipairs { { "earlier", 0 }, { "later", 2 * PAUSE_MS } } do
    for _, worker in ipairs { "the same", "another" } do
      test(("a call from %s fails its callee's %s call to the name, on %s worker"):format(during, order[1], worker), function()
        test.equal(cross_calls(during, "call", order[2], worker == "another").code, "noproc")
        test.equal(dozor.call("n", "count"), 1)
      end)
    end
  end

  test("a call to the name goes on waiting if " .. during .. " only inspects the caller", function()
    test.equal(cross_calls(during, "info", 0, true), 1)
  end)
end

test("a call fails after five seconds if the child has moved to another node", function()
  test.start_node { attributes = { is_extra = true } }
  local spec = tree { version = 1 }
  S.start(spec)
  spec.children[2].node_selector = { where = { is_extra = true } }
  begin_update(spec)
  await_vacancy()
  assert(math.abs(time_until_noproc() - LIMIT_MS) < 10)
  assert(time_until_noproc() < 1)
end)

test("nothing waits for a child that is removed", function()
  local spec = tree { version = 1 }
  S.start(spec)
  spec.children[2] = nil
  begin_update(spec)
  await_vacancy()
  assert(time_until_noproc() < 1)
end)

test("nothing waits for a successor that is killed", function()
  test.expect_crash "killed"
  S.start(tree { version = 1 })
  S.update("top", tree { version = 2 })
  dozor.kill "n"
  await_vacancy()
  assert(time_until_noproc() < 1)
end)
