--- work_scheduler_spec.lua - the order of alarms and durable messages. store.sh runs it against every engine.

local dozor = require "dozor"
local store = require "dozor.store.client"

local S = dozor.supervisor

--- A call sets an alarm at a time, or returns the log. `init` fails while the process "outage" exists.
dozor.behaviors.register("diary", {
  durable = { "log", "times" },
  init = function()
    assert(not require("dozor").whereis "outage", "a planned outage")
    return { log = {}, times = {} }
  end,
  handle_call = function(at, diary)
    if type(at) == "number" then require("dozor").set_alarm("expire", { at = at }) end
    return { log = diary.log, times = diary.times }
  end,
  handle_cast = function(entry, diary, delivery)
    assert(entry ~= "poison", "a planned crash")
    if type(entry) == "table" then return require("dozor").set_alarm("expire", { at = entry.at or delivery.enqueued_at }) end
    table.insert(diary.log, delivery.attempt == 1 and entry or "attempt " .. delivery.attempt)
    table.insert(diary.times, delivery.enqueued_at)
  end,
  handle_info = function(_, diary) table.insert(diary.log, "expire") end,
})

dozor.behaviors.register("writer", {
  durable = true,
  init = function() return {} end,
  handle_call = function(order)
    for _, entry in ipairs(order.entries) do require("dozor").enqueue(order.to, entry) end
    return true
  end,
})

local function with_diary(test)
  S.start_shared { name = "diaries", child_template = { behavior = "diary" } }
  S.start_shared { name = "writers", child_template = { behavior = "writer" } }
  local id = dozor.unique_id()
  local diary = { id = id, key = "diaries/" .. id, address = dozor.address("diaries", id) }
  function diary.write(writer, entries) dozor.call(dozor.address("writers", writer), { to = diary.address, entries = entries }) end
  function diary.parked() return store.call("list_messages", 0, true, diary.key, 0, diary.key .. "\0") end
  function diary.await(count)
    wait_until(function() return #dozor.call(diary.address, "read").log >= count end)
    return dozor.call(diary.address, "read")
  end
  local ok, err = pcall(test, diary)
  S.stop "diaries"
  S.stop "writers"
  if not ok then error(err, 0) end
end

local function numbers(first, last)
  local list = {}
  for i = first, last do table.insert(list, i) end
  return list
end

local function index_of(list, value)
  for i, item in ipairs(list) do
    if item == value then return i end
  end
end

describe("an alarm", function()
  it("fires after all pages of earlier messages", function()
    with_diary(function(diary)
      local entries = numbers(0, 250)
      entries[1] = {} -- sets the alarm to the time of this commit
      local before = dozor.wall_ms()
      diary.write("ann", entries)
      local after = dozor.wall_ms()
      local read = diary.await(251)
      equal(index_of(read.log, "expire"), 251)
      truthy(before <= read.times[1] and read.times[250] <= after)
    end)
  end)

  it("does not wait for later messages", function()
    with_diary(function(diary)
      diary.write("ann", { { at = dozor.wall_ms() - 1000 }, 1, 2 })
      equal(diary.await(3).log, { "expire", 1, 2 })
    end)
  end)

  it("does not wait for a message that has failed, or for those behind it", function()
    with_diary(function(diary)
      diary.write("ann", { "poison", "behind" })
      wait_until(function() return #diary.parked() == 2 end)
      diary.write("bob", { {}, "healthy" })
      equal(diary.await(2).log, { "healthy", "expire" })
      for _, message in ipairs(diary.parked()) do
        local edit = { action = "discard", seq = message.seq, id = message.id }
        require("dozor.routing.coordinator").call("edit_messages", { key = diary.key, edit = edit })
      end
    end)
  end)

  it("waits for the messages that were postponed because the child could not start", function()
    with_diary(function(diary)
      local outage = dozor.spawn(dozor.receive, {}, { name = "outage" })
      diary.write("ann", numbers(1, 120))
      diary.write("bob", { "other" })
      wait_until(function() return #diary.parked() == 121 end)
      local at = dozor.wall_ms()
      dozor.stop(outage)
      wait_until(function() return pcall(dozor.call, diary.address, at) end)
      local log = diary.await(122).log
      equal({ index_of(log, "expire"), index_of(log, 120), index_of(log, "other") }, { 122, 120, 121 })
    end)
  end)
end)
