--- Opens rooms with ensure_child, then stops and forgets them. Every acknowledged change must survive every fault. Each node
--- manages its own rooms, which may run on any node. Run it with --nodes 2 or more.

local dozor = require "dozor"
local S = dozor.supervisor

local ROOMS = 4
local house = dozor.node():match "^[^@]+"

S.start_shared { name = "rooms", child_template = { behavior = "room" } }

--- A room's note is the last count that it has acknowledged, "gone", "closed", or "?" while a change is under way.
local function note(room, what) dozor.sim.remember(room, what) end

local function enter(room)
  if type(dozor.sim.remembered()[room]) ~= "number" then
    note(room, "?")
    if not pcall(S.ensure_child, "rooms", room) then S.restart_child("rooms", room) end
    S.ensure_child("rooms", room)
  end
  note(room, dozor.call(dozor.address("rooms", room), 1))
end

local function close(room)
  note(room, "?")
  S.stop_child("rooms", room)
  note(room, "closed")
end

local function forget(room)
  note(room, "?")
  S.forget_child("rooms", room)
  note(room, "gone")
end

dozor.spawn(function()
  while dozor.sim.phase() == "storm" do
    pcall(({ forget, close })[math.random(6)] or enter, house .. " " .. math.random(ROOMS))
    dozor.sleep(math.random(400))
  end
end)

dozor.sim.check("each room is in the state that was acknowledged", function()
  for i = 1, ROOMS do
    local room = house .. " " .. i
    local known, address = dozor.sim.remembered()[room], dozor.address("rooms", room)
    local pid = dozor.whereis(address)
    if known == "gone" and require("dozor.store.client").call("read", "rooms/" .. room) then return false, room .. " was forgotten and has a record" end
    if known == "closed" and pcall(dozor.call, address, 0) then return false, room .. " was closed and replies" end
    if type(known) == "number" then
      if not pid then return false, room .. " is always on and does not run" end
      local count = dozor.call(pid, 0)
      if count < known then return false, ("%s has acknowledged %d and replies %d"):format(room, known, count) end
    end
  end
end)
