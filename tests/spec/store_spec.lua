-- The operations of the store (lua/dozor/store/common/operations.lua). The same tests run against every engine: see store.sh.
--- Covers: core/vm/lib/record.c

local dozor = require "dozor"
local core = require "dozor.core"
local store = require "dozor.store.client"

local call = store.call
local DAY_MS = 24 * 3600 * 1000
local counter = 0

local function fresh()
  counter = counter + 1
  return counter
end

local function lease(op, ...)
  local result, cause = store.lease(op, ...)
  if result == nil then error(cause, 2) end
  return result
end

local function new_lease()
  local id = 2 ^ 53 - fresh()
  equal(lease("enter", id, "holder\0" .. counter, false), true)
  return id
end

--- Returns a key prefix that no other test uses, and the first key after all keys with that prefix.
local function new_folder()
  local name = ("%04d"):format(fresh())
  return name .. "/", name .. "0"
end

local function new_key() return new_folder() .. "\0\255'" end

--- Returns the new token, or false.
local function claim(...)
  local record = call("claim", ...)
  return record and record.token
end

local function claimed(holder, key)
  key = key or new_key()
  return key, assert(claim(key, holder, call("look_up", key).token))
end

local function save(key, holder, token, version, value, id, reply)
  local operation = { "save", key = key, lease = holder, token = token, version = version, value = value }
  operation.requests, operation.at = id and { id, reply, DAY_MS }, core.wall_ms()
  return store.run(operation)
end

--- The first save of a record, with alarms.
local function save_alarms(key, holder, token, value, alarms, alarm_at)
  return store.run { "save", key = key, lease = holder, token = token, version = 1, value = value, alarms = alarms, alarm_at = alarm_at }
end

--- Runs fn(1) to fn(count) in processes of their own, and returns their results.
local function at_once(count, fn)
  local results, left = {}, count
  dozor.await(function(done)
    local pids = {}
    for i = 1, count do
      pids[i] = dozor.spawn(function()
        dozor.receive() -- a spawn may yield, which would split the operations into batches
        results[i] = { pcall(fn, i) }
        left = left - 1
        if left == 0 then done() end
      end)
    end
    for _, pid in ipairs(pids) do dozor.send(pid, "begin") end
  end)
  for i = 1, count do
    results[i] = select(2, assert(unpack(results[i])))
  end
  return results
end

local function purge(now_ms)
  local from = 0
  while from do from = store.scan("purge_requests", now_ms or core.wall_ms(), from) end
  while store.scan("purge_records", now_ms or core.wall_ms()) do end
end

