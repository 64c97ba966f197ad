--- finalisers_spec.lua - a child's objects are finalised before its replacement starts, on whichever worker.

local dozor = require "dozor"
local core = require "dozor.core"

local ROUNDS, HOUR_MS = 16, 3600000

-- This test is first, because it needs workers on which no child has been stopped yet.
it("sleeping and waking need no collection", function()
  local sup = dozor.supervisor.start_shared { name = "sleepers", child_template = { behavior = "file_sleeper" }, idle_timeout_ms = 100 }
  for _ = 1, 2 do
    for id = 1, ROUNDS do equal(dozor.call(dozor.address("sleepers", "s" .. id), "collections", HOUR_MS), 0) end
    for id = 1, ROUNDS do
      while dozor.whereis(dozor.address("sleepers", "s" .. id)) do dozor.sleep(20) end
    end
  end
  dozor.supervisor.stop(sup)
end, HOUR_MS)

for _, case in ipairs {
  { "crashes", function(pid) dozor.cast(pid, "crash") end },
  { "is killed", dozor.kill },
  { "is stopped with its subtree", function() dozor.kill "sibling" end },
} do
  it("the replacement gets the lock of a child that " .. case[1], function()
    local path, intensity = os.tmpname(), { max_restarts = ROUNDS, within_ms = HOUR_MS }
    local lock = { id = "lock", behavior = "file_lock", args = { path, dozor.self() } }
    local root = dozor.supervisor.start { strategy = "one_for_all", restart_intensity = intensity, children = {
      { id = "sibling", name = "sibling", behavior = { init = function() return {} end } },
      { id = "subtree", supervisor = { restart_intensity = intensity, children = { lock } } },
    } }

    for round = 1, ROUNDS do
      local started = expect_message(function() return true end, HOUR_MS)
      equal(started.has_lock, true)
      if round < ROUNDS then case[2](started.pid) end
    end
    dozor.supervisor.stop(root)
    os.remove(path)
  end, HOUR_MS)
end

it("during the collection, a kill changes no reason, and calls to the name wait", function()
  local me = dozor.self()
  local holder = {
    init = function() return { assert(io.open "/dev/null") } end,
    handle_cast = function(reason) dozor.exit(reason) end,
    handle_call = dozor.self,
    terminate = function(reason) if reason == "worn out" then dozor.send(me, "exiting") end end,
  }
  local sup = dozor.supervisor.start { children = { { id = "h", name = "holder", behavior = holder } } }
  local old = dozor.whereis "holder"
  dozor.monitor(old)
  dozor.cast(old, "worn out")
  equal(dozor.receive(HOUR_MS), "exiting")
  dozor.spawn(function() dozor.kill(old) end)

  truthy(dozor.call("holder", "pid", HOUR_MS) ~= old)
  equal(expect_message(function(message) return message.type == "down" end, HOUR_MS).reason, "worn out")
  dozor.supervisor.stop(sup)
end, HOUR_MS)

it("a crashed child's mailbox does not reach its replacement", function()
  local holder = {
    init = function() return { assert(io.open "/dev/null") } end,
    handle_cast = function(reason) dozor.exit(reason) end,
    handle_call = dozor.self,
  }
  local sup = dozor.supervisor.start { children = { { id = "h", name = "holder", behavior = holder } } }
  for _ = 1, 2 do dozor.cast("holder", "worn out") end

  local _, err = pcall(dozor.call, "holder", "pid", HOUR_MS)
  equal(err.reason, "worn out")
  truthy(dozor.call("holder", "pid", HOUR_MS))
  dozor.supervisor.stop(sup)
end, HOUR_MS)

-- These precede the test of siblings, which can leave a cycle for the next stopped child to run.
for _, case in ipairs {
  { "has closed all its files needs no", closes = 2, collects = false },
  { "has left one file open waits for a", closes = 1, collects = true },
  { "has closed its files, but has a device, waits for a", closes = 2, has_device = true, collects = true },
} do
  it("a child that " .. case[1] .. " collection", function()
    local holder = {
      init = function()
        return { assert(io.open "/dev/null"), assert(io.open "/dev/null"), case.has_device and newproxy(true) }
      end,
      terminate = function(_, files)
        files[1]:close()
        if case.closes == 2 then io.close(files[2]) end
      end,
    }
    local sup = dozor.supervisor.start { children = { { id = "h", behavior = holder } } }

    local before = core.collections()
    dozor.supervisor.stop(sup)
    equal(core.collections() > before, case.collects)
  end, HOUR_MS)
end

it("siblings that stop in order share a collection, even if the last has created nothing", function()
  local finalised, children = 0, {}
  local holder = {
    init = function(position)
      local object = position > 1 and newproxy(true)
      if object then getmetatable(object).__gc = function() finalised = finalised + 1 end end
      return { object }
    end,
  }
  for i = 1, 100 do children[i] = { id = "c" .. i, behavior = holder, args = { i } } end
  local sup = dozor.supervisor.start { children = children }

  local before = core.collections()
  dozor.supervisor.stop(sup)
  equal(finalised, 99)
  truthy(core.collections() - before <= 2, "one cycle, after the one in progress")
end, HOUR_MS)

