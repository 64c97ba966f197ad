--- The owner in the failover simulations. At the start of each turn it checks the guarantees that an owner can see, against
--- the notes of the whole run.

local dozor = require "dozor"
local verdict = require "verdict"

require("dozor.test").expect_crash "a crash "

local remember, remembered = dozor.sim.remember, dozor.sim.remembered

local M = { durable = { "count", "applied", "alarms" } }

---@param name string its supervisor
---@param id string
function M.init(name, id) return { key = name .. "/" .. id, count = 0, applied = {}, alarms = {} } end

local function begin_turn(state)
  local notes, token, key = remembered(), dozor.fencing_token(), state.key
  local last = notes["token " .. key] or 0
  if token < last then verdict.fail("two owners", "%s takes a turn with token %d after one with %d", key, token, last) end
  if token > last then remember("token " .. key, token) end
  if token ~= state.token then
    if token == last then verdict.fail("two owners", "two processes of %s have token %d", key, token) end
    state.token = token
  end
  local acknowledged = notes["count " .. key] or 0
  if state.count < acknowledged then
    verdict.fail("a change is lost", "%s begins a turn with %d, and %d was acknowledged", key, state.count, acknowledged)
  end
end

function M.handle_call(message, state)
  begin_turn(state)
  if message.client then
    if message.number <= (state.applied[message.client] or 0) then
      verdict.fail("an id is applied twice", "%s has applied %d of %s before", state.key, message.number, message.client)
    end
    state.applied[message.client] = message.number
  end
  if message.alarm then
    dozor.set_alarm(message.alarm, message.delay_ms)
    state.alarms[message.alarm] = true
  end
  if message.add then state.count = state.count + 1 end
  if message.wait_ms then
    dozor.sleep(message.wait_ms)
    local last = remembered()["token " .. state.key]
    if state.token < last then verdict.fail("two owners", "%s resumes a turn with token %d after one with %d", state.key, state.token, last) end
  end
  return message.alarms and state.alarms or state.count
end

function M.handle_cast(message, state)
  begin_turn(state)
  local stream = ("cast %s %s"):format(state.key, message.sender)
  local last = remembered()[stream] or 0
  if message.number <= last then verdict.fail("casts are out of order", "%s: %d after %d", stream, message.number, last) end
  if message.is_lossless and message.number > last + 1 then verdict.fail("a cast is lost", "%s: %d after %d", stream, message.number, last) end
  remember(stream, message.number)
  if message.crash then error "a crash on request" end
end

function M.handle_info(message, state)
  begin_turn(state)
  if not state.alarms[message.name] then verdict.fail("an alarm comes twice", "%s has handled %s", state.key, message.name) end
  if math.random(10) == 1 and dozor.sim.phase() == "storm" then error "a crash in an alarm" end
  state.alarms[message.name] = nil
  remember(("rang %s %s"):format(state.key, message.name), true)
end

return M
