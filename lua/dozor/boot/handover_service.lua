--- handover_service.lua - the process "@handover", which runs handovers for the core, because the system
--- thread runs no Lua. The host starts it on first use. A supervisor calls it on its own node before a
--- restart or an update, and on a node that leaves before it evicts the children there. A host that shuts
--- down calls it before it stops each root supervisor. A host that expects a shutdown has it save live state.

local core = require "dozor.core"
local coordinator = require "dozor.routing.coordinator"
local handover = require "dozor.planned.handover"
local process = require "dozor.process"
local tasks = require "dozor.runtime.tasks"

local M = {}

--- The share of a shutdown's remaining time for the handovers of all roots together. The rest is for the
--- children's `terminate`.
local ROOT_FRACTION = 0.5

local shutdown_deadline ---@type number? set once this node shuts down
local roots_left_ms ---@type number? what remains of that share

---@param request { time_left_ms: integer, supervisor: dozor.Pid? }
local function serve_shutdown(request)
  local now = core.now()
  shutdown_deadline = shutdown_deadline or now + coordinator.WAIT_FRACTION * request.time_left_ms
  if not request.supervisor then return end

  roots_left_ms = math.min(roots_left_ms or math.huge, ROOT_FRACTION * request.time_left_ms)
  local deadline = now + roots_left_ms
  local root = { supervisor = request.supervisor, deadline = deadline, is_brief = true, is_final = true }
  handover.report(handover.prepare(root), "info")
  roots_left_ms = math.max(deadline - core.now(), 0)
end

---@param request dozor.planned.Handover|{ is_cancelled: boolean }
local function serve_supervisor(request)
  if request.is_cancelled then return handover.cancel(request) end

  -- A node that leaves by `cluster.stop` does not wait for busy children.
  if core.node_of(request.supervisor) ~= core.node() and not shutdown_deadline then return end
  request.deadline = shutdown_deadline or core.now() + core.shutdown_timeout_ms
  handover.report(handover.prepare(request))
end

local function dispatch(request)
  if request.save_within_ms then return handover.save_node(core.now() + request.save_within_ms, false) end
  if request.time_left_ms then return serve_shutdown(request) end
  serve_supervisor(request)
end

local function serve(call)
  local ok, err = pcall(dispatch, call.message)
  process.reply(call.from, true) -- the caller must go on in any case
  if not ok then error(err, 0) end
end

function M.run()
  while true do
    tasks.start(serve, process.receive())
  end
end

return M
