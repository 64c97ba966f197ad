--- json_spec.lua - dozor.json: encoding, decoding, and invalid input.
--- Covers: core/vm/lib/json.c

local dozor = require "dozor"
local test_seed = require "support.seed"
local json = dozor.json

describe("the number of lists and objects", function()
  local function tables(count, bytes)
    local text = "[" .. ("{},"):rep(count - 2) .. '["[{"]]'
    return text .. (" "):rep((bytes or 0) - #text)
  end

  it("may be 180,000 for each MiB of text", function()
    equal(#json.decode(tables(180000)), 179999)
    contains(raises("too_large", json.decode, tables(180001, 2 ^ 20)).message, "180,000 lists and objects")
    equal(#json.decode(tables(360000, 2 ^ 21)), 359999)
    raises("too_large", json.decode, tables(360001, 2 ^ 21))
  end)

  it("is not limited in a message that another program has written to the store", function()
    equal(#require("dozor.store.common.message_body").decode(tables(200000), true), 199999)
  end)
end)

describe("the size of an encoded text", function()
  it("may be 64 MiB, including the escapes", function()
    local fitting = math.floor((2 ^ 26 - 2) / 6)
    equal(#json.encode(("\1"):rep(fitting)), 6 * fitting + 2)
    contains(raises("bad_argument", json.encode, ("\1"):rep(fitting + 1)).message, "larger than 64 MiB")
  end)
end)

describe("a byte order mark", function()
  it("is skipped only at the start", function()
    equal(json.decode '\u{feff}{"a":"\u{feff}"}', { a = "\u{feff}" })
    for _, text in ipairs { "\u{feff}", "\u{feff}\u{feff}1", " \u{feff}1", "\239\187" } do
      raises("bad_argument", json.decode, text)
    end
  end)
end)

describe("two keys with the same text", function()
  local core = require "dozor.core"

  it("are refused at any depth, and the error names the key", function()
    for key, map in pairs {
      ['"1"'] = { "a", ["1"] = "b" },
      ['"-7"'] = { [-7] = 1, ["-7"] = 2, other = 3 },
      ['"0.5"'] = { [0.5] = 1, ["0.5"] = 2 },
      ['"true"'] = { [true] = 1, ["true"] = 2 },
      ['"null"'] = { [math.huge] = 1, [-math.huge] = 2 },
    } do
      for _, value in ipairs { map, { map }, { [3] = map }, { a = { b = map } } } do
        contains(raises("bad_argument", json.encode, value).message, "two keys that both become " .. key)
      end
    end
    raises("bad_argument", dozor.http.event, { data = { "a", ["1"] = "b" } })
  end)

  it("are not assumed if the texts differ, or the tables do", function()
    local value = { { ["1"] = 1 }, ["01"] = 2, ["1.0"] = 3, ["2"] = { [1000] = 4, [2000] = 5 } }
    local expected = { ["1"] = { ["1"] = 1 }, ["01"] = 2, ["1.0"] = 3, ["2"] = { ["1000"] = 4, ["2000"] = 5 } }
    equal(json.decode(json.encode(value)), expected)
  end)

  it("are told apart in a log or a report", function()
    local value = { { "a", ["1"] = "b" }, name = "c" }
    equal(json.decode(core.json_encode_lossy(value)), { ["1"] = { ["[1]"] = "a", ["1"] = "b" }, name = "c" })
  end)
end)

describe("to_utf8", function()
  it("percent-encodes NUL and each byte that is not part of a character", function()
    for bytes, text in pairs {
      [""] = "",
      ["100% é€\u{10ffff}"] = "100% é€\u{10ffff}",
      ["a\0b"] = "a%00b",
      ["é\128\255"] = "é%80%FF",
      ["\226\130x\226\130"] = "%E2%82x%E2%82", -- cut short
      ["\192\128\224\159\191"] = "%C0%80%E0%9F%BF", -- overlong
      ["\237\160\128"] = "%ED%A0%80", -- a surrogate
      ["\244\144\128\128"] = "%F4%90%80%80", -- beyond U+10FFFF
    } do
      equal(require("dozor.runtime.util").to_utf8(bytes), text)
    end
  end)
end)

describe("a number", function()
  it("is written with the digits that it needs", function()
    for text, value in pairs {
      ["0"] = 0,
      ["-7"] = -7,
      ["1766020516123456"] = 1766020516123456,
      ["9007199254740991"] = 2 ^ 53 - 1,
      ["9007199254740992"] = 2 ^ 53,
      ["9.007199254740994e+15"] = 2 ^ 53 + 2,
      ["1e+18"] = 1e18,
      ["-9.223372036854775808e+18"] = -2 ^ 63,
      ["1.5e+20"] = 1.5e20,
      ["1.1805916207174113e+21"] = 2 ^ 70,
      ["1e+300"] = 1e300,
      ["0.1"] = 0.1,
      ["-0.25"] = -0.25,
      ["1.005"] = 1.005,
      ["123456.789"] = 123456.789,
      ["0.3333333333333333"] = 1 / 3,
      ["0.30000000000000004"] = 0.1 + 0.2,
      ["5e-324"] = 5e-324,
    } do
      equal(json.encode(value), text)
      equal(json.decode(text), value)
    end
    equal(json.encode(-1 / math.huge), "-0")
  end)

  it("is decoded as a string if it is an integer beyond 2^53", function()
    for _, digits in ipairs { "9007199254740993", "1000000000000000000", "18446744073709551616", ("9"):rep(400) } do
      equal(json.decode(digits), digits)
      equal(json.decode(('{"ids":[-%s,%s ,1]}'):format(digits, digits)), { ids = { "-" .. digits, digits, 1 } })
    end
    equal(json.decode "[-9007199254740992,1E18,1000000000000000000.5,-1e999]", { -2 ^ 53, 1e18, 1e18, -math.huge })
  end)

  it("of any magnitude survives a round trip", function()
    math.randomseed(test_seed(1))
    for i = 1, 20000 do
      local value = (math.random() - 0.5) * 10 ^ math.random(-30, 30)
      if i % 2 == 0 then value = math.floor(value * 1000) / 1000 end
      equal(json.decode(json.encode(value)), value)
    end
  end)

  it("keeps its digits in errors", function()
    local id, digits = 1798567890123456, "1798567890123456"
    contains(raises("bad_argument", json.decode, id).message, digits)
    contains(raises("bad_argument", json.list, id).message, digits)
    contains(raises("bad_argument", json.encode, { [id] = print }).message, digits)
  end)

  it("that JSON cannot represent becomes null or a string", function()
    equal(json.encode { 0 / 0, math.huge }, "[null,null]")
    equal(json.encode { 5LL, 18446744073709551615ULL }, '["5","18446744073709551615"]')
  end)
end)

describe("a string", function()
  it("with any ASCII character survives a round trip", function()
    for byte = 0, 127 do
      local text = "a" .. string.char(byte) .. "b"
      equal(json.decode(json.encode(text)), text)
    end
    equal(json.encode 'a/b\n\1"\\', [["a/b\n\u0001\"\\"]])
  end)

  it("has its escapes decoded to UTF-8, and a lone surrogate to U+FFFD", function()
    equal(json.decode [["\u00e9\u20ac\ud83d\ude00\/"]], "\195\169\226\130\172\240\159\152\128/")
    equal(json.decode [["\ud800x"]], "\239\191\189x")
    equal(json.decode [["\uDE00\uD83D\uD83D\uDE00\udbff\u0041\ud7ff"]], "\u{fffd}\u{fffd}\u{1f600}\u{fffd}A\u{d7ff}")
    equal(json.decode [[{"\ud83d":"\\ud83d\\\ud83d"}]], { ["\u{fffd}"] = "\\ud83d\\\u{fffd}" })
  end)

  it("may contain brackets, which do not count as nesting", function()
    local value = { "\\", '"' .. ("["):rep(100) }
    equal(json.decode(json.encode(value)), value)
  end)
end)

describe("a table", function()
  it("becomes a list or an object", function()
    equal(json.encode { 1, nil, 3 }, "[1,null,3]")
    equal(json.encode { [1000] = 1 }, '{"1000":1}')
    equal(json.encode { [true] = 1 }, '{"true":1}')
    equal(json.encode { [1.5] = 1 }, '{"1.5":1}')
    equal(json.decode ' { "a" : [ 1 , { "b" : true } ] } ', { a = { 1, { b = true } } })
  end)

  it("can be an empty list", function()
    local list = json.decode "[1]"
    table.remove(list)
    equal(json.encode(list), "[]")
    equal(json.encode { a = json.empty_array }, '{"a":[]}')
    equal(json.encode(json.list()), "[]")
  end)

  it("is still a list when another process has emptied it", function()
    local function emptied(msg)
      for _, items in pairs(msg) do
        for key in pairs(items) do items[key] = nil end
      end
      return json.encode { msg.decoded, msg.marked, msg.plain, msg.mixed }
    end
    local msg = { decoded = json.decode "[1]", marked = json.list { 1, 2 }, plain = { 1 }, mixed = json.list { 1, a = 2 } }
    local pid = dozor.spawn(server { handle_call = emptied })
    for _ = 1, 40 do -- a direct call copies its tables, and a send encodes them
      equal(dozor.call(pid, msg), "[[],[],{},{}]")
      dozor.send(dozor.self(), msg)
      equal(emptied(dozor.receive()), "[[],[],{},{}]")
    end
    dozor.stop(pid)
  end)

  it("keeps its nulls and empty lists in a message", function()
    truthy(json.null ~= nil)
    equal(json.decode "null", json.null)
    local echo = dozor.spawn(server { handle_call = function(msg) return msg end })
    for _, text in ipairs { "[]", "{}", "null", '{"items":[]}', '{"phone":null}', "[[],{},null,[[]]]" } do
      for _ = 1, 40 do -- a frequent shape of message takes a faster path
        equal(json.encode(dozor.call(echo, json.decode(text))), text)
        dozor.send(dozor.self(), json.decode(text))
        equal(json.encode(dozor.receive()), text)
      end
    end
    dozor.stop(echo)
  end)
end)

describe("an error", function()
  it("of encode names the value", function()
    local function message(value) return raises("bad_argument", json.encode, value).message end
    equal(message { a = { 1, print } }, "value.a[2]: a function cannot be encoded as JSON")
    equal(message { [{}] = 1 }, "value[a table]: a table cannot be used as a key")
    equal(message { s = "a\197" }, "value.s: a string that is not valid UTF-8 cannot be encoded as JSON")
    for byte = 128, 255 do
      raises("bad_argument", json.encode, { ["a" .. string.char(byte) .. "b"] = 1 })
    end

    local cycle = { list = {} }
    cycle.list[1] = cycle
    equal(message(cycle), "value.list[1]: a table that contains itself cannot be encoded as JSON")

    local deep = {}
    for _ = 1, 2000 do
      deep = { deep }
    end
    raises("bad_argument", json.encode, deep)

    local long = ("x"):rep(2 ^ 25 + 1)
    equal(message { long, long, 1 }, "value[2]: the value is larger than 64 MiB")
  end)

  it("of decode gives the position", function()
    for text, message in pairs {
      [""] = "line 1, column 1 (end of input): input length is 0",
      ['{"a":1\n "b":2}'] = "line 2, column 2: unexpected character, expected a comma or a closing brace",
      ['{"a" 1}'] = "column 6: unexpected character, expected a colon",
      ["[1,]"] = "column 3: trailing comma",
      ["[01]"] = "column 2: number with leading zero",
      ["1 2"] = "unexpected content after document",
      ["tru"] = "(end of input)",
      ["NaN"] = "column 1: unexpected character",
      ['"a\nb"'] = "column 3",
      ['"abc'] = "(end of input): unexpected end of data",
      ["{a:1}"] = "a string for object key",
      ['"\\x"'] = "invalid escaped character",
      ["[1.]"] = "no digit",
      ["-"] = "(end of input)",
      ['"a\255"'] = "column 3: invalid UTF-8",
      ['"\\ud8zz"'] = "invalid escaped sequence",
      ["1\0" .. ("["):rep(100)] = "column 2: unexpected content",
      ['["]]",' .. ("["):rep(60) .. ("]"):rep(61)] = "column 66: nested more than 60 levels",
      [("["):rep(100000)] = "60 levels",
    } do
      contains(raises("bad_argument", json.decode, text).message, message)
    end
  end)
end)

--- Loads a module again, as on a system whose only other modules are in the folder.
local function require_with(folder, name)
  local path, cpath = package.path, package.cpath
  package.path, package.cpath, package.loaded[name] = folder .. "/?.lua", "", nil
  local ok, module = pcall(require, name)
  package.path, package.cpath = path, cpath
  assert(ok, module)
  return module
end

it("cjson.safe returns errors, including that of a value or a key that could overflow its buffer", function()
  local safe, long = require_with("/nonexistent", "cjson.safe").new(), ("x"):rep(1e6):rep(180)
  contains(select(2, safe.decode "{"), "Expected object key")
  contains(select(2, safe.encode { long }), "too large")
  contains(select(2, safe.encode { [long] = 1 }), "too large")
  equal(safe.encode { "x" }, '["x"]')
end)

it("lua-cjson is built in", function()
  local cjson = require_with("/nonexistent", "cjson")
  equal(cjson.decode('{"a":[1,true,null]}').a[2], true)
  equal(cjson.encode { 1, 2 }, "[1,2]")
  truthy(require "cjson" == cjson)
end)

-- This test comes last, because the node keeps the source that it has found for a module.
it_in_real_time("an installed lua-cjson takes precedence over the built-in one", function()
  local folder = assert(dozor.uv.fs_mkdtemp(dozor.uv.os_tmpdir() .. "/cjson-XXXXXX"))
  local file = assert(io.open(folder .. "/cjson.lua", "w"))
  file:write "return 'installed'"
  file:close()
  local module = require_with(folder, "cjson")
  os.remove(folder .. "/cjson.lua")
  os.remove(folder)
  equal(module, "installed")
end)

describe("a string in JSON", function()
  it("is escaped, or refused, at every offset", function()
    local written = { ['"'] = '\\"', ["\\"] = "\\\\", ["\31"] = "\\u001f", ["é"] = "é", ["\u{fffd}"] = "\u{fffd}" }
    for offset = 0, 17 do
      local before, after = ("a"):rep(offset), (" "):rep(17 - offset)
      for character, text in pairs(written) do
        equal(dozor.json.encode(before .. character .. after), '"' .. before .. text .. after .. '"')
      end
      equal(raises("bad_argument", dozor.json.encode, { "é", before .. "\xff" .. after }).path, "value[2]")
    end
  end)
end)
