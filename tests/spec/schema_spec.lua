--- schema_spec.lua - dozor.validate and dozor.object, with Lua values. http_routes_spec.lua checks each keyword with JSON.
--- Covers: core/vm/lib/schema.c

local dozor = require "dozor"
local ffi = require "ffi"

local null = dozor.json.null
local TRANSFER = dozor.object { to = { type = "string" }, cents = { type = "integer", minimum = 1 } }

--- Returns "valid", or the error's message and field.
local function verdict(value, schema)
  local is_valid, err = dozor.validate(value, schema)
  if is_valid then return "valid" end
  equal(err.code, "invalid_input")
  return err.message, err.field
end

describe("dozor.validate", function()
  it("returns true, or nil and an error that names the field", function()
    equal({ dozor.validate({ to = "bob", cents = 1 }, TRANSFER) }, { true })
    equal(dozor.validate({}, TRANSFER), nil)
    equal({ verdict({ { to = "bob", cents = 0 } }, { items = TRANSFER }) }, { "[0].cents must be at least 1", "[0].cents" })
    equal({ verdict(5, TRANSFER) }, { "the value must be an object" })
    equal(verdict(5, { description = "anything" }), "valid")
    contains(raises("bad_argument", dozor.validate, 1, { tpye = "string" }).message, "did you mean 'type'?")
    contains(raises("bad_argument", dozor.validate, 1, { description = 1 }).message, "schema.description")
    contains(raises("bad_argument", dozor.validate, 1).message, "schema must be a schema")
  end)

  it("takes a table with holes, mixed keys or other keys for neither an array nor an object", function()
    for _, odd in ipairs { { 1, nil, 3 }, { [2] = 1 }, { 1, x = 2 }, { [true] = 1 }, { [0] = 1, 2 }, { [1.5] = 1 }, { [{}] = 1 } } do
      contains(verdict(odd, { type = "array" }), "must be an array, not a table with holes")
      contains(verdict(odd, { type = "object" }), "must be an object, not a table with holes")
      contains(verdict(odd, { additionalProperties = false }), "must be a JSON value")
      equal(verdict(odd, true), "valid")
    end
  end)

  it("takes an unmarked empty table for whichever the schema expects", function()
    equal(verdict({}, { type = "array" }), "valid")
    equal(verdict({}, { type = "object" }), "valid")
    equal(verdict({}, { type = "array", minItems = 1 }), "the value must have at least 1 item")
    equal(verdict({}, { minItems = 1 }), "the value must have at least 1 item")
    equal(verdict(dozor.json.list(), { type = "object" }), "the value must be an object")
  end)

  it("takes nil for null", function()
    equal(verdict(nil, { type = { "integer", "null" } }), "valid")
    equal(verdict(nil, { enum = { null } }), "valid")
    equal(verdict(nil, { type = "integer" }), "the value must be an integer")
    equal(verdict(nil, { enum = { 1 } }), "the value must be one of [1]")
  end)

  it("compares 64-bit integers exactly", function()
    for _, case in ipairs {
      { { type = "integer", minimum = 1.5 }, 2LL, 1LL },
      { { type = "number", maximum = 2 ^ 53 }, 9007199254740992LL, 9007199254740993LL },
      { { minimum = -2 ^ 53 }, -9007199254740992LL, -9007199254740993LL },
      { { minimum = -1 }, 0ULL, -2LL },
      { { exclusiveMaximum = 2 ^ 63 }, 9223372036854775807LL, 9223372036854775808ULL },
      { { enum = { 1.5, 2 ^ 53 } }, 9007199254740992LL, 9007199254740993LL },
      { { enum = { 1.5, 2, null } }, 2ULL, 0LL },
    } do
      equal(verdict(case[2], case[1]), "valid")
      contains(verdict(case[3], case[1]), "the value must be")
    end
  end)

  it("refuses the values that JSON lacks, and survives cycles and metamethods", function()
    equal(verdict({ to = print, cents = 1 }, TRANSFER), "to must be a string, not a function")
    equal(verdict(ffi.new "void *", { type = "null" }), "the value must be null, not a cdata")
    equal(verdict("a\128\128", { maxLength = 1 }), "the value must be valid UTF-8")
    equal(verdict(0 / 0, { type = "number" }), "the value is out of range")
    equal(verdict(0 / 0, { enum = { 1 } }), "the value must be one of [1]")
    local cycle = {}
    cycle.to = cycle
    equal(verdict(cycle, { properties = { to = { properties = { to = { type = "string" } } } } }), "to.to must be a string")
    local strict = setmetatable({ to = "bob" }, { __index = error, __pairs = error, __len = error })
    equal(verdict(strict, TRANSFER), "cents is required")
  end)

  it("names a misspelt field", function()
    equal({ verdict({ to = "bob", cnets = 1 }, TRANSFER) }, { "cnets is not allowed; did you mean 'cents'?", "cnets" })
    equal({ verdict({ cnets = 1 }, { required = { "cents" } }) }, { "cents is required; did you mean it instead of 'cnets'?", "cents" })
    equal(verdict({ tarif = 1 }, { properties = { tariff = true }, additionalProperties = false }),
      "tarif is not allowed; did you mean 'tariff'?")
    equal(verdict({ to = "bob", cents = 1, cent = 1 }, TRANSFER), "cent is not allowed")
    equal(verdict({ to = "bob", amount = 1 }, TRANSFER), "cents is required")
  end)

  it("reports the alphabetically first of many invalid fields", function()
    local object = {}
    for i = 1000, 2000 do object["k" .. i] = i end
    equal(verdict(object, { additionalProperties = { maximum = 1499 } }), "k1500 must be at most 1499")
  end)

  it("allocates nothing for a valid value", function()
    local schema = dozor.object { kind = { enum = { "a" } }, transfers = { type = "array", items = TRANSFER } }
    local value = { kind = "a", transfers = { { to = "Žofie", cents = 1 }, { to = "bob", cents = 2 } } }
    local function growth_kb()
      local before = collectgarbage "count"
      for _ = 1, 1000 do assert(dozor.validate(value, schema)) end
      return collectgarbage "count" - before
    end
    local least = math.huge -- the compiler allocates too, in the first rounds
    for _ = 1, 20 do least = math.min(least, math.abs(growth_kb())) end
    equal(least, 0)
  end)
end)

