--- lease_spec.lua - the rules of leases, on the pure state machine.

local lease = require "dozor.coordinator.lease"

local function everyone() return true end
local function nobody() return false end

local function row(id, renewals, unreachable) return { id = id, holder = "n" .. id .. "@h:1 1 1", renewals = renewals, unreachable = unreachable or {} } end

--- Creates a node with the lease `id`. `round(ms, rows)` advances the time and renews the lease.
local function node(id, is_connected)
  local state, now = lease.new(), 0
  if id then lease.entered(state, id) end
  local function round(ms, rows, refused)
    now = now + ms
    local sent = { id = state.id or false, holder = row(id or 0).holder, unreachable = lease.unreachable(state, is_connected), at = now }
    local decision = lease.step(state, sent, { renewed = not refused, leases = rows }, now, is_connected)
    lease.check(state)
    return decision
  end
  return state, round
end

--- Returns the time until the node makes the decision `field`, with a renewal every 500 ms, or nil if it takes more than 20 s.
local function time_until(round, field, rows_at)
  for renewals = 0, 40 do
    local value = round(renewals > 0 and 500 or 0, rows_at(renewals))[field]
    if type(value) == "string" or type(value) == "table" and value[1] then return renewals * 500 end
  end
end

it("a lease is valid for 2,500 ms from the moment its renewal was sent, however late the reply is", function()
  local state = lease.new()
  lease.entered(state, 1)
  equal(state.valid_until, 0)
  lease.step(state, { id = 1, holder = "a", unreachable = {}, at = 100 }, { renewed = true, leases = {} }, 2000, everyone)
  equal(state.valid_until, 2600)
end)

it("the reply to an earlier lease's renewal does not make the current one valid", function()
  local state = lease.new()
  lease.entered(state, 2)
  local decision = lease.step(state, { id = 1, holder = "a", unreachable = {}, at = 0 }, { renewed = true, leases = {} }, 0, everyone)
  equal({ state.valid_until, decision.give_up }, { 0, nil })
end)

it("a holder is verified once its lease has appeared or advanced, and until it restarts or has no lease", function()
  local state, round = node(1, everyone)
  local function verified()
    local list = {}
    for id = 2, 5 do list[id - 1] = lease.is_verified(state, row(id).holder) end
    return list
  end
  round(0, { row(2, 7), row(3, 7), row(4, 7) })
  equal(verified(), { false, false, false, false })
  round(500, { row(2, 7), row(3, 6), row(4, 8), row(5, 0) })
  equal(verified(), { false, false, true, true })
  round(500, { row(4, 8), row(5, 0), { id = 9, holder = "n5@h:1 2 2", renewals = 0, unreachable = {} } })
  equal(verified(), { false, false, true, false })
  round(500, {})
  equal(verified(), { false, false, false, false })
end)

it("a verification lasts while its holder has any lease, and is remembered afterwards", function()
  local state, round = node(1, everyone)
  local holder = row(2).holder
  local function status() return { lease.is_verified(state, holder), lease.was_verified(state, holder) } end
  round(0, {})
  round(500, { row(2, 0), { id = 3, holder = holder, renewals = 0, unreachable = {} } })
  lease.forget(state, 2)
  equal(status(), { true, true })
  lease.forget(state, 3)
  equal(status(), { false, true })
end)

it("a holder with another identity is never verified, but one whose server hides it is", function()
  local state, own = lease.new(), lease.new_holder("n1@h:1", 1, 1, "7/5/9")
  local holders = { lease.new_holder("n2@h:1", 1, 1, "7/5/9"), lease.new_holder("n3@h:1", 1, 1, "8/5/9"), lease.new_holder("n4@h:1", 1, 1) }
  for renewals = 0, 1 do
    local rows = {}
    for id, holder in ipairs(holders) do rows[id] = { id = id, holder = holder, renewals = renewals, unreachable = {} } end
    lease.step(state, { id = false, holder = own, unreachable = {}, at = 0 }, { leases = rows }, 0, everyone)
  end
  for id, expected in ipairs { true, false, true } do
    equal({ lease.is_verified(state, holders[id]), lease.was_verified(state, holders[id]) }, { expected, expected })
  end
end)

