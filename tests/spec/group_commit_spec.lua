--- group_commit_spec.lua - a durable child with a backlog, on a store that the test controls. Run with `--store memory`.
--- Covers: core/vm/lib/group.c

local core = require "dozor.core"
local dozor = require "dozor"
local store = require "held_store"
local test_seed = require "support.seed"

local S = dozor.supervisor

expect_crashes { "boom", "too_large", "a function cannot be sent" }

--- A message is the number of a function in this list, which the child runs as its handler.
local turns = {}

local function run_turn(number, state, from) return turns[number](state, from) end

dozor.behaviors.register("grouped", {
  durable = { "n" },
  init = function() return { n = 0 } end,
  handle_call = run_turn,
  handle_cast = function(number, state) run_turn(number, state) end,
  handle_info = function() end,
})

local function turn(fn)
  turns[#turns + 1] = fn
  return #turns
end

local ADD = turn(function(state)
  state.n = state.n + 1
  return state.n
end)
local READ = turn(function(state) return state.n end)
local BLOCK = turn(function() return dozor.receive "infinity" end)

local Child = {}
Child.__index = Child

local started = {}

--- Wraps a test, so that it stops the supervisors that it has started.
local function with_cleanup(fn)
  return function()
    fn()
    while started[1] do S.stop(table.remove(started)) end
  end
end

local function test(name, fn) it(name, with_cleanup(fn)) end
local function test_in_real_time(name, fn) it_in_real_time(name, with_cleanup(fn)) end

local function start(mailbox_limit)
  local name = "grouped_" .. dozor.unique_id()
  local child = { id = "only", behavior = "grouped", mailbox_limit = mailbox_limit }
  table.insert(started, S.start { name = name, children = { child }, restart_intensity = { max_restarts = 10000, within_ms = 1 } })
  return setmetatable({ name = name, key = name .. "/only" }, Child)
end

function Child:saved()
  local saved = store.saved(self.key)
  return saved and saved.fields.n or 0
end

--- Waits until the child is running, and makes it wait in a handler, so that a backlog can form.
function Child:block()
  wait_until(function()
    local child = S.child(self.name, "only")
    self.pid = child.status == "pending" and S.restart_child(self.name, "only") or child.pid -- it has lost its record
    return self.pid and pcall(dozor.call, self.pid, READ)
  end)
  self.outcomes, self.pending = {}, 0
  dozor.cast(self.pid, BLOCK)
  wait_until(function() return dozor.info(self.pid).status == "waiting" end)
  store.saves, store.look_ups = 0, 0
  return self
end

--- Adds a call to the backlog. Its reply, or its error's code, goes to `outcomes`.
function Child:call(number, id)
  local index = #self.outcomes + 1
  self.outcomes[index] = false
  self.pending = self.pending + 1
  dozor.spawn(function()
    local ok, reply = pcall(dozor.call, self.pid, number, { id = id })
    self.outcomes[index] = ok and reply or reply.code
    self.pending = self.pending - 1
  end)
end

function Child:go() dozor.send(self.pid, "go") end

--- Returns the outcomes when every call has one.
function Child:await()
  wait_until(function() return self.pending == 0 end)
  return self.outcomes
end

function Child:run()
  self:go()
  return self:await()
end

test("a backlog is saved together, and its output leaves in order after the commit", function()
  local child, me = start():block(), dozor.self()
  local tell = turn(function(state)
    dozor.send(me, state.n)
    dozor.send_after(0, me, "timer")
    return state.n
  end)
  for _, number in ipairs { ADD, tell, ADD, READ } do child:call(number) end
  dozor.cast(child.pid, turn(function() dozor.send(me, "last") end))
  store.holds = "save"
  child:go()
  wait_until(function() return #store.held == 1 end)
  expect_no_message()
  equal(child.outcomes, { false, false, false, false })
  store.release()
  equal({ child:await(), store.saves, child:saved() }, { { 1, 1, 2, 2 }, 1, 2 })
  equal({ expect_message(), expect_message(), expect_message() }, { 1, "last", "timer" })
end)

it("the callers of a unit share a save, also if its handler takes no `from`", function()
  dozor.behaviors.register("plain", { durable = true, init = function() return { n = 0 } end,
    handle_call = function(_, state) return turns[ADD](state) end })
  S.start_shared { name = "plain", child_template = { behavior = "plain" } }
  local replies = {}
  store.saves = 0
  for _ = 1, 20 do
    dozor.spawn(function()
      local reply = dozor.call(dozor.address("plain", "x"), "add")
      replies[#replies + 1] = reply
    end)
  end
  wait_until(function() return #replies == 20 end)
  equal({ replies[1], replies[20] }, { 1, 20 })
  truthy(store.saves < 20)
  S.stop "plain"
end)

test("calls that have waited for an unavailable store are not refused as overloaded", function()
  local child = start():block()
  local address, replies = dozor.address(child.name, "only"), {}
  child:go()
  equal(dozor.call(address, READ), 0)
  store.holds = "save"
  child:call(ADD)
  wait_until(function() return #store.held == 1 end)
  for i = 1, 3 do
    dozor.spawn(function() replies[i] = select(2, pcall(dozor.call, address, ADD, 2000)) end)
  end
  dozor.sleep(1100) -- the outage
  store.release()
  wait_until(function() return #replies == 3 end)
  equal(replies, { 2, 3, 4 })
end)

test("a backlog of reads is answered without the store", function()
  local child = start():block()
  for _ = 1, 3 do child:call(READ) end
  equal({ child:run(), store.saves }, { { 0, 0, 0 }, 0 })
end)

test("request ids are looked up and saved together, and a repeat in the same backlog is applied once", function()
  local child = start():block()
  child:call(ADD)
  child:run()
  S.restart_child(child.name, "only")
  child:block():call(READ, "first")
  equal({ child:run(), store.look_ups }, { { 1 }, 0 }) -- the claim has shown that the record has no ids
  S.restart_child(child.name, "only")
  child:block()
  for _, id in ipairs { "a", "b", "c" } do child:call(ADD, id) end
  equal({ child:run(), store.look_ups, store.saves }, { { 2, 3, 4 }, 1, 1 })
  child:block()
  for _, id in ipairs { "d", "b", "e", "d", "e", "a" } do child:call(ADD, id) end
  equal({ child:run(), child:saved() }, { { 5, 3, 6, 5, 6, 2 }, 6 })
end)

test("a new request id is not looked up, and every repeat is recognized, also by a later process", function()
  local child = start():block()
  child:run()
  local function add(first, last)
    store.look_ups = 0
    for i = first, last do equal(dozor.call(child.pid, ADD, { id = "id " .. i }), i) end
    return store.look_ups
  end
  equal(add(1, 5), 0)
  truthy(add(6, 1000) < 30, "only false positives and the growth of the filter may need look-ups")
  add(1, 1000)
  S.restart_child(child.name, "only")
  child:block():run()
  add(990, 1000) -- the process has read only some of the ids
  truthy(add(1001, 1500) < 30)
  add(1, 1500)
  equal(child:saved(), 1500)
end)

test("a repeat receives a deferred reply that was sent after the repeat was looked up", function()
  local child, waiting = start():block(), nil
  local defer = turn(function(_, from)
    waiting = from
    return dozor.NOREPLY
  end)
  child:call(defer, "a")
  child:call(ADD, "b")
  child:call(ADD, "b") -- this repeat begins a look-up, which finds the provisional receipt of "a"
  dozor.cast(child.pid, turn(function() dozor.reply(waiting, "late") end))
  child:call(defer, "a")
  equal(child:run(), { "late", 1, 1, "late" })
end)

for how, fail in pairs { raises = error, exits = dozor.exit } do
  test("a turn that " .. how .. " loses only its own changes, alarms and messages", function()
    local child, me = start():block(), dozor.self()
    child:call(turn(function(state)
      dozor.set_alarm("kept", 1e6)
      return turns[ADD](state)
    end))
    child:call(turn(function(state)
      state.n = 100
      dozor.cancel_alarm "kept"
      dozor.set_alarm("lost", 1e6)
      dozor.send(me, "never")
      fail "boom"
    end))
    equal({ child:run(), child:saved() }, { { 1, "call_failed" }, 1 })
    local alarms = core.unpack(store.run("read", child.key).alarms)
    equal({ alarms.kept ~= nil, alarms.lost ~= nil }, { true, false })
    expect_no_message()
  end)
end

test("an exit signal during the save of a group does not cost its callers their replies", function()
  local child, helper = start():block(), nil
  dozor.cast(child.pid, turn(function() helper = dozor.spawn(dozor.sleep, { "infinity" }, { link = true }) end))
  for _ = 1, 3 do child:call(ADD) end
  store.holds = "save"
  child:go()
  wait_until(function() return #store.held == 1 end)
  dozor.kill(helper)
  wait_until(function() return #store.held == 2 end)
  store.release()
  equal({ child:await(), child:saved() }, { { 1, 2, 3 }, 3 })
end)

test("many repeats of one id share one look-up, and large replies are fetched one at a time", function()
  local child = start():block()
  for _ = 1, 100 do child:call(ADD, "same") end
  equal({ child:run()[100], store.look_ups, child:saved() }, { 1, 1, 1 })
  local large = turn(function(state) return ("x"):rep(5000) .. turns[ADD](state) end)
  child:block()
  for _, id in ipairs { "a", "b", "a", "b" } do child:call(large, id) end
  local replies = child:run()
  equal({ replies[3], replies[4], child:saved() }, { replies[1], replies[2], 3 })
end)

test("a reply that is too large to share a save is committed alone", function()
  local child = start():block()
  child:call(turn(function() return ("x"):rep(900 * 1024) end), "a")
  child:call(turn(function() return ("x"):rep(15.5 * 1024 * 1024) end), "b")
  local replies = child:run()
  equal({ #replies[1], #replies[2] }, { 900 * 1024, 15.5 * 1024 * 1024 })
end)

test("the commit before a wait does not use up the timeout of that wait", function()
  local child = start():block()
  local slow = dozor.spawn { init = function() return {} end, handle_call = function() return dozor.sleep(2) or "done" end }
  child:call(ADD)
  child:call(turn(function() return dozor.call_all({ slow }, "work", 300)[slow] end))
  store.holds = "save"
  child:go()
  wait_until(function() return #store.held == 1 end)
  dozor.sleep(350) -- the outage
  store.release()
  equal(child:await(), { 1, "done" })
  dozor.stop(slow)
end)

test("alarms count towards the size of a record, and fail only the turn that sets too many", function()
  local function set_alarms(first, last)
    return turn(function()
      for i = first, last do dozor.set_alarm(("x"):rep(200) .. i, 1e9) end
      return true
    end)
  end
  local child = start():block()
  child:call(set_alarms(1, 4000))
  child:call(set_alarms(4001, 5000))
  equal(child:run(), { true, "call_failed" })
  equal(S.child(child.name, "only").last_exit.code, "too_large")
end)

test("a state that cannot be saved fails only its own turn", function()
  local child = start():block()
  child:call(ADD)
  child:call(turn(function(state)
    state.n = print
    return true
  end))
  equal({ child:run(), child:saved() }, { { 1, "call_failed" }, 1 })
end)

local echo = dozor.spawn { init = function() return {} end, handle_call = function(message) return message end }

dozor.groups.members "grouped" -- starts the service, which a test must not leave behind

local WAITS = {
  await = function() dozor.await(function(done) done() end) end,
  call = function() dozor.call(echo, 1) end,
  call_all = function() dozor.call_all({ echo }, 1) end,
  ["call with options"] = function() dozor.call(echo, 1, { timeout_ms = 1000 }) end,
  ["a coroutine's sleep"] = function() coroutine.wrap(dozor.sleep)(0) end,
  groups = function() dozor.groups.members "grouped" end,
  ["coroutine.running"] = coroutine.running,
  info = function() dozor.info(echo) end,
  kill = function() dozor.kill "nobody" end,
  receive = function() dozor.receive(0) end,
  ["selective receive"] = function() dozor.receive(0, function() end) end,
  sleep = function() dozor.sleep(0) end,
  spawn = function() dozor.spawn(function() end) end,
  ["spawn with options"] = function() dozor.spawn(function() end, {}, { monitor = true }) end,
  stop = function() dozor.stop "nobody" end,
  ["supervisor.start"] = function() S.stop(S.start { children = {} }) end,
  ["supervisor.list"] = function() S.list() end,
  pg = function() pcall(function() require("dozor.pg").new("postgresql://127.0.0.1:1/none"):query("SELECT 1", {}, 0) end) end,
  http = function() pcall(dozor.http.request, { url = "http://127.0.0.1:1/" }) end,
}

local has_luasocket, socket = pcall(require, "socket")
if has_luasocket then
  WAITS["a datagram, which need not wait,"] = function()
    local udp = socket.udp()
    udp:sendto("x", "127.0.0.1", 9)
    udp:close()
  end
end

for name, wait in pairs(WAITS) do
  local uses_socket = name == "pg" or name == "http" or name:find "datagram"
  local define = uses_socket and test_in_real_time or test
  define(name .. " commits the earlier turns first, but not the running one", function()
    local child = start():block()
    child:call(ADD)
    child:call(turn(function(state)
      state.n = 100
      wait()
      return child:saved()
    end))
    equal({ child:run(), child:saved() }, { { 1, 1 }, 100 })
  end)
end

test("the commit before a wait does not release what the running turn holds back", function()
  local child, me = start():block(), dozor.self()
  child:call(ADD)
  child:call(turn(function()
    dozor.send(me, "never")
    dozor.info(echo)
    error "boom"
  end))
  equal(child:run(), { 1, "call_failed" })
  expect_no_message()
end)

test("where Lua cannot wait, a call fails as usual and the group stays intact", function()
  local child = start():block()
  local function code_of(fn) return select(2, pcall(string.gsub, "x", ".", fn)).code end
  local function call() dozor.call(echo, 1) end
  child:call(ADD)
  child:call(turn(function() return code_of(call) .. " " .. code_of(coroutine.wrap(call)) end))
  child:call(ADD)
  equal({ child:run(), child:saved() }, { { 1, "cannot_wait cannot_wait", 2 }, 2 })
end)

test("a group does not make a small mailbox refuse the calls that it has accepted", function()
  local child = start(5):block()
  child:call(turn(function(state)
    for _ = 1, 5 do child:call(ADD) end
    return turns[ADD](state)
  end))
  equal(child:run(), { 1, 2, 3, 4, 5, 6 })
end)

test_in_real_time("a long backlog, large messages and slow handlers are saved in several groups", function()
  local function saves_for(count, fn)
    local child = start():block()
    local number = turn(function(state)
      fn()
      state.n = state.n + 1
    end)
    for _ = 1, count do dozor.cast(child.pid, number) end
    child:call(READ)
    equal(child:run(), { count })
    return store.saves
  end
  local function work()
    local ends = dozor.now() + 11
    while dozor.now() < ends do end
  end
  truthy(saves_for(3000, function() end) >= 3)
  truthy(saves_for(4, function() dozor.cast(echo, ("x"):rep(600000)) end) >= 2)
  truthy(saves_for(4, work) >= 2)
end)

-- ----------------------------------------------------------------------------------------------------------------- the model --

--- The turns of a random history. `ends` says whether the turn ends the process: "cleanly" if all earlier turns must be
--- committed, and "abruptly" if they may be lost.
local KINDS = {
  { name = "add", weight = 6, adds = true },
  { name = "read", weight = 3 },
  { name = "cast", weight = 3, adds = true },
  { name = "add with an id", weight = 8, adds = true, has_id = true },
  { name = "wait", weight = 2, adds = true },
  { name = "raise", weight = 1, ends = "cleanly" },
  { name = "exit", weight = 1, ends = "cleanly" },
  { name = "kill", weight = 1, ends = "abruptly" },
  { name = "lose the record", weight = 1, adds = true, ends = "abruptly" },
}

local DECK = {}
for _, kind in ipairs(KINDS) do
  for _ = 1, kind.weight do DECK[#DECK + 1] = kind end
end

--- Runs a history in a model where every turn commits alone. Sets each step's `reply`, `note` and `n`, the state after it.
--- Returns the number of steps before the one that ends the process, and how it ends.
local function run_model(history, n, receipts)
  local added = setmetatable({}, { __index = receipts })
  for i, step in ipairs(history) do
    step.before = n
    if step.kind.ends then return i - 1, step.kind.ends end
    step.is_repeat = step.id and added[step.id] ~= nil
    if step.kind.adds and not step.is_repeat then n = n + 1 end
    if step.id then added[step.id] = added[step.id] or n end
    step.reply = step.id and added[step.id] or n
    step.n = n
  end
  return #history
end

local function enqueue_history(child, history, observer)
  local current = 0 -- repeats run no handler, and calls with one id must have the same message
  local number = child.number or turn(function(state) return child.handler(state) end)
  child.number = number
  function child.handler(state)
    repeat current = current + 1 until not history[current].is_repeat
    local step = history[current]
    if step.kind.adds or step.kind.ends then state.n = state.n + 1 end
    if step.kind.name == "wait" then step.saved_at_wait = dozor.sleep(0) or child:saved() end
    dozor.send(observer, current)
    if step.kind.name == "raise" then error "boom" end
    if step.kind.name == "exit" then dozor.exit "boom" end
    if step.kind.name == "kill" then core.kill(dozor.self()) core.check_exiting() end
    if step.kind.name == "lose the record" then
      store.run("claim", child.key, 1, store.run("look_up", child.key).token)
      dozor.sleep(0)
      error "boom"
    end
    return state.n
  end
  for _, step in ipairs(history) do
    if step.kind.name == "cast" then
      dozor.cast(child.pid, number)
    else
      child:call(number, step.id)
      step.index = #child.outcomes
    end
  end
  child:call(READ)
end

--- Checks that the store and everything that left the child agree with a prefix of the model's history.
local function check_history(child, history, notes, receipts)
  local n = child.n
  local length, ending = run_model(history, n, receipts)
  local saved, expected_notes = child:saved(), {}
  for i, step in ipairs(history) do
    local outcome = step.index and child.outcomes[step.index]
    local is_committed = i <= length and step.n <= saved
    local is_certain = i <= length and ending ~= "abruptly"
    truthy(is_committed or not is_certain, "a finished turn was lost")
    if step.index and (is_certain or type(outcome) == "number") then equal({ is_committed, outcome }, { true, step.reply }) end
    if step.saved_at_wait then equal(step.saved_at_wait, step.before) end
    if is_committed then
      n = step.n
      if step.id then receipts[step.id] = step.reply end
      if not step.is_repeat then expected_notes[#expected_notes + 1] = i end
    end
  end
  equal(saved, n)
  if notes[#notes] == length + 1 and history[length + 1].kind.name == "lose the record" then
    equal({ table.remove(notes), saved }, { length + 1, history[length + 1].before }) -- its wait has released it
  end
  equal(notes, { unpack(expected_notes, 1, ending == "abruptly" and #notes or #expected_notes) })
  for _, step in ipairs(history) do
    if step.id then equal(store.run("find_request", child.key, step.id) ~= false, receipts[step.id] ~= nil) end
  end
  child.n = n
end

test("random histories agree with a model in which every turn commits alone", function()
  local child, receipts, grouped = start(), {}, 0
  child.n = 0
  for seed = 1, 400 do
    math.randomseed(test_seed(seed))
    local history = {}
    for i = 1, math.random(12) do
      local kind = DECK[math.random(#DECK)]
      history[i] = { kind = kind, id = kind.has_id and "id " .. seed + math.random(4) or nil }
    end
    run_model(history, child.n, receipts)
    enqueue_history(child:block(), history, dozor.self())
    child:run()
    local notes = {}
    for note in function() return dozor.receive(0) end do notes[#notes + 1] = note end
    local before = child.n
    local ok, err = pcall(check_history, child, history, notes, receipts)
    truthy(ok, ("seed %d: %s"):format(seed, tostring(err)))
    if child.n - before > store.saves then grouped = grouped + 1 end
  end
  truthy(grouped > 100, "too few histories have used a group: " .. grouped)
end)

test_in_real_time("a refusal is not blamed for the change that a luv callback has made", function()
  local child, me = start():block(), dozor.self()
  child:call(turn(function(state)
    dozor.uv.new_timer():start(0, 0, function()
      state.n = 100
      dozor.send(me, "changed")
    end)
    return true
  end))
  child:run()
  truthy(dozor.receive(5000, function(message) return message == "changed" end))
  raises("no", dozor.call, child.pid, turn(function() return dozor.reject "no" end))
  equal(child:saved(), 100)
end)
