--- run.lua - runs specs on real threads, with the JIT: dozor run tests/spec/run.lua FILE_spec.lua...
--- Prints one line for each test, and exits with 1 if any test failed. harness.lua describes the spec files.
--- If the environment variable SPEC_ONLY is set, only the tests whose names contain its text are run.

local dozor = require "dozor"
local harness = require "harness"

local tests, only = {}, os.getenv "SPEC_ONLY" or ""
for _, path in ipairs { ... } do
  local globals = harness.globals(function(test)
    if test.name:find(only, 1, true) then tests[#tests + 1] = test end
  end)
  setfenv(assert(loadfile(path)), setmetatable(globals, { __index = _G }))()
end

local passed, failed = 0, 0
for _, test in ipairs(tests) do
  local problem = harness.run(test)
  while dozor.receive(0) do end
  if problem then
    failed = failed + 1
    print(("FAIL %s\n     %s"):format(test.name, (problem:gsub("\n", "\n     "))))
  else
    passed = passed + 1
    print("ok   " .. test.name)
  end
  io.stdout:flush()
end
print(("%d passed, %d failed"):format(passed, failed))
dozor.shutdown(failed == 0 and #tests > 0 and 0 or 1)
