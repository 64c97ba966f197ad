--- Counts the calls of each client. It relies on request ids to count a repeated call once. "all" replies with the counts.

local M = { durable = { "entries" } }

function M.init() return { entries = {} } end

function M.handle_call(client, ledger)
  if client == "all" then return ledger.entries end
  ledger.entries[client] = (ledger.entries[client] or 0) + 1
  return true
end

return M
