--- One process cannot hurt another. Run with --max-turn-ms 300, one worker and the memory store. tests/inject goes further.
--- Covers: core/vm/hooks/frames.c

local dozor = require "dozor"
local client = require "dozor.store.client"

local function exit_reason(fn, ...)
  local _, ref = dozor.spawn(fn, { ... }, { monitor = true })
  return expect_message(function(message) return type(message) == "table" and message.ref == ref end, 25000).reason
end

--- Compiles a function that counts as dozor's own code.
local function own_code(source) return assert(loadstring(source, "=[dozor]/spec.lua")) end

local function spin()
  while true do end
end

describe("dozor's own code", function()
  local transfer = own_code [[
    local books = ...
    books.debit = books.debit + 1
    for _ = 1, 50 do
      for key in pairs(books) do books.last = key end
    end
    books.credit = books.credit + 1
  ]]

  it("is not interrupted by the turn limit, even when it is compiled", function()
    local books = { debit = 0, credit = 0, last = "" }
    for _ = 1, 3 do
      equal(exit_reason(function() while true do transfer(books) end end), "runaway")
      equal(books.debit, books.credit)
    end
  end)

  it("is not interrupted by a user's debug hook", function()
    local books = { debit = 0, credit = 0, last = "" }
    local function limit()
      debug.sethook()
      error "too slow"
    end
    for instructions = 20, 60 do
      local reason = exit_reason(function()
        debug.sethook(limit, "", instructions)
        for i = 1, 1e5 do
          transfer(books)
          for _ = 1, i % 7 do books.last = "" end
        end
      end)
      contains(reason.message, "too slow")
      equal(books.debit, books.credit)
    end
    debug.sethook(limit, "", 1e9)
    equal({ debug.gethook() }, { limit, "", 1e9 })
    debug.sethook()
  end)

  it("has stack left, also in a nested coroutine, across waits, and after overflows that were caught", function()
    local books, echo = { debit = 0, credit = 0 }, dozor.spawn(server { handle_call = function() return true end })
    local transfer_deep = own_code [[
      local books, wait, argument = ...
      local function dive(levels) return levels == 0 and 0 or 1 + dive(levels - 1) end
      books.debit = books.debit + 1
      dive(50)
      wait(argument, argument ~= 0 or nil)
      books.credit = books.credit + 1
    ]]
    local function recurse(wait, argument)
      transfer_deep(books, wait, argument)
      return 1 + recurse(wait, argument)
    end
    for wait, argument in pairs { [rawequal] = 0, [dozor.receive] = 0, [dozor.call] = echo } do
      for _, run in ipairs { recurse, recurse, coroutine.wrap(recurse) } do
        local _, err = pcall(run, wait, argument)
        truthy(err:find "isolation_spec.lua:%d+: stack overflow$", err)
        equal(books.debit, books.credit)
      end
    end
    dozor.stop(echo)
  end)

  it("delays an interruption only for a bounded time", function()
    equal(exit_reason(own_code "while true do end"), "runaway")
    equal(exit_reason(own_code "local text = ('x'):rep(1e6) while true do text:gsub('y', '') end"), "runaway")
  end)

  it("keeps its standard functions, whatever a user assigns", function()
    local saved = { type, string.format, table.concat }
    _G.type, string.format, table.concat, string.shout = nil, nil, nil, string.upper -- luacheck: ignore
    local _, err = pcall(dozor.spawn, "nobody")
    local text, id, shout = tostring(err), client.store_id(), ("a"):shout()
    _G.type, string.format, table.concat, string.shout = unpack(saved) -- luacheck: ignore
    contains(text, "there is no behaviour 'nobody'")
    equal(id, client.store_id())
    equal(shout, "A")
  end)
end)

describe("code that catches errors does not hide a runaway", function()
  local function neighbour()
    for _ = 1, 3 do dozor.sleep(1) end
  end

  for name, catch in pairs {
    load = function() load(spin) end,
    loadstring = function() loadstring(spin) end,
    ["a loop around load"] = function() while true do load(spin) end end,
    ["the handler of xpcall"] = function() xpcall(spin, spin) end,
    ["coroutine.resume"] = function() coroutine.resume(coroutine.create(spin)) end,
  } do
    it(name, function()
      local has_continued = false
      equal(exit_reason(function() catch() has_continued = true end), "runaway")
      equal(has_continued, false)
      equal(exit_reason(neighbour), "normal")
    end)
  end
end)

it("a callback of jit.profile that fails stops only the profiler", function()
  local function profile(callback)
    local samples = 0
    require("jit.profile").start("i1", function()
      samples = samples + 1
      callback()
    end)
    local till = os.clock() + 0.05
    while samples == 0 or os.clock() < till do end
    equal(samples, 1)
  end
  equal(exit_reason(function() profile(error) end), "normal")
  equal(exit_reason(function() profile(spin) end), "runaway")
end)

it("a behaviour cannot assign to a standard global", function()
  local compile = require("dozor.runtime.behaviors").compile
  contains(raises("init_failed", compile, "x", "type = 1", "x.lua").message, "standard global 'type'")
end)

