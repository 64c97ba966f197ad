--- receiver.lua - reports each message to its cell's collector, and is in the condition that its plan describes (conditions.lua).

local dozor = require "dozor"
local flood = require "flood"

local M = {}

local CRASHES = 5

function M.init(plan)
  local start = dozor.call(plan.collector, "start", "infinity")
  dozor.sleep(start.takes_ms)
  if start.fails then error "the receiver cannot start" end

  if plan.group then dozor.groups.join(plan.group) end
  return { plan = plan }
end

function M.handle_cast(message, state)
  local plan, note = state.plan, message.params
  dozor.send(plan.collector, { "got", note.n, note.at, flood.now() })

  if plan.crashes_at and note.n % plan.crashes_at == 0 and note.n <= CRASHES * plan.crashes_at then error "the receiver has crashed" end
  if note.n <= (plan.slow_count or 0) then dozor.sleep(plan.slow_ms) end
  if note.n == plan.calls_at then
    local is_ok, err = pcall(dozor.call, note.sender, "ping")
    dozor.send(plan.collector, { "called", is_ok and "answered" or err.code })
  end
  if note.n % plan.per_pause == 0 then dozor.sleep(plan.pause_ms) end
end

M.handle_info = M.handle_cast

function M.handle_call(msg) return msg == "spawn a neighbour" and dozor.spawn "turn_sender" or true end

return M
