local dozor = require "dozor"

local Account = { cents = 0 }

function Account:add(cents)
  self.cents = self.cents + cents
  return self.cents
end

function Account.refuse() return dozor.reject "refused" end

function Account:notify(request)
  self.cents = self.cents + 1
  dozor.send(request.pid, request.n)
end

function Account:forward(request)
  self.cents = self.cents + 1
  dozor.set_alarm("later", { cron = "0 3 1 1 *", zone = "Europe/Prague" }, { add = 1 })
  dozor.queue("accounts", "receiver" .. request.n):notify(request)
end

return dozor.entity(Account, { history = {} })