it("a node gives up when its renewal is refused", function()
  local _, round = node(1, everyone)
  contains(round(0, {}, true).give_up, "refused")
end)

it("another lease expires after 3 s without a change, or after 10 s if its holder is connected", function()
  local function still() return { row(2, 5) } end
  equal(time_until(select(2, node(1, nobody)), "expire", still), 3000)
  equal(time_until(select(2, node(nil, nobody)), "expire", still), 3000)
  equal(time_until(select(2, node(1, everyone)), "expire", still), 10000)
  equal(time_until(select(2, node(1, nobody)), "expire", function(renewals) return { row(2, renewals) } end), nil)
end)

it("a node reads the leases when one is due to expire, and not a whole period later", function()
  local state, round = node(1, nobody)
  round(0, { row(2, 5) })
  for _ = 1, 6 do equal(round(499, { row(2, 5) }).expire, {}) end
  equal(state.decide_at, 3000)
  equal(#round(6, { row(2, 5) }).expire, 1)
  equal(state.decide_at, math.huge)
end)

it("a database outage of any length counts as one second", function()
  local state, round = node(1, nobody)
  round(0, { row(2, 5) })
  equal(round(3600000, { row(2, 5) }).expire, {})
  equal(state.others[2].still_ms, 1000)
end)

it("a lease that has disappeared is reported once", function()
  local _, round = node(1, everyone)
  round(0, { row(2, 5) })
  equal(round(500, {}).ended[1].id, 2)
  equal(round(500, {}).ended, {})
end)

it("a node without a lease learns which holders it must reach first", function()
  local _, round = node(nil, function(holder) return holder:find "^n2" ~= nil end)
  local waits = round(0, { row(2, 1), row(3, 1) }).unreachable
  equal({ #waits, waits[1].id }, { 1, 3 })
end)

describe("in a partition", function()
  local function connected_to(...)
    local nodes = {}
    for _, id in ipairs { ... } do nodes[row(id).holder] = true end
    return function(holder) return nodes[holder] or false end
  end

  local function gives_up_after(id, is_connected, cuts)
    local _, round = node(id, is_connected)
    round(0, {}) -- the other leases appear afterwards, which verifies them
    return time_until(round, "give_up", function(renewals)
      local rows = {}
      for other, unreachable in pairs(cuts) do rows[#rows + 1] = row(other, renewals, unreachable) end
      return rows
    end)
  end

  it("the smaller side gives up after 2 s, whatever its node id", function()
    equal(gives_up_after(1, nobody, { [2] = { 1 }, [3] = { 1 } }), 2000)
    equal(gives_up_after(2, connected_to(3), { [1] = { 2, 3 }, [3] = { 1 } }), nil)
  end)

  it("of two equal sides the one with the higher node id gives up", function()
    equal(gives_up_after(1, nobody, { [2] = { 1 } }), nil)
    equal(gives_up_after(2, nobody, { [1] = { 2 } }), 2000)
  end)

  it("a unreachable counts even if only one of the two nodes reports it", function()
    equal(gives_up_after(2, everyone, { [1] = { 2 } }), 2000)
  end)

  it("holders that no longer renew do not outvote the last one that does", function()
    local _, round = node(5, nobody)
    equal(time_until(round, "give_up", function() return { row(1, 9), row(2, 9), row(3, 9), row(4, 9) } end), nil)
  end)

  it("a unreachable that heals within 2 s changes nothing", function()
    local _, round = node(2, everyone)
    equal(time_until(round, "give_up", function(renewals) return { row(1, renewals, renewals % 5 < 4 and { 2 } or {}) } end), nil)
  end)
end)