--- Returns the rows of all pages of a `due_` operation whose keys are in the folder, and the number of pages.
local function due(name, now_ms, folder)
  local found, last, pages = {}, { at = -1, key = "" }, 0
  repeat
    local rows = store.scan(name, now_ms, last.at, last.key)
    for _, row in ipairs(rows) do
      if row.key:sub(1, #folder) == folder then found[#found + 1] = row end
    end
    last, pages = rows[#rows], pages + 1
  until #rows < 1000
  return found, pages
end

local function lease_row(id)
  for _, row in ipairs(lease("renew", false, "holder", {}).leases) do
    if row.id == id then return row end
  end
end

describe("a claim", function()
  it("inserts a record that does not exist", function()
    local holder, key = new_lease(), new_key()
    equal(call("look_up", key), { token = 0, lease = false, desired_state = false })
    equal(call("read", key), false)
    local token = claim(key, holder, 0)
    truthy(token > 0)
    equal(call("look_up", key), { token = token, lease = holder, last_lease = holder, desired_state = false })
    equal(call("read", key), {
      lease = holder, token = token, version = 0, value = false, alarms = false, alarm_at = false, desired_state = false, args = false,
      failing_alarms = false,
      has_messages = false, has_postponed = false,
    })
  end)

  it("compares only the token", function()
    local first, second = new_lease(), new_lease()
    local key, token = claimed(first)
    equal(claim(key, second, 0), false)
    equal(claim(key, second, token + 1), false)
    equal(claim(new_key(), second, token), false)
    truthy(claim(key, second, token) > token)
    equal(claim(key, first, token), false)
    equal(call("look_up", key).lease, second)
  end)

  it("that is blind takes a record that is absent, or was released no later than its token", function()
    local holder, key = new_lease(), new_key()
    local token = claim(key, holder, 0, true)
    save(key, holder, token, 1, "value")
    equal(claim(key, holder, token, true), false)
    local released = call("release", key, holder, token)
    equal(claim(key, holder, token, true), false) -- a late copy of the claim that was just refused
    local record = call("claim", key, holder, select(2, claimed(holder)), true)
    equal({ record.value, record.lease, record.token > released }, { "value", holder, true })
    truthy(claim(key, holder, call("release", key, holder, record.token), true))
  end)

  it("that is blind leaves a record that is stopped, has crashed, or names a lease that has ended", function()
    local holder = new_lease()
    local stopped, token = claimed(holder)
    call("set_desired_state", stopped, holder, token, "stopped", false, false)
    call("release", stopped, holder, token)
    local crashed, crashed_token = claimed(holder)
    call("release", crashed, holder, crashed_token, true)
    local abandoned, latest = claimed(10)
    for _, key in ipairs { stopped, crashed, abandoned } do equal(claim(key, holder, latest, true), false) end
  end)

  it("gets a greater token after the record was deleted", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    equal(call("erase", key, holder, token), true)
    truthy(claim(key, holder, 0) > token)
  end)

  it("has one winner among many in one batch", function()
    local holder, key = new_lease(), new_key()
    for _ = 1, 2 do
      local seen, winners = call("look_up", key).token, {}
      for i, token in ipairs(at_once(20, function(i) return claim(key, holder - i, seen) end)) do
        if token then winners[#winners + 1] = { holder - i, token } end
      end
      local record = call("read", key)
      equal(winners, { { record.lease, record.token } })
    end
  end)

  it("of 2,500 records at once returns the right record to each process", function()
    local holder, folder = new_lease(), new_folder()
    at_once(2500, function(i)
      local key, token = claimed(holder, folder .. i)
      equal(save(key, holder, token, 1, "value " .. i), true)
      equal(call("read", key).value, "value " .. i)
      equal(call("erase", key, holder, token), true)
    end)
  end)
end)

describe("a save", function()
  it("stores bytes, empty strings and absent fields as they are", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    equal(save_alarms(key, holder, token, "\0\255", "", 2 ^ 52 + 1), true)
    local record = call("read", key)
    equal({ record.version, record.value, record.alarms, record.alarm_at }, { 1, "\0\255", "", 2 ^ 52 + 1 })
    equal(save(key, holder, token, 2, false), true)
    record = call("read", key)
    equal({ record.version, record.value, record.alarms, record.alarm_at }, { 2, false, false, false })
  end)

  it("needs the lease, the token, and the previous or the same version", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    equal(save(key, holder - 1, token, 1, "x", "a", "x"), false)
    equal(save(key, holder, token + 1, 1, "x", "a", "x"), false)
    equal(save(key, holder, token, 2, "x", "a", "x"), false)
    equal(save(new_key(), holder, token, 1, "x"), false)
    equal(call("find_request", key, "a"), false)
    equal(save(key, holder, token, 1, "one"), true)
    equal(save(key, holder, token, 1, "one"), true)
    equal(save(key, holder, token, 2, "two"), true)
    equal(save(key, holder, token, 1, "one"), false)
    equal(call("read", key).value, "two")
  end)

  it("is refused after a release", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    save(key, holder, token, 1, "one")
    call("release", key, holder, token)
    equal(save(key, holder, token, 2, "two"), false)
  end)

  it("stores the request id of its own record", function()
    local holder = new_lease()
    local keys = at_once(4, function(i)
      local key, token = claimed(holder)
      for _ = 1, 2 do equal(save(key, holder, token, 1, "v", i % 2 == 0 and "id\0", "reply " .. i), true) end
      return key
    end)
    equal(at_once(4, function(i) return call("find_request", keys[i], "id\0") end), { false, "reply 2", false, "reply 4" })
    equal(call("find_request", keys[2], "id"), false)
    equal({ call("find_request", keys[2], "id\0", 7), call("find_request", keys[2], "id\0", 6) }, { "reply 2", "" })
  end)

  it("stores all its request ids, or none if it is rejected", function()
    local holder = new_lease()
    local keys = at_once(4, function(i)
      local key, token = claimed(holder)
      local operation = { "save", key = key, lease = holder, token = token + i % 2, version = 1, value = "v" }
      operation.requests, operation.at = { "a", "a" .. i, DAY_MS, "b", "b" .. i, DAY_MS }, core.wall_ms()
      equal(store.run(operation), i % 2 == 0)
      return key
    end)
    local function replies(i) return store.call_all { { "find_request", keys[i], "a" }, { "find_request", keys[i], "b" } } end
    equal(at_once(4, replies), { { false, false }, { "a2", "b2" }, { false, false }, { "a4", "b4" } })
  end)

  it("clears the desired state of its own record if asked to", function()
    local holder = new_lease()
    equal(at_once(2, function(i)
      local key, token = claimed(holder)
      call("set_desired_state", key, holder, token, "always", "args", false)
      store.run { "save", key = key, lease = holder, token = token, version = 1, clears_desired_state = i == 1 }
      local record = call("read", key)
      return { record.desired_state, record.args }
    end), { { false, false }, { "always", "args" } })
  end)

  it("adds a request id, or replaces its reply", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    for version, id in ipairs { "a", "b", "c" } do save(key, holder, token, version, "v", id, "old") end
    local requests = { "a", "new a", DAY_MS, "b", "new b", DAY_MS, "d", "new d", DAY_MS }
    store.run { "save", key = key, lease = holder, token = token, version = 4, value = "v", requests = requests, at = core.wall_ms() }
    equal(at_once(4, function(i) return call("find_request", key, ("abcd"):sub(i, i)) end), { "new a", "new b", "old", "new d" })
  end)

  it("of large values can be read and listed, although they exceed one message", function()
    local holder, value = new_lease(), ("x"):rep(1024 * 1024)
    local folder, after = new_folder()
    local tokens = at_once(18, function(i)
      local key, token = claimed(holder, folder .. i)
      equal(save(key, holder, token, 1, value), true)
      return token
    end)
    equal(#call("list", folder, after), 18)
    at_once(18, function(i)
      truthy(call("read", folder .. i).value == value)
      call("erase", folder .. i, holder, tokens[i])
    end)
  end)
end)

describe("list_requests", function()
  it("returns the request ids of one record in pages, in the order of their bytes", function()
    local holder, ids = new_lease(), { "\0", "A", "a", "a\0", "\255" }
    local key, token = claimed(holder)
    local other, other_token = claimed(holder)
    equal(call("list_requests", key, "", 3), {})
    save(other, holder, other_token, 1, "v", "B", "reply")
    for i = 1, #ids do save(key, holder, token, i, "v", ids[#ids + 1 - i], "reply") end
    equal(call("list_requests", key, "", 3), { "\0", "A", "a" })
    equal(call("list_requests", key, "a", 3), { "a\0", "\255" })
  end)
end)

describe("a desired state", function()
  it("leaves version and value alone, and clears the alarms if asked to", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    save_alarms(key, holder, token, "v", "alarms", 5)
    equal(call("set_desired_state", key, holder, token + 1, "always", false, true), false)
    equal(call("set_desired_state", key, holder - 1, token, "always", false, true), false)
    equal(call("set_desired_state", key, holder, token, "always", "args", false), true)
    local record = { lease = holder, token = token, version = 1, value = "v", alarms = "alarms", alarm_at = 5, desired_state = "always", args = "args" }
    record.failing_alarms = false
    record.has_messages = false
    record.has_postponed = false
    equal(call("read", key), record)
    equal(call("look_up", key).desired_state, "always")
    equal(call("set_desired_state", key, holder, token, false, false, true), true)
    record.alarms, record.alarm_at, record.desired_state, record.args = false, false, false, false
    equal(call("read", key), record)
  end)
end)

describe("a release", function()
  it("after a crash keeps even an empty record, which then names the lease 0", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    local new_token = call("release", key, holder, token, true)
    truthy(new_token > token)
    equal(call("look_up", key), { token = new_token, lease = false, last_lease = 0, desired_state = false })
  end)

  it("deletes an empty record, and only its own", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    call("release", key, holder, token + 1)
    call("release", key, holder - 1, token)
    equal(call("look_up", key), { token = token, lease = holder, last_lease = holder, desired_state = false })
    call("release", key, holder, token)
    equal(call("read", key), false)
  end)

  it("keeps a record with a value, alarms, a desired state or a request id", function()
    local holder = new_lease()
    local fills = {
      function(key, token) return save(key, holder, token, 1, "v") end,
      function(key, token) return save_alarms(key, holder, token, false, "alarms", 2 ^ 50) end,
      function(key, token) return save(key, holder, token, 1, false, "id", "reply") end,
      function(key, token) return call("set_desired_state", key, holder, token, "stopped", false, false) end,
    }
    at_once(#fills, function(i)
      local key, token = claimed(holder)
      equal(fills[i](key, token), true)
      local new_token = call("release", key, holder, token)
      local record = call("read", key)
      equal({ record.lease, record.token }, { false, new_token })
    end)
  end)
end)

describe("erase", function()
  it("deletes the record and its request ids, for its holder only", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    save(key, holder, token, 1, "v", "id", "reply")
    equal(call("erase", key, holder, token + 1), false)
    equal(call("erase", key, holder - 1, token), false)
    equal(call("find_request", key, "id"), "reply")
    for _ = 1, 2 do equal(call("erase", key, holder, token), true) end
    equal(call("read", key), false)
    equal(call("find_request", key, "id"), false)
  end)
end)

describe("due and list", function()
  it("consider only existing leases", function()
    local living, ended = new_lease(), new_lease()
    local folder, after = new_folder()
    local tokens = {}
    local function add(name, holder, desired_state, alarm_at)
      local key, token = claimed(holder, folder .. name)
      save_alarms(key, holder, token, name, alarm_at and "alarms", alarm_at)
      call("set_desired_state", key, holder, token, desired_state, "args", false)
      tokens[name] = token
    end
    local function row(name, at) return { key = folder .. name, at = at, token = tokens[name], last_lease = ended } end
    add("a", ended, false, 100)
    add("b", ended, "always", 500)
    add("c", ended, "stopped", 100)
    add("d", ended, false, 101)
    add("e", living, "always", 100)
    add("f", ended, false, false)
    equal({ due("due_alarms", 100, folder), (due("due_always_on", 100, folder)) }, { {}, {} })
    lease("leave", ended)
    equal(due("due_always_on", 100, folder), { row("b", ended) })
    equal(due("due_alarms", 100, folder), { row("a", 100) })
    equal(due("due_alarms", 101, folder), { row("a", 100), row("d", 101) })
    equal(call("list", folder .. "c", folder .. "f"), {
      { key = folder .. "d", lease = false, desired_state = false, alarm_at = 101, value = "d", args = "args" },
      { key = folder .. "e", lease = living, desired_state = "always", alarm_at = 100, value = "e", args = "args" },
    })
    equal(#call("list", folder, after), 6)
    local seen = call("look_up", folder .. "a")
    equal({ seen.lease, seen.last_lease }, { false, ended })
    equal(call("read", folder .. "a").lease, ended)
  end)

  it("list the failing and the overdue alarms of all records that are not stopped", function()
    local holder, folder = new_lease(), new_folder()
    local tokens, large = {}, ("x"):rep(65537)
    local function add(name, desired_state, alarm_at, failing, alarms)
      local key, token = claimed(holder, folder .. name)
      local operation = { "save", key = key, lease = holder, token = token, version = 1, alarm_at = alarm_at }
      operation.alarms, operation.failing_alarms = alarms or name, failing
      store.run(operation)
      call("set_desired_state", key, holder, token, desired_state, false, false)
      tokens[name] = token
    end
    add("a", false, 8, 3, large)
    add("b", "always", 7, 1)
    add("c", "stopped", 7, 1)
    add("d", false, 9, false)
    add("e", false, 10, 1)
    equal(call("read", folder .. "a").failing_alarms, 3)
    equal(call "list_failing", {
      { key = folder .. "b", count = 1, alarms = "b", total = 5 },
      { key = folder .. "e", count = 1, alarms = "e", total = 5 },
      { key = folder .. "a", count = 3, alarms = false, total = 5 },
    })
    local overdue = {}
    for _, row in ipairs(call("list_overdue", 9)) do
      if row.key:find(folder, 1, true) == 1 then overdue[#overdue + 1] = row end
    end
    equal(overdue, { { key = folder .. "b", at = 7 }, { key = folder .. "a", at = 8 }, { key = folder .. "d", at = 9 } })
    call("set_desired_state", folder .. "a", holder, tokens.a, false, false, true)
    save(folder .. "b", holder, tokens.b, 2, "value")
    call("erase", folder .. "e", holder, tokens.e)
    equal(call "list_failing", {})
    for name, token in pairs(tokens) do call("erase", folder .. name, holder, token) end
  end)

  it("list the failed workflows and the large records, by flag and key", function()
    local holder, folder, tokens = new_lease(), new_folder(), {}
    local function put(name, version, fields)
      tokens[name] = tokens[name] or select(2, claimed(holder, folder .. name))
      local value = require("dozor.store.saved_state").encode { behavior = "b", version = 1, known = {}, fields = fields }
      equal(save(folder .. name, holder, tokens[name], version, value), true)
    end
    local function failed(failure, padding) return { workflow = { dozor_run = { failure = failure } }, padding = padding } end
    local function listed(flag, after)
      local list = {}
      for _, row in ipairs(call("list_flagged", flag, after)) do
        if row.key:find(folder, 1, true) == 1 then list[#list + 1] = row.flag .. " " .. row.key:sub(#folder + 1) end
      end
      return list
    end
    local large = ("x"):rep(801 * 1024)
    put("a", 1, failed "step")
    put("b", 1, failed "other")
    put("c", 1, { padding = large })
    put("d", 1, failed("step", large))
    put("e", 1, { failure = "step", workflow = { failure = "step" }, padding = large:sub(2048) })
    equal(listed("", ""), { "large c", "other b", "step a", "step d" })
    equal(listed("other", folder .. "b"), { "step a", "step d" })
    equal(listed("step", folder .. "a"), { "step d" })
    local row = call("list_flagged", "large", folder)[1]
    equal(math.floor(row.size / 1024), 801)
    truthy(math.abs(core.wall_ms() - row.at) < 60000, "the time of the save, in ms")
    put("a", 2, failed(nil))
    put("c", 2, { padding = "" })
    put("d", 2, failed(nil, large))
    equal(listed("", ""), { "large d", "other b" })
    for name, token in pairs(tokens) do call("erase", folder .. name, holder, token) end
    equal(listed("", ""), {})
  end)

  it("return pages of 1,000 in the order of leases, times and bytes", function()
    local folder, after = new_folder()
    local function key_of(i) return folder .. string.char(math.floor(i / 256), i % 256) end
    local always_on, alarms = {}, {}
    at_once(2200, function(i)
      local group = i % 3 -- 0: released
      local key, token = claimed(10 + group, key_of(i))
      local last_lease = group > 0 and 10 + group
      if i <= 1100 then
        call("set_desired_state", key, 10 + group, token, "always", false, false)
        always_on[i] = { key = key, at = last_lease or 0, token = token, last_lease = last_lease }
      else
        save_alarms(key, 10 + group, token, false, "alarms", group)
        alarms[i - 1100] = { key = key, at = group, token = token, last_lease = last_lease }
      end
      local row = always_on[i] or alarms[i - 1100]
      if group == 0 then row.token = call("release", key, 10, token) end
    end)
    for name, expected in pairs { due_always_on = always_on, due_alarms = alarms } do
      table.sort(expected, function(a, b) return a.at < b.at or a.at == b.at and a.key < b.key end)
      equal({ due(name, 2, folder) }, { expected, 2 })
    end
    local first = call("list", folder, after)
    equal(#first, 1000)
    for i, row in ipairs(first) do equal(row.key, key_of(i)) end
    equal(call("list", first[1000].key, after)[1].key, key_of(1001))
  end)
end)

describe("large records", function()
  local COUNT = 22
  local function value_of(i) return core.pack { "box", 1, { "a" }, tostring(i % 10):rep(1000000) } end

  it("are all read, claimed and listed, although one batch holds only a few", function()
    local holder, folder, after = new_lease(), new_folder()
    local function key_of(i) return folder .. 100 + i end
    local tokens = at_once(COUNT, function(i)
      local key, token = claimed(holder, key_of(i))
      equal(save(key, holder, token, 1, value_of(i)), true)
      return token
    end)
    at_once(COUNT, function(i) truthy(call("read", key_of(i)).value == value_of(i), "the value") end)
    at_once(COUNT, function(i)
      local record = call("claim", key_of(i), holder, tokens[i])
      equal({ record.version, record.token > tokens[i], record.value == value_of(i) }, { 1, true, true })
      tokens[i] = record.token
    end)
    local first = call("list", folder, after)
    equal({ #first, first.is_truncated }, { 20, true })
    equal(#first + #call("list", first[#first].key, after), COUNT)

    -- One process queues all of these, for one key, so they share a batch however the worker is scheduled.
    local batch = {}
    for i = 1, COUNT do batch[i] = { "read", key_of(1) } end
    batch[COUNT + 1] = { "save", key = key_of(1), lease = holder, token = tokens[1], version = 2, value = value_of(1) }
    local results, finished = store.call_all(batch), 0
    for i = 1, COUNT do finished = finished + (results[i] and 1 or 0) end
    equal(results[COUNT + 1], true)
    truthy(finished > 0 and finished < COUNT / 4, "a save that waits for only a few reads, not " .. finished .. ",")
    at_once(COUNT, function(i) call("erase", key_of(i), holder, tokens[i]) end)
  end)
end)

describe("a purge", function()
  local function save_ids(key, holder, token, value, keep_ms, ids_and_replies)
    local requests = {}
    for i = 1, #ids_and_replies, 2 do
      table.move({ ids_and_replies[i], ids_and_replies[i + 1], keep_ms or DAY_MS }, 1, 3, #requests + 1, requests)
    end
    return store.run { "save", key = key, lease = holder, token = token, version = 1, value = value, requests = requests,
      at = core.wall_ms() }
  end

  it("deletes expired request ids, and empty records without a lease", function()
    local living, ended = new_lease(), new_lease()
    local held, abandoned = claimed(living), claimed(ended)
    local function with_id(value, keep_ms)
      local key, token = claimed(ended)
      save_ids(key, ended, token, value, keep_ms, { "id", "reply" })
      return key
    end
    local fresh_id, old_id, blank_fresh, blank_old = with_id "v", with_id("v", -2), with_id(false), with_id(false, -2)
    lease("leave", ended)
    purge()
    equal({ call("read", abandoned), call("read", blank_old) }, { false, false })
    equal(call("look_up", held).lease, living)
    equal({ call("find_request", fresh_id, "id"), call("find_request", blank_fresh, "id") }, { "reply", "reply" })
    equal({ call("find_request", old_id, "id"), call("read", old_id).value, call("read", blank_fresh).value }, { false, "v", false })
  end)

  it("continues for more than one page, also past records that must stay", function()
    local living, folder, after = new_lease(), new_folder()
    at_once(2500, function(i)
      local holder = i % 2 == 0 and living or 1
      local key, token = claimed(holder, folder .. i)
      save_ids(key, holder, token, false, -2, { "a", "", "b", "" })
    end)
    purge()
    local found = at_once(2500, function(i) return { call("read", folder .. i) ~= false, call("find_request", folder .. i, "b") } end)
    for i, pair in ipairs(found) do equal(pair, { i % 2 == 0, false }) end
    equal(#call("list", folder, after), 1000)
  end)

  it("uses the server's clock with PostgreSQL, and the caller's otherwise", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    save(key, holder, token, 1, "v", "id", "reply")
    purge(core.wall_ms() + 2 * DAY_MS)
    equal(call("find_request", key, "id"), require("dozor.store.location").url() and "reply" or false)
  end)
end)

describe("messages", function()
  --- Claims a new record. Its `save(fields)` saves the next version, and `again()` repeats the last save.
  local function new_owner()
    local holder, last = new_lease(), nil
    local key, token = claimed(holder)
    local owner = { key = key, version = 0 }
    function owner.save(fields)
      last = { "save", key = key, lease = holder, token = token, version = owner.version + 1, value = "v", at = core.wall_ms() }
      for name, value in pairs(fields) do last[name] = value end
      local is_saved = store.run(last)
      if is_saved then owner.version = owner.version + 1 end
      return is_saved
    end
    function owner.again() return store.run(last) end
    function owner.send(receiver, ...)
      local sent = {}
      for _, id in ipairs { ... } do table.move({ receiver.key, id, "body " .. id }, 1, 3, #sent + 1, sent) end
      return owner.save { sent = sent }
    end
    function owner.read(now_ms) return call("read_messages", key, now_ms or 0) end
    function owner.erase() return call("erase", key, holder, token) end
    return owner
  end

  local function ids(messages)
    local list = {}
    for i, message in ipairs(messages) do list[i] = message.id .. (message.is_behind and " behind" or "") end
    return list
  end

  local function parking(message, attempts, retry_at, cause)
    return { seq = message.seq, id = message.id, attempts = attempts, retry_at = retry_at, cause = cause }
  end

  it("are added in order by a save, and neither by its repeat nor by a rejected save", function()
    local sender, receiver = new_owner(), new_owner()
    equal({ sender.send(receiver, "a", "b"), sender.again() }, { true, true })
    equal(sender.save { sent = { receiver.key, "c", "" }, token = 1 }, false)
    local page = receiver.read()
    equal({ ids(page.ready), page.retries }, { { "a", "b" }, {} })
    local first = page.ready[1]
    equal(first, { seq = first.seq, id = "a", sender = sender.key, body = "body a", is_json = false, attempts = 0, cause = false,
      is_behind = false, retry_at = false, enqueued_at = first.enqueued_at })
    truthy(math.abs(first.enqueued_at - core.wall_ms()) < 60000)
    equal({ call("read", receiver.key).has_messages, call("read", sender.key).has_messages }, { true, false })
    equal({ call("count_messages", receiver.key), call("count_messages", sender.key) }, { 2, 0 })
  end)

  describe("with a probe", function()
    local function probe(sender, receiver, id) return sender.save { sent = { receiver.key, id, "body" }, probes = true } end

    it("have their seq and time in the result, but not in that of a repeat or a rejected save", function()
      local sender, receiver = new_owner(), new_owner()
      equal(sender.save { sent = { receiver.key, "x", "" }, probes = true, token = 1 }, false)
      local result = probe(sender, receiver, "a")
      local message = receiver.read().ready[1]
      equal(result, { message.seq, message.enqueued_at })
      receiver.save { handled = { message.seq, "a" } }
      equal({ sender.again(), receiver.read().ready }, { true, {} })
    end)

    it("are first only while the receiver has no ready, failed or postponed message", function()
      local sender, other, receiver = new_owner(), new_owner(), new_owner()
      local function is_first(id)
        local result, ready = probe(sender, receiver, id), receiver.read().ready
        receiver.save { handled = { ready[#ready].seq, id } }
        return result ~= true
      end

      other.send(receiver, "a")
      local a = receiver.read().ready[1]
      equal(is_first "behind a ready one", false)
      for _, retry_at in ipairs { core.wall_ms() + DAY_MS, require("dozor.store.common.operations").FOREVER_MS } do
        equal(receiver.save { parked = { parking(a, 1, retry_at, "cause") } }, true)
        equal(is_first "behind a parked one", false)
      end
      receiver.save { handled = { a.seq, "a" } }
      equal(is_first "alone", true)
    end)

    it("each get their own result when many are saved at once", function()
      local senders, receivers = {}, {}
      for i = 1, 150 do
        senders[i], receivers[i] = new_owner(), new_owner()
        if i % 3 == 0 then senders[i].send(receivers[i], "earlier") end
      end
      local results = at_once(150, function(i)
        if i % 5 == 0 then return senders[i].send(receivers[i], "without a probe") end
        return probe(senders[i], receivers[i], "probed")
      end)

      local firsts = 0
      for i, result in ipairs(results) do
        local message = receivers[i].read().ready[1]
        if result ~= true then
          equal({ message.id, result }, { "probed", { message.seq, message.enqueued_at } })
          firsts = firsts + 1
        end
      end
      truthy(firsts >= 60, firsts .. " of 80") -- PostgreSQL makes only the first 100 probes of a statement
    end)
  end)

  it("are deleted by a save only if all of them still exist", function()
    local sender, receiver = new_owner(), new_owner()
    sender.send(receiver, "a", "b")
    local a, b = unpack(receiver.read().ready)
    equal(receiver.save { handled = { a.seq, "a", b.seq, "other" }, sent = { sender.key, "x", "" } }, false)
    equal(sender.save { handled = { a.seq, "a" } }, false)
    equal({ receiver.save { handled = { a.seq, "a" } }, receiver.again() }, { true, true })
    equal({ receiver.save { handled = { a.seq, "a" } }, receiver.save { parked = { parking(a, 1, 5) } } }, { false, false })
    equal({ ids(receiver.read().ready), sender.read().ready, call("read", receiver.key).version }, { { "b" }, {}, 1 })
  end)

  it("that are parked are read queue by queue when they are due", function()
    local ann, bob, receiver = new_owner(), new_owner(), new_owner()
    ann.send(receiver, "a1", "a2", "a3")
    bob.send(receiver, "b1", "b2")
    local a1, a2, _, b1 = unpack(receiver.read().ready)
    equal(receiver.save { parked = { parking(a1, 1, 200, "cause é"), parking(a2, 0) } }, true)
    equal(ids(receiver.read(199).ready), { "a3 behind", "b1", "b2" })
    receiver.save { parked = { parking(b1, 3, 100) } }
    equal({ ids(receiver.read(99).retries), ids(receiver.read(199).retries) }, { {}, { "b1" } })
    equal(ids(receiver.read(200).retries), { "b1", "a1", "a2" })
    equal(due("due_retries", 150, receiver.key), { { key = receiver.key, at = 100 } })
    equal(call("find_message", receiver.key, a1.seq), { seq = a1.seq, id = "a1", sender = ann.key, body = "body a1", is_json = false,
      attempts = 1, cause = "cause é", retry_at = 200, next_seq = a2.seq, next_id = "a2", enqueued_at = a1.enqueued_at })
    equal({ call("find_message", receiver.key, a2.seq).next_seq, call("find_message", ann.key, a2.seq) }, { false, false })

    local listed = store.inspect("list_messages", core.wall_ms(), true, receiver.key, 0, receiver.key .. "\0")
    equal({ ids(listed), listed[1].cause, listed[2].retry_at, listed[1].key }, { { "a1", "a2", "b1" }, "cause é", false, receiver.key })
    truthy(listed[1].age_ms >= 0 and listed[1].age_ms < 60000)
    equal(ids(store.inspect("list_messages", 0, true, receiver.key, a1.seq, receiver.key .. "\0")), { "a2", "b1" })
    equal(ids(store.inspect("list_messages", 0, false, receiver.key, 0, receiver.key .. "\0")), { "a3", "b2" })
    local totals = store.inspect("queue_totals", core.wall_ms())
    equal({ totals.failing, ids(totals.examples) }, { 2, { "b1", "a1" } })
    truthy(totals.count >= 5 and totals.oldest.age_ms >= listed[1].age_ms)

    receiver.save { retries_now = true }
    equal(#receiver.read(core.wall_ms()).retries, 3)
    receiver.save { handled = { a1.seq, "a1", b1.seq, "b1" }, parked = { parking(a2, 0, 0) } }
    equal({ ids(receiver.read().retries), ids(receiver.read().ready) }, { { "a2" }, { "a3 behind", "b2" } })
  end)

  it("that are postponed become due before those that have failed, the oldest first", function()
    local ann, bob, cid, receiver = new_owner(), new_owner(), new_owner(), new_owner()
    ann.send(receiver, "a")
    bob.send(receiver, "b")
    cid.send(receiver, "c")
    local a, b, c = unpack(receiver.read().ready)
    local now_ms = core.wall_ms()
    receiver.save { parked = { parking(a, 1, now_ms + 1), parking(b, 0, now_ms + 3), parking(c, 0, now_ms + 2) } }
    local function flags() return { call("read", receiver.key).has_messages, call("read", receiver.key).has_postponed } end
    equal({ flags(), receiver.read(now_ms).retries }, { { true, true }, {} })
    receiver.save { resumes = true }
    equal({ flags(), ids(receiver.read(now_ms).retries) }, { { true, false }, { "b", "c" } })
    receiver.save { retries_now = true }
    equal(ids(receiver.read(now_ms).retries), { "b", "c", "a" })
  end)

  it("of many receivers are read a few MiB at a time, and none is skipped or reordered", function()
    local sender, large, keys, expected = new_owner(), ("x"):rep(300000), {}, {}
    for i = 1, 30 do
      local sent = {}
      keys[i], expected[i] = new_key(), {}
      for n = 1, 70 do
        expected[i][n] = i .. "." .. n
        table.move({ keys[i], expected[i][n], n == 1 and large .. i or large:sub(1, 4096) }, 1, 3, #sent + 1, sent)
      end
      sender.save { sent = sent }
    end

    --- `run_until` does not repeat a deferred read, so it shows what one batch returns.
    local function read_all(operation_of)
      local served = 0
      for _, result in ipairs(at_once(#keys, function(i) return store.run_until(operation_of(i), core.now() + 60000) end)) do
        if not result.is_deferred then served = served + 1 end
      end
      truthy(served > 0 and served < #keys)
      return at_once(#keys, function(i) return store.run(operation_of(i)) end)
    end

    local pages = read_all(function(i) return { "read_messages", keys[i], 0 } end)
    local firsts = read_all(function(i) return { "find_message", keys[i], pages[i].ready[1].seq } end)
    for i = 1, #keys do
      equal(ids(pages[i].ready), expected[i])
      truthy(firsts[i].body == large .. i)
    end
  end)

  it("are read in pages, and a large body is fetched separately", function()
    local sender, receiver, sent = new_owner(), new_owner(), {}
    for i = 1, 250 do table.move({ receiver.key, "m" .. i, ("x"):rep(i == 1 and 4097 or 4096) }, 1, 3, #sent + 1, sent) end
    sender.save { sent = sent }
    local page = receiver.read().ready
    equal({ #page, page[1].body, #page[2].body, #call("find_message", receiver.key, page[1].seq).body }, { 100, false, 4096, 4097 })
    for round = 1, 2 do
      local parked = {}
      for i, message in ipairs(receiver.read().ready) do parked[i] = parking(message, 0, round == 1 and i == 1 and 0 or nil) end
      receiver.save { parked = parked }
    end
    local retries = receiver.read().retries
    equal({ #retries, retries[101].id }, { 101, "m101" })
  end)

  it("fit into one save although they exceed one message", function()
    local sender, receiver, sent = new_owner(), new_owner(), {}
    for i = 1, 17 do table.move({ receiver.key, "m" .. i, ("x"):rep(1024 * 1024) }, 1, 3, #sent + 1, sent) end
    equal({ sender.save { sent = sent }, call("count_messages", receiver.key) }, { true, 17 })
  end)

  it("without a sender are added once for each request id, even after the record was erased", function()
    local receiver = new_owner()
    local function enqueue(id, request_id) return call("enqueue", receiver.key, id, "body", request_id, core.wall_ms()) end
    equal(at_once(3, function(i) return enqueue("m" .. i, "same") end), { true, true, true })
    equal({ receiver.erase(), enqueue("m4", "same"), enqueue("m5", "other"), enqueue("m5", "other") }, { true, true, true, true })
    local ready = receiver.read().ready
    equal({ ids(ready), ready[1].sender, call("find_request", receiver.key, "same") }, { { "m1", "m5" }, "m1", false })
  end)

  it("without a sender conflict if both have a digest, and the digests differ", function()
    local receiver = new_owner()
    local function enqueue(id, request_id, digest) return call("enqueue", receiver.key, id, "body", request_id, core.wall_ms(), digest) end
    local digests = { 2 ^ 53 - 1, 2 ^ 53 - 2, 2 ^ 53 - 1 }
    equal(at_once(3, function(i) return enqueue("m" .. i, "a", digests[i]) end), { true, "id_conflict", true })
    equal({ enqueue("m4", "a", 0), enqueue("m5", "a", digests[1]), enqueue("m6", "a", false) }, { "id_conflict", true, true })
    equal({ enqueue("m7", "b", false), enqueue("m8", "b", 1) }, { true, true })
    equal(at_once(2, function() return enqueue("resent", "c", 1) end), { true, true })
    equal(ids(receiver.read().ready), { "m1", "m7", "resent" })
  end)

  it("make each of their receivers due once", function()
    local sender, folder, sent, expected = new_owner(), new_folder(), {}, {}
    for i = 1, 1200 do
      expected[i] = { key = folder .. ("%04d"):format(i), at = 0 }
      table.move({ expected[i].key, "a" .. i, "", expected[i].key, "b" .. i, "" }, 1, 6, #sent + 1, sent)
    end
    sender.save { sent = sent }
    equal({ due("due_messages", 0, folder) }, { expected, 2 })
  end)
end)

describe("a history", function()
  local common = require "dozor.store.common.operations"

  local function body(value) return core.pack(value, "row", common.ROW_HEAD) end

  local function bodies(first, last, padding)
    local list = {}
    for n = first, last do list[#list + 1] = body { n = n, padding = padding } end
    return list
  end

  --- Returns a claimed record, whose `save` completes a change of its history.
  local function new_writer(holder)
    local writer = { holder = holder or new_lease(), id = dozor.unique_id(), version = 0, last_seq = 0 }
    writer.key, writer.token = claimed(writer.holder)
    function writer.operation(change)
      change.id, change.rows = change.id or writer.id, change.rows or {}
      change.last_seq = change.last_seq or writer.last_seq + #change.rows
      writer.version, writer.last_seq = writer.version + 1, change.last_seq
      return { "save", key = writer.key, lease = writer.holder, token = writer.token, version = writer.version,
        value = not change.is_retired and "value", history = change, at = core.wall_ms() }
    end
    function writer.save(change) return store.run(writer.operation(change)) end
    return writer
  end

  local function numbers(key, after_seq, limit, is_descending)
    local page, list = call("read_history", key, after_seq or 0, limit or 1000, is_descending or false), {}
    for i, row in ipairs(page.rows) do list[i] = core.unpack(row.body)[4].n end
    return list, page.has_more
  end

  --- Returns the rows that are stored under an id, by giving that id to a new record.
  local function stored_rows(id)
    local reader = new_writer()
    reader.save { id = id }
    return (numbers(reader.key))
  end

  local function purge_histories()
    for _, name in ipairs { "purge_rows", "purge_histories" } do
      local from = 0
      while from do from = store.scan(name, core.wall_ms(), from) end
    end
  end

  it("gets the rows of a save once, and none from a rejected save", function()
    local writer = new_writer()
    equal({ numbers(writer.key) }, { {}, false })
    equal({ numbers(new_key()) }, { {}, false })
    local operation = writer.operation { rows = bodies(1, 2) }
    equal({ store.run(operation), store.run(operation) }, { true, true })
    equal(save(writer.key, writer.holder, writer.token, 2, "no change of the history"), true)
    writer.version = 2
    local record = call("claim", writer.key, writer.holder, writer.token)
    equal({ record.history_id, record.history_seq }, { writer.id, 2 })
    equal(writer.save { rows = bodies(3, 3), replaced = { body { n = 9 } }, expiries = { [2] = 0 } }, false)
    purge_histories()
    equal(numbers(writer.key), { 1, 2 })
  end)

  it("is changed by a save that also has every other part", function()
    local writer, ids = new_writer(), { dozor.unique_id(), dozor.unique_id(), dozor.unique_id() }
    local first = writer.operation { rows = bodies(1, 1) }
    first.sent = { writer.key, ids[1], core.pack "handled", writer.key, ids[2], core.pack "parked" }
    equal(store.run(first), true)
    local ready = call("read_messages", writer.key, core.wall_ms()).ready
    local second = writer.operation { rows = bodies(2, 2), replaced = { body { n = 9 } }, expiries = { [2] = 60000 } }
    second.requests = { "request", "reply", 60000 }
    second.sent = { writer.key, ids[3], core.pack "sent" }
    second.handled = { ready[1].seq, ready[1].id }
    second.parked = { { seq = ready[2].seq, id = ready[2].id, attempts = 1, retry_at = core.wall_ms() + 3600000 } }
    equal(store.run(second), true)
    equal({ numbers(writer.key), call("count_messages", writer.key), call("find_request", writer.key, "request") }, { { 9, 2 }, 2, "reply" })
    local last = writer.operation {}
    last.handled = { ready[2].seq, ids[2], call("read_messages", writer.key, core.wall_ms()).ready[1].seq, ids[3] }
    equal(store.run(last), true)
  end)

  it("is not changed by the other saves of its batch", function()
    local holder, writers = new_lease(), {}
    for i = 1, 3 do
      writers[i] = new_writer(holder)
      writers[i].save { rows = bodies(1, 1) }
    end
    equal(store.call_all({
      writers[1].operation { rows = bodies(2, 3) },
      writers[2].operation(common.retirement(writers[2].id)),
      { "save", key = writers[3].key, lease = holder, token = writers[3].token, version = 2, value = "plain" },
    })[3], true)
    equal(at_once(3, function(i) return (numbers(writers[i].key)) end), { { 1, 2, 3 }, {}, { 1 } })
    equal(at_once(3, function(i) return call("read", writers[i].key).history_seq or false end), { 3, false, 1 })
  end)

  it("returns each row as it was written, with its time", function()
    local writer, row = new_writer(), { type = "step", bytes = "\0\255", [5] = 1e-300, list = { 1, "a" }, ["$x"] = -math.huge }
    writer.save { rows = { body(row) } }
    local found = call("read_history", writer.key, 0, 1, false).rows[1]
    equal({ found.seq, core.unpack(found.body)[4] }, { 1, row })
    truthy(math.abs(found.at - core.wall_ms()) < 60000)
  end)

  it("is read in both directions, in pages that are bounded in rows and in bytes", function()
    local writer = new_writer()
    writer.save { rows = bodies(1, 5) }
    equal({ numbers(writer.key, 1, 3) }, { { 2, 3, 4 }, true })
    equal({ numbers(writer.key, 2, 3) }, { { 3, 4, 5 }, false })
    equal({ numbers(writer.key, common.LAST_SEQ, 2, true) }, { { 5, 4 }, true })
    equal({ numbers(writer.key, 3, 2, true) }, { { 2, 1 }, false })
    writer.save { rows = bodies(6, 7, ("x"):rep(1100000)) }
    equal({ numbers(writer.key, 4) }, { { 5, 6 }, true })
    equal({ numbers(writer.key, 5) }, { { 6 }, true })
    equal({ numbers(writer.key, 6) }, { { 7 }, false })
  end)

  it("loses the rows whose lifetime has ended, and replaces only rows that exist", function()
    local writer = new_writer()
    writer.save { rows = bodies(1, 1200), keep_ms = 0 }
    writer.save { rows = bodies(1201, 1201), keep_ms = DAY_MS }
    writer.save { rows = bodies(1202, 1202) }
    purge_histories()
    writer.save { replaced = { [1] = body { n = -1 }, [1202] = body { n = -2 } } }
    equal(numbers(writer.key), { 1201, -2 })
  end)

  it("loses the rows up to an expiry, unless that was postponed or cancelled", function()
    local writer = new_writer()
    writer.save { rows = bodies(1, 5), expiries = { [2] = DAY_MS, [3] = 0, [4] = 0 } }
    writer.save { expiries = { [2] = 0, [3] = DAY_MS, [4] = false } }
    purge_histories()
    equal(numbers(writer.key), { 3, 4, 5 })
  end)

  it("is hidden at once when it is retired or its record is erased, and is purged in pages", function()
    local forgetting, erased = new_writer(), new_writer()
    forgetting.save { rows = bodies(1, 1100) }
    erased.save { rows = bodies(1, 1100) }
    purge_histories()
    equal(forgetting.save(common.retirement(forgetting.id)), true)
    equal(call("erase", erased.key, erased.holder, erased.token), true)
    claimed(erased.holder, erased.key)
    equal({ (numbers(forgetting.key)), (numbers(erased.key)) }, { {}, {} })
    equal(call("read", forgetting.key).history_id, nil)
    local has_more = store.scan("purge_histories", core.wall_ms(), 0)
    truthy(has_more)
    equal(#stored_rows(forgetting.id) + #stored_rows(erased.id), 1100)
    purge_histories()
    equal({ stored_rows(forgetting.id), stored_rows(erased.id) }, { {}, {} })
  end)

  it("moves to another record in one save, if the first record is still held", function()
    local source = new_writer()
    local target = new_writer(source.holder)
    source.save { rows = bodies(1, 2) }
    equal(target.save { id = source.id, last_seq = 2, source = { key = source.key, token = source.token + 1 } }, false)
    target.version = 0
    equal(target.save { id = source.id, last_seq = 2, source = { key = source.key, token = source.token } }, true)
    equal({ (numbers(source.key)), (numbers(target.key)) }, { {}, { 1, 2 } })
    equal(call("read", source.key).history_id, nil)
  end)
end)

describe("a lease", function()
  it("counts its renewals, each of which writes its holder and unreachable", function()
    local id = new_lease()
    local holder = "holder\0" .. counter
    equal(lease("enter", id, holder, false), true)
    equal(lease_row(id), { id = id, holder = holder, renewals = 0, unreachable = {} })
    equal(lease("renew", id, "renamed", { 2 ^ 53 - 1, 7 }).renewed, true)
    equal(lease_row(id), { id = id, holder = "renamed", renewals = 1, unreachable = { 2 ^ 53 - 1, 7 } })
    equal(lease("renew", false, "holder", {}).renewed, false)
  end)

  it("expires only with the counter that was seen, and is not renewed afterwards", function()
    local id = new_lease()
    lease("renew", id, "holder", {})
    equal(lease("expire", id, 0), false)
    equal(lease("expire", id, 1), true)
    equal(lease("expire", id, 1), false)
    equal(lease("renew", id, "holder", {}).renewed, false)
    equal(lease_row(id), nil)
    equal(lease("leave", id), true)
  end)

  it("that is acquired exclusively ends all other leases", function()
    new_lease()
    lease("enter", 5, "alone", true)
    equal(lease("renew", false, "holder", {}).leases, { { id = 5, holder = "alone", renewals = 0, unreachable = {} } })
    lease("leave", 5)
    local reply = lease("renew", 5, "holder", {})
    equal({ reply.renewed, reply.leases }, { false, {} })
  end)
end)

describe("the store", function()
  it("has an id, and answers `try` like `call`", function()
    truthy(#store.store_id() > 8)
    equal({ store.try("store_id").id, store.try("store_id").identity }, { store.store_id() })
    equal({ store.try("read", new_key()) }, { false })
  end)
end)
