--- rollout_test.lua - tests of behaviors/rollout.lua, on the simulated clock.

local dozor, fake, test = require "dozor", require "fake", require "dozor.test"

dozor.supervisor.start_shared { name = "rollouts", child_template = { behavior = "rollout" } }
dozor.supervisor.start_shared { name = "updates", child_template = { behavior = "update" } }

test("a rollout updates five devices at a time, and reports the one that has not come back", function()
  local busy, most = 0, 0
  local effects = fake.start(function(_, json)
    busy = busy + 1
    most = math.max(most, busy)
    dozor.spawn(function()
      dozor.sleep(30000)
      busy = busy - 1
      if json.device ~= "meter-7" then dozor.queue("updates", json.update):rebooted() end
    end)
  end)
  local rollout, devices = dozor.ref("rollouts", "v2", { timeout_ms = 3600000 }), {}
  for i = 1, 20 do devices[i] = "meter-" .. i end
  rollout:start { devices = devices }
  test.equal(rollout:result(), { "meter-7" })
  test.equal({ #effects, most }, { 20, 5 })
end)
