--- A light load, so that one run can include hundreds of lapsed leases. The races in the lease rules are too rare to occur with
--- fewer. Run it with --nodes 2 and a long --time-ms.

local dozor = require "dozor"

local remember, remembered = dozor.sim.remember, dozor.sim.remembered

local function be_client(id)
  local address = dozor.address("jobs", id)
  while dozor.sim.phase() == "storm" do
    local choice = math.random(6)
    local ok, count = pcall(dozor.call, address, { add = choice <= 2 })
    if ok and count > (remembered()["count jobs/" .. id] or 0) then remember("count jobs/" .. id, count) end
    if choice == 6 then pcall(dozor.supervisor.restart_child, "jobs", id) end
    dozor.sleep(math.random(1500))
  end
end

dozor.supervisor.start_shared { name = "jobs", children = { { id = "a", behavior = "witness", args = { { supervisor = "jobs" }, "a" }, node_selector = "random" } } }
dozor.spawn(be_client, { "a" })
dozor.sim.check("the child is running", function() return dozor.call(dozor.address("jobs", "a"), {}) end)
