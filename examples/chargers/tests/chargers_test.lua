--- chargers_test.lua - run: dozor test examples/chargers

local dozor = require "dozor"
local test = require "dozor.test"

dozor.uv.os_setenv("CHARGERS_SECRET", ("s"):rep(32))
local keys = require "keys"

require "main" -- each test gets new supervisors and an empty store

local MINUTE_MS = 60 * 1000
local HOUR_MS = 60 * MINUTE_MS

--- Returns the response's decoded body and its status.
local function post(client, path, json)
  local headers = { authorization = client and keys.bearer(client), ["content-type"] = "application/json" }
  local response = test.request("api", "POST /api/" .. path, { headers = headers, json = json })
  return response.json, response.status
end

local function office(path, json) return post("office", path, json) end
local function status_of(_, status) return status end

local function open(id, client, firmware)
  local options = { headers = { authorization = keys.bearer(client) }, protocols = { "charger.v1" } }
  return test.websocket("api", ("GET /chargers/%s?firmware=%s"):format(id, firmware or "1.0"), options)
end

--- Returns a charger's new connection.
---@return dozor.TestSocket
local function connect(id, firmware) return (assert(open(id, "chargers/" .. id, firmware))) end

local function receive(socket) return dozor.json.decode(assert(socket:receive())) end

--- Returns the result of an operation, or the code of its error.
local function call(socket, operation, argument)
  socket:send { id = 7, operation = operation, argument = argument or {} }
  local reply = receive(socket)
  test.equal(reply.id, 7)
  return reply.error or reply.result
end

local function close_code(socket) return select(2, socket:receive()).code end

local function kill(supervisor, id) dozor.kill(assert(dozor.whereis(dozor.address(supervisor, id)))) end

--- Connects a charger, and starts its first session.
local function plug_in(id, card)
  local socket = connect(id)
  call(socket, "start", { session = 1, card = card or "valid" })
  dozor.sleep(2000)
  return socket
end

--- Reports the lease that is in force, and returns the watts of the next one, or why there is none.
local function report(socket, number, watts, wh)
  local reply = call(socket, "report", { session = 1, number = number, watts = watts, wh = wh or 0 })
  return reply.lease and reply.lease.watts or reply.status or reply
end

--- Starts a site of 22 kW with the chargers a and b. Returns the state of the payment API, which a test can
--- read and change. While it is failing, its requests still have their effect.
local function start()
  ---@type table<string, any>
  local bank = { reservations = {}, captures = {}, is_failing = false }
  local is_used = {}
  test.http(function(request)
    local key = request.headers["idempotency-key"]
    if request.json.card == "declined" then return { status = bank.decline_status or 200, json = {} } end
    if not is_used[key] then table.insert(bank[request.url:match "/(%a+)$"], request.json.cents) end
    is_used[key] = true
    return { status = bank.is_failing and 500 or 200, json = { id = key } }
  end)
  office("sites/depot/set_limit", 22000)
  office("chargers/a/register", { site = "depot" })
  office("chargers/b/register", { site = "depot" })
  return bank
end

-- Connections

test("a key opens only its own charger's WebSocket, and only the office's key opens the API", function()
  start()
  local a = connect "a"
  for _, client in ipairs { "chargers/b", "office" } do
    test.equal(select(2, open("a", client)).status, 401)
  end
  test.equal(
    select(2, test.websocket("api", "GET /chargers/a", { protocols = { "charger.v1" } })).status,
    401
  )
  test.equal(select(2, open("office", "office")).status, 401)
  test.equal(select(2, open("unknown", "chargers/unknown")).status, 404)
  test.equal(status_of(post("chargers/a", "chargers/a/get")), 401)
  test.equal(status_of(post(nil, "sites/depot/set_limit", 1e6)), 401)
  test.equal(status_of(office("sites/depot/release", "a.1")), 404)
  test.equal(status_of(office("chargers/c/register", { site = "unknown" })), 404)
  test.equal(status_of(office("chargers/" .. ("c"):rep(201) .. "/register", { site = "depot" })), 400)
  test.equal(call(a, "heartbeat"), { session = 0 }) -- none of this has disturbed the real charger
end)

test("a charger that calls an operation which is not meant for it is disconnected", function()
  start()
  local calls =
    { authorize = { session = 0, max_wh = 1e6 }, register = { site = "depot" }, history = {}, get = {} }
  for operation, argument in pairs(calls) do
    local socket = connect "a"
    socket:send { id = 1, operation = operation, argument = argument }
    test.equal(close_code(socket), 1008)
  end
end)

