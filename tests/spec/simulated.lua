--- simulated.lua - runs specs on the simulated clock: dozor test tests/spec/simulated.lua FILE_spec.lua
--- It defines the globals of harness.lua for the files that follow it. Besides the checks of that module, `dozor test` fails
--- a test in which a process crashes, unless `expect_crashes` allows the crash.

local harness = require "harness"
local test = require "dozor.test"

assert(require("dozor.core").simulated, "to run a spec in real time, use `dozor run tests/spec/run.lua`")

local function add(spec)
  if spec.needs_real_time then return print("left out, because it needs real time: " .. spec.name) end

  test(spec.name, function()
    local problem = harness.run(spec)
    if problem then error(problem, 0) end
  end)
end

for name, value in pairs(harness.globals(add)) do
  rawset(_G, name, value)
end
