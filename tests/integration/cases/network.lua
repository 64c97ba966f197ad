--- network.lua - five nodes on a network with delays, packet loss, one-way cuts and partitions, while the nodes are killed and
--- restarted in turn. After each round, each of thirty children runs exactly once, and every node sees all the others.
--- dozor run tests/integration/run.lua network "" SECONDS     SECONDS applies to each of the two tests; the default is one round
--- A run of more than five minutes also checks that the nodes' credentials do not expire.

local dozor = require "dozor"
local network = require "harness.network"
local specs = require "harness.specs"

local NAMES = { "a", "b", "c", "d", "e" }
local CHILDREN = specs.labels(30)

--- A lost packet, or a busy machine, must not look like a lost node.
local PATIENT = { heartbeat_interval_ms = 200, suspect_after_ms = 1000, down_after_ms = 5000, reconnect_base_delay_ms = 100,
                  reconnect_max_delay_ms = 1000 }

local function settled(w, nodes)
  w:meshed(nodes, 60000)
  w:settled(CHILDREN, 60000)
end

--- One direction of one path is cut. Other nodes still reach both ends, so no child moves. The path is used again soon after it
--- heals.
local function one_way(w, net, nodes)
  local before = w:settled(CHILDREN)
  net:say("cut 2 3")
  w:wait_until(function() return #nodes[3]:up() < #nodes end, "c misses b")
  net:say("heal")
  local healed = dozor.now()
  w:meshed(nodes)
  w:log("one way cut: all see all %d ms after it healed", dozor.now() - healed)
  local after = w:settled(CHILDREN)
  for label, found in pairs(before) do w:equal(after[label].pid, found.pid, label .. " stays") end
end

--- The last node is isolated, so its children restart elsewhere. When it reconnects, only one copy of each child remains.
local function alone(w, net, nodes)
  local last = #nodes
  for i = 1, last - 1 do
    net:say("cut %d %d", i, last)
    net:say("cut %d %d", last, i)
  end
  w:wait_until(function() return #nodes[1]:up() == last - 1 and #nodes[last]:up() == 1 end, "the last node is alone")
  net:say("heal")
  settled(w, nodes)
end

--- A restarted node reconnects to nodes that have been running since the test began.
local function killed(w, nodes, index)
  local node = nodes[index]
  node:kill()
  w:wait_until(function() return #nodes[1]:up() == #nodes - 1 end, node.name .. " is missed")
  w:settled(CHILDREN, 60000)
  node:start()
  settled(w, nodes)
end

local function rounds(w, seconds, opts, between)
  local net, why = network.open(w, #NAMES)
  if not net then
    w:log("skipped: no network namespaces here (%s)", why)
    return
  end
  opts.network = net
  for key, value in pairs(PATIENT) do opts[key] = value end
  net:say("delay 2 2")
  local nodes = { w:cluster(NAMES, opts) }
  for i, node in ipairs(nodes) do
    node.config.seeds = { nodes[i % #nodes + 1].id, nodes[(i + 1) % #nodes + 1].id }
  end
  specs.start(nodes[1], specs.tree(30, { restart_intensity = { max_restarts = 100000, within_ms = 60000 } }))
  settled(w, nodes)
  local deadline, count = dozor.now() + (tonumber(seconds) or 0) * 1000, 0
  repeat
    count = count + 1
    net:say("loss 1")
    one_way(w, net, nodes)
    alone(w, net, nodes)
    between(count)
    net:say("loss 5")
    killed(w, nodes, 2 + count % 4)
  until dozor.now() >= deadline
  w:log("%d rounds", count)
  nodes[1]:run("dozor.supervisor.stop(S.sup)")
  w:equal(w:live(), {}, "live after stop")
end

local function with_a_secret(w, seconds)
  rounds(w, seconds, { secret = ("a secret of this test only "):rep(2) }, function() end)
end

--- Creates certificates with a new CA each time, and copies them to every machine. This is the strictest renewal:
--- a node that does not reload the files is isolated.
local function certificates(w)
  w.files = w.files or {}
  for _, name in ipairs { "node.crt", "node.key", "node.csr", "ca.crt", "ca.key", "ca.srl", "openssl.log" } do
    w.files[#w.files + 1] = w.dir .. "/" .. name
  end
  local request = "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
  local command = ("cd %s && (%s -x509 -days 30 -subj /CN=authority -keyout ca.key -out ca.crt && " ..
    "%s -subj /CN=node -keyout node.key -out node.csr && " ..
    "openssl x509 -req -in node.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days 30 -out node.crt) >openssl.log 2>&1")
    :format(w.dir, request, request)
  for _, name in ipairs(NAMES) do
    command = ("%s && mkdir -p %s && cp node.crt node.key ca.crt %s"):format(command, w:disk(name), w:disk(name))
  end

  return function()
    local code
    local handle
    handle = dozor.uv.spawn("/bin/sh", { args = { "-c", command } }, function(result)
      code = result
      handle:close()
    end)
    w:wait_until(function() return code end, "certificates are made", 60000)
    w:equal(code, 0, "openssl")
  end
end

local function with_certificates(w, seconds)
  local renew = certificates(w)
  renew()
  local tls = { cert = "/tmp/node.crt", key = "/tmp/node.key", ca = "/tmp/ca.crt" }
  rounds(w, seconds, { tls = tls }, renew)
end

return {
  { name = "five nodes with a secret tolerate an unreliable network", fn = with_a_secret, limit_ms = 3600000 },
  { name = "five nodes tolerate certificate renewal on an unreliable network", fn = with_certificates, limit_ms = 3600000 },
}
