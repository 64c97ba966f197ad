--- offer_test.lua - the order of durable messages whose wakeups carry a copy; see lua/dozor/durable/offers.lua.

local core = require "dozor.core"
local dozor = require "dozor"
local coordinator = require "dozor.routing.coordinator"
local store = require "dozor.store.client"
local test = require "dozor.test"

local post_offer, call, run = core.post_offer, store.call, store.run
local attempts, reads, refused -- the names of all attempts, the number of reads, and the names to refuse

local MOVABLE = dozor.address("movable", "b") -- its behaviour is a file, which all nodes have

local Box = { log = {}, sent = {}, got = {}, out_of_order = 0 }
function Box:get() return { log = self.log, sent = self.sent, got = self.got, out_of_order = self.out_of_order } end
function Box.pass(_, name) dozor.queue("boxes", "b"):take(name) end
function Box.pass_to_movable(_, name) dozor.enqueue(MOVABLE, { name = name }) end
function Box:take(name)
  table.insert(attempts, name)
  if refused[name] then return dozor.reject "later" end
  table.insert(self.log, name)
end
function Box:pass_number(to)
  self.sent[to] = (self.sent[to] or 0) + 1
  dozor.queue("boxes", to):take_number { from = self.id, n = self.sent[to] }
end
function Box:take_number(m, delivery)
  if m.n % 7 == 0 and delivery.attempt == 1 then return dozor.reject { code = "later", retry_after_ms = 100 } end
  if m.n ~= (self.got[m.from] or 0) + 1 then self.out_of_order = self.out_of_order + 1 end
  self.got[m.from] = m.n
end
dozor.behaviors.register("box", dozor.entity(Box))

local function box(id) return dozor.ref("boxes", id) end
local function waiting(id) return call("count_messages", "boxes/" .. id) end
local function await_empty() test.eventually(function() return waiting "b" == 0 end, 600000) end
local function pid_of_b() return dozor.whereis(dozor.address("boxes", "b")) end

--- Starts the receiver "b", and the senders "a" and "c".
local function start()
  core.post_offer, store.run = post_offer, run
  attempts, reads, refused = {}, 0, {}
  function store.call(name, ...)
    if name == "read_messages" then reads = reads + 1 end
    return call(name, ...)
  end
  dozor.supervisor.start_shared { name = "boxes", child_template = { behavior = "box" }, idle_timeout_ms = 3600000 }
  for _, id in ipairs { "a", "b", "c" } do box(id):get() end
end

--- Holds back all later offers. Returns their list, to which `release(i)` refers.
local function hold_offers()
  local held = {}
  function core.post_offer(offer, pid)
    table.insert(held, { offer = offer, pid = pid })
    return true
  end
  function held.release(i)
    post_offer(held[i].offer, held[i].pid)
    dozor.sleep(10)
  end
  return held
end

--- Replaces the next save that has a probe with `replacement(save)`, where `save()` runs it.
local function intercept_probe(replacement)
  function store.run(operation)
    if not operation.probes then return run(operation) end
    store.run = run
    local copy = core.unpack(core.pack(operation))
    return replacement(function() return run(copy) end)
  end
end

test("a receiver without other messages reads nothing", function()
  start()
  for _, name in ipairs { "one", "two", "three" } do
    box("a"):pass(name)
    dozor.sleep(10)
  end
  test.equal({ box("b"):get().log, waiting "b", reads }, { { "one", "two", "three" }, 0, 0 })
end)

