--- remote_children.lua - the process "@handover", which lets the children of other nodes' supervisors finish
--- their calls when this node shuts down. The host starts it just before it announces its departure. Each
--- supervisor then calls it with one independent child or the members of a group, and stops them after the
--- reply.

local core = require "dozor.core"
local coordinator = require "dozor.routing.coordinator"
local handover = require "dozor.coordinator.handover"
local process = require "dozor.process"
local tasks = require "dozor.coordinator.tasks"

local M = {}

--- How long a child that is ready holds its messages back, unless its supervisor stops it. A supervisor may
--- stop other children first, and a call from their `terminate` looks like any other call.
local HOLD_MS = 500

local function prepare(call, deadline)
  local prepared = {}
  tasks.each(call.message, function(pid)
    local child, is_ready = handover.prepare(pid, deadline, true)
    table.insert(prepared, child)
    if not is_ready then handover.report_interruption { process = pid } end
  end)
  process.reply(call.from, true)

  process.sleep(HOLD_MS)
  for _, child in ipairs(prepared) do
    handover.cancel(child)
  end
end

---@param time_left_ms integer for preparing and stopping the children
function M.run(time_left_ms)
  local deadline = core.now() + coordinator.WAIT_FRACTION * time_left_ms
  while true do
    tasks.start(prepare, process.receive(), deadline)
  end
end

return M
