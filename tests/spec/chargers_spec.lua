--- chargers_spec.lua - examples/chargers on three real nodes with PostgreSQL, through kills and a rolling update.
--- Run: tests/support/with_postgres.sh dozor run tests/spec/run.lua tests/spec/chargers_spec.lua
--- Each node is killed once, and then each is updated. With LOAD_SECONDS that repeats for at least so long. The fake chargers and the
--- fake payment API run in this program, and the checks use only what they have seen. EXAMPLE names a changed copy of the example.

local dozor = require "dozor"
local peers = require "peers"
local free_port = require("support.ports").free
local wait = require "support.wait"
local uv = dozor.uv

local EXAMPLE = os.getenv "EXAMPLE" or arg[0]:gsub("tests/spec/[^/]*$", "examples/chargers")
local DATABASE = assert(os.getenv "POSTGRES", "run this under tests/support/with_postgres.sh")
local LOAD_MS = (tonumber(os.getenv "LOAD_SECONDS") or 0) * 1000
local WAIT_MS = 120000
local LIMITS = { depot = 100000, hotel = 44000, mall = 150000, school = 22000, station = 60000, village = 11000 }
local CHARGERS_PER_SITE = 10

uv.os_setenv("CHARGERS_SECRET", ("s"):rep(32))
package.path = EXAMPLE .. "/?.lua;" .. package.path
local World = require "fakes"

local function start_node(node)
  local args = { "run", "--workers", "2", "--log-level", "error", "--node", node.id, "--store", DATABASE,
    "--metrics", "127.0.0.1:" .. node.metrics, node.folder .. "/main.lua", node.port }
  node.exit = nil
  local options = { args = args, stdio = { nil, nil, 2 }, detached = true }
  node.handle = assert(uv.spawn(uv.exepath(), options, function(code, signal) node.exit = { code, signal } end))
  uv.kill_at_end(node.handle)
end

local function wait_for(node)
  wait_until(function()
    local ok, response = pcall(dozor.http.request, ("http://127.0.0.1:%d/readyz"):format(node.metrics))
    return ok and response.status == 200
  end, WAIT_MS)
end

--- Returns the folder of a release that adds a field to every capture.
local function new_release()
  local folder = peers.folder()
  local command = [[cd '%s' && cp -r *.lua behaviors '%s' && sed -i 's/reservation = id,/& release = 2,/' '%s/payments.lua']]
  equal(os.execute(command:format(EXAMPLE, folder, folder)), 0)
  return folder
end

local function check(ok, text)
  truthy(ok, text)
  return text
end

--- Returns the number of captures, and how many of them the new release has made.
local function count_captures(world)
  local count, by_new_release = 0, 0
  for _, capture in pairs(world:load_all "capture") do
    count = count + 1
    by_new_release = by_new_release + (capture.release and 1 or 0)
  end
  return count, by_new_release
end

local function poll(condition)
  wait.poll(condition, { limit_ms = WAIT_MS, pause_ms = 250 })
  return check(condition())
end

local function let_sessions_end(world)
  local goal = count_captures(world) + 10
  poll(function()
    check(world:check_power())
    return count_captures(world) >= goal, "no more sessions are captured"
  end)
end

local function restart(world, node, signal)
  node.handle:kill(signal)
  wait_until(function() return node.exit end, WAIT_MS)
  equal(node.exit, signal == "sigkill" and { 0, 9 } or { 0, 0 })
  if signal == "sigkill" then let_sessions_end(world) end
  start_node(node)
  wait_for(node)
  let_sessions_end(world)
end

local function run()
  local nodes, ports, payments_port = {}, {}, free_port()
  uv.os_setenv("PAYMENTS_URL", "http://127.0.0.1:" .. payments_port)
  uv.os_setenv("no_proxy", "*")
  for n = 1, 3 do
    ports[n] = free_port()
    local id = ("node-%d@127.0.0.1:%d"):format(n, free_port())
    nodes[n] = { id = id, port = ports[n], metrics = free_port(), folder = EXAMPLE }
    start_node(nodes[n])
  end
  for _, node in ipairs(nodes) do wait_for(node) end

  local world, office, ids = World.on_ports(ports, payments_port), World.office_on_ports(ports), {}
  for name, limit in pairs(LIMITS) do
    for _, id in ipairs(world:add_site(office, name, limit, CHARGERS_PER_SITE)) do table.insert(ids, id) end
  end
  local began, release, rounds = dozor.now(), new_release(), 0
  let_sessions_end(world)
  office("rollouts/r/start", { firmware = "2.0", chargers = ids, max_failures = 0 })
  repeat
    for _, node in ipairs(nodes) do restart(world, node, "sigkill") end
    for _, node in ipairs(nodes) do
      node.folder = node.folder == EXAMPLE and release or EXAMPLE -- every second update is a rollback
      restart(world, node, "sigterm")
    end
    rounds = rounds + 1
  until dozor.now() - began >= LOAD_MS
  world.phase = "closing"
  local seconds = (dozor.now() - began) / 1000

  poll(function() return office("rollouts/r/get").workflow.status == "done", "the rollout has not ended" end)
  poll(function() return world:check_money() end)
  -- A second capture could still come while a session's workflow is running.
  local db = require("dozor.pg").new(DATABASE)
  local unfinished = "SELECT id FROM dozor_state WHERE supervisor = 'sessions' AND state #>> '{workflow,status}' <> 'done'"
  poll(function() return #db:query(unfinished) == 0, "a session has not ended" end)
  local money = check(world:check_money())
  check(world:check_power())
  local captures, by_new_release = count_captures(world)
  truthy(by_new_release > 0 and by_new_release < captures, "both releases have captured")
  for name, site in pairs(world.sites) do
    truthy(site.peak >= 0.9 * site.limit, name .. " has used its limit")
    for _, charger in ipairs(site.chargers) do equal(charger.flash.firmware, "2.0") end
    print(("%-8s peak %6d W, limit %6d W"):format(name, site.peak, site.limit))
  end
  print(("%.0f s, %d chargers, %d kills, %d graceful restarts, %d reconnects; %s")
    :format(seconds, #ids, 3 * rounds, 3 * rounds, world.reconnects, money))
  dozor.exit "finished" -- any reason but "normal" also ends the fakes, which are linked to this process
end

it("keeps every site within its limit and captures every session once, while nodes are killed and updated", function()
  dozor.spawn(run, {}, { monitor = true })
  local reason = dozor.receive().reason
  if reason ~= "finished" then error(reason, 0) end
end, LOAD_MS + 5 * WAIT_MS)
