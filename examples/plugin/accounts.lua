-- accounts.lua - uses the durable behaviour of accounts.c: a repeated deposit counts once, and a crash loses
-- nothing.

local dozor = require "dozor"

dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" }, idle_timeout_ms = 60000 }

local savings = dozor.address("accounts", "savings")
print("deposited: " .. dozor.call(savings, 40, { id = "deposit-1" }))
print("repeated: " .. dozor.call(savings, 40, { id = "deposit-1" }))
print("crashed: " .. select(2, pcall(dozor.call, savings, "everything")).reason.message)
print("balance: " .. dozor.call(savings, 0))
dozor.shutdown()
