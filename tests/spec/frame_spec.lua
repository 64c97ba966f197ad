--- frame_spec.lua - the frames between a host and its agents, whose encoder and decoder are reused.

local buffer = require "string.buffer"
local frame = require "dozor.store.common.frame"

local function bytes_of(value) return assert(frame.next(buffer.new():put(frame.encode(value)))) end

describe("a frame", function()
  local save = { key = "s/a", version = 7, other = { 1, 2 } }
  local expected = frame.new_buffer():encode(save):get()

  it("contains nothing of a value that could not be encoded", function()
    equal(pcall(frame.encode, { "a string", print }), false)
    equal(bytes_of(save), expected)
  end)

  it("is decoded after one that was truncated", function()
    equal(pcall(frame.values, expected .. expected:sub(1, -2)), false)
    equal(frame.decode(expected), save)
    equal(frame.values(expected .. expected), { save, save })
  end)

  it("is moved and decoded only when it is complete, wherever its bytes are split", function()
    local bytes = frame.wrap(expected .. expected) .. frame.wrap "" .. frame.wrap(expected)
    for split = 0, #bytes do
      local socket, input, batches = buffer.new(), buffer.new(), {}
      for _, part in ipairs { bytes:sub(1, split), bytes:sub(split + 1) } do
        socket:put(part)
        while frame.move(socket, input) do table.insert(batches, frame.next_values(input)) end
        equal(frame.next_values(socket), nil)
      end
      equal({ batches, #socket, #input }, { { { save, save }, {}, { save } }, 0, 0 })
    end
  end)

  it("keeps no memory after a large value", function()
    local function used_kib()
      for _ = 1, 20 do -- each cycle only halves LuaJIT's own string buffer
        collectgarbage()
      end
      return collectgarbage "count"
    end
    local function transfer(decode) decode(bytes_of(("x"):rep(16 * 1024 * 1024))) end
    jit.off(transfer) -- a trace would keep the string as a constant
    local before = used_kib()
    for _, decode in ipairs { frame.decode, frame.values } do
      transfer(decode)
      truthy(used_kib() - before < 1024)
    end
    equal(bytes_of(save), expected)
  end)
end)
