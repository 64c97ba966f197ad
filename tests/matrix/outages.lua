--- outages.lua - what calls and commands do while the store is unavailable.

local cluster = require "cluster"
local dozor = require "dozor"
local test = require "dozor.test"

local S, B, C = dozor.supervisor, cluster.B, cluster.C

local LAPSE_MS = 3000 -- the leases have lapsed this long after an outage has begun

cluster.write("behaviors/away_plain.lua", "return { init = function() return {} end }")
cluster.write("behaviors/away_room.lua", [[
local dozor = require "dozor"
local M = { durable = { "count" }, checkpoint_ms = 3600000 }

function M.init() return { count = 0 } end

function M.handle_call(msg, state)
  if msg == "never" then return dozor.NOREPLY end
  if msg == "add" then state.count = state.count + 1 end
  return state.count
end

local forms = { call = dozor.call }
function forms.options(dest, msg, timeout_ms) return dozor.call(dest, msg, { timeout_ms = timeout_ms }) end
forms.once = require("dozor.routing.address").call_once -- the call of a `dozor.ref`
function forms.all(dest, msg, timeout_ms)
  local replies, errors = dozor.call_all({ dest }, msg, timeout_ms)
  return replies[dest] or error(errors[dest], 0)
end

function M.handle_cast(order, state)
  if order.sleep_ms then return dozor.sleep(order.sleep_ms) end
  if order.is_last then state.last = order return end
  local ok, result = pcall(forms[order.form], order.dest, order.msg, order.timeout_ms or 5000)
  dozor.send(order.test, { outcome = ok and result or result.code })
end

function M.terminate(_, state)
  if state.last then M.handle_cast { form = "call", dest = state.last.dest, msg = "never", test = state.last.test } end
end

return M]])

local function during_outage(fn)
  cluster.set_outage(true)
  local ok, err = pcall(fn)
  cluster.set_outage(false)
  if not ok then error(err, 0) end
end

local function outage_of(ms) during_outage(function() dozor.sleep(ms) end) end

local function room(id, node) return { id = id, behavior = "away_room", node_selector = { node = node } } end

local function start(kind, spec)
  cluster.start(B)
  cluster.start(C)
  spec.name = "top"
  S[kind](spec)
  dozor.sleep(1000) -- the nodes connect and get their leases
end

local function address(...) return dozor.address("top", ...) end

local function outcome() return assert(dozor.receive(60000), "the call has not ended").outcome end

-- -------------------------------------------------------------------------------------------------- calls --

local function define_calls(kind, callee_node)
  local function it(name, fn) test(("%s, callee on %s: %s"):format(kind, callee_node, name), fn) end

  local function start_pair()
    local callee = room("callee", callee_node)
    callee.name = "callee"
    start(kind, { children = { room("caller", B), callee } })
    test.equal({ dozor.call(address "caller", "add"), dozor.call(address "callee", "add") }, { 1, 1 })
  end

  local function order(form, dest, msg) dozor.cast(address "caller", { form = form, dest = dest, msg = msg, test = dozor.self() }) end

  it("every form of call outlasts an outage, and is handled once", function()
    start_pair()
    local callee, count = address "callee", 1
    local calls = {
      { "call", callee, 200000 },
      { "call", dozor.whereis(callee), 20000 },
      { "call", { name = "callee", node = callee_node }, 20000 },
      { "call", callee, 20000 },
      { "options", callee, 20000 },
      { "once", callee, 20000 },
      { "all", callee, 20000 },
    }
    for _, call in ipairs(calls) do
      dozor.cast(callee, { sleep_ms = LAPSE_MS }) -- keeps the call in the mailbox
      dozor.sleep(10)
      order(call[1], call[2], "add")
      outage_of(call[3])
      count = count + 1
      test.equal({ call, outcome(), dozor.call(callee, "get") }, { call, count, count })
    end
  end)

  it("a call outlasts an outage that delays the start of its child", function()
    start_pair()
    S.start_shared { name = "lazy", idle_timeout_ms = 60000, child_template = { behavior = "away_room" } }
    dozor.sleep(1000) -- the other nodes learn of it
    during_outage(function()
      order("call", dozor.address("lazy", "new"), "add")
      dozor.sleep(20000)
    end)
    test.equal(outcome(), 1)
  end)

  it("a call outlasts two outages, and then times out", function()
    start_pair()
    dozor.cast(address "caller", { form = "call", dest = address "callee", msg = "never", test = dozor.self(), timeout_ms = 10000 })
    outage_of(20000)
    dozor.sleep(2000)
    outage_of(20000)
    test.equal(dozor.receive(1000), nil)
    test.equal(outcome(), "timeout")
  end)

  it("a process that does not depend on the lease keeps its timeout", function()
    start_pair()
    during_outage(function()
      dozor.sleep(LAPSE_MS)
      test.equal(select(2, pcall(dozor.call, address "callee", "add", 5000)).code, "timeout")
    end)
    test.equal(dozor.call(address "callee", "get"), 1)
  end)

  it("a stop interrupts a call that outlasts its timeout, and a call in terminate times out", function()
    start_pair()
    local caller, callee = dozor.whereis(address "caller"), dozor.whereis(address "callee")
    dozor.cast(address "caller", { is_last = true, dest = callee, test = dozor.self() })
    order("call", callee, "never")
    during_outage(function()
      dozor.sleep(20000)
      test.equal(dozor.info(caller).status, "paused")
      dozor.stop(caller, "shutdown", "infinity")
      test.equal(outcome(), "timeout")
    end)
  end)
