--- webhooks_spec.lua - examples/webhooks on three real nodes, with PostgreSQL and an HTTPS receiver.
--- Run: tests/support/with_postgres.sh dozor run tests/spec/run.lua tests/spec/webhooks_spec.lua

local dozor = require "dozor"
local peers = require "peers"
local socket = require "socket"
local ssl = require "ssl"
local ports = require "support.ports"
local uv = dozor.uv

local EXAMPLE = arg[0]:gsub("tests/spec/[^/]*$", "examples/webhooks/")
local DATABASE = assert(os.getenv "POSTGRES", "run this under tests/support/with_postgres.sh")
local CUSTOMERS, PACE_MS, WAIT_MS, LIMIT_MS = 12, 100, 20000, 90000

-- ----------------------------------------------------------------------------------------------- receiver --

local function serve(receiver, client)
  local tls = assert(ssl.wrap(client, receiver.tls))
  local line = tls:dohandshake() and tls:receive()
  while line do
    local headers = {}
    repeat
      line = tls:receive()
      local name, value = (line or ""):match "^(.-): (.*)"
      if name then headers[name:lower()] = value end
    until not name
    local body = line and tls:receive(tonumber(headers["content-length"]))
    if not body then break end
    local event = dozor.json.decode(body)
    local name = ("c%d/%d"):format(event.customer, event.count)
    if receiver.bodies[name] then
      equal(headers["idempotency-key"], receiver.keys[name])
      receiver.repeats = receiver.repeats + 1
    else
      local predecessor = ("c%d/%d"):format(event.customer, event.count - 1)
      truthy(event.count == 1 or receiver.bodies[predecessor], name .. " after its predecessor")
      receiver.bodies[name] = body
      receiver.keys[name] = headers["idempotency-key"]
    end
    line = tls:send "HTTP/1.1 204 No Content\r\n\r\n" and tls:receive()
  end
  tls:close()
end

local function start_receiver(receiver)
  receiver.pid = dozor.spawn(function()
    local listener = assert(socket.bind("127.0.0.1", receiver.port))
    while true do
      local client = assert(listener:accept())
      dozor.spawn(function() serve(receiver, client) end, {}, { link = true })
    end
  end, {}, { link = true })
end

--- Closes the port and all connections.
local function stop_receiver(receiver)
  dozor.unlink(receiver.pid)
  dozor.kill(receiver.pid)
end

-- -------------------------------------------------------------------------------------------------- nodes --

local function get(url)
  local ok, response = pcall(dozor.http.request, { url = url, timeout_ms = 2000 })
  return ok and response or {}
end

--- With setpriv, the kernel kills the node even if this program is killed or gets stuck.
local function start_node(node)
  local args = { "--pdeathsig", "KILL", uv.exepath(), "run", "--workers", "2", "--log-level", "warn" }
  for _, word in ipairs { "--node", node.id, "--store", DATABASE } do
    table.insert(args, word)
  end
  for _, word in ipairs { "--metrics", "127.0.0.1:" .. node.metrics, EXAMPLE .. "main.lua", node.port } do
    table.insert(args, word)
  end
  node.has_ended = false
  local options = { args = args, env = node.env, stdio = { nil, 1, 2 }, detached = true }
  node.handle = assert(uv.spawn("setpriv", options, function() node.has_ended = true end))
  uv.kill_at_end(node.handle)
end

local function wait_for(node)
  wait_until(
    function()
      return get(("http://127.0.0.1:%d/readyz"):format(node.metrics)).status == 200
        and get(node.url .. "/").status
    end,
    WAIT_MS
  )
end

