--- One node of the bank. All nodes share the accounts and the tellers.

local dozor = require "dozor"
local kind = ...

local ACCOUNTS, OPENING_BALANCE = { "ann", "bob", "eve" }, 1000

dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account", args = { OPENING_BALANCE } } }

local tellers = {}
for i, id in ipairs(ACCOUNTS) do tellers[i] = { id = id, behavior = "teller", args = { id, ACCOUNTS, kind } } end
dozor.supervisor.start_shared { name = "tellers", children = tellers }

--- Checks run when all faults have healed. The tellers have finished their transfers by then.
dozor.sim.check("no money is made and none is lost", function()
  local sum = 0
  for _, id in ipairs(ACCOUNTS) do sum = sum + dozor.call(dozor.address("accounts", id), "balance") end
  return sum == #ACCOUNTS * OPENING_BALANCE, ("%d in %d accounts"):format(sum, #ACCOUNTS)
end)