describe("dozor.object", function()
  it("requires every field, and allows no others", function()
    equal(dozor.object { b = true, a = { type = "string" } },
      { type = "object", properties = { b = true, a = { type = "string" } }, required = { "a", "b" }, additionalProperties = false })
    equal(verdict({ a = 1 }, dozor.object {}), "a is not allowed")
    contains(raises("bad_argument", dozor.object, { name = "string" }).message, "properties.name must be a schema")
    contains(raises("bad_argument", dozor.object, { "name" }).message, "maps field names to schemas")
  end)
end)

describe("the length of a string", function()
  it("counts characters, and finds an invalid byte, at every offset", function()
    for offset = 0, 17 do
      local before, after = ("a"):rep(offset), ("b"):rep(17 - offset)
      equal(verdict(before .. "é€" .. after, { minLength = 19, maxLength = 19 }), "valid")
      for _, invalid in ipairs { "\x80", "\xe2\x82", "é\xff" } do
        contains(select(2, dozor.validate(before .. invalid .. after, {})).message, "must be valid UTF-8")
      end
    end
  end)
end)

describe("the limits of a number", function()
  local HOLDS = {
    minimum = function(order) return order >= 0 end,
    maximum = function(order) return order <= 0 end,
    exclusiveMinimum = function(order) return order > 0 end,
    exclusiveMaximum = function(order) return order < 0 end,
  }

  local function check_all(value, limit, order)
    for keyword, holds in pairs(HOLDS) do
      local is_valid = dozor.validate({ value }, { items = { [keyword] = limit } }) or false
      equal({ tostring(value), keyword, is_valid }, { tostring(value), keyword, holds(order) })
    end
  end

  it("are exact for random numbers, and for 64-bit integers that round to the limit", function()
    math.randomseed(require "support.seed"(1))
    for _ = 1, 300 do
      local limit, offset = math.random(-2 ^ 20, 2 ^ 20) * 2 ^ math.random(0, 42), math.random(-2, 2)
      check_all(ffi.cast("int64_t", limit) + offset, limit, offset)
      if limit > 2 then check_all(ffi.cast("uint64_t", 2 * limit) + offset, 2 * limit, offset) end
      check_all(limit / 2 ^ 30 + offset / 4, limit / 2 ^ 30, offset)
    end
  end)
end)
