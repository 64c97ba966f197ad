--- check.lua - checks that everything in sqlite.sql still means what it meant when write.lua saved it.
local dozor = require "dozor"
local routing = require "dozor.routing.address"
local store = require "dozor.store.client"

package.path = arg[0]:gsub("check.lua$", "../../spec/?.lua;") .. package.path
local expect = require "expect"

local equal = expect.equal

--- The slot and the number in the column `receipts` of accounts/bob.
local AUTOMATIC_ID = "\x92\xcf\x00\x1b\x70\x93\xae\xdb\xae\xcf\xcf\x00\x15\xf5\x06\xdd\x4d\x6f\x62" .. "1"

local function account(id) return dozor.address("accounts", id) end

local function state(address) return dozor.call(address, "get") end

dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" } }

-- The state, and its history, which continues.
equal(state(account "ann"), { balance = 1700, reminders = {} })
equal(dozor.call(account "ann", { deposit = 1 }), 1701)
local rows = dozor.history("accounts", "ann")
equal({ #rows, rows[1].seq, rows[2].seq }, { 2, 1, 2 })
equal({ rows[1].type, rows[1].operation, rows[1].argument }, { "call", "deposit", 1700 })
equal(rows[1].changes, { balance = { old = 0, new = 1700 } })

-- A repeated request gets its first reply, and is not applied again.
equal(dozor.call(account "ann", { deposit = 1700 }, { id = "salary" }), 1700)
expect.raises("id_conflict", dozor.call, account "ann", { deposit = 2 }, { id = "salary" })
equal(state(account "ann").balance, 1701)

-- So does one with an automatic id, both from the record and from the row that later saves turn its receipt into.
local function repeat_deposit()
  return routing.call_for_step(
    account "bob",
    { id = AUTOMATIC_ID, keep_ms = 60000, message = { deposit = 50 } }
  )
end
equal(repeat_deposit(), 50)
equal(store.call("find_request", "accounts/bob", AUTOMATIC_ID), false)
for _ = 1, 10 do
  dozor.call(account "bob", { deposit = 1 })
end
expect.truthy(store.call("find_request", "accounts/bob", AUTOMATIC_ID), "a row for the receipt")
equal(repeat_deposit(), 50)
equal(state(account "bob").balance, 60)

-- The due alarm wakes its entity without a call, and the other one keeps its time.
expect.wait_until(function() return #dozor.history("accounts", "due") == 2 end)
equal(state(account "due").reminders, { "pay the rent" })
equal(dozor.call(account "later", "next_reminder").at, 2 ^ 42)
equal(state(account "later").reminders, {})

-- The pending message is handled once, even if it is enqueued again.
local savings = dozor.address("savings", "ann")
equal(store.call("count_messages", "savings/ann"), 1)
dozor.supervisor.start_shared { name = "savings", child_template = { behavior = "account" } }
dozor.enqueue(savings, { deposit = 30 }, { id = "interest" })
expect.wait_until(function() return store.call("count_messages", "savings/ann") == 0 end)
equal(state(savings).balance, 30)

-- The workflow finishes without running its step again.
local payout = dozor.address("payouts", "waiting")
dozor.supervisor.start_shared { name = "payouts", child_template = { behavior = "payout" } }
equal(state(payout).workflow.status, "waiting")
dozor.call(payout, { signal = "approval", value = "eve" })
expect.wait_until(function() return state(payout).workflow.result end)
equal(state(payout).workflow.result, { reserved_by = "write", approved_by = "eve" })

print "everything means the same"
dozor.shutdown()
