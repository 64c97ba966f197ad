--- receipts_test.lua - each way in which a receipt in the record could be lost too early. sim/mutants.c has a mistake for each rule.

local automatic_id = require("dozor.runtime.request").automatic_id
local coordinator = require "dozor.routing.coordinator"
local core = require "dozor.core"
local dozor = require "dozor"
local store = require "dozor.store.client"
local test = require "dozor.test"

local ADDRESS = dozor.address("tills", "a")
local till = dozor.ref("tills", "a")
local Till = { count = 0 }

function Till:get() return self.count end

function Till:add(padding)
  self.count = self.count + 1
  return padding or self.count
end

function Till:close()
  dozor.forget()
  return self.count
end

function Till.pause() dozor.sleep(200) end

dozor.behaviors.register("till", dozor.entity(Till))

local function start()
  dozor.supervisor.start_shared { name = "tills", child_template = { behavior = "till" } }
  till:get()
end

local function attempt(request)
  request.keep_ms = 600000
  local reply, has_reply = core.call_with(assert(dozor.whereis(ADDRESS)), request, 60000, true, true)
  if has_reply then return reply end
  return core.result()
end

local function first(slot, message) return attempt { slot = slot, number = 1, message = message } end

local function again(slot, message) return attempt { id = automatic_id(slot, 1), message = message } end

local function count_rows() return #store.call("list_requests", "tills/a", "", 1000) end

local function restart()
  dozor.supervisor.terminate_child("tills", "a")
  till:get()
end

--- Runs a function that makes one call to the paused till, and returns once that call is in the mailbox.
local function send_ahead(fn, ...)
  local function received()
    local info = assert(dozor.info(assert(dozor.whereis(ADDRESS))))
    return info.handled + info.mailbox
  end
  local before = received()
  dozor.spawn(fn, { ... })
  for _ = 1, 1000 do
    if received() > before then return end
    dozor.sleep(1)
  end
  error "the call has not arrived"
end

test("calls one after another leave no rows, and one receipt", function()
  start()
  for _ = 1, 50 do till:add() end
  test.equal({ count_rows(), #core.unpack(store.call("read", "tills/a").receipts) }, { 0, 5 })
end)

test("a receipt survives its process, and any number of calls in other slots", function()
  start()
  first("s", "add")
  for _ = 1, 12 do
    restart()
    till:add()
    test.equal(again("s", "add"), 1)
  end
  test.equal(count_rows(), 1)
end)

test("a slot is not used again after a repeat, which may still be on its way", function()
  start()
  local run, id = store.run, nil
  function store.run(operation)
    if not operation.receipts then return run(operation) end
    store.run = run
    id = automatic_id(unpack(core.unpack(operation.receipts), 1, 2))
    run(operation)
    dozor.spawn(dozor.kill, { dozor.self() })
    dozor.sleep "infinity"
  end
  test.equal({ till:add(), till:add() }, { 1, 2 })
  test.equal(attempt { id = assert(id), message = "add" }, 1)
end)

test("a receipt survives dozor.forget", function()
  start()
  till:add()
  test.equal(first("s", "close"), 1)
  test.eventually(function() return not store.call("look_up", "tills/a").lease end)
  till:get()
  test.equal(again("s", "close"), 1)
end)

test("a receipt survives the move of its record's state", function()
  start()
  till:add()
  first("s", "add")
  dozor.supervisor.terminate_child("tills", "a")
  coordinator.call("move_record", { from = "tills/a", to = "tills/b" })
  test.eventually(function() return not store.call("look_up", "tills/a").lease end)
  test.equal({ till:get(), again("s", "add") }, { 0, 2 })
end)

test("a receipt that becomes a row is found by a repeat that was already waiting", function()
  start()
  first("s", "add")
  send_ahead(function() till:pause() end)
  send_ahead(again, "other", "get") -- its look-up includes the repeat below
  for _ = 1, 12 do
    send_ahead(function() till:add() end)
    send_ahead(function() till:pause() end)
  end
  test.equal(again("s", "add"), 1)
end)

test("the record's receipts are bounded, and the others are rows", function()
  start()
  local message = { add = ("x"):rep(200) }
  send_ahead(function() till:pause() end)
  for i = 1, 100 do dozor.spawn(first, { i .. "s", message }) end
  test.eventually(function() return till:get() == 100 end)
  assert(#store.call("read", "tills/a").receipts <= 8192, "the column is too large")
  restart()
  for i = 1, 100 do again(i .. "s", message) end
  test.equal(till:get(), 100)
end)

test("a first explicit id needs a look-up only if the record has rows", function()
  start()
  till:add()
  restart()
  local call, call_all, look_ups = store.call, store.call_all, 0
  function store.call(name, ...)
    if name == "find_request" then look_ups = look_ups + 1 end
    return call(name, ...)
  end
  function store.call_all(reads)
    if reads[#reads][1] == "find_request" then look_ups = look_ups + 1 end
    return call_all(reads)
  end
  local seen = { dozor.call(ADDRESS, "add", { id = "key" }), look_ups }
  restart()
  seen[3] = dozor.call(ADDRESS, "add", { id = "key" })
  store.call, store.call_all = call, call_all
  test.equal({ seen, look_ups }, { { 2, 0, 2 }, 1 })
end)
