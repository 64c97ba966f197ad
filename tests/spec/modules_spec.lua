--- modules_spec.lua - `require` behaves as Lua programs expect, in any process, on any worker and at any time.

local dozor = require "dozor"

expect_crashes { "attempt to index field 'a'", "module 'spec.shares' not found" }

--- Runs fn() in `count` processes on this worker, and returns the results in spawn order.
local function at_once(count, fn)
  local me = dozor.self()
  for i = 1, count do dozor.spawn(function() dozor.send(me, { i, (fn()) }) end) end
  local answers = {}
  for _ = 1, count do
    local answer = expect_message()
    answers[answer[1]] = answer[2]
  end
  return answers
end

describe("a module", function()
  it("is loaded again after package.loaded is cleared, unless it belongs to dozor or LuaJIT", function()
    package.preload["spec.cleared"] = function() return {} end
    local names, before = { "spec.cleared", "dozor", "dozor.core", "dozor.supervisor", "ffi", "bit" }, {}
    for _, name in ipairs(names) do require(name) end
    for name, module in pairs(package.loaded) do
      before[name], package.loaded[name] = module, nil
    end

    local is_same = {}
    for i, name in ipairs(names) do is_same[i] = select(2, pcall(require, name)) == before[name] end
    for name, module in pairs(before) do package.loaded[name] = module end
    equal(is_same, { false, true, true, true, true, true })
  end)

  it("whose loading process is killed is loaded by the next process that requires it", function()
    local loads = 0
    package.preload["spec.killed"] = function()
      loads = loads + 1
      dozor.sleep(loads == 1 and "infinity" or 1)
      return "loaded"
    end
    local loader = dozor.spawn(function() require "spec.killed" end)
    dozor.sleep(1)
    dozor.kill(loader)
    equal(at_once(2, function() return require "spec.killed" end), { "loaded", "loaded" })
    equal(loads, 2)
  end)

  it("that raised is loaded again, also while the process that caught the error lives", function()
    local loads = 0
    package.preload["spec.raised"] = function()
      loads = loads + 1
      dozor.sleep(1)
      if loads == 1 then error "no disk" end
      return "loaded"
    end
    local me = dozor.self()
    local first = dozor.spawn(function()
      dozor.send(me, (pcall(require, "spec.raised")))
      dozor.receive()
    end)
    equal(expect_message(), false)
    equal(at_once(2, function() return require "spec.raised" end), { "loaded", "loaded" })
    dozor.kill(first)
  end)

  it("that waits in its last call is still being loaded", function()
    local loads = 0
    package.preload["spec.last"] = function()
      loads = loads + 1
      return (function() dozor.sleep(2) return { loads } end)()
    end
    local found = at_once(3, function() return require("spec.last")[1] end)
    equal(found, { 1, 1, 1 })
  end)

  it("that requires itself gets an error that says so", function()
    package.preload["spec.loop"] = function() return require "spec.loop" end
    contains(select(2, pcall(require, "spec.loop")), "loop or previous error loading module 'spec.loop'")
  end)

  it("that fails has a traceback with its own functions, and none of dozor's", function()
    package.preload["spec.fails"] = function()
      local function deepest(t) return t.a.b end
      local value = deepest {}
      return value
    end
    local _, ref = dozor.spawn(function() require "spec.fails" end, {}, { monitor = true })
    local traceback = expect_message(function(msg) return msg.ref == ref end).reason.traceback
    contains(traceback, "in function 'deepest'")
    contains(traceback, "in function 'require'")
    equal(traceback:find("[dozor]", 1, true), nil)
  end)
end)

describe("a behaviour's file", function()
  it("that waits while it loads is loaded once on a worker", function()
    local pids = at_once(3, function() return dozor.spawn "slow_to_load" end)
    local workers = {}
    for _, pid in ipairs(pids) do
      local load, worker = dozor.call(pid, "load"), dozor.info(pid).worker
      truthy(workers[worker] == nil or workers[worker] == load)
      workers[worker] = load
      dozor.stop(pid)
    end
  end)
end)

--- Runs a function body on a worker other than the script's, and returns the result.
local function elsewhere(source)
  local pid = dozor.spawn("asks_worker", {}, { own_worker = true })
  local answer = dozor.call(pid, source)
  dozor.stop(pid)
  return answer
end