test("a hostile frame crashes nothing and changes nothing", function()
  local bank = start()
  local frames = { "", "{", "null", "7", "[]", '"start"', ("["):rep(100000), dozor.http.binary "\255" }
  table.insert(frames, { id = "1", operation = "heartbeat", argument = {} })
  table.insert(frames, { id = 1, operation = "heartbeat", argument = {}, charger = "b" })
  for _, frame in ipairs(frames) do
    local socket = connect "a"
    socket:send(frame)
    test.equal(close_code(socket), 1008)
  end
  local socket = connect "a"
  for _, session in ipairs { -1, 1.5, 1e300, "1", {}, dozor.json.null } do
    test.equal(call(socket, "start", { session = session, card = "valid" }), "invalid_input")
  end
  for _, operation in ipairs { "start", "report", "stop", "update_failed" } do
    for _, argument in ipairs { dozor.json.null, 5, { {} }, ("x"):rep(1000) } do
      test.equal(call(socket, operation, argument), "invalid_input")
    end
  end
  test.equal(report(socket, 1, 0), "wrong_session")
  test.equal({ office("chargers/a/get").status, bank.reservations }, { "idle", {} })
end)

test("the latest connection closes the previous one, and gets the pushes", function()
  start()
  local old, new = connect "a", connect "a"
  test.equal(close_code(old), 4000)
  kill("chargers", "a")
  test.equal(call(new, "heartbeat"), { session = 0 })
  office("rollouts/r/start", { firmware = "2.0", chargers = { "a" }, max_failures = 0 })
  test.equal(receive(new).update.firmware, "2.0")
end)

test("a replaced connection that has missed its close is told to reconnect", function()
  start()
  local old = connect "a"
  dozor.supervisor.forget_child("chargers", "a")
  test.restore(dozor.address("chargers", "a"), { state = { site = "depot", connection = dozor.self() } })
  test.equal(call(old, "heartbeat"), "reconnect")
end)

test("a plain request with a charger's key does not disconnect it", function()
  start()
  local socket = connect "a"
  local headers = { authorization = keys.bearer "chargers/a", ["sec-websocket-protocol"] = "charger.v1" }
  test.equal(test.request("api", "GET /chargers/a?firmware=1.0", { headers = headers }).status, 426)
  test.equal(call(socket, "heartbeat"), { session = 0 })
end)

test("a charger without heartbeats is offline", function()
  start()
  local socket = connect "a"
  dozor.sleep(80000)
  call(socket, "heartbeat")
  dozor.sleep(80000)
  assert(office("chargers/a/get").connection)
  dozor.sleep(20000)
  test.equal({ office("chargers/a/get").connection, close_code(socket) }, { nil, 4000 })
end)

-- Power

test("power moves to a second charger only after the first has confirmed its lower lease", function()
  start()
  local a, b = plug_in "a", plug_in "b"
  test.equal(report(a, 1, 0), 22000)
  test.equal(report(b, 1, 0), 0)
  test.equal(report(a, 2, 22000), 11000)
  test.equal(report(b, 2, 0), 0)
  test.equal(report(a, 3, 22000), 11000) -- the previous reply was lost
  test.equal(report(b, 3, 0), 0)
  test.equal(report(a, 4, 11000), 11000)
  test.equal(report(b, 4, 0), 11000)
  call(a, "stop", { session = 1, wh = 0 })
  dozor.sleep(2000)
  test.equal(report(b, 5, 11000), 22000)
end)

test("an offline charger keeps its power until its lease has expired, even if the site crashes", function()
  start()
  local a, b = plug_in "a", plug_in "b"
  local lease = call(a, "report", { session = 1, number = 1, watts = 0, wh = 0 }).lease
  a:close()
  kill("sites", "depot")
  dozor.sleep(lease.for_ms + 5000)
  test.equal(report(b, 1, 0), 0)
  dozor.sleep(7000)
  test.equal(report(b, 2, 0), 22000)
  test.equal(report(connect "a", 2, 0), 0)
end)

test("a report that arrives late frees no power", function()
  start()
  local a, b = plug_in "a", plug_in "b"
  test.equal(report(a, 2, 0), 22000)
  test.equal(report(b, 1, 0), 0)
  test.equal(report(a, 1, 0), "stale_report")
  test.equal(report(b, 2, 0), 0)
end)

