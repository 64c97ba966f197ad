--- printer_spec.lua - the text of values in commands, failed tests and errors.

local dozor = require "dozor"
local printer = require "dozor.runtime.printer"
local test = require "dozor.test"

describe("a printed value", function()
  -- `dozor test` fails a test in which `test.equal` has failed, even if the error is caught.
  it_in_real_time("keeps all digits in a failed test and in an argument's error", function()
    local text = raises("test_failed", test.equal, { [2 ^ 53] = 0.1 + 0.2 }, { [2 ^ 53] = 0.3 }).message
    contains(text, "= 0.30000000000000004 }\nfirst difference at [9007199254740992]")
    equal(raises("bad_argument", dozor.check.text, "id", 2 ^ 53).got, "9007199254740992")
  end)

  it("is Lua source with sorted keys", function()
    local source = [[{ [0] = 0, "a\n", false, [9] = 1, [10] = {}, ["a b"] = 2, b = 0.1 }]]
    equal(printer.show(loadstring("return " .. source)()), source)
  end)

  it("repeats a short table, but not a cycle", function()
    local short = { 1 }
    local value = { short, short }
    value.self = value
    equal(printer.show(value), "{ { 1 }, { 1 }, self = { ... } }")
  end)

  it("has several lines only if it is long and an indent is given", function()
    local long = ("x"):rep(100)
    equal(printer.show { long }, ('{ "%s" }'):format(long))
    equal(printer.show({ long }, " "), ('{\n   "%s",\n }'):format(long))
  end)

  it("is cut, and calls no metamethod, if it is brief", function()
    equal(printer.brief { 1, 2, 3, 4, 5, 6, 7, 8, 9 }, "{ 1, 2, 3, 4, 5, 6, 7, 8, ... }")
    equal(printer.brief(("x"):rep(100)), ('"%s"...'):format(("x"):rep(64)))
    local hostile = setmetatable({ 1 }, { __tostring = error, __index = error })
    equal(printer.brief { [hostile] = hostile }, "{ [<table>] = { 1 } }")
  end)
end)