local function start_nodes(cert)
  local env = { "ALLOW_PRIVATE_URLS=1", "MAX_BACKOFF_MS=1000", "SSL_CERT_FILE=" .. cert }
  for _, name in ipairs { "PATH", "HOME", "XDG_RUNTIME_DIR" } do
    env[#env + 1] = os.getenv(name) and name .. "=" .. os.getenv(name)
  end
  local nodes = {}
  for n = 1, 3 do
    local port = ports.free()
    nodes[n] = {
      id = ("hooks-%d@127.0.0.1:%d"):format(n, ports.free()),
      port = port,
      url = "http://127.0.0.1:" .. port,
      metrics = ports.free(),
      env = env,
    }
    start_node(nodes[n])
  end
  for _, node in ipairs(nodes) do
    wait_for(node)
  end
  return nodes
end

-- ------------------------------------------------------------------------------------------------ clients --

--- Posts to the nodes in turn. Like a load balancer, it goes on to the next node only if the connection fails.
local function post_events(run, customer)
  local turn, count = customer, 0
  while not run.is_over do
    count = count + 1
    local body, began = ('{"customer":%d,"count":%d}'):format(customer, count), dozor.now()
    local ok, response
    repeat
      turn = turn + 1
      ok, response = pcall(dozor.http.request, {
        url = ("%s/customers/c%d/events"):format(run.nodes[turn % 3 + 1].url, customer),
        headers = { ["content-type"] = "application/json", ["idempotency-key"] = count },
        body = body,
      })
      if not ok then equal(response.code, "connect_failed") end
    until ok
    equal({ response.status, response.json }, { 202, { id = count } })
    run.acknowledged[("c%d/%d"):format(customer, count)] = body
    run.counts[customer], run.slowest_ms = count, math.max(run.slowest_ms, dozor.now() - began)
    dozor.sleep(PACE_MS)
  end
  run.finished = run.finished + 1
end

--- Waits until five more events of each customer are acknowledged.
local function let_events_flow(run)
  local before = { unpack(run.counts) }
  for customer = 1, CUSTOMERS do
    wait_until(function() return run.counts[customer] >= before[customer] + 5 end, WAIT_MS)
  end
end

local function kill_and_restart(run, node)
  node.handle:kill "sigkill"
  wait_until(function() return node.has_ended end, WAIT_MS)
  let_events_flow(run)
  start_node(node)
  wait_for(node)
  let_events_flow(run)
end

-- --------------------------------------------------------------------------------------------------- test --

local function count(set)
  local n = 0
  for _ in pairs(set) do
    n = n + 1
  end
  return n
end

it(
  "delivers every acknowledged event, with one receipt, while each node is killed and the receiver is down",
  function()
    local db = require("dozor.pg").new(DATABASE)
    local cert, key = peers.certificate(peers.folder(), "receiver")
    local receiver = { port = ports.free(), bodies = {}, keys = {}, repeats = 0 }
    receiver.tls = assert(ssl.newcontext { mode = "server", protocol = "any", certificate = cert, key = key })
    start_receiver(receiver)

    local nodes = start_nodes(cert)
    local run = { nodes = nodes, acknowledged = {}, counts = {}, slowest_ms = 0, finished = 0 }
    local function url_of(customer) return ("%s/customers/c%d"):format(nodes[3].url, customer) end
    for customer = 1, CUSTOMERS do
      local json = { url = ("https://localhost:%d/hook"):format(receiver.port) }
      equal(dozor.http.request({ method = "PUT", url = url_of(customer), json = json }).status, 200)
      run.counts[customer] = 0
      dozor.spawn(function() post_events(run, customer) end, {}, { link = true })
    end

    let_events_flow(run)
    kill_and_restart(run, nodes[1])
    stop_receiver(receiver)
    let_events_flow(run)
    kill_and_restart(run, nodes[2])
    local backlog = count(run.acknowledged) - count(receiver.bodies)
    truthy(backlog >= 9 * CUSTOMERS, "a backlog while the receiver is down")
    start_receiver(receiver)
    kill_and_restart(run, nodes[3])
    run.is_over = true
    wait_until(function() return run.finished == CUSTOMERS end, WAIT_MS)

    -- Only the database is watched: nothing but their messages may wake the senders.
    local total = count(run.acknowledged)
    local function receipts()
      return db:query [[SELECT id, (state->>'customer') || '/' || (state->>'event') AS name
        FROM dozor_state WHERE supervisor = 'receipts']]
    end
    while #receipts() < total do
      dozor.sleep(50)
    end
    equal(receiver.bodies, run.acknowledged)
    local keys = {}
    for _, row in ipairs(receipts()) do
      keys[row.name] = row.id
    end
    equal({ #receipts(), keys }, { total, receiver.keys })
    equal(get(url_of(1) .. "/receipts").json.receipts[1].id, receiver.keys["c1/1"])

    local report = "%d events, a backlog of %d, %d repeated deliveries, slowest request %d ms"
    print(report:format(total, backlog, receiver.repeats, run.slowest_ms))
    stop_receiver(receiver)
  end,
  LIMIT_MS
)
