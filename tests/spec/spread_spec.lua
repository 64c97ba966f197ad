--- spread_spec.lua - which worker a new process gets. It runs only on the simulated clock, where no worker is ever busy.

local dozor = require "dozor"

local function worker_of(pid) return dozor.info(pid).worker end

--- Checks that the processes are divided evenly between the two workers.
local function expect_even(pids)
  local counts = {}
  for _, pid in ipairs(pids) do counts[worker_of(pid)] = (counts[worker_of(pid)] or 0) + 1 end
  equal(counts, { #pids / 2, #pids / 2 })
end

describe("a supervisor", function()
  for _, start in ipairs { "start", "start_shared" } do
    it("of " .. start .. " spreads each behaviour, although two start alternately", function()
      local children, name = {}, "pairs_" .. start
      for i = 1, 16 do children[i] = { id = "c" .. i, behavior = i % 2 == 0 and "blocker" or "gated" } end
      dozor.supervisor[start] { name = name, children = children }
      local pids = { blocker = {}, gated = {} }
      for _, child in ipairs(children) do
        wait_until(function() return dozor.whereis(dozor.address(name, child.id)) end)
        table.insert(pids[child.behavior], dozor.whereis(dozor.address(name, child.id)))
      end
      expect_even(pids.blocker)
      expect_even(pids.gated)
      dozor.supervisor.stop(name)
    end)
  end

  it("spreads its lasting children, although short-lived ones start between them", function()
    local sup = dozor.supervisor.start { strategy = "simple_one_for_one", child_template = { behavior = "blocker" } }
    local lasting = {}
    for i = 1, 8 do
      lasting[i] = dozor.supervisor.start_child(sup)
      dozor.supervisor.terminate_child(sup, select(2, dozor.supervisor.start_child(sup)))
    end
    expect_even(lasting)
    dozor.supervisor.stop(sup)
  end)

  it("spreads a behaviour, although short-lived children of another start in between", function()
    local sup, lasting = dozor.supervisor.start { children = {} }, {}
    for i = 1, 8 do
      lasting[i] = dozor.supervisor.start_child(sup, { id = "c" .. i, behavior = "blocker" })
      dozor.supervisor.start_child(sup, { id = "brief", behavior = "gated" })
      dozor.supervisor.terminate_child(sup, "brief")
    end
    expect_even(lasting)
    dozor.supervisor.stop(sup)
  end)

  it("uses all workers for a long series of short-lived children", function()
    local sup = dozor.supervisor.start { strategy = "simple_one_for_one", child_template = { behavior = "blocker" } }
    local counts = { 0, 0 }
    for _ = 1, 128 do
      local pid, id = dozor.supervisor.start_child(sup)
      counts[worker_of(pid)] = counts[worker_of(pid)] + 1
      dozor.supervisor.terminate_child(sup, id)
    end
    equal(counts, { 64, 64 })
    dozor.supervisor.stop(sup)
  end)

  it("moves on to the next worker after a child that has failed", function()
    local template = { behavior = "blocker", restart = "temporary" }
    local sup = dozor.supervisor.start { strategy = "simple_one_for_one", child_template = template }
    local failed = dozor.supervisor.start_child(sup)
    local worker = worker_of(failed)
    dozor.kill(failed)
    wait_until(function() return dozor.supervisor.count_children(sup).active == 0 end)

    equal(worker_of((dozor.supervisor.start_child(sup))), 3 - worker)
    dozor.supervisor.stop(sup)
  end)
end)

describe("a pool", function()
  it("spreads its members", function()
    local pool, members = dozor.spawn("pool", { { behavior = "blocker", size = 4 } }), {}
    local function reserve(member)
      members[#members + 1] = member
      if #members < 4 then dozor.pool.with(pool, reserve) end
    end
    dozor.pool.with(pool, reserve)
    expect_even(members)
    dozor.stop(pool)
  end)
end)

describe("spawn", function()
  it("stays on the caller's worker, unless it is told to spread", function()
    local near, far = {}, {}
    for i = 1, 4 do
      near[i], far[i] = dozor.spawn "blocker", dozor.spawn("blocker", {}, { spread = true })
      equal(worker_of(near[i]), worker_of(dozor.self()))
    end
    expect_even(far)
    for i = 1, 4 do
      dozor.stop(near[i])
      dozor.stop(far[i])
    end
  end)

  it("refuses to spread what cannot move", function()
    dozor.behaviors.register("spread_table", server {})
    for _, what in ipairs { function() end, server {}, "spread_table" } do
      local _, err = pcall(dozor.spawn, what, {}, { spread = true })
      equal(err.code, "bad_argument")
      contains(err.message, "another worker")
    end
    contains(select(2, pcall(dozor.spawn, "blocker", {}, { spread = 1 })).message, "opts.spread")
  end)
end)
