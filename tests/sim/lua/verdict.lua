--- Fails a run from any process, at the moment when a guarantee is broken.

local core = require "dozor.core"
local log = require "dozor.log"

local M = {}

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