describe("what the script sets up", function()
  it_in_real_time("applies on every worker: package.path, package.cpath and arg", function()
    local before, cbefore = package.path, package.cpath
    package.path = arg[0]:gsub("[^/]*$", "lib/?.lua;") .. package.path
    package.cpath = "/nowhere/?.so;" .. package.cpath
    equal(elsewhere "return require('spec_on_path').name", "found on the path of the script")
    equal(elsewhere "return package.cpath:match '^[^;]+'", "/nowhere/?.so")
    equal(elsewhere "return arg[0]", arg[0])
    package.path, package.cpath = before, cbefore
    equal(elsewhere "return package.path", before)
  end)

  it("reaches supervised children", function()
    package.preload["spec.child"] = function() return { answer = 42 } end
    local sup = dozor.supervisor.start { children = { { id = "a", behavior = "asks_worker" } } }
    equal(dozor.call(dozor.supervisor.child(sup, "a").pid, "return require('spec.child').answer"), 42)
    dozor.supervisor.stop(sup)
  end)

  it("includes package.preload, unless a function uses values that cannot leave the script's worker", function()
    local greeting, shared = "hello", {}
    package.preload["spec.greets"] = function(name) return { greeting, name, type(dozor.self()) } end
    package.preload["spec.shares"] = function() return shared end
    equal(elsewhere "return require 'spec.greets'", { "hello", "spec.greets", "string" })
    local ok, err = pcall(elsewhere, "return require 'spec.shares'")
    equal(ok, false)
    contains(tostring(err), "package.preload['spec.shares'] exists only on the script's worker: cannot copy the upvalue 'shared'")
  end)

  it("includes globals set by dozor.every_worker", function()
    local unit = "kWh"
    dozor.every_worker(function()
      dozor.sleep(1)
      rawset(_G, "SPEC_UNIT", unit)
    end)
    equal(rawget(_G, "SPEC_UNIT"), "kWh")
    equal(elsewhere "return SPEC_UNIT", "kWh")
    local shared = {}
    contains(raises("bad_argument", dozor.every_worker, function() return shared end).message, "the upvalue 'shared'")
    raises("bad_argument", dozor.every_worker, 5)
  end)

  it("includes a function of dozor.every_worker that spawns a process", function()
    dozor.every_worker(function()
      local parent = dozor.self()
      dozor.spawn(function() dozor.send(parent, { spawned = 42 }) end)
      rawset(_G, "SPEC_SPAWNED", dozor.receive(10000).spawned)
    end)
    equal(elsewhere "return SPEC_SPAWNED", 42)
  end)

  it("includes a function of dozor.every_worker that uses call_all", function()
    dozor.every_worker(function()
      local names, answered = {}, 0
      for i = 1, 300 do names[i] = "absent " .. i end

      -- A helper whose start is not awaited would poll until this function has ended.
      local core = require "dozor.core"
      local launch, unawaited = core.launch_hidden, 0
      core.launch_hidden = function(fn)
        unawaited = unawaited + 1
        return launch(fn)
      end
      local _, errors = dozor.call_all(names, "hello", 60000)
      core.launch_hidden = launch

      for _, err in pairs(errors) do
        if err.code == "noproc" then answered = answered + 1 end
      end
      rawset(_G, "SPEC_ANSWERED", answered)
      rawset(_G, "SPEC_UNAWAITED", unawaited)
    end)
    equal(elsewhere "return SPEC_ANSWERED", 300)
    equal(elsewhere "return SPEC_UNAWAITED", 0)
  end)

  it("gets false, not nil, for an upvalue of dozor.every_worker's function that is false", function()
    local is_strict = false
    dozor.every_worker(function() rawset(_G, "SPEC_STRICT", tostring(is_strict)) end)
    equal(elsewhere "return SPEC_STRICT", "false")
  end)
end)

describe("a worker", function()
  it("has its own random number sequence", function()
    local seen = {}
    for _ = 1, 4 do
      local number = elsewhere "return math.random(2 ^ 31)"
      equal(seen[number], nil)
      seen[number] = true
    end
  end)
end)

describe("a process", function()
  it("passes neither its globals nor its coroutine on to the next process", function()
    local me = dozor.self()
    local function ended(fn)
      local pid = dozor.spawn(fn)
      wait_until(function() return not dozor.alive(pid) end)
    end
    ended(function() setfenv(0, {}) end)
    ended(function() dozor.send(me, print ~= nil and getfenv(0) == _G) end)
    equal(expect_message(), true)
    local known = {}
    for _ = 1, 5 do
      ended(function()
        local co = coroutine.running()
        dozor.send(me, known[co] == nil)
        known[co] = true
      end)
      equal(expect_message(), true)
    end
  end)
end)
