--- dataset_test.lua - the built-in behaviour `dataset`: its copies follow the saved value through moves and outages.

local command = require "support.command"
local core = require "dozor.core"
local dozor = require "dozor"
local test = require "dozor.test"
local util = require "dozor.runtime.util"

local S, dataset = dozor.supervisor, dozor.behaviors.get "dataset"

local PRICES = dozor.address("office", "prices")

local function start_office() S.start_shared { name = "office", children = { { id = "prices", behavior = "dataset" } } } end

local function handled() return dozor.info(dozor.whereis(PRICES)).handled end

local function becomes(tea, limit_ms)
  test.eventually(function() return (dataset.get(PRICES) or {}).tea == tea end, limit_ms or 100)
end

test("a copy follows each put, and reads send no message", function()
  start_office()
  test.equal(dataset.get(PRICES), nil)
  dataset.put(PRICES, { tea = 3 })
  becomes(3)
  dozor.sleep(100)

  local before, first = handled(), dataset.get(PRICES)
  for _ = 1, 1000 do
    assert(dataset.get(PRICES) == first)
  end
  test.equal(handled(), before)

  dataset.put(PRICES, { tea = 4 })
  becomes(4)
  test.equal(first, { tea = 3 })
  test.equal(dozor.call(PRICES, { op = "get" }), { tea = 4 })
  dataset.put(PRICES, nil)
  becomes(nil)
end)

test("the first readers of a worker share one fetch", function()
  start_office()
  dataset.put(PRICES, { tea = 3 })
  local before, read = handled(), 0
  for _ = 1, 50 do
    dozor.spawn(function()
      local tea = dataset.get(PRICES).tea
      read = read + tea
    end)
  end
  test.eventually(function() return read == 150 end)
  assert(handled() - before <= 2, "one fetch, and the follower's first poll")
end)

test("a follower does not join the trace of the first reader", function()
  local traces = {}
  local function record_trace(msg, ...)
    table.insert(traces, core.trace_id() or false)
    return dataset.handle_call(msg, ...)
  end
  dozor.behaviors.register("traced_dataset", util.merge(util.merge({}, dataset), { handle_call = record_trace }))
  dozor.behaviors.register("shop", { init = function() return {} end, handle_call = function()
    dataset.get(PRICES)
    return "ok"
  end })
  S.start_shared { name = "office", children = { { id = "prices", behavior = "traced_dataset" } } }

  local trace = ("ab"):rep(16)
  test.request("shop", "GET /", { headers = { traceparent = ("00-%s-%s-01"):format(trace, ("cd"):rep(8)) } })
  test.eventually(function() return #traces == 2 end)
  test.equal(traces, { false, false })
end)

test("a durable process on another node reads in the middle of a change", function()
  start_office()
  S.start_shared { name = "readers", child_template = { behavior = "price_reader" } }
  dataset.put(PRICES, { tea = 3 })
  local reader = dozor.address("readers", "r")
  S.ensure_child("readers", "r")
  S.restart_child("readers", "r", test.start_node())
  test.equal(dozor.call(reader, PRICES), { tea = 3 })

  dataset.put(PRICES, { tea = 4 })
  test.eventually(function() return dozor.call(reader, PRICES).tea == 4 end, 100)
end)

test("readers delay no move, and keep their value during a failover", function()
  start_office()
  local node = test.start_node()
  dataset.put(PRICES, { tea = 3 })
  S.restart_child("office", "prices", dozor.node())
  becomes(3)
  dozor.sleep(100)

  local began = dozor.now()
  S.restart_child("office", "prices", node)
  assert(dozor.now() - began < 1000, "the move has waited for the poll")
  dataset.put(PRICES, { tea = 4 })
  becomes(4, 1000)

  test.crash_node(node)
  began = dozor.now()
  test.equal(dataset.get(PRICES), { tea = 4 })
  test.equal(dozor.now(), began)
  test.eventually(function() return pcall(dataset.put, PRICES, { tea = 5 }) end)
  becomes(5, 2000)
end)

test("a copy notices the first value of a child whose state was forgotten", function()
  S.start_shared { name = "office", child_template = { behavior = "dataset" } }
  dataset.put(PRICES, { tea = 3 })
  becomes(3)
  S.terminate_child("office", "prices")
  S.forget_child("office", "prices")
  S.ensure_child("office", "prices")
  dataset.put(PRICES, { tea = 4 })
  becomes(4, 1000)
end)

test("a follower ends after two minutes without a read, and the next read starts another", function()
  start_office()
  dataset.put(PRICES, { tea = 3 })
  local first = dataset.get(PRICES)
  for _ = 1, 5 do
    dozor.sleep(50000)
    assert(dataset.get(PRICES) == first, "a copy that is read stays")
  end

  dozor.sleep(135000)
  local before = handled()
  dozor.sleep(20000)
  test.equal(handled(), before)
  dataset.put(PRICES, { tea = 4 })
  test.equal(dataset.get(PRICES), { tea = 4 })
end)

test("a copy follows a value that has changed between two runs of the child", function()
  local function double(state) state.value = { tea = 2 * state.value.tea } end
  dozor.behaviors.register("edited_dataset", util.merge({ restored = double }, dataset))
  S.start_shared { name = "office", children = { { id = "prices", behavior = "edited_dataset" } } }
  dataset.put(PRICES, { tea = 3 })
  becomes(3)

  S.terminate_child("office", "prices")
  S.restart_child("office", "prices")
  becomes(6, 2000)
end)

test("a first read raises if the child cannot be reached, and a later one succeeds", function()
  local _, expected = pcall(dozor.call, PRICES, "anything", 10000)
  test.raises(expected.code, dataset.get, PRICES)
  start_office()
  dataset.put(PRICES, { tea = 3 })
  test.equal(dataset.get(PRICES), { tea = 3 })
end)

test("invalid requests are refused, and change nothing", function()
  start_office()
  dataset.put(PRICES, { tea = 3 })
  becomes(3)
  local pid = dozor.whereis(PRICES)
  test.raises("bad_argument", dataset.get, nil)
  test.raises("bad_argument", dozor.call, PRICES, { op = "set", value = 1 })
  test.raises("did you mean 'value'", dozor.call, PRICES, { op = "put", valeu = 1 })
  test.raises("too_large", dataset.put, PRICES, { tea = ("x"):rep(2 ^ 20) })
  test.equal(dozor.whereis(PRICES), pid)
  test.equal(dozor.call(PRICES, { op = "get" }), { tea = 3 })

  dataset.put(PRICES, { tea = 4 })
  becomes(4)
end)

test("a value near a limit is either saved or refused", function()
  start_office()
  local pid = dozor.whereis(PRICES)

  --- Puts growing values until one is refused, and returns the error's code.
  local function first_refusal(value, grow)
    dataset.put(PRICES, value)
    for _ = 1, 100 do
      value = grow(value)
      local is_saved, err = pcall(dataset.put, PRICES, value)
      if not is_saved then return err.code end
    end
  end

  test.equal(first_refusal(("x"):rep(2 ^ 20 - 40), function(text) return text .. "x" end), "too_large")
  test.equal(first_refusal({}, function(inner) return { inner } end), "bad_message")
  test.equal(dozor.whereis(PRICES), pid)
end)

test("waiting polls are no problem for the health checks", function()
  S.start_shared { name = "quiet", children = { { id = "flags", behavior = "dataset" } } }
  for _ = 1, 6 do
    dataset.get(dozor.address("quiet", "flags"))
    dozor.sleep(30000)
  end
  local _, output = command "status"
  assert(not output:find "quiet", output)
end)
