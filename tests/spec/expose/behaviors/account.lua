--- account.lua - an entity with operations that office.lua exposes, and one that it does not.

local dozor = require "dozor"

local Account = { balance = 0, notes = dozor.json.list() }

function Account:open() end

function Account:get() return { id = self.id, balance = self.balance, notes = self.notes } end

function Account:add(change)
  if self.balance + change.cents < 0 then return dozor.reject { code = "insufficient_funds", secret = self.balance } end
  if change.cents > 1000 then return dozor.reject "over_limit" end
  self.balance = self.balance + change.cents
  return self.balance
end

function Account:note(texts)
  for i = 1, math.max(#texts, #self.notes) do self.notes[i] = texts[i] end
end

function Account:echo(value) return value == "response" and dozor.http.response { status = 302 } or value end

function Account:give(gift)
  self.balance = self.balance - 1
  dozor.queue("accounts", gift.to or gift.unchecked[1]):add { cents = 1 }
end

function Account:loose() self.balance = -1 end

function Account:wipe() self.balance = 0 end

return dozor.entity(Account, {
  created_by = { "open", "add", "echo", "loose" },
  accepts = {
    add = dozor.object { cents = { type = "integer" } },
    note = { type = "array", items = { type = "string" } },
    give = {
      properties = { to = { type = "string", format = "entity-id" }, unchecked = { items = { type = "string" } }, memo = true },
      additionalProperties = false,
    },
    echo = true,
    loose = dozor.object { lines = { type = "array", items = { type = "object" } } },
  },
})
