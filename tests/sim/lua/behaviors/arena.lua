--- The checkpointed child of swarm.lua. It may lose its latest turns, so it checks what it returns to, against the notes of the whole run.
--- Each turn gives the state a name that no other state has, in two fields that it changes one after another.

local dozor = require "dozor"
local mix = require "swarm.mix"
local verdict = require "verdict"

local remember, remembered, random = dozor.sim.remember, dozor.sim.remembered, math.random

local M = {
  durable = { "begun", "ended", "applied", "sent", "received" },
  checkpoint_ms = mix.choose("checkpoint", { 50, 1000, 3600000 }),
}

function M.init(id)
  local arena = { key = "arenas/" .. id, begun = "", ended = "" }
  arena.applied = {} -- the number of each client's last call with an id
  arena.sent = {} -- the number of the last durable message to each receiver
  arena.received = {} -- and from each sender
  return arena
end

local function size_of(numbers)
  local sum = 0
  for _, number in pairs(numbers) do sum = sum + number end
  return sum
end

--- A summary of the other saved fields, which every change of them alters.
local function summary_of(arena) return ("%d %d %d"):format(size_of(arena.applied), size_of(arena.sent), size_of(arena.received)) end

--- Whether the state with this name is the other one, or has come from it.
local function descends_from(name, ancestor)
  local notes = remembered()
  while name and name ~= ancestor do name = notes["parent " .. name] end
  return name ~= nil
end

function M.restored(arena)
  local notes, key, name = remembered(), arena.key, arena.ended
  if arena.begun ~= name or summary_of(arena) ~= (name == "" and "0 0 0" or notes["summary " .. name]) then
    verdict.fail("a checkpoint has a state that never was", "%s has begun '%s', and has ended '%s'", key, arena.begun, name)
  end
end

--- The first turn of a process must continue from every state that is known to be committed. `restored` cannot check that, because
--- it does not run if the record is empty.
local function check_committed(arena)
  local prefix = "committed " .. arena.key .. " "
  local lost = {}
  for note in pairs(remembered()) do
    local name = note:sub(1, #prefix) == prefix and note:sub(#prefix + 1)
    if name and not descends_from(arena.ended, name) then table.insert(lost, name) end
  end
  table.sort(lost)
  if lost[1] then verdict.fail("a committed turn is lost", "%s is at '%s', without '%s'", arena.key, arena.ended, lost[1]) end
end

local function begin_turn(arena)
  if not arena.turns then check_committed(arena) end
  arena.turns = (arena.turns or 0) + 1
  arena.begun = ("%s.%d.%d"):format(arena.key, dozor.fencing_token(), arena.turns)
end

local function end_turn(arena)
  remember("parent " .. arena.begun, arena.ended)
  remember("summary " .. arena.begun, summary_of(arena))
  arena.ended = arena.begun
end

local function apply_once(arena, message)
  local last = arena.applied[message.client] or 0
  if message.number <= last then verdict.fail("an id is applied twice", "%s has applied %d of %s before", arena.key, message.number, message.client) end
  arena.applied[message.client] = message.number
end

local function enqueue(arena, receiver)
  arena.sent[receiver] = (arena.sent[receiver] or 0) + 1
  dozor.enqueue(dozor.address(receiver:match "^(.-)/(.*)$"), { sender = arena.key, number = arena.sent[receiver] })
end

--- Replies with the name of the new state.
function M.handle_call(message, arena)
  begin_turn(arena)
  if message.client then apply_once(arena, message) end
  if message.enqueue then enqueue(arena, message.enqueue) end
  if message.work_ms then dozor.sleep(message.work_ms) end
  if message.ending == "raise" then error "a planned crash in an arena" end
  end_turn(arena)
  return arena.ended
end

local function receive(arena, message)
  local last = arena.received[message.sender] or 0
  if message.number ~= last + 1 then
    verdict.fail("a message is repeated or out of order", "%s gets %d of %s after %d", arena.key, message.number, message.sender, last)
  end
  arena.received[message.sender] = message.number
end

function M.handle_cast(message, arena, delivery)
  begin_turn(arena)
  if delivery then receive(arena, message) end
  dozor.sleep(message.work_ms or random(20))
  end_turn(arena)
end

return M
