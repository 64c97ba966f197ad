--- cli_spec.lua - the parts of the operators' commands that need no running cluster.

describe("cli", function()
  it("knows the day of a log line", function()
    local times_of, DAY = require("dozor.cli.node").times_of, 86400000
    equal(times_of({ "23:59:59.000 a", "00:00:01.002 b", "00:00:01.001 c" }, 9 * DAY + 5000), { 9 * DAY - 1000, 9 * DAY + 1001, 9 * DAY + 1001 })
    equal(times_of({ '{"time":"1970-01-03T00:00:01.000Z"}' }, 9 * DAY + 5000), { 2 * DAY + 1000 })
  end)
end)
