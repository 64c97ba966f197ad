--- export_test.lua - tests of behaviors/export.lua, on the simulated clock.

local dozor, fake, test = require "dozor", require "fake", require "dozor.test"

dozor.supervisor.start_shared { name = "exports", child_template = { behavior = "export" } }

test("an export is polled until it is ready", function()
  local ready_at = dozor.now() + 150000
  local effects = fake.start(function() return { url = dozor.now() > ready_at and "/may.csv" or nil } end)
  local export = dozor.ref("exports", "may", { timeout_ms = 3600000 })
  export:start()
  test.equal(export:result(), "/may.csv")
  test.equal(effects, { "/submit", "/poll", "/poll", "/poll" })
end)