it("an operation that cannot be encoded does not shift the results of the others", function()
  local id = client.store_id()
  contains(select(2, pcall(client.call, "look_up", "key", print)), "cannot serialize")
  equal(client.store_id(), id)
end)

describe("code that belongs to no process is interrupted by itself", function()
  local function spin_in_pcall()
    while true do pcall(spin) end
  end

  for name, loop in pairs { ["a loop"] = spin, ["a loop around pcall"] = spin_in_pcall } do
    it("the __tostring of an error: " .. name, function()
      equal(exit_reason(function() error(setmetatable({ code = "odd" }, { __tostring = loop })) end).code, "odd")
      local others = {} -- more than there are idle coroutines
      for i = 1, 100 do others[i] = spawn_idle() end
      for _, pid in ipairs(others) do dozor.stop(pid) end
    end)

    it("a finaliser that runs in another process: " .. name, function()
      collectgarbage "stop"
      equal(exit_reason(function() getmetatable(newproxy(true)).__gc = loop end), "normal")
      equal(exit_reason(function() collectgarbage() collectgarbage() end), "normal")
      collectgarbage "restart"
    end)
  end

  it("a finaliser that runs while the worker is idle", function()
    local has_begun = false
    collectgarbage()
    collectgarbage "stop"
    exit_reason(function()
      getmetatable(newproxy(true)).__gc = function()
        has_begun = true
        spin()
      end
      return require "table.new"(1e7, 0) -- so much garbage that an idle worker collects it
    end)
    while not has_begun do dozor.sleep(500) end
    collectgarbage "restart"
  end)
end)

it("an idle worker finishes a collection that has already freed the garbage, and runs its finalisers", function()
  local live = {} -- makes the cycle longer than one step
  for i = 1, 50000 do live[i] = {} end

  for _ = 1, 2 do -- the second collection starts from a heap that the first has measured
    local has_run = false
    collectgarbage()
    collectgarbage "stop"
    exit_reason(function()
      getmetatable(newproxy(true)).__gc = function() has_run = true end
      return require "table.new"(1e7, 0)
    end)
    while not has_run do dozor.sleep(500) end
    collectgarbage "restart"
  end
  equal(#live, 50000)
end)

it("a finaliser neither acts for the running process nor changes what that is encoding", function()
  local core, runs, is_done = require "dozor.core", 0, false
  local function finalise()
    runs = runs + 1
    core.pack "the finaliser's"
    pcall(dozor.exit, "finalised")
    if not is_done then getmetatable(newproxy(true)).__gc = finalise end
  end
  jit.off(true) -- no finaliser runs in compiled code
  getmetatable(newproxy(true)).__gc = finalise
  local value = { 0, ("x"):rep(1000) }
  while runs < 20 do
    value[1] = value[1] + 1
    equal(core.unpack(core.pack(value))[1], value[1])
    if value[1] % 100 == 0 then dozor.sleep(0) end
  end
  is_done = true
end)

describe("an essential process", function()
  dozor.behaviors.register("groups", { init = error }) -- which the groups must not use
  dozor.groups.members "room" -- starts the groups' process, whose name would otherwise count as a test's leak

  local function essential_pids()
    client.store_id()
    local coordinator = require("dozor.routing.coordinator").pid()
    return { coordinator, dozor.whereis "dozor.groups", dozor.whereis "$store", require("dozor.core").router() }
  end

  it("outlives a kill, a stop and the crash of a linked process", function()
    for _, pid in ipairs(essential_pids()) do
      dozor.kill(pid)
      contains(raises("bad_argument", dozor.stop, pid).message, "essential")
      exit_reason(function()
        dozor.link(pid)
        error "a bug"
      end)
      truthy(dozor.info(pid), "a live process")
    end
  end)

  it("outlives a malformed message", function()
    for _, pid in ipairs(essential_pids()) do
      for _, message in ipairs { 5, { type = "unit" }, { type = "route" }, { op = "all", node = "n", groups = { g = { 0 / 0 } } } } do
        dozor.send(pid, message)
        dozor.cast(pid, message)
      end
      truthy(select(2, pcall(dozor.call, pid, 5)).code ~= "timeout", "an error as the reply")
      truthy(dozor.info(pid), "a live process")
    end
  end)

  it("does not run the functions of every_worker", function()
    dozor.every_worker(function()
      local core = require "dozor.core"
      assert(not core.rank() and not core.is_protected_worker)
    end)
    dozor.supervisor.start_shared { name = "tills", child_template = { behavior = "jit_till" } }
    equal(dozor.ref("tills", "a"):sell({ sku = "a", cents = 1, count = 1, fee = 1, from = 1, to = 1 }).total, 2)
    dozor.supervisor.stop "tills"
  end)

  it("keeps the groups when an ordinary worker is lost", function()
    dozor.groups.join "room"
    local supervisor = dozor.supervisor.start { children = { { id = "v", behavior = "victim", restart = "temporary" } } }
    equal(raises("call_failed", dozor.call, dozor.supervisor.child(supervisor, "v").pid, { block = 60000 }, 25000).reason, "worker_stuck")
    equal(dozor.groups.members "room", { dozor.self() })
    dozor.supervisor.stop(supervisor)
  end)
end)
