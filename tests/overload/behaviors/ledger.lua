--- ledger.lua - an entity that counts how often each message has been handled.

local Ledger = { counts = {} }

function Ledger:record(id) self.counts[id] = (self.counts[id] or 0) + 1 end

function Ledger:get_counts() return self.counts end

return require("dozor").entity(Ledger)
