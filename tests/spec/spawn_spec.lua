--- spawn_spec.lua - the start of a process: its arguments, failed starts, and how long its code is retained.

local dozor = require "dozor"
local test_seed = require "support.seed"

expect_crashes { "later" }

local function with_init(init) return { init = init } end

describe("a start", function()
  it("takes thousands of arguments while the collector keeps shrinking stacks", function()
    local many, count = {}, nil
    for i = 1, 3000 do many[i] = i end
    local behavior = with_init(function(...) count = select("#", ...) end)

    local pause, step_size = collectgarbage("setpause", 0), collectgarbage("setstepmul", 0)
    collectgarbage()
    for _ = 1, 5 do dozor.stop(dozor.spawn(behavior, many)) end
    collectgarbage("setpause", pause)
    collectgarbage("setstepmul", step_size)
    equal(count, #many)
  end)

  it("passes the arguments up to the largest integer key, within a limit", function()
    local function count(args)
      local n
      dozor.stop(dozor.spawn(with_init(function(...) n = select("#", ...) end), args))
      return n
    end
    equal(
      { count(nil), count {}, count { 1, nil, 3 }, count { [5] = 1 } },
      { 0, 0, 3, 5 }
    )
    equal(raises("bad_argument", count, { 1, x = 2 }).argument, "args")
    local many = {}
    for i = 1, 9000 do
      many[i] = i
    end
    equal(count { unpack(many, 1, 3000) }, 3000)
    equal(pcall(count, many), false)
  end)

  it("may call another process from init", function()
    local other = dozor.spawn(probe())
    local pid = dozor.spawn {
      init = function() return dozor.call(other, { "echo", 1 }) end,
      handle_call = function(_, state) return state end,
    }
    equal(dozor.call(pid, "get"), 1)
    dozor.stop(pid)
    dozor.stop(other)
  end)

  it("of a plain process succeeds even if the function raises an error at once", function()
    local ran = false
    wait_for_exit(dozor.spawn(function()
      ran = true
      error "later"
    end))
    equal(ran, true)
  end)

  it("on a worker of its own can be linked and monitored", function()
    local pid, ref = dozor.spawn("counter", nil, { own_worker = true, link = true, monitor = true })
    raises("unhandled_call", dozor.call, pid, "what?")
    dozor.unlink(pid)
    dozor.stop(pid)
    equal(expect_message(), { type = "down", ref = ref, pid = pid, reason = "normal" })
  end)
end)

describe("a failed start", function()
  local function failure(init) return raises("init_failed", dozor.spawn, with_init(init)) end

  it("reports the error or the exit reason of init", function()
    equal(failure(function() error "no" end).reason.code, "error")
    truthy(failure(function() error { code = "mine" } end).message:find "^init raised an error: mine")
    equal(failure(function() dozor.exit "gone" end).reason, "gone")
    equal(failure(function() dozor.exit { code = "left" } end).reason, { code = "left" })
    equal(failure(function() dozor.kill(dozor.self()) end).reason, "killed")
  end)

  it("leaves no link, no monitor and no process", function()
    dozor.trap_exit(true)
    local before = #dozor.processes()
    local opts = { link = true, monitor = true }
    raises("init_failed", dozor.spawn, with_init(function() error "no" end), nil, opts)
    equal(#dozor.processes(), before)
    raises("behavior_not_found", dozor.spawn, "nothing", nil, opts)
    opts.timeout_ms = 1
    raises("timeout", dozor.spawn, with_init(function() dozor.sleep "infinity" end), nil, opts)
    expect_no_message()
    equal(dozor.info(dozor.self()).links, {})
  end)

  it("runs no code if the name is taken", function()
    dozor.register "taken"
    local ran = false
    local function run() ran = true end
    for _, what in ipairs { with_init(run), run } do
      local err = raises("name_taken", dozor.spawn, what, nil, { name = "taken" })
      equal({ err.name, err.owner }, { "taken", dozor.self() })
      equal(err.message, "the name taken is already registered")
    end
    equal(ran, false)
  end)

  it("follows from a table without init, or with a misspelled callback", function()
    raises("bad_argument", dozor.spawn, { handle_call = print })
    local err = raises("bad_argument", dozor.spawn, { init = print, handle_cal = print })
    contains(err.message, "did you mean 'handle_call'")
  end)

  it("follows from own_worker with a registered table or an unknown name", function()
    dozor.behaviors.register("spec_table", server {})
    dozor.stop(dozor.spawn "spec_table")
    local err = raises("bad_argument", dozor.spawn, "spec_table", nil, { own_worker = true })
    contains(err.message, "a behaviour table cannot be moved to another worker")
    raises("behavior_not_found", dozor.spawn, "nothing", nil, { own_worker = true })
  end)
end)

describe("a behaviour table or a function", function()
  it("is read only at its first spawn", function()
    local behavior = server { handle_call = function() return "old" end }
    dozor.kill(dozor.spawn(behavior))
    behavior.handle_call = function() return "new" end
    local pid = dozor.spawn(behavior)
    equal(dozor.call(pid, 1), "old")
    dozor.stop(pid)
  end)

  it("is retained while its process needs it", function()
    local me = dozor.self()
    for i = 1, 200 do
      dozor.spawn(function(n)
        collectgarbage()
        dozor.send(me, n + i)
      end, { i })
      equal(expect_message(), 2 * i)
    end
    local pid = dozor.spawn(server { handle_call = function(msg) return msg end })
    collectgarbage()
    collectgarbage()
    equal(dozor.call(pid, 5), 5)
    dozor.stop(pid)
  end)

  it_in_real_time("is released with its process", function()
    local before = #dozor.processes()

    -- Each round ends with a full collection. dozor's weak tables are as large as the garbage of one collection
    -- cycle, so their size would otherwise depend on when the collector happens to run.
    local function kib_after(rounds)
      for _ = 1, rounds do
        for i = 1, 2000 do
          dozor.spawn(function() return i end)
        end
        for i = 1, 200 do
          dozor.kill(dozor.spawn(with_init(function() return i end)))
        end
        wait_until(function() return #dozor.processes() == before end)
        collectgarbage()
      end
      jit.flush() -- traces count as heap, and their number varies
      collectgarbage()
      return collectgarbage "count"
    end

    local baseline = kib_after(1)
    -- If they were retained, 110,000 of them would take over 5 MiB. Tables that resize take about 400 KiB.
    local growth = kib_after(50) - baseline
    truthy(growth <= 1024, ("less growth than %d KiB"):format(growth))
  end)
end)

describe("many processes", function()
  local holder = {
    init = function(value) return { value = value } end,
    handle_cast = function(value, state) state.value = value end,
    handle_call = function(_, state) return state.value end,
  }

  it("have separate states, also in slots that are reused", function()
    for _ = 1, 3 do
      local pids = {}
      for i = 1, 1000 do
        pids[i] = dozor.spawn(holder, { i })
      end
      for i = 1, 1000, 2 do
        equal(dozor.call(pids[i], "get"), i)
        dozor.stop(pids[i])
      end
      for i = 2, 1000, 2 do
        equal(dozor.call(pids[i], "get"), i)
        dozor.kill(pids[i])
      end
    end
  end)

  it("get their own messages, although the cache of destinations cannot hold them all", function()
    local pids = {}
    for i = 1, 3000 do
      pids[i] = dozor.spawn(holder)
    end
    for round = 1, 2 do
      for i, pid in ipairs(pids) do
        dozor.cast(pid, round * i)
      end
      for i, pid in ipairs(pids) do
        equal(dozor.call(pid, "get"), round * i)
      end
      collectgarbage()
    end
    for _, pid in ipairs(pids) do
      dozor.stop(pid)
    end
  end)
end)

describe("info", function()
  it("shows the status, the behaviour and the links", function()
    local me = dozor.self()
    local pid = dozor.spawn(probe(), nil, { link = true })
    local info = dozor.info(pid)
    equal({ info.status, info.behavior, info.links }, { "idle", "(table)", { me } })
    info = dozor.info(me)
    equal({ info.status, info.links }, { "running", { pid } })
    dozor.stop(pid)
  end)

  it("about the calling process matches what another process sees", function()
    local me = dozor.self()
    local observer = dozor.spawn(function()
      dozor.receive()
      dozor.send(me, dozor.info(me))
    end)
    dozor.send(observer, "look")
    local seen, own = expect_message(), dozor.info(me)
    equal({ seen.status, own.status }, { "waiting", "running" })
    equal({ seen.node_id, seen.behavior, seen.started_at }, { own.node_id, own.behavior, own.started_at })
  end)
end)

-- A spawn without options calls `init` directly, once its behaviour is bound. With an option, it sends a message.
describe("a direct spawn", function()
  local BY_MESSAGE = { mailbox_limit = 1000 }
  local LEAVES = { 0, -1, 0.5, 2 ^ 53, true, false, "", "text", ("x"):rep(1024), ("x"):rep(1025), 5LL, print }
  local KEYS = { 0, 1, 2, 4, 0.5, "a", true }

  local seed = test_seed(0) % 2147483646 + 1
  local function random(n)
    seed = seed * 16807 % 2147483647
    return seed % n + 1
  end

  local function random_value(depth)
    if depth == 0 or random(depth + 1) == 1 then return LEAVES[random(#LEAVES + 1)] end
    local function item() return random_value(random(depth) - 1) end
    local t = ({ {}, { item() }, { item(), item(), item() } })[random(3)]
    if random(5) == 1 then t[KEYS[random(#KEYS)]] = item() end
    if random(10) == 1 then setmetatable(t, { __index = LEAVES }) end
    if random(50) == 1 then t[1] = t end
    return t
  end

  local function assert_copy(copy, original)
    if type(copy) ~= "table" then return end
    truthy(not rawequal(copy, original) and getmetatable(copy) == nil)
    for key, value in pairs(copy) do
      assert_copy(value, original[key])
    end
  end

  it("has the same outcome as a spawn by message, for random arguments and ways to start", function()
    local action, received, own_pid
    local actions = {
      function() end,
      function() collectgarbage "step" end,
      function() dozor.sleep(0) end,
      function() dozor.exit "normal" end,
      function() error("refused", 0) end,
    }
    local behavior = with_init(function(a, b, c)
      action()
      received, own_pid = { a, b, c }, dozor.self()
    end)
    local function outcome(args, opts)
      local ok, result = pcall(dozor.spawn, behavior, args, opts)
      if not ok then return { code = result.code, message = result.message } end
      equal(result, own_pid)
      assert_copy(received, args)
      dozor.stop(result)
      return received
    end

    for _ = 1, 3000 do
      local args = random_value(4)
      action = actions[random(#actions)]
      equal(outcome(args), outcome(args, BY_MESSAGE))
    end
  end)

  it("times out if init waits, and ends the process", function()
    local pid
    local behavior = with_init(function(ms)
      pid = dozor.self()
      dozor.sleep(ms)
    end)
    dozor.stop(dozor.spawn(behavior, { 0 }))
    raises("timeout", dozor.spawn, behavior, { "infinity" }, { timeout_ms = 5 })
    equal(dozor.alive(pid), false)
  end)

  it("may nest to any depth", function()
    local behavior, count = {}, 0
    function behavior.init(depth)
      local me = dozor.self()
      if depth > 1 then dozor.stop(dozor.spawn(behavior, { depth - 1 })) end
      equal(dozor.self(), me)
      count = count + 1
    end
    dozor.stop(dozor.spawn(behavior, { 100 }))
    equal(count, 100)
  end)
end)
