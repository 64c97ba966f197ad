--- values.lua - the states in the stores of this folder, by child id. Version 1.0.0-rc.2 must be able to run this file.
local json = require("dozor").json

local deep = "bottom"
for _ = 1, 60 do deep = { deep } end

return {
  plain = { customer = "Zoë", cents = 1250, lines = { "a", "b" }, paid = false },
  bytes = { "a\0b", "\255\254", "\237\160\128", "\\u0000", ["\0"] = "'" },
  numbers = { 0 / 0, 1 / 0, -1 / 0, 5e-324, 1.7976931348623157e308, 0.1 + 0.2, 2 ^ 53, -2 ^ 63 },
  boxed = { -9007199254740993LL, 18446744073709551615ULL },
  json = { null = json.null, list = json.empty_array, map = {} },
  keys = { [1] = "a", [3] = "c", [1.5] = 1, [true] = 2, ["1"] = 3, ["$bytes"] = "00" },
  deep = deep,
  ["a/b%\255"] = "an id that is not UTF-8",
}
