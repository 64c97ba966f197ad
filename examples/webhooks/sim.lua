--- sim.lua - the service in the simulator: nodes crash and freeze, links break, and the store and the receiver
--- fail. Run: dozor sim --nodes 3 --runs 20 examples/webhooks/sim.lua

local dozor = require "dozor"
local test = require "dozor.test"
local sim = dozor.sim

test.expect_crash "refused"
test.expect_crash "connect_failed"
test.http(function(request)
  dozor.sleep(math.random(200))
  if sim.phase() == "storm" and math.random(10) == 1 then return { status = 503 } end
  sim.remember("received " .. request.headers["idempotency-key"], request.body)
  return { status = 204 }
end)

require "main"

sim.check("every acknowledged event is delivered, and has one receipt", function()
  local notes, received, count = sim.remembered(), {}, 0
  for _, row in ipairs(dozor.query("receipts", { limit = 1000 })) do
    local event = row.state.customer .. "/" .. row.state.event
    if received[event] then return false, event .. " has two receipts" end
    received[event] = notes["received " .. row.id]
  end
  for key, body in pairs(notes) do
    local event = key:match "^acknowledged (%S+)"
    if event then
      if received[event] ~= body then return false, event .. " was not delivered, or has no receipt" end
      count = count + 1
    end
  end
  return count > 0, "no event was acknowledged"
end)

local function post(name)
  local customer = dozor.ref("customers", name)
  local id = dozor.unique_id()
  local body = dozor.json.encode { id = id }
  customer:set_url("https://receiver.example/" .. name)
  local reply = customer:accept(body)
  sim.remember(("acknowledged %s/%d %s"):format(name, reply.id, id), body)
end

dozor.spawn(function()
  repeat
    -- A failed call does not count as acknowledged. Some customers get many events. Most get only one, so nothing
    -- but that event wakes their sender after a fault.
    pcall(post, "customer-" .. math.random(math.random(2) == 1 and 3 or 1000))
    dozor.sleep(300)
  until sim.phase() ~= "storm"
end)
