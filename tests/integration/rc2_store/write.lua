--- write.lua - fills a store for store_versions.sh. Run it with version 1.0.0-rc.2.
local dozor = require "dozor"

local function call(id, ...) return dozor.call(dozor.address("boxes", id), ...) end

dozor.supervisor.start_shared { name = "boxes", child_template = { behavior = "box" } }
for id, value in pairs(require "values") do call(id, { value = value }) end
call("damaged", { value = 1 })
call("paid", { value = 1 }, { id = "payment\0\255" })
call("only_read", "state", { id = "read" })
call("later", { alarm = "later", when = { at = 2 ^ 42 } })
dozor.supervisor.ensure_child("boxes", "always", { "always", "label\255" })
call("stopped", { value = 1 })
dozor.supervisor.stop_child("boxes", "stopped")

local payouts = {}
dozor.supervisor.start_shared { name = "payouts", child_template = { behavior = "payout" } }
for _, id in ipairs { "waiting", "stuck" } do
  payouts[id] = dozor.address("payouts", id)
  dozor.call(payouts[id], { start = {} })
end
repeat dozor.sleep(10) until dozor.call(payouts.stuck, "get").workflow.failures == 2
dozor.supervisor.stop "payouts"

for name, failures in pairs { once = 1, twice = 2, ['"tries":9\255'] = 1, tries = 300 } do
  call("failing", { alarm = name, failures = failures })
end
dozor.enqueue(dozor.address("mailboxes", "a"), { value = "a message" }, { id = "mail" })
call("due", { alarm = "due", when = 1000 })
dozor.shutdown()
