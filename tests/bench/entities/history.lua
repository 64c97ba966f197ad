--- history.lua - pays into accounts for the script `history`: history.lua on|off CALLERS TURNS
local dozor = require "dozor"

local Account = { balance = 0 }

function Account:pay(cents) self.balance = self.balance + cents end

dozor.behaviors.register("account", dozor.entity(Account, { history = arg[1] == "on" and {} or nil }))
dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" } }

local callers, turns = tonumber(arg[2]), tonumber(arg[3])
local left = callers
for caller = 1, callers do
  dozor.spawn(function()
    local account = dozor.ref("accounts", "account-" .. caller, { retry = false })
    for _ = 1, turns / callers do
      account:pay(1250)
    end
    left = left - 1
    if left == 0 then dozor.shutdown() end
  end, {}, { link = true })
end
dozor.receive()
