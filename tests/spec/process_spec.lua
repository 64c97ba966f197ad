local dozor = require "dozor"

expect_crashes { "boom", "mine" }

describe("spawn", function()
  it("passes args to init, up to the largest integer key", function()
    local pid = dozor.spawn(probe(), { [1] = "a", [3] = "c" })
    equal(dozor.call(pid, "args"), { n = 3, [1] = "a", [3] = "c" })
    dozor.stop(pid)
  end)

  it("returns after init returned", function()
    local done = false
    local pid = dozor.spawn(server { init = function() dozor.sleep(20) done = true end })
    truthy(done)
    dozor.stop(pid)
  end)

  it("raises init_failed with the reason", function()
    local err = raises("init_failed", dozor.spawn, { init = function() error("no disk") end })
    contains(err.reason.message, "no disk")
    local fields = raises("init_failed", dozor.spawn, { init = function() error { code = "custom", number = 7 } end })
    equal(fields.reason.code, "custom")
    equal(fields.reason.number, 7)
  end)

  it("raises timeout when init takes too long, and ends the late process", function()
    local before = #dozor.processes()
    for _, late in ipairs { { init = function() dozor.sleep("infinity") end }, "late" } do
      for _ = 1, 3 do
        local err = raises("timeout", dozor.spawn, late, {}, { timeout_ms = 5, name = "late", global = "late" })
        equal(err.timeout_ms, 5)
        equal({ dozor.whereis("late"), dozor.global.whereis("late"), #dozor.processes() }, { nil, nil, before })
      end
    end
  end)

  -- Loads the behaviour on this worker, so that a later spawn runs its init within the spawner's turn.
  local function met(behavior)
    dozor.stop(dozor.spawn(behavior))
    return behavior
  end

  it("a start that failed has freed its name when spawn raises", function()
    local picky = met(server { init = function(bad) if bad then error("no") end end })
    for _ = 1, 3 do
      raises("init_failed", dozor.spawn, picky, { true }, { name = "picky", link = true, monitor = true })
      equal(dozor.whereis("picky"), nil)
    end
    local pid, ref = dozor.spawn(picky, {}, { name = "picky", monitor = true })
    equal(dozor.whereis("picky"), pid)
    dozor.stop(pid)
    local down = expect_message()
    equal({ down.type, down.pid, down.ref, down.reason }, { "down", pid, ref, "normal" })
    equal(dozor.receive(0), nil)
  end)

  it("an init can abort its own start with exit or kill", function()
    local suicidal = met(server { init = function(how) if how then dozor[how](how == "kill" and dozor.self() or "enough") end end })
    equal(raises("init_failed", dozor.spawn, suicidal, { "exit" }).reason, "enough")
    equal(raises("init_failed", dozor.spawn, suicidal, { "kill" }).reason, "killed")
  end)

  it("an init may wait, and its timeout counts", function()
    local slow = met(server { init = function(ms) if ms then dozor.sleep(ms) end return { ms = ms } end,
      handle_call = function(_, state) return state.ms end })
    local pid = dozor.spawn(slow, { 20 })
    equal(dozor.call(pid), 20)
    dozor.stop(pid)
    local before = #dozor.processes()
    raises("timeout", dozor.spawn, slow, { "infinity" }, { timeout_ms = 20 })
    wait_until(function() return #dozor.processes() == before end)
  end)

  it("inits can spawn other processes, beyond the nesting limit of turns", function()
    local nest
    nest = met {
      init = function(depth) return { below = depth and depth > 0 and dozor.spawn(nest, { depth - 1 }) or nil } end,
      handle_call = function(_, state) return 1 + (state.below and dozor.call(state.below, "count") or 0) end,
      terminate = function(_, state) if state.below then dozor.stop(state.below) end end,
    }
    local top = dozor.spawn(nest, { 30 })
    equal(dozor.call(top, "count"), 31)
    dozor.stop(top)
  end)

  it("if init kills the waiting spawner, the spawner does not resume and the start is aborted", function()
    local killer = met(server { init = function(victim) if victim then dozor.kill(victim) end end })
    local went_on = false
    local spawner, ref = dozor.spawn(function()
      dozor.receive()
      dozor.spawn(killer, { dozor.self() }, { name = "killer" })
      went_on = true
    end, {}, { monitor = true })
    dozor.send(spawner, "go")
    local down = expect_message()
    equal({ down.ref, down.reason, went_on }, { ref, "killed", false })
    wait_until(function() return dozor.whereis("killer") == nil end)
  end)

  it("messages that init sends to itself arrive after init, and a loop can spawn beyond its share of turns", function()
    local got = {}
    local eager = met(server { init = function(i) if i then dozor.cast(dozor.self(), i) end end,
      handle_cast = function(i) got[#got + 1] = i end })
    local pids = {}
    for i = 1, 200 do pids[i] = dozor.spawn(eager, { i }) end
    wait_until(function() return #got == 200 end)
    for i = 1, 200 do
      equal(got[i], i)
      dozor.stop(pids[i])
    end
  end)

  it("a function is a plain process that gets bare messages and calls as tables", function()
    local me = dozor.self()
    local pid = dozor.spawn(function(a, b)
      dozor.send(me, { a, b })
      dozor.send(me, { "cast", dozor.receive() })
      local call = dozor.receive()
      equal(call.type, "call")
      dozor.reply(call.from, { "answer", call.message })
    end, { 1, 2 })
    equal(expect_message(), { 1, 2 })
    dozor.cast(pid, "bare")
    equal(expect_message(), { "cast", "bare" })
    equal(dozor.call(pid, "question"), { "answer", "question" })
    wait_until(function() return not dozor.alive(pid) end)
  end)

  it("unknown options are refused and the nearest key is named", function()
    local err = raises("bad_argument", dozor.spawn, probe(), {}, { timout_ms = 5 })
    contains(err.message, "timeout_ms")
  end)

  it("two swapped letters are one edit, also in a long key", function()
    for _, known in ipairs { { "sleep", "step" }, { "step", "sleep" } } do
      equal({ dozor.check.nearest("setp", known) }, { "step", 1 })
    end
    local long = ("x"):rep(100)
    equal({ dozor.check.nearest(long .. "setp" .. long, { "step", long .. "step" .. long }) }, { long .. "step" .. long, 1 })
  end)

  it("an unknown behaviour is behavior_not_found", function()
    contains(raises("behavior_not_found", dozor.spawn, "no_such_behaviour_anywhere").message, "no_such_behaviour_anywhere")
  end)

  it("the name option registers the name before init and frees it at exit", function()
    local seen
    local pid = dozor.spawn(server { init = function() seen = dozor.whereis("spec_name") end }, {}, { name = "spec_name" })
    equal(seen, pid)
    local err = raises("name_taken", dozor.spawn, probe(), {}, { name = "spec_name" })
    equal(err.name, "spec_name")
    equal(err.owner, pid)
    dozor.stop(pid)
    equal(dozor.whereis("spec_name"), nil)
  end)

  it("waits for a name whose owner is exiting", function()
    for _, ends in ipairs { dozor.kill, function(pid) dozor.cast(pid, "exit") end, function(pid) dozor.spawn(dozor.stop, { pid }) end } do
      local slow = { init = function() return {} end, handle_cast = function() dozor.exit "normal" end,
        terminate = function() dozor.sleep(30) end }
      local pid = dozor.spawn(slow, {}, { name = "spec_ending" })
      ends(pid)
      wait_until(function() local info = dozor.info(pid) return not info or info.status == "stopping" end)
      local next_one = dozor.spawn(slow, {}, { name = "spec_ending" })
      equal({ dozor.whereis "spec_ending", dozor.alive(pid) }, { next_one, false })
      dozor.kill(next_one)
      raises("timeout", dozor.spawn, { init = function() dozor.sleep(1000) end }, {}, { name = "spec_ending", timeout_ms = 20 })
    end
  end)

  it("the wait for a name is limited by the start timeout", function()
    local stuck = dozor.spawn({ init = function() return {} end, terminate = function() dozor.sleep(300) end }, {}, { name = "spec_stuck" })
    dozor.spawn(dozor.stop, { stuck })
    wait_until(function() return dozor.info(stuck).status == "stopping" end)
    raises("timeout", dozor.spawn, server {}, {}, { name = "spec_stuck", timeout_ms = 30 })
    wait_until(function() return not dozor.alive(stuck) end)
    equal(dozor.whereis "spec_stuck", nil)
  end)

  it("the monitor option also returns a ref", function()
    local pid, ref = dozor.spawn(function() end, {}, { monitor = true })
    local down = expect_message()
    equal(down, { type = "down", ref = ref, pid = pid, reason = "normal" })
  end)

  it("the link option creates the link before init", function()
    dozor.trap_exit(true)
    local pid = dozor.spawn(function() error("boom") end, {}, { link = true })
    local exit = expect_message()
    equal(exit.type, "exit")
    equal(exit.pid, pid)
    contains(exit.reason.message, "boom")
  end)

  it("accepts the local node's own id", function()
    local pid = dozor.spawn("worker", {}, { node = dozor.node() })
    equal(dozor.call(pid, "status"), 0)
    dozor.stop(pid)
  end)

  it("own_worker gives a process a worker of its own", function()
    local pid = dozor.spawn("worker", {}, { own_worker = true })
    dozor.cast(pid, "work")
    equal(dozor.call(pid, "status"), 1)
    dozor.stop(pid)
  end)
end)

describe("info", function()
  it("describes a process", function()
    local pid = dozor.spawn(probe(), {}, { name = "spec_info" })
    dozor.call(pid, "get")
    local info = dozor.info("spec_info")
    equal(info.name, "spec_info")
    equal(info.node_id, dozor.node())
    equal(info.mailbox, 0)
    equal(info.handled, 1)
    truthy(info.started_at > 1e12)
    truthy(info.memory_bytes ~= nil)
    equal(type(info.links), "table")
    dozor.stop(pid)
    equal(dozor.info(pid), nil)
  end)

  it("processes lists the live processes", function()
    local pid = dozor.spawn(probe())
    local found = false
    for _, other in ipairs(dozor.processes()) do found = found or other == pid end
    truthy(found)
    dozor.stop(pid)
    for _, other in ipairs(dozor.processes()) do truthy(other ~= pid) end
  end)

  it("alive reflects whether the process is running", function()
    local pid = dozor.spawn(probe())
    equal(dozor.alive(pid), true)
    dozor.kill(pid)
    wait_until(function() return dozor.alive(pid) == false end)
    equal(dozor.alive("nobody_has_this_name"), false)
  end)
end)

describe("call", function()
  it("raises noproc for a process that is gone and for an unknown name", function()
    local pid = dozor.spawn(probe())
    dozor.stop(pid)
    raises("noproc", dozor.call, pid, "get")
    raises("noproc", dozor.call, "nobody_has_this_name", "get")
  end)

  it("raises timeout, and a late reply is dropped", function()
    local pid = dozor.spawn(server {
      handle_call = function(_, _, from)
        dozor.sleep(40)
        dozor.reply(from, "late")
        return dozor.NOREPLY
      end,
    })
    raises("timeout", dozor.call, pid, "x", 10)
    expect_no_message(80)
    dozor.stop(pid)
  end)

  it("raises call_failed with the reason when the server ends", function()
    local pid = dozor.spawn(probe())
    local err = raises("call_failed", dozor.call, pid, { "fail", "server bug" })
    contains(err.reason.message, "server bug")
    truthy(err.reason.traceback)
    wait_until(function() return not dozor.alive(pid) end)
  end)

  it("raises unhandled_call when handle_call returns nothing, and the process keeps running", function()
    local pid = dozor.spawn(probe())
    raises("unhandled_call", dozor.call, pid, "what is this")
    equal(dozor.call(pid, "get"), 0)
    dozor.stop(pid)
  end)

  it("nil and false are valid replies", function()
    local pid = dozor.spawn(probe())
    equal(dozor.call(pid, { "echo", nil }), nil)
    equal(dozor.call(pid, { "echo", false }), false)
    dozor.stop(pid)
  end)

  it("can be answered later, by another process", function()
    local pid = dozor.spawn(server {
      handle_call = function(msg, _, from)
        dozor.spawn(function() dozor.reply(from, msg * 2) end)
        return dozor.NOREPLY
      end,
    })
    equal(dozor.call(pid, 21), 42)
    dozor.stop(pid)
  end)

  it("concurrent calls all get a reply", function()
    local pid = dozor.spawn(probe())
    local me, n = dozor.self(), 50
    for i = 1, n do
      dozor.spawn(function() dozor.send(me, dozor.call(pid, { "echo", i })) end)
    end
    local sum = 0
    for _ = 1, n do sum = sum + expect_message() end
    equal(sum, n * (n + 1) / 2)
    dozor.stop(pid)
  end)

  it("messages queue while a callback waits, and keep their order", function()
    local order = {}
    local pid = dozor.spawn(server {
      init = function() return {} end,
      handle_cast = function(msg)
        if msg == 1 then dozor.sleep(20) end
        order[#order + 1] = msg
      end,
      handle_call = function() return order end,
    })
    for i = 1, 5 do dozor.cast(pid, i) end
    equal(dozor.call(pid, "order"), { 1, 2, 3, 4, 5 })
    dozor.stop(pid)
  end)

  it("a call to the caller itself is refused immediately instead of deadlocking", function()
    local pid = dozor.spawn(server {
      handle_call = function()
        local ok, err = pcall(dozor.call, dozor.self(), "again", "infinity")
        return { ok, err.code }
      end,
    })
    equal(dozor.call(pid, "x"), { false, "bad_argument" })
    dozor.stop(pid)
  end)

  it("a full mailbox raises overloaded", function()
    local pid = dozor.spawn(server {
      handle_call = function(msg) if msg == "block" then dozor.sleep(50) end return true end,
    }, {}, { mailbox_limit = 2 })
    dozor.spawn(function() dozor.call(pid, "block") end)
    wait_until(function() return dozor.info(pid).status == "waiting" end)
    dozor.cast(pid, 1)
    dozor.cast(pid, 2)
    raises("overloaded", dozor.call, pid, "x")
    dozor.cast(pid, "dropped")
    dozor.stop(pid)
  end)

  it("the number of unanswered calls is limited by the mailbox limit", function()
    local waiting, refused, answered
    local function flood(what)
      waiting, refused, answered = {}, 0, 0
      local pid = dozor.spawn(what, {}, { mailbox_limit = 10 })
      for _ = 1, 25 do
        dozor.spawn(function()
          local ok, err = pcall(dozor.call, pid, 1, "infinity")
          if ok then answered = answered + 1 elseif err.code == "overloaded" then refused = refused + 1 end
        end)
      end
      return pid
    end
    local keeps = flood(server { handle_call = function(_, _, from)
      waiting[#waiting + 1] = from
      return dozor.NOREPLY
    end })
    wait_until(function() return #waiting + refused == 25 end)
    equal(#waiting, 10)
    dozor.stop(keeps)
    -- A plain process receives no further call until it has replied. The other calls wait in its mailbox.
    local most = 0
    local receives = flood(function()
      while true do
        local msg = dozor.receive(20)
        if msg then
          waiting[#waiting + 1] = msg.from
          most = math.max(most, #waiting)
        else
          for _, from in ipairs(waiting) do dozor.reply(from, true) end
          waiting = {}
        end
      end
    end)
    wait_until(function() return answered + refused == 25 end)
    equal({ most, refused }, { 10, 5 })
    dozor.stop(receives)
  end)
end)

describe("wall_ms", function()
  it_in_real_time("is the time of day, in whole milliseconds", function()
    local function system_ms()
      local seconds, microseconds = dozor.uv.gettimeofday()
      return seconds * 1000 + math.floor(microseconds / 1000)
    end
    local before = system_ms()
    local ms = dozor.wall_ms()
    truthy(ms % 1 == 0 and ms >= before and ms <= system_ms(), "a time between two readings of the system's clock")
  end)
end)

describe("a process with long turns", function()
  it_in_real_time("lets the other processes of its worker run between them", function()
    local handled, seen = 0, nil
    local pid = dozor.spawn(server {
      handle_cast = function()
        local t = dozor.now()
        while dozor.now() - t < 20 do end
        handled = handled + 1
      end,
    })
    for _ = 1, 20 do dozor.cast(pid, 1) end
    dozor.spawn(function()
      dozor.sleep(1)
      seen = handled
    end)
    wait_until(function() return handled == 20 end)
    truthy(seen and seen < 10, seen)
    dozor.stop(pid)
  end)
end)

describe("receive", function()
  it("returns the oldest message, or nil and timeout", function()
    dozor.send(dozor.self(), "a")
    dozor.send(dozor.self(), "b")
    equal(dozor.receive(0), "a")
    equal(dozor.receive(0), "b")
    local msg, why = dozor.receive(0)
    equal(msg, nil)
    equal(why, "timeout")
  end)

  it("with match returns the first matching message and leaves the others", function()
    for i = 1, 4 do dozor.send(dozor.self(), i) end
    equal(dozor.receive(0, function(m) return m == 3 end), 3)
    equal({ dozor.receive(0), dozor.receive(0), dozor.receive(0) }, { 1, 2, 4 })
  end)

  it("with a table of fields returns the oldest table that has them, and leaves the others", function()
    local others = { "now", 5, { tag = "later", note = "now" }, { tag = "now", n = 1 }, { { tag = "now", n = 2 } } }
    for _, msg in ipairs(others) do dozor.send(dozor.self(), msg) end
    for i = 1, 2 do dozor.send(dozor.self(), { tag = "now", n = 2, order = i }) end

    for i = 1, 2 do equal(dozor.receive(0, { tag = "now", n = 2 }).order, i) end
    equal({ dozor.receive(10, { tag = "now", n = 2 }) }, { nil, "timeout" })
    equal(dozor.receive(0, {}), table.remove(others, 3))
    for _, msg in ipairs(others) do equal(dozor.receive(0), msg) end
  end)

  it("with a table of fields finds a timer's message, a cast, a call and a down", function()
    local me = dozor.self()
    local pid = dozor.spawn(function()
      dozor.cast(me, { tag = "cast" })
      dozor.call(me, "question")
    end)
    local ref = dozor.monitor(pid)
    dozor.send_after(1, me, { tag = "timer" })

    equal(dozor.receive("infinity", { tag = "timer" }), { tag = "timer" })
    dozor.reply(dozor.receive("infinity", { type = "call" }).from, true)
    equal(dozor.receive("infinity", { type = "down", ref = ref }).pid, pid)
    equal(dozor.receive(0, { tag = "cast" }), { tag = "cast" })
  end)

  it("with a table of fields agrees with a comparison in Lua, on random messages", function()
    local me, ref = dozor.self(), dozor.monitor(dozor.self())
    dozor.demonitor(ref)
    local values = { me, ref, "", "a", "a\0b", "é", ("long"):rep(200), 0, 1.5, 70000, true, false, dozor.json.null }
    local function random_fields(count)
      local fields = {}
      for _ = 1, count do fields[({ "a", "b", 1 })[math.random(3)]] = values[math.random(#values)] end
      return fields
    end
    local function take_expected(waiting, fields)
      for i, msg in ipairs(waiting) do
        local is_match = true
        for key, value in pairs(fields) do is_match = is_match and msg[key] == value end
        if is_match then return table.remove(waiting, i) end
      end
    end

    math.randomseed(require "support.seed"(1))
    local waiting = {}
    for _ = 1, 500 do
      table.insert(waiting, random_fields(3))
      dozor.send(me, waiting[#waiting])
      local fields = random_fields(math.random(2))
      equal(dozor.receive(0, fields), take_expected(waiting, fields))
    end
    for _, msg in ipairs(waiting) do equal(dozor.receive(0), msg) end
  end)

  it("with a table of fields waits through other messages, and keeps their order", function()
    local me = dozor.self()
    dozor.spawn(function()
      for i = 1, 5 do
        dozor.send(me, { tag = i == 4 and "wanted" or "other", n = i })
        dozor.sleep(1)
      end
    end)
    equal(dozor.receive("infinity", { tag = "wanted" }).n, 4)
    for _, n in ipairs { 1, 2, 3, 5 } do equal(dozor.receive().n, n) end
  end)

  it("with a match that calls receive or demonitor delivers every message once", function()
    for i = 1, 5 do dozor.send(dozor.self(), i) end
    local function is(wanted) return function(m) return m == wanted end end
    local inner
    equal(dozor.receive(0, function(m)
      inner = inner or dozor.receive(0, is(4))
      dozor.receive(0, is "none")
      dozor.demonitor(dozor.monitor(dozor.self()))
      return m == 2
    end), 2)
    equal(inner, 4)
    equal({ dozor.receive(0), dozor.receive(0), dozor.receive(0) }, { 1, 3, 5 })
    expect_no_message(0)
    dozor.send(dozor.self(), "taken inside")
    equal(dozor.receive(0, function() return dozor.receive(0) end), nil)
  end)

  it("with a match that receives a message continues with the following one", function()
    local function refuse(m)
      if m ~= "first" then return m == "last" end
      equal(dozor.receive(0), "first")
      for _, later in ipairs { "last", "second", "third" } do dozor.send(dozor.self(), later) end
      dozor.receive(0, function() return false end)
    end
    dozor.send(dozor.self(), "first")
    equal(dozor.receive(0, refuse), "last")
    equal({ dozor.receive(0), dozor.receive(0) }, { "second", "third" })
  end)

  it("with a match that receives a message does not mistake another message for it", function()
    dozor.send(dozor.self(), "first")
    equal(dozor.receive(0, function(m)
      if m == "first" then
        dozor.receive(0)
        dozor.send(dozor.self(), "second")
      end
      return m == "first"
    end), nil)
    equal(dozor.receive(0), "second")
  end)

  it_in_real_time("with match continues when a luv callback has removed the last message that it examined", function()
    local me, timer = dozor.self(), dozor.uv.new_timer()
    local _, ref = dozor.spawn(function() end, {}, { monitor = true })
    local last = ("x"):rep(1000)
    local function drop()
      timer:close()
      dozor.demonitor(ref)
      dozor.send(me, last)
    end
    equal(dozor.receive(10000, function(msg)
      if type(msg) == "table" and msg.ref == ref then timer:start(0, 0, drop) end
      return msg == last
    end), last)
  end)

  it("with match waits for a matching message", function()
    local me = dozor.self()
    dozor.spawn(function()
      dozor.send(me, "other")
      dozor.sleep(10)
      dozor.send(me, "wanted")
    end)
    equal(dozor.receive(2000, function(m) return m == "wanted" end), "wanted")
    equal(dozor.receive(0), "other")
  end)

  it("never takes a call or cast of a behaviour", function()
    local seen = {}
    local pid = dozor.spawn(server {
      handle_cast = function(msg)
        if msg == "wait" then seen[#seen + 1] = { dozor.receive(30) } else seen[#seen + 1] = msg end
      end,
      handle_call = function() return seen end,
    })
    dozor.cast(pid, "wait")
    dozor.cast(pid, "second")
    equal(dozor.call(pid, "seen"), { { nil, "timeout" }, "second" })
    dozor.stop(pid)
  end)
end)

describe("ending", function()
  it("a call to a process that waits in terminate fails at once with noproc", function()
    local me = dozor.self()
    local pid = dozor.spawn(probe {
      terminate = function()
        dozor.send(me, "terminating")
        dozor.receive()
      end,
    })
    dozor.cast(pid, { "exit", "normal" })
    expect_message(function(m) return m == "terminating" end)
    raises("noproc", dozor.call, pid, "get")
    dozor.kill(pid)
  end)

  it("a call that is queued when its server begins to wait in terminate fails at once", function()
    local pid = dozor.spawn(probe { terminate = function() dozor.sleep "infinity" end })
    dozor.cast(pid, { "exit", "normal" })
    raises("call_failed", dozor.call, pid, "get", "infinity")
    truthy(dozor.alive(pid))
    dozor.kill(pid)
  end)

  it("processes that call each other from terminate do not wait for each other", function()
    local codes, ring, leaving = {}, {}, 0
    local member = {
      init = function(i) return i end,
      handle_call = function() return "goodbye" end,
      terminate = function(_, i)
        leaving = leaving + 1
        wait_until(function() return leaving == 3 end) -- a member that has yet to get its stop would reply
        codes[i] = select(2, pcall(dozor.call, ring[i % 3 + 1], "leaving")).code
      end,
    }
    local sup = dozor.supervisor.start { strategy = "simple_one_for_one", child_template = { behavior = member } }
    for i = 1, 3 do
      ring[i] = dozor.supervisor.start_child(sup, { i })
    end
    dozor.supervisor.stop(sup)
    for i = 1, 3 do
      truthy(codes[i] == "noproc" or codes[i] == "call_failed", codes[i])
    end
  end)

  it("terminate runs with the reason at exit, stop and error", function()
    local reasons = {}
    local function start()
      return dozor.spawn(probe { terminate = function(reason) reasons[#reasons + 1] = reason end })
    end
    local a, b, c = start(), start(), start()
    dozor.cast(a, { "exit", "bye" })
    wait_until(function() return not dozor.alive(a) end)
    dozor.stop(b, "enough")
    dozor.cast(c, { "crash", "bug" })
    wait_until(function() return not dozor.alive(c) end)
    equal(reasons[1], "bye")
    equal(reasons[2], "enough")
    contains(reasons[3].message, "bug")
    equal(reasons[3].code, "error")
  end)

  it("kill ends at once without terminate; others see killed", function()
    local terminated = false
    local pid = dozor.spawn(probe { terminate = function() terminated = true end })
    local ref = dozor.monitor(pid)
    dozor.kill(pid)
    equal(expect_message(), { type = "down", ref = ref, pid = pid, reason = "killed" })
    equal(terminated, false)
  end)

  it("stop returns when the process has ended, or immediately if it was already dead", function()
    local pid = dozor.spawn(probe())
    dozor.stop(pid)
    equal(dozor.alive(pid), false)
    dozor.stop(pid)
  end)

  it("stop kills a process that does not end in time", function()
    local pid = dozor.spawn(server { terminate = function() dozor.sleep("infinity") end })
    local ref = dozor.monitor(pid)
    dozor.stop(pid, "normal", 20)
    equal(dozor.alive(pid), false)
    equal(expect_message().ref, ref)
  end)

  it("stop by name does not end the process that takes over the name meanwhile", function()
    local first = dozor.spawn(server {
      terminate = function()
        dozor.unregister "holder"
        dozor.spawn(probe(), {}, { name = "holder" })
        dozor.sleep("infinity")
      end,
    }, {}, { name = "holder" })
    dozor.stop("holder", "normal", 500)
    equal(dozor.alive(first), false)
    equal(dozor.call("holder", "get"), 0)
    dozor.stop "holder"
  end)

  -- The process counts the messages that it has handled. Each handler waits in a different way.
  local waits = {
    function() dozor.sleep(1) end,
    function(self) self.helper = self.helper or dozor.spawn(probe()) equal(dozor.call(self.helper, "get"), 0) end,
    function() equal(dozor.receive(1), nil) end,
    function() dozor.await(function(done) dozor.spawn(function() dozor.sleep(1) done() end) end) end,
    function() end,
  }
  local function writer(report)
    return server {
      handle_cast = function(i, state)
        waits[i % #waits + 1](state)
        state.written = (state.written or 0) + 1
      end,
      terminate = function(_, state)
        if state.helper then dozor.stop(state.helper) end
        dozor.send(report, state.written)
      end,
    }
  end

  it("a graceful stop follows all earlier messages, whatever the handlers wait for and whoever stops", function()
    local me = dozor.self()
    local function fill(pid)
      local senders = {}
      for s = 1, 3 do
        local _, ref = dozor.spawn(function() for i = 1, 10 do dozor.cast(pid, i) end end, {}, { monitor = true })
        senders[s] = ref
      end
      for _, ref in ipairs(senders) do expect_message(function(m) return m.ref == ref end) end
    end
    for _, timeout in ipairs { 5000, "infinity" } do
      local pid = dozor.spawn(writer(me))
      fill(pid)
      dozor.stop(pid, "enough", timeout)
      equal(expect_message(), 30)
      local sup = dozor.supervisor.start { children = { { id = "w", behavior = writer(me), name = "w", shutdown_timeout_ms = timeout } } }
      fill "w"
      dozor.supervisor.stop(sup)
      equal(expect_message(), 30)
    end
  end)

  it("a waiting handler is aborted after half the timeout, and terminate gets the rest", function()
    local me, resumed = dozor.self(), false
    local pid = dozor.spawn(server {
      init = function() return "as it was" end,
      handle_cast = function()
        pcall(dozor.sleep, "infinity")
        resumed = true
      end,
      terminate = function(reason, state)
        dozor.sleep(20)
        dozor.send(me, { reason, state })
      end,
    })
    dozor.cast(pid, "sleep")
    dozor.cast(pid, "never")
    dozor.stop(pid, "enough", 600)
    equal(dozor.receive(0), { "enough", "as it was" })
    equal(resumed, false)
  end)

  it("a plain process receives the messages sent before the stop, and ends at its next wait", function()
    local got = {}
    local function start()
      return dozor.spawn(function()
        while true do got[#got + 1] = dozor.receive() end
      end)
    end
    local pid = start()
    for i = 1, 3 do dozor.send(pid, i) end
    dozor.stop(pid)
    equal(got, { 1, 2, 3 })
    local waits_for_ever = dozor.spawn(function() dozor.sleep "infinity" got = "resumed" end)
    wait_until(function() return dozor.info(waits_for_ever).status == "waiting" end)
    dozor.stop(waits_for_ever, "normal", "infinity")
    equal(got, { 1, 2, 3 })
  end)

  it("a deadlock between a stop and the process being stopped does not last long", function()
    local me = dozor.self()
    local pid = dozor.spawn(server { handle_cast = function() dozor.call(me, "never", "infinity") end })
    dozor.cast(pid, 1)
    wait_until(function() return dozor.info(pid).status == "waiting" end)
    dozor.stop(pid, "normal", "infinity")
    equal(dozor.alive(pid), false)
  end)

  it("an exit cannot be caught by pcall", function()
    local caught = false
    local pid = dozor.spawn(function()
      pcall(dozor.exit, "really")
      caught = true
    end, {}, { monitor = true })
    local down = expect_message()
    equal(down.pid, pid)
    equal(down.reason, "really")
    equal(caught, false)
  end)

  it("a raised table keeps its fields in the reason", function()
    local _, ref = dozor.spawn(function() error { code = "mine", detail = { 1, 2 }, fn = print } end, {}, { monitor = true })
    local down = expect_message(function(m) return m.ref == ref end)
    equal(down.reason.code, "mine")
    equal(down.reason.detail, { 1, 2 })
    equal(type(down.reason.fn), "string")
  end)
end)

describe("where waiting is not allowed", function()
  it("a sort comparator and gsub raise cannot_wait", function()
    raises("cannot_wait", table.sort, { 3, 2, 1 }, function(a, b) dozor.sleep(1) return a < b end)
    raises("cannot_wait", string.gsub, "abc", ".", function() dozor.receive(1) end)
  end)

  it("an error in a finaliser does not affect the process that is running during the collection", function()
    local ffi = require "ffi"
    local pid, called = dozor.spawn(probe()), 0
    local finalisers = {
      function() called = called + 1 dozor.call(pid, "get") end,
      function() called = called + 1 error "in a finaliser" end,
      function() called = called + 1 coroutine.yield() end,
    }
    for i = 1, 3000 do
      local handle = newproxy(true)
      getmetatable(handle).__gc = finalisers[i % 3 + 1]
      debug.setmetatable(newproxy(), { __gc = finalisers[i % 3 + 1] })
      ffi.gc(ffi.new "int[1]", finalisers[i % 3 + 1])
      local garbage = {}
      for k = 1, 100 do garbage[k] = { k } end
    end
    collectgarbage()
    truthy(called > 1000)
    equal(dozor.call(pid, "get"), 0)
    dozor.stop(pid)
  end)

  it("coroutines that resume each other endlessly raise an error", function()
    local depth = 0
    local function deeper()
      depth = depth + 1
      dozor.sleep(0)
      return coroutine.wrap(deeper)()
    end
    local ok, err = pcall(deeper)
    equal(ok, false)
    contains(err, "stack overflow")
    truthy(depth >= 1000, depth)
  end)

  it("waiting works inside pcall and in user coroutines", function()
    truthy(pcall(dozor.sleep, 1))
    local co = coroutine.wrap(function()
      dozor.sleep(1)
      coroutine.yield("yielded")
      dozor.sleep(1)
      return "returned"
    end)
    equal(co(), "yielded")
    equal(co(), "returned")
  end)
end)
