--- account.lua - an entity with a balance, a history and alarms.
local dozor = require("dozor")

local Account = { balance = 0, reminders = {} }

function Account:get() return { balance = self.balance, reminders = self.reminders } end

function Account:deposit(cents)
  self.balance = self.balance + cents
  return self.balance
end

function Account:remind_at(at) dozor.set_alarm("reminder", { at = at }, { remind = "pay the rent" }) end

function Account:next_reminder() return dozor.get_alarm("reminder") end

function Account:remind(text) table.insert(self.reminders, text) end

return dozor.entity(Account, { history = { keep_ms = "infinity" } })
