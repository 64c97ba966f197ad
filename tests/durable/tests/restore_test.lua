--- restore_test.lua - test.restore. Run: dozor test tests/durable

local dozor = require "dozor"
local test = require "dozor.test"

local Account = { cents = 0, limit = 5, note = "none" }
function Account:get() return { cents = self.cents, limit = self.limit, note = self.note } end
function Account:add(cents) self.cents = self.cents + cents end
function Account.refuse() dozor.reject "unlucky" end
local function upgrade(saved) saved.cents = saved.euros * 100 end
dozor.behaviors.register("restored_account", dozor.entity(Account, { version = 2, upgrade = upgrade }))
dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "restored_account" } }

local address, ann = dozor.address("accounts", "ann"), dozor.ref("accounts", "ann")
local LATER_MS = 2000000000000

test("a restored state keeps its nil fields, and gets the initial value of the others", function()
  test.restore(address, { state = { cents = 7 }, nil_fields = { "limit" } })
  test.equal(ann:get(), { cents = 7, note = "none" })
end)

test("a state of an older version is upgraded", function()
  test.restore(address, { state = { euros = 3 }, version = 1 })
  test.equal(ann:get().cents, 300)
end)

test("a restored alarm wakes its entity, on the clock that was restored with it", function()
  test.restore(address, { wall_ms = LATER_MS, alarms = { bonus = { at = LATER_MS + 5000, message = { add = 9 } } } })
  test.equal(dozor.wall_ms(), LATER_MS)
  test.eventually(function() return dozor.whereis(address) end)
  test.equal(dozor.wall_ms() >= LATER_MS + 5000, true)
  test.equal(ann:get().cents, 9)
end)

test("the next test has its own clock again, and its alarms fire", function()
  test.equal(dozor.wall_ms() < LATER_MS, true)
  test.restore(address, { alarms = { bonus = { at = dozor.wall_ms() + 5000, message = { add = 1 } } } })
  test.eventually(function() return dozor.whereis(address) end)
end)

test("restore refuses what it cannot do", function()
  test.raises("whose supervisor the test has started", test.restore, dozor.address("nobody", "ann"), {})
  test.raises("did you mean 'state'", test.restore, address, { stat = {} })
  test.raises("saved.alarms.a.at", test.restore, address, { alarms = { a = {} } })
  test.restore(address, { state = {} })
  test.raises("already has saved state", test.restore, address, { state = {} })
  ann:get()
  test.raises("owned_elsewhere", test.restore, address, { state = {} })
  test.raises("cannot read", test.read_json, "absent.json")
  test.raises("does not contain valid JSON", test.read_json, "restore_test.lua")
end)

test("read_json reads the values that JSON lacks", function()
  local path = os.tmpname()
  local file = assert(io.open(path, "w"))
  file:write '{"note": {"$bytes": "00ff"}}'
  file:close()
  local value = test.read_json(path)
  os.remove(path)
  test.equal(value, { note = "\0\255" })
end)

test("a restored entity whose message is refused counts as a failure", function()
  local saved = require "dozor.testing.saved"
  test.restore(address, { state = {} })
  test.equal(saved.find_failure(), nil)
  dozor.enqueue(address, "refuse")
  assert(test.eventually(saved.find_failure).text:find "a message for accounts/ann is still failing")
  saved.reset() -- otherwise this test would fail
end)
