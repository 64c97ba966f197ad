--- live_state.lua - reads the state of a running process, for `dozor state show`.

local nodes = require "dozor.control.nodes"
local process = require "dozor.process"
local spawn = require "dozor.runtime.spawn"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

local LIVE_BYTES = 1024 * 1024 -- a larger live state is truncated
local LIVE_MS = 500

--- Reads the state of a local process directly on its worker, bypassing its mailbox. Returns false if the
--- process has no state.
---@param pid dozor.Pid
---@param field? string read only this field of the state
---@return { behavior: string, state: any, live: true }|false
function M.read(pid, field)
  local info, is_busy = nodes.try(process.info, pid, LIVE_MS)
  if is_busy then error("cannot read the live state: the process's worker thread is busy", 0) end
  if not info or not info.worker then return false end

  -- The start has no timeout of its own, which would kill the reader on a worker that other processes use.
  local options = { worker = info.worker, timeout_ms = "infinity" }
  local reader = nodes.try(function() return spawn.hidden("@inspect", {}, options) end, true, LIVE_MS)
  if not reader then error("cannot read the live state: the process's worker thread is busy", 0) end

  local found = process.call(reader, { pid = pid, bytes = LIVE_BYTES, field = field }, LIVE_MS)
  if not found then return false end
  return {
    behavior = info.behavior or "(table)",
    state = workflow_records.without_run(found.state),
    live = true,
  }
end

return M
