--- One node of failover.lua and rolling.lua: supervisors of every kind, their clients, an operator, and the checks at the end.
--- behaviors/witness.lua has the checks that are made in each turn.

local dozor = require "dozor"
local keeper = require "dozor.failover.keeper"
local request = require "dozor.runtime.request"
local store = require "dozor.store.client"
local verdict = require "verdict"

local S, random, address = dozor.supervisor, math.random, dozor.address
local remember, remembered = dozor.sim.remember, dozor.sim.remembered

local ROOMS = 4
local TOLERANT = { max_restarts = 1000, within_ms = 1000 }
local life = ("%s.%d"):format(dozor.node():match "^[^@]+", random(1e6))
local is_graceful, is_stopping, running = false, false, 0

local sent = {} -- the number of the last cast, by stream, of those that must arrive

local function pick(list) return list[random(#list)] end
local function is_storm() return dozor.sim.phase() == "storm" and not is_stopping end
local function address_of(key) return address(key:match "^(.-)/(.*)$") end

-- -------------------------------------------------------------------------------------------------------------- supervisors --

local function children(name, ...)
  local list = {}
  for i, id in ipairs { ... } do list[i] = { id = id, behavior = "witness", args = { name, id } } end
  return list
end

local ALWAYS_ON = { "jobs/a", "jobs/b", "tree/a", "tree/b" }
local keys = { unpack(ALWAYS_ON) }
for i = 1, ROOMS do keys[#keys + 1] = "rooms/" .. i end

local function ensure_all()
  S.ensure { name = "rooms", child_template = { behavior = "witness", args = { "rooms" } }, idle_timeout = pick { 20, 300, 2000 }, rebalance = true }
  S.ensure { name = "jobs", children = children("jobs", "a", "b"), node_selector = pick { "hash", "least_loaded", "round_robin" } }
  S.ensure { name = "tree", strategy = "one_for_all", children = children("tree", "a", "b"), node_selector = "random", restart_intensity = TOLERANT }
end

--- Every node competes for this supervisor, so that in a partition two copies want the same records.
local function compete()
  local spec = { name = "plain", children = children("plain", "a", "b"), node_selector = "random", restart_intensity = TOLERANT }
  while not is_stopping and dozor.sim.phase() ~= "settled" do
    if not dozor.whereis "plain" then pcall(S.start, spec) end
    dozor.sleep(2000)
  end
end

-- ------------------------------------------------------------------------------------------------------------------ clients --

--- The errors that faults may cause.
local EXPECTED = { timeout = true, call_failed = true, child_start_failed = true, supervisor_not_found = true }

--- Returns the reply, or nil if the call has failed.
local function call(key, message, options)
  local ok, reply = pcall(dozor.call, address_of(key), message, options)
  if ok then return reply end
  if is_graceful and not is_stopping or not (EXPECTED[reply.code] or is_stopping) then
    verdict.fail("a call fails", "%s: %s", key, tostring(reply))
  end
end

--- Makes a call that replies with the count, which must include every change that was acknowledged before.
local function count(key, message, options)
  local before = remembered()["count " .. key] or 0
  local reply = call(key, message, options)
  if not reply then return end
  if reply < before + (message.add and not message.client and 1 or 0) and not message.is_repeat then
    verdict.fail("a read is stale", "%s replies %d, and %d was acknowledged", key, reply, before)
  end
  if reply > (remembered()["count " .. key] or 0) then remember("count " .. key, reply) end
  return reply
end

local actions = {}

function actions.read(key) count(key, { wait_ms = random(4) == 1 and random(300) or nil }, pick { 15000, { retry = true } }) end

function actions.add(key) count(key, { add = true }) end

--- Repeats a call with an id until it is answered, and sometimes once more.
function actions.add_once(key, client)
  client.number = client.number + 1
  local message = { add = true, client = client.name, number = client.number }
  local options = { id = client.name .. " " .. client.number, timeout_ms = not is_graceful and pick { 50, 3000 } or nil }
  local reply = count(key, message, options)
  message.is_repeat = true
  while not reply and is_storm() do
    dozor.sleep(random(500))
    reply = count(key, message, options)
  end
  if not reply or random(2) == 1 then return end
  dozor.sleep(random(500))
  local again = count(key, message, options)
  if again and again ~= reply then verdict.fail("an id is applied twice", "%s replies %d, and then %d", key, reply, again) end
end

function actions.alarm(key, client)
  client.number = client.number + 1
  local name = client.name .. "." .. client.number
  if count(key, { alarm = name, delay_ms = pick { 0, 500, 3000, 10000 } }) then remember(("alarm %s %s"):format(key, name), true) end
end

--- A burst of casts, one of which may crash the child.
function actions.casts(key, client)
  local stream = ("%s %s"):format(key, client.name)
  for _ = 1, random(8) do
    client.casts[key] = (client.casts[key] or 0) + 1
    local crash = random(12) == 1
    dozor.cast(address_of(key), { sender = client.name, number = client.casts[key], is_lossless = is_graceful, crash = crash })
    if random(2) == 1 then dozor.sleep(random(3) - 1) end
  end
  sent[stream] = is_graceful and client.casts[key] or nil
end

function actions.made_up() call("rooms/ghost " .. random(1000), {}) end

local MIX = { "read", "read", "read", "add", "add_once", "add_once", "alarm", "casts", "casts", "made_up" }

--- Each client prefers a few children, so that its routes are warm when a fault comes.
local function be_client(name)
  local client, mine = { name = name, number = 0, casts = {} }, { pick(keys), pick(keys) }
  running = running + 1
  while is_storm() do
    actions[pick(MIX)](random(4) == 1 and pick(keys) or pick(mine), client)
    dozor.sleep(random(700))
  end
  running = running - 1
end

-- ----------------------------------------------------------------------------------------------------------------- operator --

local operations = {}

function operations.drain()
  if is_graceful and remembered().draining then return end -- with all nodes draining, no child could start
  remember("draining", true)
  request.ask(require("dozor.core").system(), request.DRAIN, true)
  keeper.ask("drain", true)
  dozor.sleep(random(2000))
  request.ask(require("dozor.core").system(), request.DRAIN, false)
  keeper.ask("drain", false)
  remember("draining", false)
end

function operations.rebalance() keeper.ask("rebalance", {}) end

function operations.move()
  local name, id = pick(keys):match "^(.-)/(.*)$"
  pcall(S.restart_child, name, id, pick(dozor.cluster.nodes()).id)
end

function operations.turn_on()
  local id = "on " .. random(3)
  if pcall(S.ensure_child, "rooms", id) then remember("on rooms/" .. id, true) end
end

function operations.kill()
  local ok, pid = pcall(dozor.whereis, address_of(pick(keys)))
  if ok and pid and not is_graceful then dozor.kill(pid) end
end

local function check_invariants()
  local ok, err = pcall(keeper.ask, "check")
  if not ok and not is_stopping then verdict.fail("an invariant", "%s", tostring(err)) end
end

local function be_operator()
  while is_storm() do
    operations[pick { "drain", "rebalance", "move", "move", "turn_on", "kill", "kill" }]()
    check_invariants()
    dozor.sleep(random(4000))
  end
end

-- ------------------------------------------------------------------------------------------------------------------- checks --

--- Calls `fn(rest, value)` for each note whose key begins with the word, in the order of the keys.
local function each_note(word, fn)
  local found = {}
  for key in pairs(remembered()) do found[#found + 1] = key:match("^" .. word .. " (.*)") end
  table.sort(found)
  for _, rest in ipairs(found) do fn(rest, remembered()[word .. " " .. rest]) end
end

local function check_running(key) assert(dozor.whereis(address_of(key)), "an always-on child does not run: " .. key) end

--- The checks that wake no child come first.
local function check_cluster()
  for _, key in ipairs(ALWAYS_ON) do check_running(key) end
  each_note("on", check_running)
  each_note("alarm", function(alarm) assert(remembered()["rang " .. alarm], "an alarm is lost: " .. alarm) end)
  for _, key in ipairs(keys) do
    assert(count(key, {}), "a child does not reply: " .. key)
    assert(not next(call(key, { alarms = true })), "an alarm is lost: " .. key)
  end
  if not is_graceful then store.ask("prune", 86400000, 0) end -- a crash leaves empty records, which the scan deletes once a minute
  assert(#store.ask("list", "rooms/ghost", "rooms/ghosu") == 0, "a made-up id has left a record")
end

local function check_node()
  assert(keeper.ask("status").lease.state == "valid", "this node has no lease")
  assert(running == 0, "a client still waits")
  for stream, number in pairs(sent) do assert(remembered()["cast " .. stream] == number, "a cast is lost: " .. stream) end
  check_invariants()
  for _, pid in ipairs(dozor.processes()) do
    if (dozor.info(pid) or {}).behavior == "witness" then -- a second process of an owner would notice that in its turn
      assert(pcall(dozor.call, pid, {}) or not dozor.alive(pid), "a child lives and does not reply: " .. pid)
    end
  end
end

--- An error in a client or in the operator fails the run.
local function spawn(fn, ...)
  dozor.spawn(function(...)
    local ok, err = pcall(fn, ...)
    if not ok and not is_stopping then verdict.fail("a client raises no error", "%s", tostring(err)) end
  end, { ... })
end

local function check_once(name, fn)
  local is_done = false
  dozor.sim.check(name, function()
    if not is_done then fn() end
    is_done = true
  end)
end

---@param options { is_graceful: boolean }
return function(options)
  is_graceful = options.is_graceful
  dozor.on_shutdown(function() is_stopping = true end)
  ensure_all()
  if not is_graceful then
    keys[#keys + 1], keys[#keys + 2] = "plain/a", "plain/b"
    spawn(compete)
  end
  for i = 1, 2 do spawn(be_client, life .. "." .. i) end
  spawn(be_operator)
  check_once("this node has recovered", check_node)
  if dozor.node():find "^n1@" then check_once("the cluster has recovered", check_cluster) end
end