test("a charger cannot take power by claiming to draw it", function()
  start()
  local a, b = plug_in "a", plug_in "b"
  test.equal(report(a, 1, 0), 22000)
  test.equal(report(b, 1, 1e9), 0)
  test.equal(report(a, 2, 22000), 11000)
end)

test("a lower limit applies to the next lease", function()
  start()
  local a = plug_in "a"
  test.equal(report(a, 1, 0), 22000)
  office("sites/depot/set_limit", 7000)
  test.equal(report(a, 2, 22000), 7000)
end)

-- Money

test("a session reserves once and captures once, however often its messages are repeated", function()
  local bank = start()
  test.equal(report(plug_in "a", 1, 0), 22000)
  local socket = plug_in "a"
  test.equal(report(socket, 2, 22000, 5000), 22000)
  call(socket, "stop", { session = 1, wh = 12500 })
  socket = plug_in "a"
  call(socket, "stop", { session = 1, wh = 12500 })
  test.equal(report(socket, 3, 0, 12500), "idle")
  dozor.sleep(MINUTE_MS)
  test.equal({ bank.reservations, bank.captures }, { { 4000 }, { 500 } })
  local session = office "sessions/a.1/get"
  test.equal(
    { session.wh, session.cents, session.card, session.workflow.status },
    { 12500, 500, nil, "done" }
  )
end)

test("a declined card gets no power", function()
  local bank = start()
  local socket = plug_in("a", "declined")
  test.equal(report(socket, 1, 0), "declined")
  call(socket, "stop", { session = 1, wh = 0 })
  dozor.sleep(2000)
  test.equal({ bank.captures, office("sites/depot/get").shares }, { {}, {} })
end)

test("a failing payment API delays the power and the capture, and takes no money twice", function()
  local bank = start()
  bank.is_failing = true
  local socket = plug_in "a"
  test.equal(report(socket, 1, 0), "authorizing")
  bank.is_failing = false
  dozor.sleep(5000)
  test.equal(report(socket, 2, 0), 22000)
  bank.is_failing = true
  call(socket, "stop", { session = 1, wh = 1000 })
  dozor.sleep(HOUR_MS)
  test.equal(office("sessions/a.1/get").workflow.step, "capture")
  bank.is_failing = false
  dozor.sleep(2 * MINUTE_MS)
  test.equal(office("sessions/a.1/get").workflow.status, "done")
  test.equal({ bank.reservations, bank.captures }, { { 4000 }, { 40 } })
end)

test("a late reservation is released, and does not authorize the next driver", function()
  local bank = start()
  bank.is_failing = true
  local socket = plug_in "a"
  bank.decline_status = 503
  call(socket, "start", { session = 2, card = "declined" })
  bank.is_failing = false
  dozor.sleep(MINUTE_MS)
  call(socket, "stop", { session = 1, wh = 9000 })
  test.equal({ office("chargers/a/get").status, bank.captures }, { "authorizing", { 0 } })
  bank.decline_status = 200
  dozor.sleep(2 * MINUTE_MS)
  test.equal(office("chargers/a/get").status, "declined")
end)

test("a session gets no power and pays nothing beyond its reservation", function()
  local bank = start()
  local socket = plug_in "a"
  test.equal(report(socket, 1, 0, 100500), "exhausted")
  call(socket, "stop", { session = 1, wh = 100600 })
  dozor.sleep(2000)
  test.equal(bank.captures, { 4000 })
end)

test("a charger that never returns is billed for its last reading after a day", function()
  local bank = start()
  report(plug_in "a", 1, 0, 2500)
  dozor.sleep(23 * HOUR_MS)
  test.equal(bank.captures, {})
  dozor.sleep(2 * HOUR_MS)
  test.equal(bank.captures, { 100 })
end)

test("support sees what happened to a charger yesterday, without the card", function()
  start()
  dozor.sleep(HOUR_MS)
  local since = math.floor(dozor.wall_ms())
  local socket = plug_in("a", "tok_4242")
  report(socket, 1, 0)
  call(socket, "heartbeat")
  call(socket, "stop", { session = 1, wh = 800 })
  dozor.sleep(24 * HOUR_MS)
  local page, operations = office("chargers/a/history", { since = since }), {}
  for i, row in ipairs(page.items) do
    operations[i] = row.operation
  end
  test.equal(operations, { "connect", "start", "authorize", "stop", "disconnect" })
  test.equal(page.items[4].changes.wh, { old = 0, new = 800 })
  test.equal(dozor.json.encode(page):find "4242", nil)
end)

