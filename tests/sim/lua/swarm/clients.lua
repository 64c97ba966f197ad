--- The clients and the operator of one node of swarm.lua. They check the guarantees that a caller can see.

local core = require "dozor.core"
local dozor = require "dozor"
local coordinator = require "dozor.routing.coordinator"
local mix = require "swarm.mix"
local orders = require "swarm.orders"
local request = require "dozor.runtime.request"
local specs = require "swarm.specs"
local verdict = require "verdict"

local S, random = dozor.supervisor, math.random
local remember, remembered = dozor.sim.remember, dozor.sim.remembered

local M = {
  running = 0, -- the number of clients that have not finished
  sent = {}, -- for each stream that must not lose casts, the number of its last cast
}

local is_stopping = false
local observer

local node_name = dozor.node():match "^[^@]+"

--- Whether another node is drained, and the third cannot take this node's children either.
local function is_stranded()
  local notes = remembered()
  for _, name in ipairs { "n1", "n2", "n3" } do
    if name ~= node_name and name ~= notes.draining and notes["serving " .. name] then return false end
  end
  return notes.draining and notes.draining ~= node_name
end

remember("stranded " .. dozor.node(), false) -- see behaviors/witness.lua
dozor.on_shutdown(function() -- registered before the supervisors start, which may be slow
  is_stopping = true
  if is_stranded() then remember("stranded " .. dozor.node(), true) end
  remember("serving " .. node_name, false)
end)

