-- actors-big: Savina's "big". Each of 120 behaviours pings random others, one at a time, and answers their pings.
local dozor = require "dozor"
local bench = require "bench"
local MEMBERS, PINGS = 120, bench.scaled(tonumber((...)) or 1)(20000)
local main = dozor.self()

local function ping_next(state)
  state.seed = state.seed * 16807 % 2147483647
  state.awaited = state.seed % MEMBERS + 1
  dozor.cast(state.members[state.awaited], { type = "ping", from = dozor.self() })
end

local member = {}

function member.init(id) return { id = id, seed = id, pongs = 0 } end

function member.handle_cast(msg, state)
  if msg.type == "ping" then
    dozor.cast(msg.from, { type = "pong", id = state.id })
  elseif msg.type == "pong" then
    assert(msg.id == state.awaited, "the pong comes from the wrong member")
    state.pongs = state.pongs + 1
    if state.pongs == PINGS then dozor.send(main, state.pongs) else ping_next(state) end
  else
    state.members = msg.members
    ping_next(state)
  end
end

local members, pongs = {}, 0
local seconds = bench.timed(function()
  for id = 1, MEMBERS do members[id] = dozor.spawn(member, { id }, { link = true }) end
  for _, pid in ipairs(members) do dozor.cast(pid, { type = "start", members = members }) end
  for _ = 1, MEMBERS do pongs = pongs + dozor.receive() end
end)
assert(pongs == MEMBERS * PINGS, "the number of pongs is wrong")
bench.result("round_trips_per_s", pongs / seconds)
dozor.shutdown(0)
