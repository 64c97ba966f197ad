--- values_spec.lua - which values a message can carry, and how they arrive.
--- Covers: core/vm/codec/table_copy.c

local dozor = require "dozor"
local ffi = require "ffi"

local function echo(value)
  local pid = dozor.spawn(probe())
  local reply = dozor.call(pid, { "echo", value })
  dozor.stop(pid)
  return reply
end

describe("values", function()
  it("plain values arrive unchanged", function()
    for _, value in ipairs { true, false, 0, -1, 1.5, 2 ^ 53, -2 ^ 53, 1e308, "", "text", "a\0b\255", math.huge, -math.huge } do
      equal(echo(value), value)
    end
    equal(echo(nil), nil)
  end)

  it("a long list of numbers is decoded as it was encoded", function()
    local core = require "dozor.core"
    local values = { 0, 127, 128, 255, 256, 65535, 65536, 2 ^ 32 - 1, 2 ^ 32, 2 ^ 52, -1, 0.5, 300.25, 2 ^ -1074, math.huge, "7", true }
    local list = {}
    for i = 1, 30000 do list[i] = i % 100 == 0 and values[i / 100 % #values + 1] or i * 7 end
    equal(core.unpack(core.pack(list)), list)
    equal(1 / core.unpack(core.pack { 1, -1 / math.huge })[2], -math.huge)
  end)

  it("a table is decoded with its own strings, after many others with the same keys", function()
    local core = require "dozor.core"
    for _, status in ipairs { "running", "running!", "runnin", "runNing", "", ("r"):rep(32), 7, { "running" }, "running" } do
      for _ = 1, 100 do equal(core.unpack(core.pack { status = status, kind = "a" }), { status = status, kind = "a" }) end
    end
  end)

  it("a map that repeats a key is decoded with the last value", function()
    local core = require "dozor.core"
    local long = "\xa1z\xbd" .. ("x"):rep(29) -- these 32 bytes are also the encoding of the last entry
    for _ = 1, 100 do equal(core.unpack "\x83\xa1k\1\xa1k\xa1b\xa1z\2", { k = "b", z = 2 }) end
    equal(core.unpack("\x83\xa1k\xd9\x20" .. long .. "\xa1k\xa0" .. long), { k = "", z = ("x"):rep(29) })
    equal(core.unpack "\x83\xa1k\xa1c\xa1k\xa1b\xa1z\2", { k = "b", z = 2 })
  end)

  it("NaN arrives as NaN", function()
    local nan = echo(0 / 0)
    truthy(nan ~= nan)
  end)

  it("negative zero keeps its sign", function()
    equal(1 / echo(-1 / math.huge), -math.huge)
  end)

  it("tables arrive with the keys they had, holes included", function()
    equal(echo { 1, 2, { a = { b = { "c" } } } }, { 1, 2, { a = { b = { "c" } } } })
    equal(echo { [1] = "a", [3] = "c" }, { [1] = "a", [3] = "c" })
    equal(echo { [true] = 1, [false] = 2, [1.5] = 3 }, { [true] = 1, [false] = 2, [1.5] = 3 })
    equal(echo {}, {})
  end)

  it("a list with holes has the same length whether it is copied or decoded", function()
    local pid = dozor.spawn { init = function() end, handle_call = function(list) return #list end }
    for _, list in ipairs { { 1, nil, 3 }, { nil, 2 }, { 1, 2, nil, nil, 5 } } do
      dozor.send_after(0, dozor.self(), list) -- a timer's message is always decoded
      local length = #dozor.receive()
      equal(dozor.call(pid, list), length)
      dozor.send(dozor.self(), list)
      equal(#dozor.receive(), length)
    end
    dozor.stop(pid)
  end)

  it("a key that differs in one byte from that of a frequent map arrives unchanged", function()
    local function check(map)
      dozor.send(dozor.self(), { map, 1LL }) -- a message with cdata is always decoded
      equal(dozor.receive()[1], map)
    end
    for length = 1, 33 do
      for at = 1, length do
        for i = 1, 40 do check { [("k"):rep(length)] = i, other = { i } } end
        check { [("k"):rep(at - 1) .. "x" .. ("k"):rep(length - at)] = at, other = true }
      end
    end
  end)

  it("a key counts towards the size limit of a call to an idle process", function()
    local pid = dozor.spawn { init = function() end, handle_call = function() return true end }
    raises("bad_message", dozor.call, pid, { [("k"):rep(2 ^ 24)] = true })
    dozor.stop(pid)
  end)

  it("a table that is referenced twice is copied twice", function()
    local shared = { 1 }
    local reply = echo { a = shared, b = shared }
    equal(reply.a, reply.b)
    truthy(reply.a ~= reply.b or rawequal(reply.a, reply.b) == false)
  end)

  it("pids and refs compare equal after a round trip, and work as keys", function()
    local me, ref = dozor.self(), dozor.monitor(dozor.self())
    dozor.demonitor(ref)
    equal(echo(me), me)
    equal(echo(ref), ref)
    equal(echo({ [me] = "mine" })[me], "mine")
    equal(dozor.node_of(me), dozor.node())
  end)

  it("64-bit cdata integers keep their type and value", function()
    local big = echo(ffi.new("int64_t", -9007199254740993LL))
    equal(tostring(big), "-9007199254740993LL")
    equal(tostring(echo(18446744073709551615ULL)), "18446744073709551615ULL")
  end)

  it("functions, coroutines and userdata are refused with their path", function()
    local err = raises("bad_message", dozor.send, dozor.self(), { list = { 1, 2, { cb = print } } })
    contains(err.path, "list[3].cb")
    contains(err.message, "a function cannot be sent")
    raises("bad_message", dozor.send, dozor.self(), { coroutine.create(print) })
    raises("bad_message", dozor.send, dozor.self(), io.stdout)
  end)

  it("a cycle is refused", function()
    local t = { name = "t" }
    t.inner = { t }
    raises("bad_message", dozor.send, dozor.self(), t)
  end)

  it("nesting beyond 64 levels is refused", function()
    local deep = {}
    for _ = 1, 70 do deep = { deep } end
    raises("bad_message", dozor.send, dozor.self(), deep)
  end)

  it("an error prints readably and keeps its fields", function()
    local err = raises("bad_argument", dozor.spawn, 42)
    equal(err.argument, "what")
    truthy(err.expected)
    truthy(err.got ~= nil)
    contains(tostring(err), err.message)
  end)

  it("a pid prints in its fixed form", function()
    contains(tostring(dozor.self()), "<" .. dozor.node() .. "/")
    contains(dozor.json.encode { pid = dozor.self() }, "local@127.0.0.1:0")
  end)
end)

--- Sends a value through the mailbox, which always encodes and decodes it.
local function through_mailbox(value)
  dozor.send(dozor.self(), value)
  return (dozor.receive(0))
end

describe("an encoded message", function()
  it("keeps the numbers and strings at the boundaries of each encoding", function()
    local positive = { 0, 1, 127, 128, 255, 256, 65535, 65536, 2 ^ 31, 2 ^ 32 - 1, 2 ^ 32, 2 ^ 53 }
    local negative = { -1, -32, -33, -128, -129, -32768, -32769, -2 ^ 31, -2 ^ 31 - 1, -2 ^ 53 }
    local others = { 2 ^ 53 + 2, 1e308, 0.1, math.huge, -math.huge, 0 / 0, true, false, "a\0b\255" }
    for _, length in ipairs { 0, 31, 32, 255, 256, 70000 } do
      others[#others + 1] = ("x"):rep(length)
    end
    for _, values in ipairs { positive, negative, others } do
      for _, value in ipairs(values) do
        local got = through_mailbox(value)
        equal({ got, type(got) }, { value, type(value) })
      end
    end
    equal(through_mailbox(nil), nil)
    equal(1 / through_mailbox(0), math.huge)
    equal(1 / through_mailbox(-1 / math.huge), -math.huge)
  end)

  it("keeps a 64-bit integer boxed, however small it is", function()
    for _, value in ipairs { -9223372036854775807LL - 1LL, 18446744073709551615ULL, 5LL, 5ULL } do
      local got = through_mailbox(value)
      equal({ type(got), tostring(got) }, { "cdata", tostring(value) })
    end
  end)

  it("keeps the keys of a table of any shape and size", function()
    local tables = {
      {},
      { 1, 2, 3 },
      { 1, nil, 3 },
      { 1, 2, nil, 4, nil },
      { 1, 2, x = 3 },
      { [3] = 1 },
      { [0] = 1, 2 },
      { [-1] = 1 },
      { [1.5] = "x" },
      { [2] = "b", [1] = "a" },
      { [1] = 1, [2 ^ 40] = 2 },
      { [true] = 1, [false] = 2 },
      { a = { b = { c = {} } } },
    }
    for _, size in ipairs { 14, 15, 16, 17, 18, 20, 70000 } do
      local list, reversed, map = {}, {}, {}
      for i = 1, size do
        list[i] = i
        reversed[size + 1 - i] = i
        map["k" .. i] = i
      end
      table.insert(tables, list)
      table.insert(tables, reversed)
      table.insert(tables, map)
    end
    for _, value in ipairs(tables) do
      equal(through_mailbox(value), value)
    end
  end)

  it("keeps the fields of maps whose shape repeats, changes or is wide", function()
    local function shape(i)
      return {
        type = "x" .. i,
        n = i,
        list = { i, i + 1 },
        on = i % 2 == 0,
        me = dozor.self(),
        big = 5LL,
        nested = { type = { 1.5, {} } },
        ["key" .. i] = i,
        ['\0\255\n"' .. i] = -i,
      }
    end
    for _, repeats in ipairs { 20, 1 } do
      for i = 1, 100 do
        for _ = 1, repeats do
          local got = through_mailbox(shape(i))
          equal(got, shape(i))
          equal(type(got.big), "cdata")
        end
      end
    end
    for _, value in ipairs { 1, "x", true, 300, -70000, {}, { 1 }, { 1, 2 }, { b = 1 }, ("x"):rep(40) } do
      for _ = 1, 20 do
        equal(through_mailbox { type = value, a = 1 }, { type = value, a = 1 })
      end
    end
    local wide = {}
    for i = 1, 15 do
      wide["w" .. i] = { i, i, i, i }
    end
    for _ = 1, 40 do
      equal(through_mailbox(wide), wide)
    end
  end)

  it("has no shared tables and no metatables", function()
    local shared = setmetatable({ 1 }, { __index = { x = 2 } })
    local got = through_mailbox { shared, shared }
    equal(got, { { 1 }, { 1 } })
    truthy(got[1] ~= got[2])
    equal(through_mailbox(shared).x, nil)
  end)

  it("can be used as a metatable", function()
    equal(setmetatable({}, through_mailbox { __index = { x = 2 } }).x, 2)
  end)

  it("keeps pids, refs, and strings that resemble them", function()
    local me = dozor.self()
    local ref = dozor.monitor(me)
    truthy(me:find "^<local@127.0.0.1:0/%d+%.%d+%.%d+>$", me)
    truthy(ref:find "^<ref ", ref)
    equal(through_mailbox { [me] = 1, x = me }, { [me] = 1, x = me })
    local long = "<" .. ("x"):rep(300) .. ">"
    for _, text in ipairs { me, ref, "<>", "<a>", "<local@x>", "<ref >", "<local@127.0.0.1:0/1.2>", long } do
      equal(through_mailbox(text), text)
    end
  end)

  it("is refused with the path of the value that cannot be sent", function()
    local function message(value) return raises("bad_message", through_mailbox, value).message end
    local err = raises("bad_message", through_mailbox, { list = { 1, 2, { cb = print } } })
    equal(err.path, "message.list[3].cb")
    equal(err.message, "message.list[3].cb: a function cannot be sent")
    truthy(tostring(err):find "values_spec%.lua:%d+: bad_message: message", tostring(err))
    equal(message(print), "message: a function cannot be sent")
    equal(message(coroutine.create(print)), "message: a coroutine cannot be sent")
    equal(message { ["a key"] = io.stdout }, 'message["a key"]: userdata cannot be sent')
    equal(message { [{}] = 1 }, "message[a table]: a table cannot be used as a key")
    equal(message { x = ffi.new "int[2]" }, "message.x: cdata of this type cannot be sent")
    equal(message { x = dozor.NOREPLY }, "message.x: userdata cannot be sent")
    local cycle = { a = {} }
    cycle.a.b = cycle
    equal(message(cycle), "message.a.b: a table that contains itself cannot be sent")
    err = raises("bad_message", dozor.spawn, "counter", { 1, print })
    equal(err.message, "args[2]: a function cannot be sent")
  end)

  it("is limited to 64 levels", function()
    local function nest(levels, key, innermost)
      local value = innermost or {}
      for _ = 2, levels do
        value = { [key] = value }
      end
      return value
    end
    equal(through_mailbox(nest(64, 1)), nest(64, 1))
    local err = raises("bad_message", through_mailbox, nest(65, 1))
    contains(err.message, "the value is nested more than 64 levels deep")
    equal(select(2, err.path:gsub("%[1%]", "")), 64)
    err = raises("bad_message", through_mailbox, nest(64, "a", { last = {} }))
    truthy(err.path:find "%.a%.last$", err.path)
  end)

  it("is limited to 16 MiB", function()
    equal(#through_mailbox(("x"):rep(2 ^ 24 - 8)), 2 ^ 24 - 8)
    contains(raises("bad_message", through_mailbox, ("x"):rep(2 ^ 24)).message, "larger than 16 MiB")
    local halves = { ("x"):rep(9 * 2 ^ 20), ("y"):rep(9 * 2 ^ 20) }
    equal(raises("bad_message", through_mailbox, { a = halves }).path, "message.a[2]")
  end)

  it("takes no more memory in a direct call if its table was once much larger", function()
    local once_large, replies = {}, {}
    for i = 1, 10000 do once_large["key" .. i] = true end
    for i = 2, 10000 do once_large["key" .. i] = nil end
    local pid = dozor.spawn { init = function() end, handle_call = function() return once_large end }

    collectgarbage()
    local before_kb = collectgarbage "count"
    for i = 1, 20 do replies[i] = dozor.call(pid, "get") end
    collectgarbage()
    truthy(collectgarbage "count" - before_kb < 1024) -- one copy of its capacity has 384 KB
    equal(replies[20], { key1 = true })
    dozor.stop(pid)
  end)

  it("has the same limit to the byte in a mailbox and in a direct call", function()
    local pid = dozor.spawn { init = function() end, handle_call = function(list) return #list[1] end }
    for _, size in ipairs { 2 ^ 16, 13 * 2 ^ 20, 2 ^ 24 - 6 } do
      local list = { ("x"):rep(size) }
      dozor.sleep(1) -- begins a time slice, so that the call is direct
      equal(dozor.call(pid, list, 60000), size)
      truthy(through_mailbox(list)[1] == list[1])
    end

    local too_long = { ("x"):rep(2 ^ 24 - 5) }
    raises("bad_message", through_mailbox, too_long)
    raises("bad_message", dozor.call, pid, too_long)
    dozor.stop(pid)
  end)
end)

-- A call to an idle process on the same worker copies tables without encoding them. A shape of table gets its
-- own copying code once it has been seen often, so these tests repeat their calls.
describe("a table in a direct call", function()
  local REPEATS = 40

  local function start_echo()
    return dozor.spawn(server { handle_call = function(msg) return msg end })
  end

  it("arrives unchanged", function()
    local pid = start_echo()
    for _, make in ipairs {
      function(i)
        return { id = i, name = "n" .. i, flag = i % 2 == 0, list = { i, "x", { y = -0.5 } }, none = {} }
      end,
      function(i) return { i, i + 1, { i } } end,
      function(i) return { ["a b"] = i, ['\0"\n\255'] = "q", ["end"] = 1 } end,
    } do
      for i = 1, REPEATS do
        equal(dozor.call(pid, make(i)), make(i))
      end
    end
    dozor.stop(pid)
  end)

  it("is independent of the original, in both directions", function()
    local received
    local pid = dozor.spawn(server {
      handle_call = function(msg)
        msg.inner.n = "changed"
        msg.new = 1
        received = msg
        return msg
      end,
    })
    local shared = { n = 1 }
    for _ = 1, REPEATS do
      local mine = { inner = shared, again = shared }
      local reply = dozor.call(pid, mine)
      equal(mine, { inner = { n = 1 }, again = { n = 1 } })
      equal(reply, { inner = { n = "changed" }, again = { n = 1 }, new = 1 })
      truthy(reply ~= received and reply.inner ~= received.inner)
    end
    dozor.stop(pid)
  end)

  it("may have a field that changes its type or disappears between calls", function()
    local pid = start_echo()
    for _ = 1, 10 do
      for _, value in ipairs { 1, "text", true, false, 1.5, {}, { 1 }, { a = 1 } } do
        equal(dozor.call(pid, { v = value, w = 1 }), { v = value, w = 1 })
      end
    end
    local map = { a = 1, b = 2, c = 3 }
    for i = 1, REPEATS do
      map.b = i
      if i % 3 == 0 then map.b = nil end
      equal(dozor.call(pid, map), { a = 1, b = map.b, c = 3 })
    end
    local list = {}
    for i = 1, 30 do
      list[i] = i
      equal(dozor.call(pid, list), list)
    end
    for i = 30, 1, -1 do
      list[i] = nil
      equal(dozor.call(pid, list), list)
    end
    dozor.stop(pid)
  end)

  it("is refused if a field that used to be a number cannot be sent", function()
    local pid = start_echo()
    local function path(value) return raises("bad_message", dozor.call, pid, value).path end
    for i = 1, REPEATS do
      dozor.call(pid, { v = i, deep = { w = i } })
    end
    equal(path { v = print, deep = { w = 1 } }, "message.v")
    equal(path { v = 1, deep = { w = coroutine.create(print) } }, "message.deep.w")
    local cycle = { v = 1 }
    cycle.deep = cycle
    raises("bad_message", dozor.call, pid, cycle)
    equal(dozor.call(pid, { v = 1, deep = { w = 2 } }), { v = 1, deep = { w = 2 } })
    dozor.stop(pid)
  end)

  it("has its metatable neither copied nor consulted", function()
    local pid = start_echo()
    local function fail() error "the metatable was consulted" end
    local meta = { __index = fail, __newindex = fail }
    for i = 1, REPEATS do
      local reply = dozor.call(pid, setmetatable({ a = i, b = setmetatable({ i }, meta) }, meta))
      equal(reply, { a = i, b = { i } })
      equal({ getmetatable(reply), getmetatable(reply.b) }, {})
    end
    dozor.stop(pid)
  end)

  it("arrives unchanged when there are more shapes than the cache holds", function()
    local pid = start_echo()
    for round = 1, 30 do
      for n = 1, 100 do
        local value = { same = round, ["k" .. n] = n, ["l" .. n] = { n } }
        equal(dozor.call(pid, value), value)
      end
    end
    dozor.stop(pid)
  end)
end)