local function pick(list) return list[random(#list)] end
local function is_storm() return dozor.sim.phase() == "storm" and not is_stopping end
local function supervisor_of(key) return key:match "^[^/]+" end

function M.address_of(key) return dozor.address(key:match "^(.-)/(.*)$") end

-- --------------------------------------------------------------------------------------------------------------------- calls --

local BY_FAULTS = { timeout = true, call_failed = true, child_start_failed = true, supervisor_not_found = true }
local TIMEOUT_MS = mix.is_graceful and 30000 or 15000 -- long enough to wait behind long handlers

local function is_planned(err) return tostring(err):find "a planned crash" or tostring(err):find "changed in place" end

--- While one node is drained, a second may be stopping and the third starting. A call with a short timeout then finds no node.
local function is_due_to_drain(err)
  local cause = err.code == "child_start_failed" and err.cause
  if type(cause) ~= "table" or cause.code ~= "no_available_node" then return false end
  local notes = remembered()
  return notes.draining and not (notes["serving n1"] and notes["serving n2"] and notes["serving n3"])
end

--- Whether the run's faults, limits or planned crashes can make a call fail with this error.
local function is_explained(err, key, message, options, was_late)
  if is_stopping or err.code == options.expected then return true end
  if err.code == "overloaded" and was_late and (options.timeout_ms or not mix.is_graceful) then return true end
  if err.code == "overloaded" then return mix.small_mailbox or mix.max_children end
  if not mix.is_graceful then return BY_FAULTS[err.code] end
  if err.code == "timeout" then return options.timeout_ms ~= nil end
  if options.timeout_ms and is_due_to_drain(err) then return true end
  if err.code == "child_start_failed" then return is_planned(err) or key == "jobs/new" end
  if err.code ~= "call_failed" then return false end
  local lacks_capacity = err.reason == "shutdown" or type(err.reason) == "table" and err.reason.code == "overloaded" -- in its retry
  if lacks_capacity then return mix.max_children and supervisor_of(key) == "rooms" end
  return message.ending and is_planned(err)
end

--- Returns the reply, or nil and the error.
---@param options? { id: string?, retry: boolean?, timeout_ms: number?, expected: string? } `expected` is an error code
function M.call(key, message, options)
  options = options or {}
  local began, timeout_ms = dozor.now(), options.timeout_ms or TIMEOUT_MS
  local ok, result = pcall(dozor.call, M.address_of(key), message, { id = options.id, retry = options.retry, timeout_ms = timeout_ms })
  if ok then return result end
  if result.code == "timeout" and dozor.now() < began + timeout_ms - 1 then
    verdict.fail("a call times out early", "%s after %d ms: %s", key, dozor.now() - began, tostring(result))
  end
  if not is_explained(result, key, message, options, dozor.now() - began > 0.45 * timeout_ms) then
    verdict.fail("a call fails", "%s (%s): %s", key, message.ending or message.work_ms and "slow" or "plain", tostring(result))
  end
  return nil, result
end

--- Makes a call that replies with the count, which must include every change that was acknowledged before.
function M.count(key, message, options)
  local before = remembered()["count " .. key] or 0
  local reply, err = M.call(key, message, options)
  if not reply then return nil, err end
  local least = before + (message.add and not message.client and 1 or 0)
  if reply < least and not (options and options.is_repeat) then
    verdict.fail("a read is stale", "%s replies %d, and %d was acknowledged", key, reply, before)
  end
  if reply > (remembered()["count " .. key] or 0) then remember("count " .. key, reply) end
  return reply
end

local call, count = M.call, M.count

local function next_name(client)
  client.number = client.number + 1
  return client.name .. "." .. client.number
end

local function short_timeout() return mix.short_timeout and pick { 50, 3000 } or nil end

local function cast(key, client, message)
  local is_lossless = mix.is_graceful and not mix.small_mailbox and not mix.max_children
  client.casts[key] = (client.casts[key] or 0) + 1
  message.sender = client.name
  message.number = client.casts[key]
  message.is_lossless = is_lossless
  if is_lossless then M.sent[key .. " " .. client.name] = message.number end
  dozor.cast(M.address_of(key), message)
end

-- ---------------------------------------------------------------------------------------------------------------- basic load --

local basic = {}

function basic.read(key)
  count(key, { work_ms = random(4) == 1 and random(300) or nil }, { retry = random(2) == 1, timeout_ms = short_timeout() })
end

function basic.add(key, client) count(key, { add = true, once = next_name(client) }) end

--- Repeats a call with an id until it gets a reply, and sometimes once more.
function basic.add_once(key, client)
  local options = { id = next_name(client), timeout_ms = short_timeout() }
  local message = { add = true, client = client.name, number = client.number }
  local reply = count(key, message, options)
  options.is_repeat = true
  while not reply and is_storm() do
    dozor.sleep(random(500))
    reply = count(key, message, options)
  end
  if not reply or random(2) == 1 then return end
  dozor.sleep(random(500))
  local again = count(key, message, options)
  if again and again ~= reply then verdict.fail("an id is applied twice", "%s replies %d, and then %d", key, reply, again) end
end

function basic.alarm(key, client, delay_ms)
  local name = next_name(client)
  if count(key, { alarm = name, delay_ms = delay_ms or pick { 0, 500, 3000, 10000 } }) then
    remember(("alarm %s %s"):format(key, name), true)
  end
end

--- A burst of casts, one of which may crash the child.
function basic.casts(key, client)
  for _ = 1, random(8) do
    cast(key, client, { crash = specs.may_crash(supervisor_of(key)) and random(12) == 1 })
    if random(2) == 1 then dozor.sleep(random(3) - 1) end
  end
end

function basic.made_up() call("ghosts/plain " .. random(1000), {}) end

local BASIC = { "read", "read", "read", "add", "add_once", "add_once", "alarm", "casts", "casts", "made_up" }

-- ------------------------------------------------------------------------------------------------------------------ features --

--- The action of each feature that has one.
local features = {}

function features.alarm_in_cast(key, client) cast(key, client, { alarm = next_name(client), delay_ms = random(3000) }) end

function features.alarm_in_nested_child(_, client)
  local id = next_name(client)
  local ok, is_set = pcall(function() return dozor.call(S.ensure_child(dozor.whereis(M.address_of "shop/orders"), id), "open") end)
  if ok and is_set then remember(("alarm shop/orders/%s expire"):format(id), true) end
end

function features.deferred_reply(key) count(key, { ending = "deferred_reply" }, { retry = random(2) == 1 }) end

--- The handler changes the state and returns nothing, so the call fails, but its request id is still recorded.
function features.no_reply(key, client)
  local options = { id = next_name(client), expected = "unhandled_call" }
  for _ = 1, 2 do call(key, { add = true, client = client.name, number = client.number, ending = "no_reply" }, options) end
end

function features.forwarded_error(key, client)
  call(key, { once = next_name(client), ending = "forwarded_error" }, { expected = "noproc" })
end

function features.id_conflict(key, client)
  local options = { id = next_name(client) }
  if not count(key, { add = true }, options) then return end
  options.expected = "id_conflict"
  if call(key, { add = true, work_ms = 1 }, options) then verdict.fail("another message gets the reply of an id", "%s", key) end
end

function features.read_with_id(_, client) call("ghosts/with id " .. random(1000), {}, { id = next_name(client) }) end

for _, ending in ipairs { "early_reply", "returned_state", "monitor_before_raise", "group_before_raise" } do
  features[ending] = function(key)
    if specs.may_crash(supervisor_of(key)) then count(key, { add = true, ending = ending, observer = observer }) end
  end
end

function features.helper(key) count(key, { helper_ms = random(3000) }) end

function features.start_timeout() call("sluggish/" .. random(1000), {}, { expected = "child_start_failed" }) end

function features.short_job(_, client)
  local name, restart = next_name(client), pick { "transient", "temporary" }
  local ok = pcall(S.start_child, "chores", { id = name, behavior = "chore", args = { name, restart }, restart = restart })
  if ok and not remembered()["chore " .. name] then verdict.fail("a start succeeds without init", "%s", name) end
end

function features.long_handler(key)
  if random(2) == 1 then count(key, { add = true, work_ms = 2600 + random(1400) }) end
end

function features.backlog(key, client)
  if random(2) == 1 then return end
  for _ = 1, 20 do cast(key, client, { work_ms = 150 }) end
  count(key, {})
end

--- Makes several calls at once, so that their turns are committed together. Some of them share a request id.
function features.crowd(key, client)
  local name = next_name(client)
  local once = { add = true, client = name, number = 1 }
  local calls = {
    function() count(key, {}) end,
    function() count(key, { add = true }) end,
    function() count(key, { add = true }) end,
    function() count(key, { add = true, work_ms = random(100) }) end,
    function() count(key, once, { id = name, is_repeat = true }) end,
    function() count(key, once, { id = name, is_repeat = true }) end,
    function() count(key, { add = true }, { id = next_name(client) }) end,
  }
  if specs.may_crash(supervisor_of(key)) then
    table.insert(calls, function() count(key, { add = true, ending = "raise" }) end)
    if not mix.is_graceful then table.insert(calls, function() count(key, { work_ms = 1, ending = "kill" }) end) end
  end
  local monitors = {}
  while #calls > 2 do monitors[select(2, dozor.spawn(table.remove(calls, random(#calls)), {}, { monitor = true }))] = true end
  while next(monitors) do monitors[dozor.receive().ref] = nil end
end

--- Fills the mailbox, so that it is full when the alarm is due.
function features.small_mailbox(key, client)
  basic.alarm(key, client, 300)
  cast(key, client, { work_ms = 600 })
  dozor.sleep(100)
  for _ = 1, 6 do cast(key, client, {}) end
end

function features.old_code(_, client)
  local id = next_name(client)
  if not call("orders/" .. id, "open") then return end
  remember("order orders/" .. id, true)
  pcall(S.restart_child, "orders", id, pick(dozor.cluster.nodes()).id)
end

function features.enqueue(key)
  local ending = specs.may_crash(supervisor_of(key)) and random(10) == 1 and "raise" or nil
  count(key, { add = true, enqueue = { to = pick(specs.receivers), count = random(3) }, ending = ending })
end

function features.failing_message(key)
  local failure = pick { "slow", "raise", mix.is_graceful and "raise" or "kill" }
  count(key, { enqueue = { to = pick(specs.receivers), count = random(3), failure = failure } })
end

--- Enqueues more than a page of messages.
function features.message_backlog(key)
  local failure = mix.failing_message and random(2) == 1 and "raise" or nil
  if random(4) == 1 then count(key, { enqueue = { to = pick(specs.receivers), count = 100 + random(150), failure = failure } }) end
end

--- Enqueues a message twice with one id, and notes which witness must get a message from `sender`.
local function enqueue_twice(address, message, sender, witness)
  for _ = 1, 2 do
    local ok, err = pcall(dozor.enqueue, address, message, { id = sender })
    if ok then remember(("message %s from %s"):format(witness, sender), true) end
    if not ok and (mix.is_graceful or err.code ~= "timeout") then error(err, 0) end
    dozor.sleep(random(300))
  end
end

function features.outside_message(_, client)
  local sender, witness = next_name(client), pick(specs.receivers)
  enqueue_twice(M.address_of(witness), { sender = sender, number = 1 }, sender, witness)
end

--- Sets an alarm for a time at which a message has already been committed, behind one that is slow.
function features.deadline(_, client)
  local witness, sender = pick(specs.receivers), nil
  for _, failure in ipairs { "slow", false } do
    sender = next_name(client)
    if not pcall(dozor.enqueue, M.address_of(witness), { sender = sender, number = 1, failure = failure }) then return end
  end
  count(witness, { deadline = { at = dozor.wall_ms(), after = sender } })
end

function features.forget(_, client)
  local sender, witness = next_name(client), pick(specs.receivers)
  enqueue_twice(M.address_of("memos/" .. random(2)), { sender = sender, witness = M.address_of(witness) }, sender, witness)
end

function features.workflow(_, client)
  local id, witness = next_name(client), pick(specs.receivers)
  local key = "errands/" .. id
  if not call(key, { start = { witness = M.address_of(witness) } }, { retry = true }) then return end
  remember("errand " .. id, true)
  if random(2) == 1 then pcall(dozor.enqueue, M.address_of(key), { signal = "go" }) end
  if random(2) == 1 then call(key, "await", { retry = true }) end
end

local arena_actions = {}

function arena_actions.play(key) call(key, { work_ms = random(2) == 1 and random(300) or nil }) end

function arena_actions.crash(key) call(key, { work_ms = random(100), ending = "raise" }) end

local function note_committed(key, state)
  if state then remember(("committed %s %s"):format(key, state), true) end
end

--- Repeats a call with an id. Every reply must name the same state.
function arena_actions.play_once(key, client)
  local options = { id = next_name(client), timeout_ms = short_timeout() }
  local message, first = { client = client.name, number = client.number }, nil
  for _ = 1, 2 do
    local state = call(key, message, options)
    if first and state and state ~= first then verdict.fail("an id is applied twice", "%s replies %s, and then %s", key, first, state) end
    first = first or state
    note_committed(key, state)
    dozor.sleep(random(500))
  end
end

function arena_actions.send(key) note_committed(key, call(key, { enqueue = pick(random(2) == 1 and specs.arenas or specs.receivers) })) end

function arena_actions.receive(key, client)
  local sender = next_name(client)
  enqueue_twice(M.address_of(key), { sender = sender, number = 1 }, sender, key)
end

function arena_actions.move(key) pcall(S.restart_child, "arenas", key:match "[^/]+$", pick(dozor.cluster.nodes()).id) end

--- Stops an arena that has unsaved turns, in the middle of a handler. That may fail the calls of other players.
function arena_actions.interrupt(key)
  if mix.is_graceful or not call(key, {}) then return end
  local ok, pid = pcall(dozor.whereis, M.address_of(key))
  if not (ok and pid) then return end

  dozor.cast(pid, { work_ms = 2000 })
  pcall(dozor.stop, pid, "shutdown", 1000)
end

local ARENA_ACTIONS = { "play", "play", "play", "play", "play_once", "play_once", "send", "send", "receive", "crash", "move", "interrupt" }

local function be_player(name)
  local client = { name = name, number = 0 }
  M.running = M.running + 1
  while is_storm() do
    arena_actions[pick(ARENA_ACTIONS)](pick(specs.arenas), client)
    dozor.sleep(random(300))
  end
  M.running = M.running - 1
end

--- Each client prefers a few children, so that it has cached routes when a fault occurs.
local function be_client(name)
  local client = { name = name, number = 0, casts = {} }
  local mine = { pick(specs.witnesses), pick(specs.witnesses) }
  local special = {}
  for _, feature in ipairs(mix.names) do table.insert(special, features[feature]) end
  M.running = M.running + 1
  while is_storm() do
    local action = special[1] and random(3) == 1 and pick(special) or basic[pick(BASIC)]
    action(random(4) == 1 and pick(specs.witnesses) or pick(mine), client)
    dozor.sleep(random(600))
  end
  M.running = M.running - 1
end

local function be_customer(name, role)
  local numbers = { name = name, number = 0 }
  local client = { next_name = function() return next_name(numbers) end, is_stopping = function() return is_stopping end }
  client.is_due_to_drain = is_due_to_drain
  M.running = M.running + 1
  while is_storm() do
    orders[role](client)
    dozor.sleep(random(300))
  end
  M.running = M.running - 1
end

--- Only handlers that fail send messages to the observers.
local function observe()
  dozor.groups.join "observers"
  local message = dozor.receive()
  verdict.fail("a failed handler's message is delivered", "%s", type(message) == "table" and message.message or message)
end

-- ------------------------------------------------------------------------------------------------------------------ operator --

local operations = {}

function operations.drain()
  -- If no node is left to take a child, its calls may fail.
  if mix.is_graceful and (remembered().draining or #dozor.cluster.nodes() < 3) then return end
  remember("draining", node_name)
  request.call(core.system(), request.DRAIN, true)
  coordinator.call("drain", true)
  dozor.sleep(random(2000))
  request.call(core.system(), request.DRAIN, false)
  coordinator.call("drain", false)
  remember("draining", false)
end

function operations.rebalance() coordinator.call("rebalance", {}) end

--- Inside a tree, or if the child is on that node already, a move is a restart as in OTP, which may interrupt a busy child.
function operations.move()
  local name, id = pick(specs.witnesses):match "^(.-)/(.*)$"
  local may_be_busy = name == "tree" or mix.long_handler or mix.backlog or mix.deferred_reply
  if mix.is_graceful and may_be_busy then return end
  local node = pick(dozor.cluster.nodes()).id
  dozor.sim.note(("moving %s/%s to %s"):format(name, id, node))
  local ok, err = pcall(S.restart_child, name, id, node)
  if not ok then dozor.sim.note(("the move of %s/%s has failed: %s"):format(name, id, tostring(err))) end
end

function operations.turn_on()
  local id = "on " .. random(3)
  if not mix.max_children and pcall(S.ensure_child, "rooms", id) then remember("on rooms/" .. id, true) end
end

function operations.kill()
  local ok, pid = pcall(dozor.whereis, M.address_of(pick(specs.witnesses)))
  if ok and pid and not mix.is_graceful then dozor.kill(pid) end
end

function M.check_invariants()
  local ok, err = pcall(coordinator.call, "check")
  if not ok and not is_stopping then verdict.fail("an invariant", "%s", tostring(err)) end
end

local function be_operator()
  local pause_ms = mix.choose("operator", { 2000, 4000, 20000 })
  while is_storm() do
    operations[pick { "drain", "rebalance", "move", "move", "turn_on", "kill", "kill" }]()
    M.check_invariants()
    dozor.sleep(random(pause_ms))
  end
end

--- Spawns a client or the operator. Any uncaught error fails the run, even an error that a fault has caused.
local function spawn(fn, ...)
  return dozor.spawn(function(...)
    local ok, err = pcall(fn, ...)
    if not ok and not is_stopping then verdict.fail("a client raises no error", "%s", tostring(err)) end
  end, { ... })
end

function M.start()
  local lives = (remembered()["lives " .. node_name] or 0) + 1
  remember("lives " .. node_name, lives)
  local life = ("%s.%d"):format(node_name, lives)
  if remembered().draining == node_name then remember("draining", false) end -- a restart ends a drain
  remember("serving " .. node_name, not is_stopping)
  if mix.monitor_before_raise or mix.group_before_raise then observer = spawn(observe) end
  for i = 1, 2 do spawn(be_client, life .. "." .. i) end
  for i = 1, mix.reference and 2 or 0 do spawn(be_customer, life .. ".c" .. i, "act") end
  if mix.long_poll then spawn(be_customer, life .. ".p", "poll") end
  if mix.handover then spawn(be_customer, life .. ".h", "hand_over") end
  if mix.repeated_work then spawn(be_customer, life .. ".r", "pay") end
  if mix.checkpoints then spawn(be_player, life .. ".a") end
  if mix.expired_ids then spawn(orders.expire_ids) end
  spawn(be_operator)
end

return M
