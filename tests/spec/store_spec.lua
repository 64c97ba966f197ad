-- The operations of the store (lua/dozor/store/operations.lua). The same tests run against every engine: see store.sh.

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

local function claimed(holder, key)
  key = key or new_key()
  return key, assert(call("claim", key, holder, call("look_up", key).token))
end

local function save(key, holder, token, version, value, id, reply)
  local operation = { "save", key = key, lease = holder, token = token, version = version, value = value }
  operation.requests, operation.at = id and { id, reply }, core.wall_ms()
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
    for i = 1, count do
      dozor.spawn(function()
        results[i] = { pcall(fn, i) }
        left = left - 1
        if left == 0 then done() end
      end)
    end
  end)
  for i = 1, count do
    results[i] = select(2, assert(unpack(results[i])))
  end
  return results
end

local function prune_all(age_ms, now_ms)
  while call("prune", age_ms, now_ms or core.wall_ms()) > 0 do end
end

local function lease_row(id)
  for _, row in ipairs(lease("renew", false, "holder", {}).leases) do
    if row.id == id then return row end
  end
end

describe("a claim", function()
  it("inserts a record that does not exist", function()
    local holder, key = new_lease(), new_key()
    equal(call("look_up", key), { token = 0, lease = false, mark = false })
    equal(call("read", key), false)
    local token = call("claim", key, holder, 0)
    truthy(token > 0)
    equal(call("look_up", key), { token = token, lease = holder, last_lease = holder, mark = false })
    equal(call("read", key), {
      lease = holder, token = token, version = 0, value = false, alarms = false, alarm_at = false, mark = false, args = false,
    })
  end)

  it("compares only the token", function()
    local first, second = new_lease(), new_lease()
    local key, token = claimed(first)
    equal(call("claim", key, second, 0), false)
    equal(call("claim", key, second, token + 1), false)
    equal(call("claim", new_key(), second, token), false)
    truthy(call("claim", key, second, token) > token)
    equal(call("claim", key, first, token), false)
    equal(call("look_up", key).lease, second)
  end)

  it("gets a greater token after the record was deleted", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    equal(call("erase", key, holder, token), true)
    truthy(call("claim", key, holder, 0) > token)
  end)

  it("has one winner among many in one batch", function()
    local holder, key = new_lease(), new_key()
    for _ = 1, 2 do
      local seen, winners = call("look_up", key).token, {}
      for i, token in ipairs(at_once(20, function(i) return call("claim", key, holder - i, seen) end)) do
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
      operation.requests, operation.at = { "a", "a" .. i, "b", "b" .. i }, core.wall_ms()
      equal(store.run(operation), i % 2 == 0)
      return key
    end)
    local function replies(i) return store.call_all { { "find_request", keys[i], "a" }, { "find_request", keys[i], "b" } } end
    equal(at_once(4, replies), { { false, false }, { "a2", "b2" }, { false, false }, { "a4", "b4" } })
  end)

  it("can have its reply replaced later", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    for version, id in ipairs { "a", "b", "c" } do save(key, holder, token, version, "v", id, "old") end
    store.call_all { { "set_reply", key, "a", "new a" }, { "set_reply", key, "b", "new b" }, { "set_reply", key, "d", "new d" } }
    equal(at_once(4, function(i) return call("find_request", key, ("abcd"):sub(i, i)) end), { "new a", "new b", "old", false })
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

describe("a mark", function()
  it("leaves version and value alone, and clears the alarms if asked to", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    save_alarms(key, holder, token, "v", "alarms", 5)
    equal(call("mark", key, holder, token + 1, "always", false, true), false)
    equal(call("mark", key, holder - 1, token, "always", false, true), false)
    equal(call("mark", key, holder, token, "always", "args", false), true)
    local record = { lease = holder, token = token, version = 1, value = "v", alarms = "alarms", alarm_at = 5, mark = "always", args = "args" }
    equal(call("read", key), record)
    equal(call("look_up", key).mark, "always")
    equal(call("mark", key, holder, token, false, false, true), true)
    record.alarms, record.alarm_at, record.mark, record.args = false, false, false, false
    equal(call("read", key), record)
  end)
end)

describe("a release", function()
  it("deletes an empty record, and only its own", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    equal(call("release", key, holder, token + 1), true)
    equal(call("release", key, holder - 1, token), true)
    equal(call("look_up", key).lease, holder)
    equal(call("release", key, holder, token), true)
    equal(call("read", key), false)
  end)

  it("keeps a record with a value, alarms, a mark or a request id", function()
    local holder = new_lease()
    local fills = {
      function(key, token) return save(key, holder, token, 1, "v") end,
      function(key, token) return save_alarms(key, holder, token, false, "alarms", 2 ^ 50) end,
      function(key, token) return save(key, holder, token, 1, false, "id", "reply") end,
      function(key, token) return call("mark", key, holder, token, "stopped", false, false) end,
    }
    at_once(#fills, function(i)
      local key, token = claimed(holder)
      equal(fills[i](key, token), true)
      call("release", key, holder, token)
      local record = call("read", key)
      equal({ record.lease, record.token }, { false, token })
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
    local function add(name, holder, mark, alarm_at)
      local key, token = claimed(holder, folder .. name)
      save_alarms(key, holder, token, name, alarm_at and "alarms", alarm_at)
      call("mark", key, holder, token, mark, "args", false)
    end
    add("a", ended, false, 100)
    add("b", ended, "always", 500)
    add("c", ended, "stopped", 100)
    add("d", ended, false, 101)
    add("e", living, "always", 100)
    add("f", ended, false, false)
    equal(call("due", 100, folder), {})
    lease("leave", ended)
    equal(call("due", 100, folder), { { key = folder .. "a", mark = false }, { key = folder .. "b", mark = "always" } })
    equal(call("due", 101, folder .. "b"), { { key = folder .. "d", mark = false } })
    equal(call("list", folder .. "c", folder .. "f"), {
      { key = folder .. "d", lease = false, mark = false, alarm_at = 101, value = "d", args = "args" },
      { key = folder .. "e", lease = living, mark = "always", alarm_at = 100, value = "e", args = "args" },
    })
    equal(#call("list", folder, after), 6)
    local seen = call("look_up", folder .. "a")
    equal({ seen.lease, seen.last_lease }, { false, ended })
    equal(call("read", folder .. "a").lease, ended)
  end)

  it("return pages of 1,000 in byte order", function()
    local folder, after = new_folder()
    local function key_of(i) return folder .. string.char(math.floor(i / 256), i % 256) end
    at_once(1100, function(i)
      local key, token = claimed(1, key_of(i))
      call("mark", key, 1, token, "always", false, false)
    end)
    for _, page in ipairs { function(from) return call("due", 0, from) end, function(from) return call("list", from, after) end } do
      local first = page(folder)
      equal(#first, 1000)
      for i, row in ipairs(first) do equal(row.key, key_of(i)) end
      equal(#page(first[1000].key), 100)
    end
  end)
end)

describe("prune", function()
  it("deletes old request ids, and empty records without a lease", function()
    local living, ended = new_lease(), new_lease()
    local held, abandoned, saved, token = claimed(living), claimed(ended), claimed(ended)
    save(saved, ended, token, 1, "v", "id", "reply")
    lease("leave", ended)
    prune_all(DAY_MS)
    equal(call("read", abandoned), false)
    equal(call("look_up", held).lease, living)
    equal(call("find_request", saved, "id"), "reply")
    prune_all(-2)
    equal(call("find_request", saved, "id"), false)
    equal(call("read", saved).value, "v")
  end)

  it("uses the server's clock with PostgreSQL, and the caller's otherwise", function()
    local holder = new_lease()
    local key, token = claimed(holder)
    save(key, holder, token, 1, "v", "id", "reply")
    prune_all(DAY_MS, core.wall_ms() + 2 * DAY_MS)
    equal(call("find_request", key, "id"), require("dozor.store.location").url() and "reply" or false)
  end)
end)

describe("a lease", function()
  it("counts its renewals, each of which writes its holder and cut", function()
    local id = new_lease()
    local holder = "holder\0" .. counter
    equal(lease("enter", id, holder, false), true)
    equal(lease_row(id), { id = id, holder = holder, beat = 0, cut = {} })
    equal(lease("renew", id, "renamed", { 2 ^ 53 - 1, 7 }).renewed, true)
    equal(lease_row(id), { id = id, holder = "renamed", beat = 1, cut = { 2 ^ 53 - 1, 7 } })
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
    equal(lease("renew", false, "holder", {}).leases, { { id = 5, holder = "alone", beat = 0, cut = {} } })
    lease("leave", 5)
    local reply = lease("renew", 5, "holder", {})
    equal({ reply.renewed, reply.leases }, { false, {} })
  end)
end)

describe("the store", function()
  it("has an id, and answers `try` like `call`", function()
    truthy(#store.store_id() > 8)
    equal({ store.try "store_id" }, { store.store_id() })
    equal({ store.try("read", new_key()) }, { false })
  end)
end)
