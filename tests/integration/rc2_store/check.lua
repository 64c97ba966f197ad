--- check.lua TOKEN - checks that the store contains what write.lua saved, and that new fencing tokens exceed TOKEN.
local dozor = require "dozor"
local store = require "dozor.store.client"

package.path = arg[0]:gsub("check.lua$", "../../spec/?.lua;") .. package.path
local expect = require "expect"

local equal = expect.equal

local function address(id) return dozor.address("boxes", id) end

local function state(id) return dozor.call(address(id), "state") end

equal(store.call("read", "boxes/damaged").value, "damaged")
equal(store.call("read", "boxes/later").alarm_at, 2 ^ 42)
equal(store.call("read", "boxes/stopped").desired_state, "stopped")

local failing = {}
for _, row in ipairs(store.call "list_failing") do failing[row.key] = row.count end
equal(failing, { ["boxes/failing"] = 2, ["payouts/stuck"] = 1 })

dozor.supervisor.start_shared { name = "boxes", child_template = { behavior = "box" } }
for _, id in ipairs { "always", "due" } do -- these start without a call
  expect.wait_until(function() return dozor.whereis(address(id)) end, 20000)
end
equal(state("always").label, "label\255")
expect.wait_until(function() return state("due").rings == 1 end)
equal(state("later").rings, 0)

for id, value in pairs(require "values") do equal(state(id), { value = value, changes = 1, rings = 0 }) end
equal(dozor.json.encode(state("json").value.list), "[]")
equal(tostring(state("boxed").value[2]), "18446744073709551615ULL")

equal(dozor.call(address "paid", { value = 1 }, { id = "payment\0\255" }), 1)
equal(state("paid").changes, 1)
equal(dozor.call(address "paid", { value = 2 }, { id = "another payment" }), 2)
expect.truthy(store.call("find_request", "boxes/only_read", "read"))

for _, id in ipairs { "plain", "new" } do
  expect.truthy(dozor.call(address(id), "token") > tonumber(arg[1]), "a larger token")
end
expect.contains(expect.raises("child_start_failed", state, "damaged"), "damaged")

local mailbox = dozor.address("mailboxes", "a")
dozor.supervisor.start_shared { name = "mailboxes", child_template = { behavior = "box" } }
dozor.enqueue(mailbox, { value = "a message" }, { id = "mail" }) -- a repeat
dozor.enqueue(dozor.address("mailboxes", "b"), { value = 1 }, { id = "mail" })
expect.wait_until(function() return store.call("count_messages", "mailboxes/a") == 0 end, 20000)
equal(dozor.call(mailbox, "state"), { value = "a message", changes = 1, rings = 0 })

dozor.supervisor.start_shared { name = "payouts", child_template = { behavior = "payout" } }
dozor.call(dozor.address("payouts", "waiting"), { signal = "approval" })
for _, id in ipairs { "waiting", "stuck" } do
  expect.wait_until(function() return dozor.call(dozor.address("payouts", id), "get").workflow.result == "paid" end, 20000)
end
print "everything has survived"
dozor.shutdown()
