--- Each node floods slow sinks on all nodes, by pid, name and address, directly and from an entity. Some sinks hang for a while, and
--- some pass messages on, also in a cycle. No sink may get a sender's messages twice or out of order, and every flood must end. Without
--- faults, a sink that keeps working loses nothing. Run it with --nodes 3.

local dozor = require "dozor"
local verdict = require "verdict"

local LIMIT = 2400
local HAS_FAULTS = next(dozor.sim.faults()) ~= nil
local running = 0

local function is_storm() return dozor.sim.phase() == "storm" end
local function pick(list) return list[math.random(#list)] end

local sink = { init = function(kind) return { kind = kind, last = {}, count = 0 } end }

function sink.handle_call() return true end

function sink.handle_cast(message, state)
  local last = state.last[message.stream] or 0
  local may_lose = HAS_FAULTS or state.kind ~= "steady"
  if message.n <= last or (message.n > last + 1 and not may_lose) then
    verdict.fail("a flood arrives in order", "%s: message %d after %d", message.stream, message.n, last)
  end
  state.last[message.stream] = message.n

  state.count = state.count + 1
  if state.count % 2 == 0 then dozor.sleep(1) end
  if state.kind == "hanging" and math.random(3000) == 1 then dozor.sleep(math.random(8000)) end
  if message.next then
    local stream = ("%s via %s to %s"):format(message.stream, dozor.self(), message.next)
    dozor.cast({ name = "forwarding", node = message.next }, { stream = stream, n = message.n })
  end
end

local function send_batch(order)
  for n = order.first, order.first + 19 do dozor.cast(order.to, { stream = order.stream, n = n, next = order.next }) end
end

local Relay = { batches = 0 }
function Relay:send(order)
  self.batches = self.batches + 1
  order.stream = order.stream .. dozor.self() -- the messages of a new process may overtake those of the old one
  send_batch(order)
end

dozor.behaviors.register("sink", sink)
dozor.behaviors.register("relay", dozor.entity(Relay))

local children = {}
for i, kind in ipairs { "steady", "hanging", "forwarding" } do
  children[i] = { id = kind, name = kind, behavior = "sink", args = { kind }, mailbox_limit = LIMIT, node_selector = "local" }
end
dozor.supervisor.start { children = children }
dozor.supervisor.start_shared {
  name = "sinks", child_template = { behavior = "sink", args = { "steady" }, mailbox_limit = LIMIT },
}
dozor.supervisor.start_shared { name = "relays", child_template = { behavior = "relay" } }

local function choose_order(stream)
  local nodes = dozor.cluster.nodes()
  local order = { stream = stream, to = { name = pick { "steady", "hanging", "forwarding" }, node = pick(nodes).id } }
  if order.to.name == "forwarding" then order.next = pick(nodes).id end
  if math.random(3) == 1 then order.to, order.next = dozor.address("sinks", "s" .. math.random(2)), nil end
  return order
end

local function flood(stream)
  local order, relay = choose_order(stream), math.random(3) == 1 and dozor.ref("relays", stream, 60000)
  pcall(dozor.call, order.to, "wake up") -- a link would carry the backlog of a slow start at once, and exceed LIMIT
  for first = 1, 2 * LIMIT, 20 do
    order.first = first
    if not relay then
      send_batch(order)
    elseif not pcall(relay.send, relay, order) then
      return
    end
    dozor.sleep(2)
  end
end

dozor.spawn(function()
  running = running + 1
  dozor.sleep(2000) -- the other nodes start their sinks
  for number = 1, math.huge do
    if not is_storm() then break end
    flood(("%s.%d"):format(dozor.self():gsub("/", "-"), number))
    dozor.sleep(math.random(2000))
  end
  running = running - 1
end)

dozor.sim.check("every flood ends", function() return running == 0 end)
