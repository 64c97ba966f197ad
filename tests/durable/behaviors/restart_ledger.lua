--- An entity that lists the changes that others make to it (restart_test.lua).

local dozor = require "dozor"

local Ledger = { entries = {} }

local uses = 0

--- Returns how often any ledger has run this operation in the same Lua state.
function Ledger:count_use()
  uses = uses + 1
  return uses
end

function Ledger:note(entry) table.insert(self.entries, entry) end

function Ledger:exchange(entry)
  table.insert(self.entries, entry)
  return { number = #self.entries, entry = entry }
end

function Ledger:refuse(detail) return dozor.reject { code = "refused", detail = detail } end

function Ledger:name() return self.id end

function Ledger:list() return self.entries end

return dozor.entity(Ledger)
