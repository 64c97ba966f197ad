--- An entity of swarm.lua. A payer debits its own account, another such entity, through a plain reference. Both may be killed at any
--- point, so dozor repeats the payment. Nobody else uses the account, so each repeat must get the saved reply.

local dozor = require "dozor"
local mix = require "swarm.mix"
local verdict = require "verdict"

local Payer = { is_debited = false }

local function sometimes_die_soon()
  if mix.is_graceful or math.random(4) > 1 then return end
  dozor.spawn(function(payer)
    dozor.sleep(math.random(0, 10))
    dozor.kill(payer)
  end, { dozor.self() })
end

function Payer:debit()
  sometimes_die_soon()
  if self.is_debited then verdict.fail("a change is applied twice", "the debit of %s", self.id) end
  self.is_debited = true
end

function Payer:pay(name)
  sometimes_die_soon()
  local account = dozor.ref("payers", "account " .. name)
  local ok, err = pcall(account.debit, account)
  if not ok and err.reason == "repeated" then verdict.fail("a repeated change is refused", "the debit of %s", name) end
  dozor.sleep(5)
  return ok
end

function Payer:forward(name)
  sometimes_die_soon()
  local agent = dozor.ref("payers", "agent " .. name)
  local ok, is_paid = pcall(agent.pay, agent, name)
  return ok and is_paid
end

function Payer:pay_later(name) dozor.set_alarm("pay", math.random(0, 1) * 100, { pay = name }) end

return dozor.entity(Payer)
