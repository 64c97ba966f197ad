--- history_test.lua - the history of an entity or another durable behaviour. Run: dozor test tests/durable

local dozor = require "dozor"
local history = require "dozor.durable.history"
local activations = require "dozor.durable.activation"
local store = require "dozor.store.client"
local test = require "dozor.test"

local S = dozor.supervisor
local MINUTE, HOUR = 60000, 3600000

local Account = { balance = 0, notes = {}, api_token = dozor.none, card = dozor.none }

function Account:get() return self.balance end

function Account:add(cents) self.balance = self.balance + cents end

function Account:heartbeat() self.balance = self.balance + 1 end

function Account:refuse() return dozor.reject "no" end

function Account:set(fields)
  for name, value in pairs(fields) do
    self[name] = value
    fields[name] = nil -- the row must have the argument as it has arrived
  end
end

function Account:set_password() self.balance = self.balance + 1 end

function Account:note(key) self.notes[key] = "changed" end

function Account:remind(operation) dozor.set_alarm("reminder", 1000, operation) end

function Account:pay(id) dozor.queue("accounts", id):add(7) end

function Account:charge(id) dozor.ref("accounts", id, { id = "once" }):add(-2) end

function Account:close() dozor.forget() end

function Account:crash()
  self.balance = -1
  error "a planned crash"
end

local defined = 0

local function start_shared(behavior)
  defined = defined + 1
  dozor.behaviors.register("account" .. defined, behavior)
  S.start_shared { name = "accounts", child_template = { behavior = "account" .. defined } }
  return dozor.ref("accounts", "ann")
end

local function start(options) return start_shared(dozor.entity(Account, { history = options or {} })) end

local function address() return dozor.address("accounts", "ann") end

local function rows_of(id, options) return (dozor.history("accounts", id or "ann", options)) end

local function column(rows, field)
  local values = {}
  for i, row in ipairs(rows) do
    values[i] = row[field] or false
  end
  return values
end

local function kill() dozor.kill(assert(dozor.whereis(address()))) end

--- Counts the rows that the store has under a history's id, by giving that id to another record.
local function stored_rows(id)
  local key = "probe/" .. dozor.unique_id()
  local save = { "save", key = key, lease = 1, token = store.call("claim", key, 1, 0).token, version = 1, value = "" }
  save.history, save.at = { id = id, last_seq = 0, rows = {} }, 0
  assert(store.run(save))
  return #history.read(key, 0)
end

test("a turn that changes something gets a row, and no other turn does", function()
  local ann = start { except = { "heartbeat" } }
  test.expect_crash "a planned crash"
  ann:get()
  test.equal(store.call("read", "accounts/ann").value, false)
  ann:add(5)
  ann:add(0)
  ann:heartbeat()
  test.raises("no", ann.refuse, ann)
  test.raises("call_failed", ann.crash, ann)
  ann:add(10)
  local rows = rows_of()
  assert(math.abs(rows[2].at - dozor.wall_ms()) < 1000)
  test.equal(column(rows, "seq"), { 1, 2 })
  test.equal(rows[2], {
    seq = 2, at = rows[2].at, type = "call", operation = "add", argument = 10, sender = dozor.self(),
    changes = { balance = { old = 6, new = 16 } },
  })
end)

test("a row names the kind of its message, and the child that has sent it", function()
  local ann, bob = start(), dozor.ref("accounts", "bob")
  bob:pay "ann"
  test.eventually(function() return ann:get() == 7 end)
  bob:charge "ann"
  dozor.cast(address(), { add = 1 })
  ann:remind { add = 100 }
  dozor.sleep(2000)
  ann:remind "get"
  dozor.sleep(2000)
  local rows, me = rows_of(), dozor.self()
  test.equal(column(rows, "type"), { "message", "call", "cast", "call", "alarm", "call" })
  test.equal(column(rows, "sender"), { "accounts/bob", "accounts/bob", false, me, false, me })
  test.equal({ rows[5].alarm, rows[5].operation, rows[5].argument }, { "reminder", "add", 100 })
  test.equal(column(rows_of "bob", "operation"), { "pay" })
end)

