--- environment_test.lua - environment variables on the simulated clock.

local dozor = require "dozor"
local test = require "dozor.test"

test("a test sets and removes an environment variable", function()
  dozor.uv.os_setenv("STUBS_COLOUR", "green")
  test.equal({ os.getenv "STUBS_COLOUR", dozor.uv.os_getenv "STUBS_COLOUR" }, { "green", "green" })
  test.equal(dozor.uv.os_environ().STUBS_COLOUR, "green")
  dozor.uv.os_unsetenv "STUBS_COLOUR"
  test.equal(os.getenv "STUBS_COLOUR", nil)
end)
