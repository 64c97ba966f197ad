--- write.lua - fills the store that sqlite.sql is a dump of. Run it with version 1.0.0-rc.1.
local dozor = require("dozor")

dozor.supervisor.start_shared({ name = "payouts", child_template = { behavior = "payout" } })
local payout = dozor.address("payouts", "waiting")
dozor.call(payout, { start = {} })
repeat
  dozor.sleep(10)
until dozor.call(payout, "get").workflow.status == "waiting"

-- This supervisor is not running, so the message stays pending.
dozor.enqueue(dozor.address("savings", "ann"), { deposit = 30 }, { id = "interest" })

dozor.supervisor.start_shared({ name = "accounts", child_template = { behavior = "account" } })
dozor.call(dozor.address("accounts", "ann"), { deposit = 1700 }, { id = "salary" })
dozor.call(dozor.address("accounts", "later"), { remind_at = 2 ^ 42 })
dozor.call(dozor.address("accounts", "due"), { remind_at = 2 ^ 42 })
dozor.ref("accounts", "bob"):deposit(50) -- has an automatic id, whose receipt stays in the record
dozor.shutdown()