test("the turns of a group get their rows in one save, and a crash loses only its own", function()
  local ann = start()
  test.expect_crash "a planned crash"
  ann:add(1)
  local version = store.call("read", "accounts/ann").version
  for _ = 1, 20 do
    dozor.cast(address(), { add = 1 })
  end
  dozor.cast(address(), "crash")
  test.eventually(function() return #rows_of() == 21 end)
  assert(store.call("read", "accounts/ann").version < version + 5)
  ann:add(1)
  for seq, row in ipairs(rows_of()) do
    test.equal({ row.seq, row.changes }, { seq, { balance = { old = seq - 1, new = seq } } })
  end
  test.equal(#rows_of(), 22)
end)

test("credentials and the listed fields never reach a row", function()
  local ann = start { redact = { "card" } }
  local request = { headers = { ["x-own"] = "s1", accept = "*" }, query = { key = "s2", card = "s9" }, body = "s3" }
  request.raw_query = "key=s2&card=s9"
  ann:set { api_token = "s4", card = "s5", notes = { { card = "s6", url = "https://u:s7@host/" }, request } }
  ann:set_password "s8"
  local rows = rows_of()
  test.equal(dozor.json.encode(rows):match '[":=]s%d', nil)
  test.equal(rows[1].changes.api_token, { new = "<redacted>" })
  test.equal(rows[1].argument.notes[1], { url = "https://u:<redacted>@host/" })
  test.equal(rows[1].argument.notes[2].headers, { ["x-own"] = "<redacted>", accept = "*" })
  test.equal(rows[2].argument, "<redacted>")
end)

test("a large value is cut and marked, and a large table keeps the entries that have changed", function()
  local ann, notes = start(), {}
  for i = 1, 500 do
    notes["note" .. i] = "unchanged"
  end
  ann:set { notes = notes, card = ("é"):rep(5000) }
  ann:note "note250"
  local rows = rows_of()
  assert(rows[1].is_truncated and #dozor.json.encode(rows[1]) < 5000)
  test.equal(rows[1].changes.card, { new = ("é"):rep(511) .. "...", is_truncated = true })
  test.equal(rows[2].changes.notes, { old = { note250 = "unchanged" }, new = { note250 = "changed" }, is_truncated = true })
end)

test("upgrade and restored get rows of their own, which are saved with their changes", function()
  local behavior = {
    durable = true,
    history = {},
    init = function() return { n = 0 } end,
    handle_call = function(message, state)
      state.n = state.n + message[1]
      return true
    end,
  }
  start_shared(behavior)
  dozor.call(address(), { 1 })
  behavior.version = 2
  function behavior.upgrade(saved) saved.n = saved.n * 100 end
  function behavior.restored(state) state.n = state.n + 10 end
  kill()
  dozor.call(address(), { 2 })
  local rows = rows_of()
  test.equal(column(rows, "type"), { "call", "upgrade", "restored", "call" })
  test.equal(column(rows, "changes"), {
    { n = { old = 0, new = 1 } }, { n = { old = 1, new = 100 } }, { n = { old = 100, new = 110 } }, { n = { old = 110, new = 112 } },
  })
  test.equal({ rows[4].operation, rows[4].argument }, { nil, { 2 } })
end)

test("dozor.history reads pages in both directions and from a time on, and wakes nobody", function()
  local ann = start()
  for i = 1, 7 do
    ann:add(i)
    dozor.sleep(2 * MINUTE)
  end
  local function pages(options)
    local found = {}
    repeat
      local rows, cursor = dozor.history("accounts", "ann", options)
      table.insert(found, column(rows, "seq"))
      options.after = cursor
    until not cursor
    return found
  end
  test.equal(pages { limit = 3 }, { { 1, 2, 3 }, { 4, 5, 6 }, { 7 } })
  test.equal(pages { limit = 4, descending = true }, { { 7, 6, 5, 4 }, { 3, 2, 1 } })
  local since = rows_of()[5].at
  test.equal(pages { limit = 2, since = since }, { { 5, 6 }, { 7 } })
  test.equal(pages { limit = 2, since = since, descending = true }, { { 7, 6 }, { 5 } })
  test.equal(pages { since = dozor.wall_ms() }, { {} })
  test.equal(dozor.whereis(address()), nil)
  test.equal(rows_of "nobody", {})
  test.raises("supervisor_not_found", dozor.history, "acounts", "ann")
  test.equal(test.raises("bad_argument", dozor.history, "accounts", "ann", { after = "1" }).argument, "options.after")
end)

test("a row is deleted after keep_ms, and the numbers continue", function()
  local ann = start { keep_ms = HOUR }
  ann:add(1)
  dozor.sleep(40 * MINUTE)
  ann:add(1)
  dozor.sleep(40 * MINUTE)
  test.equal(column(rows_of(), "seq"), { 2 })
  dozor.sleep(HOUR)
  ann:add(1)
  test.equal(column(rows_of(), "seq"), { 3 })
end)

for name, forget in pairs {
  ["dozor.forget"] = function(ann) ann:close() end,
  forget_child = function() S.forget_child("accounts", "ann") end,
} do
  test(name .. " hides the history at once, and deletes it within a minute", function()
    local ann = start()
    ann:add(1)
    dozor.sleep(HOUR)
    local id = store.call("read", "accounts/ann").history_id
    test.equal(stored_rows(id), 1)
    forget(ann)
    test.equal(rows_of(), {})
    dozor.sleep(MINUTE)
    test.equal(stored_rows(id), 0)
    ann:add(5)
    test.equal({ column(rows_of(), "seq"), rows_of()[1].argument }, { { 1 }, 5 })
  end)
end

test("a turn may append, replace and expire rows itself, and a refusal after that is a bug", function()
  local Log = {}
  function Log.append(_, n) return (history.append(activations.find_current(), { type = "step", n = n })) end
  function Log.finish(_, keep_ms)
    history.replace(activations.find_current(), 1, { type = "replaced" })
    history.expire(activations.find_current(), 2, keep_ms)
  end
  function Log.refuse() return Log.append() and dozor.reject "no" end
  local log = start_shared(dozor.entity(Log))
  for _, message in ipairs { { append = 1 }, { append = 2 }, { finish = HOUR }, { finish = false } } do
    dozor.cast(address(), message)
  end
  test.equal(log:append(3), 3)
  test.expect_crash "has changed its history"
  test.raises("call_failed", log.refuse, log)
  dozor.sleep(2 * HOUR)
  test.equal(column(rows_of(), "type"), { "replaced", "step", "step" })
  log:finish(0)
  dozor.sleep(HOUR)
  test.equal(column(rows_of(), "n"), { 3 })
end)

test("a wrong option is refused by name", function()
  local function argument_of(options) return test.raises("bad_argument", dozor.entity, Account, { history = options }).argument end
  test.equal(argument_of(true), "options.history")
  test.equal(argument_of { keep_ms = -1 }, "options.history.keep_ms")
  test.equal(argument_of { except = { "hartbeat" } }, "options.history.except[1]")
  test.equal(argument_of { redact = "card" }, "options.history.redact")
  local volatile = { init = function() end, history = { keep_ms = 1 } }
  test.equal(test.raises("bad_argument", dozor.behaviors.register, "volatile", volatile).argument, "durable")
end)

test("a numeric key keeps all its digits in a row", function()
  local function handle_call(key, state) return rawset(state, key, true) ~= nil end
  dozor.behaviors.register("keyed", { durable = true, history = {}, init = function() return {} end, handle_call = handle_call })
  dozor.supervisor.start_shared { name = "keyed", child_template = { behavior = "keyed" } }
  dozor.call(dozor.address("keyed", "a"), 123456789012346)
  test.equal(dozor.history("keyed", "a")[1].changes, { ["123456789012346"] = { new = true } })
end)