-- Firmware

--- Starts a rollout to 80 chargers. An installation takes ten seconds, and `fails(number)` makes it fail.
--- Returns what the chargers have seen: the order in which they began, and the most that were busy at once.
local function roll_out(max_failures, fails)
  start()
  local fleet, ids = { began = {}, ended = 0, most = 0 }, {}
  local function await_update(socket)
    while true do
      local ok, frame = pcall(receive, socket) -- times out after a minute
      if ok and frame.update then return frame.update end
      if not ok then socket:send { id = 1, operation = "heartbeat", argument = {} } end
    end
  end
  local function run(n, socket)
    local update = await_update(socket)
    table.insert(fleet.began, { number = n, after = fleet.ended })
    fleet.most = math.max(fleet.most, #fleet.began - fleet.ended)
    dozor.sleep(10000)
    fleet.ended = fleet.ended + 1
    if not (fails and fails(n)) then return connect(ids[n], update.firmware) end
    socket:send { id = 2, operation = "update_failed", argument = update.id }
  end
  for n = 1, 80 do
    ids[n] = "c" .. n
    office("chargers/" .. ids[n] .. "/register", { site = "depot" })
    local socket = connect(ids[n])
    dozor.spawn(function() run(n, socket) end)
  end
  office("rollouts/r/start", { firmware = "2.0", chargers = ids, max_failures = max_failures })
  return fleet
end

local function finished_rollout()
  pcall(function() dozor.ref("rollouts", "r", HOUR_MS):result() end)
  return office "rollouts/r/get"
end

test("a rollout goes in waves of 10 %, five at a time, and tolerates some failures", function()
  local fleet = roll_out(2, function(n) return n == 3 or n == 50 end)
  local rollout = finished_rollout()
  test.equal({ rollout.workflow.status, rollout.wave, rollout.failed }, { "done", 10, { "c3", "c50" } })
  test.equal({ #fleet.began, fleet.most }, { 80, 5 })
  for _, began in ipairs(fleet.began) do
    assert(
      began.after >= math.floor((began.number - 1) / 8) * 8,
      "a wave began before the previous one ended"
    )
  end
  test.equal(dozor.count("chargers", { { "firmware", "=", "2.0" } }), 78)
end)

test("a rollout halts after too many failures in all its waves together", function()
  local fleet = roll_out(2, function(n) return n % 8 == 0 end)
  local rollout = finished_rollout()
  test.equal({ rollout.workflow.error.code, rollout.failed }, { "too_many_failures", { "c8", "c16", "c24" } })
  test.equal(#fleet.began, 24)
end)

test("a rollout can be paused, resumed and cancelled, and its running updates finish", function()
  local fleet = roll_out(0)
  dozor.sleep(5000)
  office "rollouts/r/pause"
  dozor.sleep(30000)
  test.equal({ #fleet.began, fleet.ended, office("rollouts/r/get").workflow.status }, { 5, 5, "paused" })
  office "rollouts/r/resume"
  dozor.sleep(5000)
  office "rollouts/r/cancel"
  local rollout = finished_rollout()
  dozor.sleep(30000)
  test.equal({ #fleet.began, rollout.workflow.status, rollout.failed }, { 8, "cancelled", {} })
  test.equal(dozor.count("chargers", { { "firmware", "=", "2.0" } }), 8)
end)

test("an offline charger gets its update when it returns, or fails after ten minutes", function()
  start()
  office("rollouts/r/start", { firmware = "2.0", chargers = { "a", "b", "unknown" }, max_failures = 2 })
  dozor.sleep(9 * MINUTE_MS)
  test.equal(call(connect "a", "heartbeat").update.firmware, "2.0")
  connect("a", "2.0")
  test.equal(finished_rollout().failed, { "b", "unknown" })
  test.equal(call(connect "b", "heartbeat"), { session = 0 })
end)

test("a charger takes part in one rollout at a time", function()
  start()
  office("rollouts/first/start", { firmware = "2.0", chargers = { "a" }, max_failures = 0 })
  dozor.sleep(2000)
  office("rollouts/r/start", { firmware = "3.0", chargers = { "a" }, max_failures = 0 })
  test.equal(finished_rollout().failed, { "a" })
  test.equal(call(connect "a", "heartbeat").update.firmware, "2.0")
end)
