--- lock_test.lua - tests of behaviors/lock.lua, on the simulated clock.

local dozor, fake, test = require "dozor", require "fake", require "dozor.test"

dozor.supervisor.start_shared { name = "locks", child_template = { behavior = "lock" } }
dozor.supervisor.start_shared { name = "deployments", child_template = { behavior = "deployment" } }

test("deployments take turns, although one fails, one is cancelled and the lock crashes", function()
  local order = {}
  fake.start(function(path, json)
    table.insert(order, json.release .. path)
    return json.release ~= "b" and {}
  end)
  for _, id in ipairs { "a", "b", "c", "d" } do
    dozor.ref("deployments", id):start { site = "shop" }
    dozor.sleep(200)
  end
  dozor.ref("deployments", "c"):cancel()
  dozor.kill(dozor.whereis(dozor.address("locks", "shop")))
  dozor.sleep(60000)
  test.equal(order, { "a/upload", "a/activate", "b/upload", "d/upload", "d/activate" })
  test.equal(dozor.query("locks")[1].state.queue, {})
end)
