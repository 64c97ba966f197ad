--- A child in tests/update_model_test.lua. It reports its start and its end to the test's ledger, which
--- decides how long they take, and whether the start fails. A cast makes it exit with that reason.
local dozor = require "dozor"

local M = {}

function M.init(ledger, path, version, id)
  local plan = dozor.call(ledger, { "start", dozor.self(), id and path .. "/" .. id or path, version })
  dozor.sleep(plan.start_ms)
  if plan.fails then
    dozor.call(ledger, { "stop", dozor.self(), "planted in init" })
    error("planted in init", 0)
  end
  if plan.crash_ms then dozor.send_after(plan.crash_ms, dozor.self(), "planted after init") end
  return { ledger = ledger, stop_ms = plan.stop_ms }
end

function M.handle_cast(reason) dozor.exit(reason) end

M.handle_info = M.handle_cast

function M.terminate(reason, state)
  if not tostring(reason):find "^planted" then dozor.sleep(state.stop_ms) end
  dozor.call(state.ledger, { "stop", dozor.self(), type(reason) == "table" and reason.code or reason })
end

return M