test("the offers of concurrent senders are each handled once", function()
  start()
  local held = hold_offers()
  box("a"):pass "first"
  box("c"):pass "second" -- its probe finds the first, so its wakeup makes b read both
  await_empty()
  test.equal(#held, 1)

  -- On PostgreSQL, concurrent saves do not see each other's messages, so both get an offer.
  box("a"):pass "third"
  intercept_probe(function(save)
    save()
    local message = call("read_messages", "boxes/b", 0).ready[2]
    return { message.seq, message.enqueued_at }
  end)
  box("c"):pass "fourth"
  local reads_before = reads
  post_offer(held[3].offer, held[3].pid)
  held.release(2)
  test.equal({ attempts, waiting "b", reads }, { { "first", "second", "fourth", "third" }, 0, reads_before })
end)

test("a late offer is refused after a read has found its message", function()
  start()
  local held = hold_offers()
  box("a"):pass "one"
  box("a"):pass "two"
  await_empty()
  held.release(1)
  test.equal({ #held, attempts }, { 1, { "one", "two" } })
end)

test("a lost offer only delays its message", function()
  start()
  hold_offers()
  box("a"):pass "one"
  await_empty()
  test.equal(attempts, { "one" })
end)

test("a message does not overtake its sender's retry queue", function()
  start()
  refused.one = true
  box("a"):pass "one"
  dozor.sleep(10)
  box("a"):pass "two"
  dozor.sleep(10)
  test.equal(attempts, { "one" })

  refused.one = nil
  await_empty()
  test.equal(box("b"):get().log, { "one", "two" })
end)

test("the offer of a discarded message is refused", function()
  start()
  local held, pid = hold_offers(), pid_of_b()
  box("a"):pass "one"
  local edit = { action = "discard", seq = held[1].offer[2], id = held[1].offer[5] }
  test.equal(coordinator.call("edit_messages", { key = "boxes/b", edit = edit }), true)
  dozor.sleep(10)
  held.release(1)
  test.equal({ attempts, pid_of_b() }, { {}, pid })
end)

test("a repeated save makes no offer, but wakes the receiver", function()
  start()
  local held = hold_offers()
  intercept_probe(function(save) return save() and save() end)
  box("a"):pass "one"
  dozor.sleep(10)
  test.equal({ #held, attempts, waiting "b" }, { 0, { "one" }, 0 })
end)

test("an offer is not for the successor of a process that may have handled its message", function()
  start()
  intercept_probe(function(save)
    local result = save()
    for _ = 1, 2 do -- the first successor reads the message, and the second has read nothing
      dozor.supervisor.restart_child("boxes", "b")
      await_empty()
    end
    box("b"):get()
    return result
  end)
  box("a"):pass "one"
  dozor.sleep(10)
  test.equal(attempts, { "one" })
end)

test("an offer to a process that has moved becomes a wakeup of its successor", function()
  start()
  local other, held = test.start_node(), hold_offers()
  local function move_to(node) test.eventually(function() return pcall(dozor.supervisor.restart_child, "movable", "b", node) end) end
  local function log() return dozor.call(MOVABLE, {}).log end
  dozor.supervisor.start_shared { name = "movable", child_template = { behavior = "inbox" } }
  dozor.supervisor.ensure_child("movable", "b")
  move_to(dozor.node())
  log()

  box("a"):pass_to_movable "one"
  move_to(other)
  held.release(1)
  test.equal(log(), { "one" })

  -- The next offer crosses the network, and the last one returns over it.
  box("a"):pass_to_movable "two"
  held.release(2)
  test.equal(log(), { "one", "two" })
  move_to(dozor.node())
  log()
  box("a"):pass_to_movable "three"
  held[3].pid = held[2].pid
  held.release(3)
  test.equal(log(), { "one", "two", "three" })
end)

test("an offer whose message a restore has removed changes nothing", function()
  start()
  local held = hold_offers()
  box("a"):pass "one"

  -- After a restore, another message may have the same seq.
  local lost = { unpack(held[1].offer) }
  lost[5], lost[6] = "another id", held[1].offer[6]:gsub("one", "old")
  post_offer(lost, held[1].pid)
  await_empty()
  test.equal({ attempts, box("b"):get().log }, { { "old", "one" }, { "one" } })
end)

test("numbered messages stay in order while some are refused and their receivers are killed", function()
  start()
  local ids, me = { "a", "b", "c", "d", "e", "f" }, dozor.self()
  for client = 1, 4 do
    dozor.spawn(function()
      for i = 1, 100 do
        local from = math.random(#ids)
        local to = ids[(from + math.random(2) - 1) % #ids + 1]
        repeat until pcall(function() dozor.ref("boxes", ids[from], { id = client .. "-" .. i }):pass_number(to) end)
        local pid = i % 25 == client and dozor.whereis(dozor.address("boxes", to))
        if pid then dozor.kill(pid) end
        dozor.sleep(math.random(0, 20))
      end
      dozor.send(me, "done")
    end)
  end
  for _ = 1, 4 do dozor.receive "infinity" end

  local received = 0
  for _, id in ipairs(ids) do
    test.eventually(function() return waiting(id) == 0 end, 600000)
    test.equal(box(id):get().out_of_order, 0)
    for _, n in pairs(box(id):get().got) do received = received + n end
  end
  test.equal(received, 400)
end)
