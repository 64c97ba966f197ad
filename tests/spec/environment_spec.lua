--- environment_spec.lua - os.getenv, and the tables whose `user` an unset variable has left nil.
--- Covers: core/vm/lib/environment.c

local core = require "dozor.core"
local dozor = require "dozor"

local UNSET = "ENVIRONMENT_SPEC_UNSET"

describe("os.getenv", function()
  it("returns a variable's value, or one nil", function()
    dozor.uv.os_setenv("ENVIRONMENT_SPEC_SET", "app")
    equal(os.getenv "ENVIRONMENT_SPEC_SET", "app")
    equal(select("#", os.getenv(UNSET)), 1)
    equal({ pcall(os.getenv, UNSET) }, { true })
    equal((pcall(os.getenv)), false)
  end)

  it("works in a loop that is compiled", function()
    for _ = 1, 1000 do
      equal(core.has_nil_user { command = "id", user = os.getenv(UNSET) }, true)
    end
    equal(core.unset_user_variable(), UNSET)
  end)
end)

describe("a nil user", function()
  it("differs from one that is absent or set", function()
    local settings = {}
    equal(core.has_nil_user { command = "id", user = settings.user }, true)
    equal(core.has_nil_user { command = "id", cwd = os.getenv(UNSET) }, false)
    equal(core.has_nil_user { command = "id", user = os.getenv(UNSET) or "app" }, false)
  end)

  it("is remembered while its table grows, until it gets a value", function()
    local options = { user = os.getenv(UNSET) }
    for i = 1, 100 do
      options["key " .. i] = i
    end
    equal(core.has_nil_user(options), true)

    options.user = "app"
    equal(core.has_nil_user(options), false)
  end)
end)
