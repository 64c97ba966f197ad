--- sim.lua - the service in the simulator: drivers charge and a rollout runs, while nodes crash and freeze,
--- links break, and the store and the payment API fail. Each node hosts the fake chargers of one site, which
--- connect to any node. Run: dozor sim --nodes 3 --runs 20 --time-ms 60000 --calm-ms 200000 sim.lua

local dozor = require "dozor"
local test = require "dozor.test"
local sim = dozor.sim

dozor.uv.os_setenv("CHARGERS_SECRET", ("s"):rep(32))
require "main"
local keys = require "keys"
local World = require "fakes"

local SITE = dozor.node():match "^[^@]+"
local CHARGERS = 4
local TIMEOUT_MS = 4000

local function relay_call(call, relay)
  if call.method ~= "open" then return relay.socket[call.method](relay.socket, call.argument) end
  relay.socket = test.websocket("api", "GET " .. call.path, call.options) or error { code = "refused" }
end

--- `test.websocket` connects to its own node, so a relay on the chosen node holds the socket. A fault
--- between the two nodes then delays the charger's messages, or leaves its connection half open.
dozor.behaviors.register("relay", {
  init = function() return {} end,
  handle_call = function(call, relay)
    local ok, result = pcall(relay_call, call, relay)
    return { ok = ok, result = result }
  end,
})

local function connect(path, options)
  local nodes = dozor.cluster.nodes()
  local relay = dozor.spawn("relay", {}, { node = nodes[math.random(#nodes)].id })
  local function ask(call)
    local reply = dozor.call(relay, call, TIMEOUT_MS)
    if not reply.ok then error(reply.result) end
    return reply.result
  end
  local function method(name)
    return function(_, argument) return ask { method = name, argument = argument } end
  end
  ask { method = "open", path = path, options = options }
  return { send = method "send", receive = method "receive", close = method "close" }
end

local function office(path, json)
  local headers = { authorization = keys.bearer "office", ["content-type"] = "application/json" }
  while true do
    local ok, response = pcall(test.request, "api", "POST /api/" .. path, { headers = headers, json = json })
    if ok and response.status == 200 then return response.json end
    assert(not ok or response.status >= 500, response.body)
    dozor.sleep(500)
  end
end

local world = World.new(connect, sim)
test.http(function(request) return world:pay(request) end)

sim.check(
  "no site ever draws more than its limit",
  function() return world:check_power() end,
  { always = true }
)

sim.check(
  "every session is captured once, for what its charger has measured",
  function() return world:check_money() end
)

sim.check("the rollout has reached every charger", function()
  for _, charger in ipairs(world.sites[SITE].chargers) do
    if charger.flash.firmware ~= "2.0" then return false, charger.id .. " has the old firmware" end
  end
  local rollout = dozor.ref("rollouts", SITE):get()
  return rollout.workflow.status == "done", "the rollout is " .. rollout.workflow.status
end)

local ids = world:add_site(office, SITE, 44000, CHARGERS)
office(("rollouts/%s/start"):format(SITE), { firmware = "2.0", chargers = ids, max_failures = 0 })

-- The drivers stay for a while after the faults, so that every run has sessions.
while sim.phase() == "storm" do
  dozor.sleep(500)
end
dozor.sleep(40000)
world.phase = "closing"
