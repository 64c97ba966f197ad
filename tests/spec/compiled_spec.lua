--- Compiled code gives the same results as the interpreter. Simulations run without the JIT compiler, so they cannot show that.
--- This file also checks which code is compiled.

local dozor = require "dozor"
local buffer = require "string.buffer"
local core = require "dozor.core"
local jit_util = require "jit.util"
local request = require "dozor.runtime.request"
local spawn = require "dozor.runtime.spawn"

local INT_MAX, INT_MIN = 2 ^ 31 - 1, -2 ^ 31
local POSITIONS = { 2, -3, 0, 7, 200, -200, INT_MAX, -INT_MAX, INT_MIN }

describe("the length of a list", function()
  it("is right after every change, although LuaJIT remembers the previous one", function()
    local list, length = {}, 0
    local changes = { 1, 1, 1, -1, 0, 2, -2, 5, -1, -1, 3, -6 }
    for step = 1, 3000 do
      local wanted = step % 500 == 0 and 0 or math.max(length + changes[step % #changes + 1], 0)
      for i = length + 1, wanted do list[i] = i end
      for i = length, wanted + 1, -1 do list[i] = nil end
      length = wanted
      equal(#list, length)
    end
  end)
end)

describe("a fault of some versions of LuaJIT is absent", function()
  it("a sum in a local table survives a new branch of a hot handler", function()
    for _ = 1, 5 do -- which traces are compiled varies
      jit.flush()
      local till = dozor.spawn(server {
        handle_call = function(order, state)
          local bill = {}
          bill.total = order.cents
          bill.total = bill.total + order.fee
          if order.express then state.express = true end
          return bill.total
        end,
      })
      for i = 1, 3000 do
        equal(dozor.call(till, { cents = 100, fee = 5, express = i > 500 and i % 3 == 0 }), 105)
      end
      dozor.stop(till)
    end
  end)

  for _, call in ipairs { "sub(from, to)", "byte(from, to)", "find('5', from, true)" } do
    it(("string.%s accepts extreme positions, whichever it was compiled for"):format(call), function()
      local source = ("return function(text, from, to) local value = text:%s return value end"):format(call)
      local text, interpreted, ranges = "0123456789", loadstring(source)(), {}
      jit.off(interpreted)
      jit.off(true) -- so that each function gets a trace of its own
      for _, from in ipairs(POSITIONS) do
        for _, to in ipairs(POSITIONS) do ranges[#ranges + 1] = { from, to } end
      end
      for _, usual in ipairs(ranges) do
        local compiled = loadstring(source)()
        for _ = 1, 200 do compiled(text, usual[1], usual[2]) end
        for _, range in ipairs(ranges) do
          equal(compiled(text, range[1], range[2]), interpreted(text, range[1], range[2]))
        end
      end
    end)
  end

  it("an error in a hot method of a string.buffer crashes only its process", function()
    local out = buffer.new()
    local function pack(value)
      local bytes = out:reset():encode(value):get()
      return bytes
    end
    local packer = server { handle_call = function(is_bad) return #pack { "x", is_bad and print or 1 } end }
    for round = 1, 100 do
      if round % 10 == 1 then jit.flush() end
      local pid = dozor.spawn(packer)
      for _ = 1, 1000 do dozor.call(pid, false) end
      contains(raises("call_failed", dozor.call, pid, true).reason.message, "cannot serialize")
      collectgarbage()
    end
  end)
end)

describe("the compiler", function()
  --- Runs `work`, and counts the traces that begin in `fn` by how they end, such as "loop", "return" or "interpreter".
  local function count_traces(fn, work)
    local counts, begins_in_fn = {}, false
    local function on_trace(event, number, where)
      if event == "start" then begins_in_fn = where == fn end
      if event == "stop" and begins_in_fn then
        local ending = jit_util.traceinfo(number).linktype
        counts[ending] = (counts[ending] or 0) + 1
      end
    end
    jit.off(work) -- so that `fn` gets traces of its own
    jit.flush()
    jit.attach(on_trace, "trace")
    work()
    jit.attach(on_trace)
    return counts
  end

  it("compiles every branch of a handler", function()
    local function handle_call(kind, state)
      local change
      if kind == 0 then change = 1.5 elseif kind == 1 then change = -2.5 elseif kind == 2 then change = 4.5 else change = 0.5 end
      state.sum, state.squares = state.sum + change, state.squares + change * change
      return state.sum
    end
    local pid = dozor.spawn { init = function() return { sum = 0, squares = 0 } end, handle_call = handle_call }
    local counts = count_traces(handle_call, function()
      for i = 1, 40000 do dozor.call(pid, i % 4) end
    end)
    equal(dozor.call(pid, 0), 40001.5)
    dozor.stop(pid)
    equal(counts, { ["return"] = 4 })
  end)

  for _, loop in ipairs { "for _ = 1, #list", "for _ in ipairs(list)", "for _ in pairs(list)", "while list" } do
    it(("compiles `%s` as a loop, although the first recorded iteration returns"):format(loop), function()
      local search = loadstring(([[
        local list, state = ...
        %s do
          state.left = state.left - 1
          if state.left <= 0 then return end
        end]]):format(loop))
      local list, state, has_recorded = {}, {}, false
      for i = 1, 10000 do list[i] = i end
      local function end_first_recording(_, where)
        if where == search and not has_recorded then state.left, has_recorded = 0, true end
      end
      jit.attach(end_first_recording, "record")
      local counts = count_traces(search, function()
        for _ = 1, 2 do
          state.left = #list
          search(list, state)
        end
      end)
      jit.attach(end_first_recording)
      equal(counts, { loop = 1 })
    end)
  end
end)

-- ------------------------------------------------------------------------------------------------------- a mixed workload --

local ORDERS = 1500
local SCHEMA = dozor.object { count = { type = "integer", minimum = 1 }, sku = { type = "string", maxLength = 5 } }

--- Returns the same orders each time. The unusual values begin when the code is hot.
local function make_orders()
  local seed, orders = 7, {}
  local function random(n)
    seed = seed * 16807 % INT_MAX
    return seed % n + 1
  end
  for i = 1, ORDERS do
    local order = { sku = "sku-" .. random(40), cents = random(9999), count = random(4), fee = 5, from = 2, to = -3 }
    if i > 300 and random(3) == 1 then
      order.express = random(2) == 1
      order.count = random(3) - 1
      order.fee = ({ 0.1, -1e-9, 2 ^ 31, 2 ^ 40 + 0.5 })[random(4)]
      order.from, order.to = POSITIONS[random(#POSITIONS)], POSITIONS[random(#POSITIONS)]
    end
    orders[i] = order
  end
  return orders
end

local function compute(order)
  local hash, parts = 5381, {}
  for i = 1, #order.sku do hash = bit.bxor(bit.rol(hash, 5), order.sku:byte(i)) end
  local shares = coroutine.wrap(function()
    for i = 1, order.count do coroutine.yield(order.cents / i % 7 + order.fee) end
  end)
  for share in shares do parts[#parts + 1] = share end
  table.sort(parts)
  return {
    hash = bit.tohex(hash),
    largest = math.max(0, unpack(parts)),
    text = ("%q %.17g %d"):format(order.sku:sub(order.from, order.to):upper(), order.fee, math.floor(order.cents / 3)),
    json = dozor.json.decode(dozor.json.encode(order)),
    packed = buffer.decode(buffer.encode(parts)),
    is_valid = dozor.validate({ count = order.count, sku = order.sku }, SCHEMA) and true or false,
  }
end

--- Passes the orders through plain Lua, local calls, HTTP, entities and workflows, and returns everything that came back.
local function run_workload(name)
  local results = {}
  local function note(value) results[#results + 1] = value end
  local computer = dozor.spawn(server { handle_call = compute })
  dozor.behaviors.register(name .. "_web", server { handle_call = function(http) return compute(http.json) end })
  local web = dozor.spawn("http_server", { { port = 0, behavior = name .. "_web" } })
  local url = "http://127.0.0.1:" .. dozor.behaviors.get("http_server").port(web)
  for i, order in ipairs(make_orders()) do
    note(dozor.call(computer, order))
    local till = dozor.ref(name .. "_tills", "t" .. i % 7)
    local ok, reply = pcall(till.sell, till, order)
    note(ok and reply or reply.code)
    if i % 3 == 0 then note(dozor.http.request({ url = url, json = order }).json) end
    if i % 10 == 0 then
      local checkout = dozor.ref(name .. "_checkouts", "c" .. i)
      checkout:start(order)
      note(checkout:await().workflow.result)
    end
  end
  for _, row in ipairs((dozor.query(name .. "_tills"))) do
    note(assert(row.state))
    for _, entry in ipairs((dozor.history(name .. "_tills", row.id))) do note(assert(entry.argument)) end
  end
  dozor.stop(web)
  dozor.stop(computer)
  return results
end

--- Runs the workload with the compiler of every worker in this mode. Returns its results, and the number of compiled traces.
local function run_in_mode(mode)
  dozor.supervisor.start_shared { name = mode .. "_tills", child_template = { behavior = "jit_till" } }
  dozor.supervisor.start_shared { name = mode .. "_checkouts", child_template = { behavior = "jit_checkout" } }
  dozor.count(mode .. "_tills") -- starts the store's worker
  local switches, traces = {}, 0
  for i, worker in ipairs(request.call(core.system(), request.STATS_HOST).workers) do
    switches[i] = spawn.hidden("jit_mode", { mode }, { worker = worker.index })
  end
  local results = run_workload(mode)
  for _, pid in ipairs(switches) do
    traces = traces + dozor.call(pid, "count")
    dozor.stop(pid)
  end
  dozor.supervisor.stop(mode .. "_checkouts")
  dozor.supervisor.stop(mode .. "_tills")
  return results, traces
end

it("a hot mixed workload has the same results with the compiler off, on, and with the lowest thresholds", function()
  local expected, none = run_in_mode "off"
  equal(none, 0)
  truthy(#expected > 2 * ORDERS, "results")
  for _, mode in ipairs { "default", "eager" } do
    local results, traces = run_in_mode(mode)
    truthy(traces > 100, "compiled traces")
    equal(#results, #expected)
    for i = 1, #expected do equal({ mode, i, results[i] }, { mode, i, expected[i] }) end
  end
end, 100000)
