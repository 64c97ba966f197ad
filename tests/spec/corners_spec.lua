--- corners_spec.lua - edge cases of the process API: the fields of errors, the effects of a kill or a lost node, oversized exit
--- reasons, misspelled callbacks, and the core's own names.

local dozor = require "dozor"

expect_crashes { "xxxx", "too large for an exit reason", "error loading module 'spawns_itself'" }

local NOWHERE = { name = "x", node = "nobody@127.0.0.1:9" }
local HERE = "corners_spec%.lua:%d+"

local function waits() dozor.receive("infinity", function() return false end) end

local function raised(code, fn, ...)
  local err = raises(code, fn, ...)
  return err, tostring(err)
end

describe("errors", function()
  it("of a call name the location, the callee and the timeout", function()
    local server = dozor.spawn(server { handle_call = function() dozor.sleep(50) return 1 end })
    local ok, err = pcall(function() dozor.call(server, 1, 5) end)
    equal(ok, false)
    equal({ err.code, err.dest, err.timeout_ms }, { "timeout", server, 5 })
    truthy(err.where:find(HERE), "the line of the call")
    contains(err, "within 5 ms")
    contains(err, tostring(server))
    dozor.kill(server)
    ok, err = pcall(function() dozor.call(server, 1) end)
    equal({ ok, err.code, err.dest }, { false, "noproc", server })
    truthy(tostring(err):find("^[^ ]*" .. HERE .. ": noproc"), tostring(err))
    equal(raised("noconnection", dozor.call, NOWHERE, 1).node, NOWHERE.node)
  end)

  it("of an init that ended include its exit reason", function()
    local _, text = raised("init_failed", dozor.spawn, server { init = function() dozor.exit("bye") end })
    contains(text, "bye")
  end)

  it("of spawn name the option", function()
    equal(raised("bad_argument", dozor.spawn, waits, {}, { global = 5 }).argument, "opts.global")
    equal(raised("bad_argument", dozor.spawn, waits, {}, { name = "" }).argument, "opts.name")
    for _, name in ipairs { tostring(dozor.self()), ("n"):rep(256) } do
      equal(raised("bad_argument", dozor.global.register, name).argument, "name")
    end
  end)

  it("of standard Lua functions that dozor replaces include the caller's line", function()
    package.preload.ring = function() return require "ring" end
    for _, fn in ipairs { function() coroutine.wrap(5) end, function() coroutine.resume() end, function() os.exit {} end,
      function() require "ring" end, function() require "no.such.module" end, function() require {} end } do
      local _, text = pcall(fn)
      truthy(text:find("^[^ ]*" .. HERE .. ": "), text)
    end
  end)

  it("of a debug hook in the reader of load leave the process able to wait", function()
    local chunk, err = load(function()
      debug.sethook(function()
        debug.sethook()
        error "enough"
      end, "", 10)
      for _ = 1, 20 do tostring(1) end
    end)
    equal(chunk, nil)
    contains(err, "enough")
    equal(dozor.receive(1), nil)
    contains(select(2, pcall(function() load {} end)), "bad argument #1 to 'load'")
  end)

  it("that are too large for a message are truncated, not lost", function()
    local huge = ("x"):rep(17 * 1024 * 1024)
    for _, value in ipairs { huge, { code = "mine", data = huge } } do
      dozor.spawn(function() error(value) end, {}, { monitor = true })
      local reason = expect_message().reason
      equal(reason.code, type(value) == "table" and "mine" or "error")
      truthy(#reason.message > 0 and #reason.message < 10000, "a short message")
    end
  end)
end)

describe("a process's exit", function()
  it("through a recursion in C functions affects only that process", function()
    expect_crashes { "stack overflow" }
    local function through_gsub(text) return (text:gsub(".", through_gsub)) end
    local function through_sort() table.sort({ 2, 1 }, through_sort) end
    for _, fn in ipairs { function() return through_gsub "x" end, through_sort } do
      dozor.spawn(fn, {}, { monitor = true })
      contains(expect_message(nil, 20000).reason.message, "stack overflow")
    end
  end)

  it("through a recursion in C functions and coroutines affects only that process", function()
    expect_crashes { "too many nested C calls" }
    local function expand(levels)
      if levels == 0 then return coroutine.wrap(expand)(20) end
      return (("x"):gsub(".", function() return expand(levels - 1) end))
    end
    dozor.spawn(expand, { 20 }, { monitor = true })
    contains(expect_message(nil, 20000).reason.message, "stack overflow (too many nested C calls)")
  end)

  it("by kill is complete when kill returns", function()
    for _, opts in ipairs { { name = "victim" }, { name = "victim", global = "victim everywhere" } } do
      local plain = dozor.spawn(waits, {}, opts)
      dozor.kill(plain)
      equal({ dozor.alive(plain), dozor.whereis("victim"), dozor.info(plain) }, { false })
      local far = dozor.spawn("counter", {}, { name = "victim", own_worker = true })
      dozor.kill("victim")
      equal({ dozor.alive(far), dozor.whereis("victim"), dozor.info(far) }, { false })
    end
  end)

  it("is reported for a process on an unreachable node", function()
    equal(dozor.alive(NOWHERE), false)
    equal(dozor.info(NOWHERE), nil)
    dozor.kill(NOWHERE)
    local ref = dozor.monitor(NOWHERE)
    equal(expect_message(), { type = "down", ref = ref, reason = "noconnection" })
    expect_no_message()
  end)

  it("is not caused by a stop with an invalid timeout", function()
    raises("bad_argument", dozor.stop, dozor.self(), "normal", -1)
  end)
end)

describe("names", function()
  it("info includes the cluster-wide name", function()
    local pid = dozor.spawn(waits, {}, { global = "of a plain process" })
    equal(dozor.info(pid).global, "of a plain process")
    dozor.global.register("mine", dozor.self())
    equal(dozor.info(dozor.self()).global, "mine")
    dozor.global.unregister("mine")
    equal(dozor.info(dozor.self()).global, nil)
    dozor.kill(pid)
  end)

  it("of core processes are not listed by registered", function()
    for _, name in ipairs(dozor.registered()) do truthy(name:sub(1, 1) ~= "$", name) end
  end)
end)

describe("behaviours", function()
  it("that spawn themselves while loading fail immediately", function()
    contains(raises("init_failed", dozor.spawn, "spawns_itself"), "loop or previous error loading module")
  end)

  it("are refused for a misspelled callback, but not for other functions of their own", function()
    local init = function() return {} end
    for field, meant in pairs { handle_calls = "handle_call", terminat = "terminate", handleCast = "handle_cast" } do
      contains(raises("bad_argument", dozor.spawn, { init = init, [field] = init }), meant)
    end
    contains(raises("bad_argument", dozor.spawn, { inti = init }), "init")
    dozor.stop(dozor.spawn { init = init, emit = init, exit = init, wait = init, terminate = init, terminated = init })
  end)

  it("are refused for a misspelling of any field, but not for ordinary names", function()
    local init, list = function() return {} end, { { "n" } }
    for field, case in pairs {
      upgarde = { "upgrade", init }, pugrade = { "upgrade", init }, Upgrade = { "upgrade", init }, restore = { "restored", init },
      beforeMove = { "before_move", init }, verison = { "version", 2 }, indices = { "indexes", list }, index = { "indexes", list },
      durabel = { "durable", true }, jti = { "jit", false },
    } do
      contains(raises("bad_argument", dozor.spawn, { init = init, [field] = case[2] }), ("did you mean '%s'"):format(case[1]))
    end
    dozor.stop(dozor.spawn {
      init = init, update = init, degrade = init, store = init, stored = init, restart = init, index = init, before_save = init,
      session = 1, versions = { 1, 2 }, duration = 5, hit = true, job = true,
    })
    dozor.stop(dozor.spawn { init = init, restored = init, restore = init })
  end)

  it("cannot be registered again with a different table", function()
    dozor.behaviors.register("corner", server {})
    equal(raises("name_taken", dozor.behaviors.register, "corner", server {}).name, "corner")
  end)

  it("that are missing are reported with the paths that were searched", function()
    local err = raises("behavior_not_found", dozor.spawn, "no such behaviour")
    contains(err, dozor.node())
    contains(err, "behaviors/no such behaviour.lua")
  end)
end)

it("JSON shows a pid as tostring does", function()
  local me = dozor.self()
  equal(dozor.json.encode { me }, '["' .. tostring(me) .. '"]')
  for _, text in ipairs { "/", "\\/", "\\\\//", "a/b\\" } do equal(dozor.json.decode(dozor.json.encode { text }), { text }) end
end)
