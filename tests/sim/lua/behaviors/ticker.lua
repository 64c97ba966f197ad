--- A child that saves nothing and keeps itself busy with a timer, and optionally with a linked helper. It checks that no older
--- instance is still running.

local dozor = require "dozor"
local verdict = require "verdict"

local remember, remembered = dozor.sim.remember, dozor.sim.remembered

local TICK_MS = 500
local STALE_TICKS = 12 -- a node notices well within this time that its lease has lapsed

local M = {}

local function is_replaced(state) return state.generation and state.generation < remembered()["generation " .. state.key] end

local function help(state)
  local stale = 0
  while true do
    dozor.sleep(TICK_MS)
    if is_replaced(state) then stale = stale + 1 end
    if stale > STALE_TICKS then verdict.fail("a replaced child's helper keeps working", "%s", state.key) end
  end
end

function M.init(key, has_helper)
  local state = { key = key }
  if has_helper then dozor.spawn(function() help(state) end, {}, { link = true }) end
  dozor.send(dozor.self(), "tick")
  return state
end

function M.handle_info(_, state)
  if is_replaced(state) then verdict.fail("two instances accept messages", "%s", state.key) end
  if not state.generation then
    state.generation = (remembered()["generation " .. state.key] or 0) + 1
    remember("generation " .. state.key, state.generation)
    dozor.sim.note(("%s runs here as generation %d"):format(state.key, state.generation))
  end
  if dozor.sim.phase() == "settled" then
    remember("ticks " .. state.key, true)
  else
    dozor.send_after(TICK_MS, dozor.self(), "tick")
  end
end

return M
