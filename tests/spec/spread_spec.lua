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
