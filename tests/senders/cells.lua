--- cells.lua - the cells of the table. A cell is a sender, a destination and a condition. The seed chooses the rest: the size of
--- the messages, the receiver's node, the kind of its supervisor, the sender's pace, and the times of the condition.

local core = require "dozor.core"
local senders = require "senders"
local seed = require "support.seed"

local M = {}

local MIB = 2 ^ 20
local ROUTER_BYTES, LINK_BYTES, PROGRAM_BYTES = 256 * MIB, 32 * MIB, 16 * MIB

-- Each job exceeds its receiver's mailbox. The mailbox limits are lowered to the smallest values at which senders still begin to
-- pause when the mailbox is half full.
local SMALL = { count = 2500, bytes = 10, batch = 50, limit = { messages = 2100 }, per_pause = 10, pause_ms = 1 }
local LARGE = { count = 170, bytes = 2 * MIB, batch = 3, limit = { bytes = 130 * MIB }, per_pause = 1, pause_ms = 20 }
local LARGE_LINES = { count = 40, bytes = MIB / 2, batch = 4, per_pause = 1, pause_ms = 2 }
local SHORT_LINES = { count = 40, bytes = 20000, batch = 4, per_pause = 1, pause_ms = 20 } -- these exceed only a pipe

M.SEED = seed(1)

--- Returns a function like math.random, whose numbers depend only on the seed and on the text.
local function new_random(text)
  local state = M.SEED
  local function step(n) state = (state * 48271 + n) % 2147483647 end
  for i = 1, #text do step(text:byte(i)) end

  return function(low, high)
    step(1)
    return low + math.floor(state / 256) % (high - low + 1)
  end
end

--- Chooses the size of a cell's messages. Large messages are costly, so few cells have them. For about every second condition,
--- one sender is chosen that sends large messages to an address, where they can fill the router, and to a program.
local function size_of(cell, random)
  local chosen = senders[new_random(cell.condition)(1, 2 * #senders)]
  if cell.destination == "program" then
    return (cell.sender == chosen or cell.condition == "very_slow") and LARGE_LINES or SHORT_LINES
  end
  if cell.destination ~= "address" then return random(1, 100) == 1 and LARGE or SMALL end

  return (cell.sender == chosen or not core.simulated) and LARGE or SMALL
end

--- Returns the most messages that may be in transit at once. That number serves as the limit on the cell's memory.
local function most_waiting(cell, size)
  local is_calm = not (cell.plan.slow_ms or cell.is_absent or cell.sender.cannot_pause or cell.sender.name == "init")
  local share = is_calm and 0.5 or 1.25 -- senders pause at half for a receiver that keeps up
  local most = cell.mailbox_holds * math.min(share, 1) + 2 * size.batch

  if cell.destination == "group" then most = cell.mailbox_holds + size.batch end
  if cell.destination == "address" then -- a router that is short of room fills the mailbox to three quarters
    most = most + cell.router_holds * share + (is_calm and cell.mailbox_holds / 4 or 0)
  end
  if cell.destination == "program" then most = most + cell.router_holds + PROGRAM_BYTES / size.bytes end
  if cell.command or cell.node ~= cell.sender_node then most = most + LINK_BYTES / size.bytes end
  return most
end

--- Returns one cell. `nodes` are the test's own node and at least one other.
function M.new(sender, destination, condition, nodes)
  local id = ("%s-%s-%s"):format(sender.name, destination, condition.name)
  local random = new_random(id)
  local cell = { id = id, sender = sender, destination = destination, condition = condition.name }
  cell.is_program, cell.path = destination == "program", id .. "/r"

  local size = size_of(cell, random)
  cell.count, cell.bytes, cell.batch, cell.gap_ms = size.count, size.bytes, size.batch, random(0, 1) == 1 and 1 or nil
  if sender.is_neighbour then cell.gap_ms = nil end
  cell.plan = { per_pause = size.per_pause, pause_ms = size.pause_ms, group = destination == "group" and id or nil }

  -- A group is paced as a whole, and not by a member's limit.
  cell.limit = destination ~= "group" and size.limit or { bytes = 256 * MIB }
  cell.mailbox_holds = cell.limit.messages or math.floor(cell.limit.bytes / (size.bytes + 200))
  cell.router_holds = math.floor(ROUTER_BYTES / (size.bytes + 300)) - 1

  local can_reach_others = not (sender.cannot_pause and destination == "name")
  cell.sender_node = sender.is_remote and nodes[2] or nodes[1]
  cell.node = not sender.is_remote and can_reach_others and random(1, 3) == 1 and nodes[2] or nodes[1]
  if sender.is_neighbour then cell.sender_node = cell.node end
  cell.spare_node = nodes[3] or cell.node == nodes[1] and nodes[2] or nodes[1]

  condition.prepare(cell, random)
  cell.is_shared = cell.is_absent or random(0, 1) == 1
  cell.most_waiting = most_waiting(cell, size)
  return cell
end

--- The variable ONLY selects cells by a Lua pattern.
function M.is_selected(cell) return cell.id:find(os.getenv "ONLY" or "") ~= nil end

--- Returns the selected cells of one condition.
function M.of(condition, destinations, nodes)
  local cells = {}
  for _, sender in ipairs(senders) do
    for _, destination in ipairs(destinations) do
      local cell = M.new(sender, destination, condition, nodes)
      local is_possible = not (sender.cannot_pause and destination == "group") -- the C API has no broadcasts
      is_possible = is_possible and not (sender.is_neighbour and cell.is_program)
      if is_possible and M.is_selected(cell) then table.insert(cells, cell) end
    end
  end
  return cells
end

return M
