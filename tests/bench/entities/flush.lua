--- flush.lua - prints the changes per second of callers that each pay into their own account: flush.lua CALLERS SECONDS
local dozor = require "dozor"

local Account = { balance = 0 }

function Account:pay(cents) self.balance = self.balance + cents end

dozor.behaviors.register("account", dozor.entity(Account))
dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" } }

local callers, seconds = tonumber(arg[1]), tonumber(arg[2])
local changes, is_over, left = 0, false, callers
for caller = 1, callers do
  dozor.spawn(function()
    local account = dozor.ref("accounts", "account-" .. caller)
    while not is_over do
      account:pay(1250)
      changes = changes + 1
    end

    left = left - 1
    if left == 0 then dozor.shutdown() end
  end, {}, { link = true })
end

-- SQLite's log grows during its first 1,000 pages, which makes their flushes slower.
while changes < math.min(callers * 1000, 50000) do
  dozor.sleep(10)
end

local before, began_ns = changes, dozor.uv.hrtime()
dozor.sleep(seconds * 1000)
print((changes - before) * 1e9 / (dozor.uv.hrtime() - began_ns))

is_over = true
dozor.receive()