end

define_calls("start", B)
define_calls("start", C)
define_calls("start_shared", B)
define_calls("start_shared", C)

-- ----------------------------------------------------------------------------------------------- commands --

local function define_commands(kind)
  local function it(name, fn) test(("%s: %s"):format(kind, name), fn) end

  --- Starts `top/n/{first, room, last}` on B. Only the room is durable, and it has an unsaved turn.
  local function start_group()
    local children = { { id = "first", behavior = "away_plain" }, { id = "room", behavior = "away_room" }, { id = "last", behavior = "away_plain" } }
    local nested = { strategy = "rest_for_one", children = children }
    cluster.write("preferred", B)
    start(kind, { children = { { id = "n", supervisor = nested, node_selector = { where = { role = "work" }, by = "preferred" } } } })
    test.equal(dozor.call(address("n", "room"), "add"), 1)
    return dozor.whereis(address("n", "room"))
  end

  it("no command stops a durable process during an outage", function()
    local pid = start_group()
    local commands = {
      { "restart", "top/n/room" },
      { "restart", "top/n/room", "--fresh" },
      { "restart", "top/n/first" },
      { "restart", "top/n" },
      { "restart", "top" },
      { "move", "top/n", C },
      { "drain", B },
      kind == "start_shared" and { "rebalance" } or nil,
    }
    during_outage(function()
      for _, words in ipairs(commands) do
        local result = cluster.command(unpack(words))
        local is_named = result.text:find("top/n/room is durable, and cannot stop while the store is unavailable", 1, true)
        assert(is_named and not result.ok, table.concat(words, " ") .. ": " .. result.text)
      end
    end)

    test.equal({ dozor.call(pid, "get"), dozor.cluster.node(B).status }, { 1, "up" })
    cluster.wait_until(function() return cluster.command("drain", B).ok end)
    test.equal(dozor.call(address("n", "room"), "get"), 1)
  end)

  it("a trace goes on through an outage, and shows the late reply", function()
    start_group()
    local trace
    dozor.spawn(function() trace = cluster.command("trace", "top/n/room") end)
    dozor.sleep(1000)

    during_outage(function()
      dozor.sleep(LAPSE_MS)
      dozor.spawn(function() dozor.call(address("n", "room"), "add", 60000) end, {}, { name = "patient" })
      dozor.sleep(10000)
    end)

    cluster.wait_until(function() return trace end)
    assert(trace.ok and trace.text:find 'call  "add"  from patient.*reply +2  after 1%d%d%d%d%.', trace.text)
  end)

  it("kill works during an outage", function()
    local pid = start_group()
    during_outage(function()
      dozor.sleep(LAPSE_MS)
      dozor.spawn(function() cluster.command("kill", "top/n/room") end) -- it waits for the successor
      cluster.wait_until(function() return not dozor.alive(pid) end)
    end)
    test.equal(dozor.call(address("n", "room"), "get"), 0)
  end)

  if kind == "start" then
    it("a child that is not durable restarts during an outage", function()
      local pid = start_group()
      during_outage(function()
        dozor.sleep(LAPSE_MS)
        test.equal(cluster.command("restart", "top/n/last").code, 0)
      end)
      test.equal(dozor.call(pid, "get"), 1)
    end)
  end
end

define_commands "start"
define_commands "start_shared"
