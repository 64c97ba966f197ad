--- The memory limits of a worker. Run with --worker-memory-mb 64 (the hard limit is then 128) and two workers. The tests themselves
--- run on the script's worker.

local dozor = require "dozor"

local MB = 2 ^ 20

local function down_reason(ref)
  return expect_message(function(m) return type(m) == "table" and m.ref == ref end, 60000).reason
end

--- Starts a supervisor, and finds two of its children that share a worker.
local function two_together()
  local children = {}
  for i = 1, 6 do children[i] = { id = "v" .. i, behavior = "victim" } end
  local sup = dozor.supervisor.start { children = children }
  local found, worker = {}, nil
  for _, child in ipairs(dozor.supervisor.children(sup)) do
    local its = dozor.info(child.pid).worker
    worker = worker or its
    if its == worker then found[#found + 1] = child end
  end
  truthy(#found >= 2, "two children on one worker")
  return sup, found[1], found[2]
end

local function worker_memory(pid)
  return dozor.info(pid).worker_memory_bytes
end

describe("the soft limit", function()
  it("does not shift the store's results when it ends a process that is queueing an operation", function()
    local client = require "dozor.store.client"
    local id = client.store_id()
    local has_reached_the_call = false
    local _, ref = dozor.spawn(function()
      local key = ("x"):rep(3 * MB)
      local ballast = {}
      for _ = 1, 8 do collectgarbage() end -- each cycle frees only half of the buffer that `rep` has used
      repeat -- the count includes garbage, of which the inner loop sometimes leaves many MB
        while collectgarbage "count" * 1024 < 63 * MB do
          ballast[#ballast + 1] = require "table.new"(10000, 0)
        end
        collectgarbage()
      until collectgarbage "count" * 1024 >= 62.5 * MB
      has_reached_the_call = true
      client.call("look_up", key) -- encoding the key exceeds the limit
      return ballast
    end, {}, { monitor = true })
    equal(down_reason(ref), "out_of_memory")
    truthy(has_reached_the_call)
    equal(client.store_id(), id)
  end)

  for _, kind in ipairs { "hoard", "hoard_strings" } do
    it("ends the process whose turn ate the memory: " .. kind, function()
      local sup, eater, neighbour = two_together()
      local ref = dozor.monitor(eater.pid)
      dozor.call(eater.pid, "info")
      dozor.cast(eater.pid, kind)
      equal(down_reason(ref), "out_of_memory")
      equal(dozor.call(neighbour.pid, "info").status, "running")
      equal(dozor.supervisor.child(sup, neighbour.id).pid, neighbour.pid)
      wait_until(function()
        local child = dozor.supervisor.child(sup, eater.id)
        return child.status == "running" and child.pid ~= eater.pid
      end)
      dozor.supervisor.stop(sup)
    end)
  end

  it("spares a service, such as a sender of the store, that has allocated more over many turns", function()
    local me = dozor.self()
    local function hoard(megabytes)
      local kept = {}
      for i = 1, megabytes do
        kept[i] = require "table.new"(MB / 8, 0)
        dozor.sleep(0)
      end
      dozor.send(me, "full")
      dozor.receive "infinity"
      return kept
    end
    collectgarbage()
    local service = require("dozor.runtime.spawn").hidden(hoard, { 55 }, { rank = "service" })
    expect_message(function(message) return message == "full" end, 20000)
    local _, ref = dozor.spawn(hoard, { math.huge }, { monitor = true })
    equal(down_reason(ref), "out_of_memory")
    truthy(dozor.alive(service))
    dozor.kill(service)
  end)

  --- Each function returns a value that keeps about 100 KB, which is too little to be noted as the allocation of a turn.
  for kind, make in pairs {
    strings = function(n) return ("%010d"):format(n):rep(1e4) end,
    ["small tables"] = function()
      local list
      for _ = 1, 1000 do list = { list } end
      return list
    end,
    closures = function()
      local numbers = require "table.new"(12500, 0)
      return function() return numbers end
    end,
    ["weak keys"] = function(n) return setmetatable({ [print] = ("%010d"):format(n):rep(1e4) }, { __mode = "k" }) end,
    code = function(n) return loadstring("return '" .. ("%010d"):format(n):rep(1e4) .. "'", "=template") end,
    buffers = function() return require("string.buffer").new(1e5) end,
    cdata = function() return require("ffi").new("char[?]", 1e5) end,
  } do
    it("ends a process that slowly keeps most of it, and not a neighbour that allocates more: " .. kind, function()
      local keeper, ref = dozor.spawn(function()
        local kept = {}
        for n = 1, math.huge do
          kept[n] = make(n)
          dozor.reply(dozor.receive().from, #kept)
        end
      end, {}, { monitor = true })
      local garbage
      while pcall(dozor.call, keeper, "more", 20000) do garbage = require "table.new"(50000, 0) end
      truthy(garbage)
      equal(down_reason(ref), "out_of_memory")
      collectgarbage()
      collectgarbage()
      truthy(collectgarbage "count" * 1024 < 20 * MB, "freed memory")
    end)
  end

  local function repeated(text) return (text .. ","):rep(99) .. text end

  local leave_on_stack = loadstring(("local list = ... local %s = %s"):format(repeated "_", repeated "list"))

  --- Allocates 400 KB in a frame with 100 slots that it never writes.
  local allocate = loadstring(("local page = require 'table.new'(50000, 0) if ... then return %s end"):format(repeated "page"))
  jit.off(leave_on_stack)
  jit.off(allocate)

  --- Lets a process keep 100 KB with each call until it ends, while a neighbour allocates more and keeps nothing.
  local function expect_only_keeper_to_end(init)
    local keeper, ref = dozor.spawn(server {
      init = init,
      handle_call = function(n, state)
        local lines = state.lines
        lines[n] = ("%010d"):format(n):rep(1e4)
        leave_on_stack(lines)
        return true
      end,
    }, {}, { monitor = true })
    local neighbour = dozor.spawn(server {
      handle_call = function()
        allocate(false)
        dozor.sleep(0)
        return true
      end,
    })
    local n = 1
    while pcall(dozor.call, keeper, n, 20000) do
      dozor.call(neighbour, n, 20000)
      n = n + 1
    end
    equal(down_reason(ref), "out_of_memory")
    for i = 1, 200 do dozor.call(neighbour, i, 20000) end
    dozor.stop(neighbour)
  end

  it("ends the keeper of a list to which a stale slot of a neighbour's stack refers", function()
    expect_only_keeper_to_end(function() return { lines = {} } end)
  end)

  it("ends the keeper of a list to which a neighbour's local variable refers", function()
    expect_only_keeper_to_end(function()
      local lines = {}
      dozor.spawn(function()
        dozor.receive "infinity"
        return lines
      end, {}, { link = true })
      return { lines = lines }
    end)
  end)

  for kind, register in pairs {
    timer = function(callback) dozor.uv.new_timer():start(3600000, 0, callback) end,
    program = function(callback) assert(dozor.uv.spawn("sleep", { args = { "60" } }, callback)) end,
  } do
    it("counts what a luv callback refers to for its process: " .. kind, function()
      expect_only_keeper_to_end(function()
        local lines = {}
        register(function() return lines end)
        return { lines = lines }
      end)
    end)
  end

  --- Starts 30 children on this worker, gives each a cast that makes it or its helper keep 3 MB, and waits for restarts.
  local function overload(handle_cast)
    local behavior, children = server { handle_cast = handle_cast }, {}
    for i = 1, 30 do children[i] = { id = "c" .. i, behavior = behavior, shutdown_timeout_ms = "brutal_kill" } end
    local sup = dozor.supervisor.start { children = children, restart_intensity = { max_restarts = 0 } }
    for _, child in ipairs(dozor.supervisor.children(sup)) do dozor.cast(child.pid, "work") end
    wait_until(function()
      local restarted = 0
      for _, child in ipairs(dozor.supervisor.children(sup)) do restarted = restarted + child.restart_count end
      return restarted >= 8
    end)
    dozor.supervisor.stop(sup)
  end

  local function hold_3_mb()
    local kept = require "table.new"(3 * MB / 8, 0)
    dozor.sleep "infinity"
    return kept
  end

  it("ends no supervisor whose children's turns fill it together", function() overload(hold_3_mb) end)

  it("ends no supervisor whose children exit with their linked helpers", function()
    overload(function()
      local helper = dozor.spawn(function()
        dozor.receive() -- it must not end before it is linked
        hold_3_mb()
      end)
      dozor.link(helper)
      dozor.send(helper, "work")
    end)
  end)

  it("ends the caller of call_all, and not the worker, if the replies do not fit", function()
    local text = ("x"):rep(MB)
    local replier = server { handle_call = function() return tostring(dozor.self()) .. text end }
    local pids, placeholders = {}, {}
    for i = 1, 100 do placeholders[i] = dozor.spawn(probe()) end
    for i = 1, 300 do pids[i] = dozor.spawn(replier) end

    local _, ref = dozor.spawn(function()
      for _, pid in ipairs(placeholders) do dozor.stop(pid) end -- the helpers reuse these slots
      dozor.call_all(pids, "text", "infinity")
    end, {}, { monitor = true })
    equal(down_reason(ref), "out_of_memory")

    wait_until(function()
      collectgarbage()
      return collectgarbage "count" * 1024 < 32 * MB
    end)
    for _, pid in ipairs(pids) do dozor.kill(pid) end
  end)

  it("does not blame a process for the memory of a module", function()
    wait_for_exit(dozor.spawn(function() package.loaded.catalogue = require "table.new"(36 * MB / 8, 0) end))
    local reader = dozor.spawn(server { init = function() return { catalogue = require "catalogue" } end })
    local _, ref = dozor.spawn(function()
      local kept = {}
      for i = 1, math.huge do kept[i] = require "table.new"(MB / 8, #kept % 2) end
    end, {}, { monitor = true })
    equal(down_reason(ref), "out_of_memory")
    truthy(dozor.alive(reader))
    package.loaded.catalogue = nil
    dozor.stop(reader)
  end)

  it("puts idle entities to sleep, and ends no process", function()
    local crashes, unsubscribe = collect_events { "child_restarted", "worker_stuck" }
    dozor.supervisor.start_shared { name = "carts", child_template = { behavior = "hoarding_cart" } }
    for i = 1, 1500 do dozor.ref("carts", "c" .. i, 20000):fill() end
    truthy(dozor.supervisor.count_children("carts").active < 1000, "sleeping entities")
    equal(dozor.ref("carts", "c1"):size(), 1e5)
    equal(crashes(), {})
    unsubscribe()
    dozor.supervisor.stop "carts"
  end, 100000)

  it("applies again at the same size after its victim's memory has been freed", function()
    for _ = 1, 5 do
      local megabytes = 0
      collectgarbage()
      local _, ref = dozor.spawn(function()
        local kept = {}
        while true do
          kept[#kept + 1] = require "table.new"(MB / 8, 0)
          megabytes = #kept
        end
      end, {}, { monitor = true })
      equal(down_reason(ref), "out_of_memory")
      -- After a survey just below the limit, the next one is an eighth of the limit later (set_alarm).
      truthy(megabytes <= 72, "an end at the limit, not at " .. megabytes .. " MB")
    end
  end)

  it("spares a process that creates much garbage but retains little", function()
    local sup, busy = two_together()
    truthy(dozor.call(busy.pid, { garbage = 300000 }, 20000) > 300 * MB / 1.1, "300 MB of garbage")
    equal(dozor.supervisor.child(sup, busy.id).pid, busy.pid)
    dozor.supervisor.stop(sup)
  end)

  it("finds a process that accumulated memory over many turns", function()
    local sup, hoarder, neighbour = two_together()
    local ref = dozor.monitor(hoarder.pid)
    local held = 0
    while dozor.alive(hoarder.pid) and held < 200 do
      pcall(dozor.call, hoarder.pid, { keep = MB })
      pcall(dozor.call, neighbour.pid, { garbage = 10 })
      held = held + 1
    end
    equal(down_reason(ref), "out_of_memory")
    truthy(held > 32 and held < 128, "an end near the limit, not at " .. held .. " MB")
    equal(dozor.supervisor.child(sup, neighbour.id).pid, neighbour.pid)
    dozor.supervisor.stop(sup)
  end)
end)

describe("garbage", function()
  local records, text = {}, ("x"):rep(20000)
  for i = 1, 1000 do records[i] = { id = i, tags = { "north" } } end
  local json = dozor.json.encode(records)

  for name, allocate in pairs {
    messages = function() dozor.send(dozor.self(), records) return dozor.receive() end,
    JSON = function() return dozor.json.decode(json) end,
    ["long strings"] = function(i) return (i .. text):upper() end,
    ["very long strings"] = function(i) return i .. text:rep(10) end,
  } do
    it("is collected long before the limit: " .. name, function()
      collectgarbage()
      local limit_kb = 4 * collectgarbage "count" + 4096
      for i = 1, 500 do
        truthy(allocate(i))
        truthy(collectgarbage "count" < limit_kb, "a heap of a few times the live objects")
      end
    end)
  end
end)

describe("a large message", function()
  --- Returns a list that takes so many megabytes once it is decoded, although it refers to only one table.
  local function tables(megabytes)
    local row, list = {}, {}
    for i = 1, 1000 do row[i] = {} end
    for i = 1, megabytes * MB / 72000 do list[i] = row end
    return list
  end

  local function ballast(megabytes) return require "table.new"(megabytes * MB / 8, 0) end

  local receivers = {
    behaviour = function()
      local function count(_, state) state.count = state.count + 1 end
      return server {
        init = function() return { count = 0, ballast = ballast(40) } end,
        handle_call = function(_, state) return state.count end,
        handle_cast = count,
        handle_info = count,
      }
    end,
  }
  for name, match in pairs { receive = false, ["selective receive"] = function() return true end } do
    receivers[name] = function()
      return function()
        local state = { count = 0, ballast = ballast(40) }
        while true do
          local message = dozor.receive("infinity", match or nil)
          if message.from then dozor.reply(message.from, state.count) else state.count = state.count + 1 end
        end
      end
    end
  end

  for name, receiver in pairs(receivers) do
    it("is refused if it does not fit, and its receiver continues: " .. name, function()
      collectgarbage()
      local pid = dozor.spawn(receiver())
      equal(dozor.call(pid, tables(10), 20000), 0)
      contains(raises("overloaded", dozor.call, pid, tables(30), 20000).message, "worker_memory_mb")
      raises("too_large", dozor.call, pid, tables(300), 20000)
      dozor.cast(pid, tables(30))
      dozor.send(pid, tables(300))
      dozor.send(pid, {})
      equal(dozor.call(pid, "count", 20000), 1)
      dozor.kill(pid)
    end)
  end

  it("is decoded if only garbage is in its way", function()
    local pid = dozor.spawn(server { handle_call = function(list) return #list end })
    for _ = 1, 5 do
      equal(dozor.call(pid, tables(40), 20000), #tables(40))
      dozor.call(pid, "", 20000)
    end
    dozor.stop(pid)
  end)

  it("is decoded at a later attempt if idle entities can make room for it", function()
    dozor.supervisor.start_shared { name = "baskets", child_template = { behavior = "hoarding_cart" } }
    for i = 1, 600 do dozor.ref("baskets", "b" .. i, 20000):fill() end
    local sup, receiver = two_together()
    local message = { garbage = 1, list = tables(45) }
    raises("overloaded", dozor.call, receiver.pid, message, 20000)
    wait_until(function() return (pcall(dozor.call, receiver.pid, message, 20000)) end)
    equal(dozor.supervisor.child(sup, receiver.id).pid, receiver.pid)
    truthy(dozor.supervisor.count_children("baskets").active < 600, "sleeping entities")
    dozor.supervisor.stop(sup)
    dozor.supervisor.stop "baskets"
  end, 100000)

  it("is refused as a reply and as arguments", function()
    local pid = dozor.spawn(server { handle_call = function() return tables(300) end })
    raises("too_large", dozor.call, pid, "list", 20000)
    raises("too_large", dozor.spawn, server {}, { tables(300) })
    dozor.stop(pid)
  end)

  it("does not protect a process that collects modest messages", function()
    local keeper, ref = dozor.spawn(server {
      handle_call = function(list, kept)
        kept[#kept + 1] = list
        return true
      end,
    }, {}, { monitor = true })
    repeat until not pcall(dozor.call, keeper, tables(2), 20000)
    equal(down_reason(ref), "out_of_memory")
  end)
end)

describe("the hard limit", function()
  it("may be passed by a table that doubles, whose process then ends alone", function()
    local neighbour = dozor.spawn(server { handle_call = function() return #require "table.new"(MB / 8, 0) end })
    local function fill_table()
      local seen = {}
      for number = 1, math.huge do seen[1e12 + number] = true end -- grows from 48 MB to 96 MB
    end
    local function stay_above()
      local buffer = require("string.buffer").new()
      buffer:reserve(127 * MB)
      return buffer
    end
    for _, grow in ipairs { fill_table, stay_above, fill_table } do
      local _, ref = dozor.spawn(grow, {}, { monitor = true })
      equal(down_reason(ref), "out_of_memory")
      for _ = 1, 100 do dozor.call(neighbour, "allocate", 20000) end
    end
    dozor.stop(neighbour)
  end)

  it("ends the worker if a module keeps the allocation that has passed it", function()
    local events = collect_events { "worker_stuck" }
    local sup, eater, neighbour = two_together()
    local ref = dozor.monitor(eater.pid)
    dozor.cast(eater.pid, "fill_module")
    equal(down_reason(ref), "out_of_memory")
    wait_until(function()
      pcall(dozor.call, neighbour.pid, { garbage = 30000 })
      return events()[1]
    end)
    equal(events()[1].reason, "out_of_memory")
    wait_until(function() return dozor.supervisor.count_children(sup).active == 6 end)
    dozor.supervisor.stop(sup)
  end)

  it("ends the worker, never the host", function()
    local events = collect_events { "worker_stuck" }
    local sup, eater, neighbour = two_together()
    local ref, other = dozor.monitor(eater.pid), dozor.monitor(neighbour.pid)
    dozor.call(neighbour.pid, "info")
    dozor.call(eater.pid, "info")
    dozor.cast(eater.pid, "huge")
    equal(down_reason(ref), "out_of_memory")
    equal(down_reason(other), "out_of_memory")
    wait_until(function() return dozor.supervisor.count_children(sup).active == 6 end)
    wait_until(function() return events()[1] end)
    equal(events()[1].reason, "out_of_memory")
    equal(events()[1].pid, eater.pid)
    dozor.supervisor.stop(sup)
  end)
end)

describe("the memory statistics", function()
  it("track retained memory", function()
    local sup, keeper = two_together()
    dozor.call(keeper.pid, "collect")
    local before = worker_memory(keeper.pid)
    truthy(before > 0, "a figure")
    for _ = 1, 8 do dozor.call(keeper.pid, { keep = MB }) end
    local after = worker_memory(keeper.pid)
    truthy(after >= before + 4 * MB, ("more than %d bytes, not %d"):format(before + 4 * MB, after))
    dozor.supervisor.stop(sup)
  end)
end)

it("a timer ends with the process that it is for, on any worker", function()
  local payload = ("x"):rep(MB)
  local before = dozor.uv.resident_set_memory()
  for i = 1, 1000 do
    local pid = dozor.spawn("victim", {}, { own_worker = i % 2 == 0 })
    local timer = dozor.send_after(3600000, pid, payload)
    dozor.stop(pid)
    if i <= 2 then equal(dozor.cancel_timer(timer), false) end
  end
  truthy(dozor.uv.resident_set_memory() - before < 400 * MB, "freed messages") -- ASan holds back 256 MB
end)

-- LuaJIT takes about 2 s to unwind so many C frames, so this needs a longer max_turn_ms than isolation_spec.lua has.
it("a recursion through C functions is an ordinary stack overflow", function()
  local function replace() return (("x"):gsub("x", replace)) end
  local function compare() return table.sort({ 1, 2 }, compare) == nil end
  local function resume() return (("x"):gsub("x", coroutine.wrap(resume))) end
  for _, recurse in ipairs { replace, compare, resume } do
    local _, ref = dozor.spawn(recurse, {}, { monitor = true })
    contains(down_reason(ref).message, "stack overflow")
  end
end, 100000)
