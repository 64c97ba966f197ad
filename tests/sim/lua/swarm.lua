--- The promises under State and Failover in docs/look-up/guarantees.md, with a different mix of features and limits for each seed.
--- Run it with --swarm --nodes 3 --time-ms 20000 --calm-ms 40000. swarm/mix.lua chooses the features, and --trace prints them.
--- unequal.lua runs it on nodes that have capacities.
--- A node has 1 + seed % 4 connections for records.
--- The children and the clients check most promises while they run. This file checks the rest after the cluster has settled.

local clients = require "swarm.clients"
local clocks = require "clocks"
local dozor = require "dozor"
local coordinator = require "dozor.routing.coordinator"
local mix = require "swarm.mix"
local orders = require "swarm.orders"
local specs = require "swarm.specs"
local store = require "dozor.store.client"
local test = require "dozor.test"
local util = require "dozor.runtime.util"
local verdict = require "verdict"
local weights = require "swarm.weights"

local remembered = dozor.sim.remembered

local function expect(is_true, guarantee, subject)
  if not is_true then verdict.fail(guarantee, "%s", subject) end
end

--- Calls `fn(rest)` for each note whose key begins with the word, in the order of the keys.
local function each_note(word, fn)
  local found = {}
  for key in pairs(remembered()) do found[#found + 1] = key:match("^" .. word .. " (.*)") end
  table.sort(found)
  for _, rest in ipairs(found) do fn(rest) end
end

local function check_running(key)
  local ok, result = pcall(dozor.whereis, clients.address_of(key))
  expect(ok and result, "an always-on child does not run", ok and key or ("%s: %s"):format(key, result))
end

--- Wakes the child, and returns its pending alarms.
local function wake(key)
  local alarms, err = clients.call(key, { ending = "alarms" })
  while err and err.code == "overloaded" do -- another room must fall asleep first
    dozor.sleep(500)
    alarms, err = clients.call(key, { ending = "alarms" })
  end
  expect(alarms, "a child does not reply", ("%s: %s"):format(key, err))
  return alarms or {}
end

local function check_witness(key)
  local alarm = next(wake(key))
  expect(not alarm, "an alarm is lost", ("%s %s"):format(key, alarm))
end

--- If max_children has prevented a start, the next attempt may come a minute later.
local function wake_rooms()
  for i = 1, 4 do wake("rooms/" .. i) end
  dozor.sleep(3000)
end

--- A crash leaves an empty record until the next pruning, and a request id keeps one until the id expires.
local function check_ghosts()
  for _, row in ipairs(store.call("list", "ghosts/", "ghosts0")) do
    local may_be_empty = not mix.is_graceful or row.key:find "with id"
    expect(may_be_empty and not row.value, "a read has left a record", row.key)
  end
end

local function saved_states(supervisor)
  local states = {}
  for _, row in ipairs(dozor.query(supervisor, { limit = 1000 })) do states[supervisor .. "/" .. row.id] = row.state end
  return states
end

--- A message that is waiting for its next attempt is not lost. The simulator itself checks that it is not overdue.
local function check_messages()
  local is_waiting, states = {}, {}
  local senders, receivers = util.append({ unpack(specs.arenas) }, specs.witnesses), util.append({ unpack(specs.arenas) }, specs.receivers)
  for _, key in ipairs(receivers) do is_waiting[key] = store.call("count_messages", key) > 0 end
  local has_memos = store.call("count_messages", "memos/1") + store.call("count_messages", "memos/2") > 0
  for _, supervisor in ipairs { "jobs", "rooms", "tree", mix.checkpoints and "arenas" or nil } do
    for key, state in pairs(saved_states(supervisor)) do states[key] = state end
  end
  local function expect_received(key, sender, number)
    local received = states[key] and states[key].received[sender] or 0
    expect(received == number or is_waiting[key] or has_memos, "a message is lost", ("%s has %d of %d from %s"):format(key, received, number, sender))
  end
  for _, sender in ipairs(senders) do
    for _, key in ipairs(receivers) do
      if states[sender] then expect_received(key, sender, states[sender].sent[key] or 0) end
    end
  end
  each_note("message", function(note)
    local key, sender = note:match "^(.*) from (.*)$"
    expect_received(key, sender, 1)
  end)
  if mix.forget then expect(dozor.count "memos" == 0, "a forgotten state comes back", "memos") end
end

--- With max_children, the room that a step calls may find no place before the end of the run.
local function check_errands()
  local states = saved_states "errands"
  each_note("errand", function(id)
    local errand = states["errands/" .. id] or { workflow = {} }
    local is_late = mix.max_children and errand.workflow.step == "add" and errand.workflow.failures
    local is_done = errand.workflow.status == "done" and errand.key == remembered()["key " .. id]
    expect(is_done or is_late, "a workflow does not finish", ("%s: %s"):format(id, dozor.json.encode(errand.workflow)))
  end)
end

local function check_payments()
  local states = saved_states "payers"
  each_note("paid", function(name) expect(states["payers/account " .. name], "a change is lost", "the debit of " .. name) end)
end

--- The checks that wake no child come first.
local function check_cluster()
  for _, key in ipairs(specs.always_on) do check_running(key) end
  each_note("on", check_running)
  check_messages()
  if mix.reference then orders.check() end
  if mix.repeated_work then check_payments() end
  if mix.workflow then check_errands() end
  if mix.max_children then wake_rooms() end
  each_note("alarm", function(alarm) expect(remembered()["rang " .. alarm], "an alarm is lost", alarm) end)
  for _, key in ipairs(specs.witnesses) do check_witness(key) end
  for _, key in ipairs(specs.arenas) do expect(clients.call(key, {}), "a child does not reply", key) end
  each_note("order", function(key) expect(clients.call(key, "audit"), "old code has dropped an alarm", key) end)
  check_ghosts()
  dozor.sleep(1000)
  for _, key in ipairs(specs.tickers) do expect(remembered()["ticks " .. key], "an always-on child does not run", key) end
end

local function check_node()
  expect(coordinator.call("status").lease.state == "valid", "a node has no lease", dozor.node())
  if specs.is_season_later then expect(coordinator.call("is_registered", "season"), "a stop ends a later start", dozor.node()) end
  expect(clients.running == 0, "a call has no outcome", "a client still waits")
  for stream, number in pairs(clients.sent) do expect(remembered()["done " .. stream] == number, "a cast is lost", stream) end
  clients.check_invariants()
  if mix.weights then weights.check_node() end
  for _, pid in ipairs(dozor.processes()) do
    if (dozor.info(pid) or {}).behavior == "witness" then -- a duplicate owner would detect the conflict in its turn
      expect(pcall(dozor.call, pid, {}) or not dozor.alive(pid), "a child lives and does not reply", pid)
    end
  end
end

local function check_once(name, fn)
  local is_done = false
  dozor.sim.check(name, function()
    if not is_done then fn() end
    is_done = true
  end)
end

dozor.sim.note("features: " .. table.concat(mix.names, ","))
test.expect_crash "a planned crash"
if mix.returned_state then test.expect_crash "can only be changed in place" end
if mix.deferred_reply then test.expect_crash "its timer from dozor.send_after" end -- once the caller has given up; see witness.terminate
if mix.repeated_work then test.expect_crash "would change it again" end
if mix.old_code then test.expect_crash "handle_info" end
if mix.max_children then test.expect_crash "the step 'add' of the workflow" end

clocks.set()
clocks.read_from_store() -- the child of an ordinary supervisor can set an alarm before its node has a lease
specs.start()
if mix.weights then weights.start() end
clients.start()
check_once("this node has recovered", check_node)
if dozor.node():find "^n1@" then check_once("the cluster has recovered", check_cluster) end
