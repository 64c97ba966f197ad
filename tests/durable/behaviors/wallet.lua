--- wallet.lua - an entity for entity_test.lua and reference_test.lua.

local dozor = require "dozor"

local Wallet = { balance = 0, currency = "EUR", owner = dozor.none, log = {}, waiters = {} }

local function wake(self)
  for _, from in ipairs(self.waiters) do
    if dozor.is_waiting(from) then dozor.reply(from, self.balance) end
  end
  self.waiters = {}
end

function Wallet:get() return self end

function Wallet:deposit(cents)
  self.balance = self.balance + cents
  wake(self)
  return self.balance
end

function Wallet:withdraw(cents)
  if cents > self.balance then return dozor.reject "insufficient_funds" end
  self.balance = self.balance - cents
  table.insert(self.log, -cents)
  return self.balance
end

function Wallet:note(text) table.insert(self.log, text) end

--- Tells the observer that it has changed the state, and then waits, so that a test can interrupt it.
function Wallet:deposit_slowly(order)
  self.balance = self.balance + order.cents
  dozor.send(order.observer, "running")
  dozor.sleep(order.ms)
  return self.balance
end

function Wallet:await_deposit(_, from)
  table.insert(self.waiters, from)
  return dozor.NOREPLY
end

function Wallet:count_waiters() return #self.waiters end

function Wallet:wake() wake(self) end

function Wallet:crash() error("a planned crash in " .. self.id) end

return dozor.entity(Wallet, {
  accepts = { deposit = { type = "integer", minimum = 1 } },
  unsaved = { "waiters" },
})