it("a new dynamic child waits for no collection, even in a restarted subtree", function()
  local template = { behavior = { init = function() return {} end } }
  local pool = { strategy = "simple_one_for_one", child_template = template }
  local root = dozor.supervisor.start { children = { { id = "pool", name = "pool", supervisor = pool } } }
  local old = dozor.whereis "pool"
  dozor.kill(old)
  while (dozor.whereis "pool" or old) == old do dozor.sleep(1) end
  dozor.monitor(dozor.spawn(function() assert(io.open "/dev/null") end))
  expect_message(function(message) return message.type == "down" end, HOUR_MS)

  local before = core.collections()
  for _ = 1, ROUNDS do dozor.supervisor.start_child("pool", {}) end
  equal(core.collections(), before)
  dozor.supervisor.stop(root)
end, HOUR_MS)

describe("the next pool gets the lock of a killed pool's member", function()
  local function next_message() return expect_message(function() return true end, HOUR_MS) end

  --- Supervises a pool, and kills it `kills` times. Calls `after_kill(member)` after each kill.
  local function kill_pool(behavior, kills, after_kill)
    local path = os.tmpname()
    local options = { behavior = behavior, args = { path, dozor.self() }, size = 1 }
    local sup = dozor.supervisor.start {
      restart_intensity = { max_restarts = kills, within_ms = HOUR_MS },
      children = { { id = "pool", name = "locks", behavior = "pool", args = { options } } },
    }

    for round = 0, kills do
      local started = next_message()
      equal(started.has_lock, true)
      dozor.pool.with("locks", dozor.alive, HOUR_MS) -- the pool has finished starting
      if round < kills then
        core.kill(dozor.whereis "locks") -- unlike dozor.kill, this does not wait for the exit
        if after_kill then after_kill(started.pid) end
      end
    end
    dozor.supervisor.stop(sup)
    os.remove(path)
  end

  it("that leaves it to a finaliser", function() kill_pool("file_lock", ROUNDS) end, HOUR_MS)

  it("that closes it in terminate", function()
    kill_pool("slow_lock", ROUNDS, function(member)
      equal(next_message(), "closing")
      dozor.send(member, "go")
    end)
  end, HOUR_MS)

  it("and calls to the pool's name wait for that", function()
    kill_pool("slow_lock", 1, function(member)
      equal(next_message(), "closing")
      dozor.spawn(function()
        dozor.sleep(0)
        dozor.send(member, "go")
      end)
      truthy(dozor.pool.with("locks", tostring, HOUR_MS) ~= member)
    end)
  end, HOUR_MS)

  it("whose terminate hangs", function()
    kill_pool("slow_lock", 1, function() equal(next_message(), "closing") end)
  end, HOUR_MS)

  it("that is still starting", function()
    local path = os.tmpname()
    local options = { behavior = "slow_lock", args = { path, dozor.self(), "init" }, size = 1 }
    for _ = 1, ROUNDS do
      dozor.spawn(function() pcall(dozor.spawn, "pool", { options }, { name = "locks", timeout_ms = HOUR_MS }) end)
      equal(next_message().has_lock, true)
      dozor.monitor(dozor.whereis "locks")
      dozor.kill "locks"
      equal(next_message().type, "down")
    end
    os.remove(path)
  end, HOUR_MS)
end)

describe("one kill of a running process leaves time for the terminate", function()
  local function next_message() return expect_message(function() return true end, HOUR_MS) end

  --- Kills the process "parent" in the middle of a turn. Its dependent is a slow_lock that has just started.
  local function kill_while_running(kills_again)
    local lock, parent = next_message().pid, dozor.whereis "parent"
    local lock_ref, parent_ref = dozor.monitor(lock), dozor.monitor "parent"
    dozor.cast("parent", dozor.self())
    equal(next_message(), "spinning")

    core.kill "parent"
    equal(next_message(), "closing")
    if kills_again then core.kill(parent) else dozor.send(lock, "go") end
    equal(dozor.receive(HOUR_MS, { ref = lock_ref }).reason, kills_again and "killed" or "shutdown")
    equal(dozor.receive(HOUR_MS, { ref = parent_ref }).reason, "killed")
  end

  it("of a pool's member", function()
    local path = os.tmpname()
    local options = { behavior = "slow_lock", args = { path, dozor.self() }, size = 1 }
    dozor.spawn("spins_on_cast", { options }, { name = "parent", own_worker = true })
    kill_while_running()
    os.remove(path)
  end, HOUR_MS)

  for _, kills_again in ipairs { false, true } do
    it("of what a child's start function has spawned" .. (kills_again and ", but a second kill does not" or ""), function()
      local path, observer = os.tmpname(), dozor.self()
      local function start()
        dozor.spawn("slow_lock", { path, observer })
        return dozor.spawn("spins_on_cast", {}, { name = "parent", own_worker = true })
      end
      local child = { id = "parent", start = start, restart = "temporary", shutdown_timeout_ms = HOUR_MS }
      local sup = dozor.supervisor.start { children = { child } }
      kill_while_running(kills_again)
      dozor.supervisor.stop(sup)
      os.remove(path)
    end, HOUR_MS)
  end
end)
