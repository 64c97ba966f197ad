--- Fails a run from any process, at the moment when a guarantee is broken.

local core = require "dozor.core"
local dozor = require "dozor"
local log = require "dozor.log"

local M = {}

--- The errors with which a fault can fail a request to a workflow.
M.IS_OUTAGE = {
  call_failed = true, child_start_failed = true, no_available_node = true, noproc = true, store_unavailable = true,
  supervisor_not_found = true, timeout = true,
}

--- True if nodes only stop gracefully in this run, so that no call may fail and no cast may be lost.
M.is_graceful = true
for fault in pairs(dozor.sim.faults()) do
  if fault ~= "stop" and fault ~= "slow" and fault ~= "drift" then M.is_graceful = false end
end

---@param guarantee string
---@param format string
function M.fail(guarantee, format, ...) core.sim_failed(core.sim_check(guarantee), format:format(...)) end

-- The coordinator logs its internal errors and continues. In a simulation it shares this worker, so the hook sees those errors.
local log_error = log.error
function log.error(text, fields)
  if text:find "^a failover" then M.fail(text, "%s", fields.cause) end
  return log_error(text, fields)
end

return M
