--- tickets_spec.lua - examples/tickets on three real nodes with PostgreSQL, under load, through kills and a rolling update.
--- Run: tests/support/with_postgres.sh dozor run tests/spec/run.lua tests/spec/tickets_spec.lua
--- By default one node is killed. With LOAD_SECONDS all are, in turn, and the kills and the update repeat for at least that long.
--- CLIENTS sets the number of customers at a time.

local dozor = require "dozor"
local peers = require "peers"
local ports = require "support.ports"
local wait = require "support.wait"
local uv = dozor.uv

local EXAMPLE = arg[0]:gsub("tests/spec/[^/]*$", "examples/tickets")
local DATABASE = assert(os.getenv "POSTGRES", "run this under tests/support/with_postgres.sh")
local LOAD_MS = (tonumber(os.getenv "LOAD_SECONDS") or 0) * 1000
local CLIENTS = tonumber(os.getenv "CLIENTS") or 12
local WAIT_MS = 60000
local SECRET = ("s"):rep(32)
local EVENTS = { club = { title = "Club", seats = 8, price = 700 }, hall = { title = "Hall", seats = 1e6, price = 1100 } }

-- -------------------------------------------------------------------------------------------------- nodes --

local function status_at(url)
  local ok, response = pcall(dozor.http.request, { url = url, timeout_ms = 2000 })
  return ok and response.status
end

local function start_node(node)
  local args = { "run", "--workers", "2", "--log-level", "error", "--node", node.id, "--store", DATABASE,
    "--metrics", "127.0.0.1:" .. node.metrics, node.folder .. "/demo.lua", node.port }
  node.exit = nil
  local options = { args = args, env = node.env, stdio = { nil, nil, 2 }, detached = true }
  node.handle = assert(uv.spawn(uv.exepath(), options, function(code, signal) node.exit = { code, signal } end))
  uv.kill_at_end(node.handle)
end

local function wait_for(node)
  local readyz = ("http://127.0.0.1:%d/readyz"):format(node.metrics)
  wait_until(function() return status_at(readyz) == 200 and status_at(node.url .. "/") == 200 end, WAIT_MS)
end

local function start_nodes()
  local env = { "TICKETS_SECRET=" .. SECRET, "SERVICES_URL=http://127.0.0.1:" .. ports.free(), "no_proxy=*" }
  for _, name in ipairs { "PATH", "HOME", "XDG_RUNTIME_DIR" } do
    env[#env + 1] = os.getenv(name) and name .. "=" .. os.getenv(name)
  end
  local nodes = {}
  for n = 1, 3 do
    local port = ports.free()
    nodes[n] = { id = ("shop-%d@127.0.0.1:%d"):format(n, ports.free()), port = port, url = "http://127.0.0.1:" .. port,
      metrics = ports.free(), env = env, folder = EXAMPLE }
    start_node(nodes[n])
  end
  for _, node in ipairs(nodes) do wait_for(node) end
  return nodes
end

--- Returns the folder of a release whose receipts have a new text.
local function new_release()
  local folder = peers.folder()
  local command = "cd '%s' && cp -r *.lua behaviors public '%s' && sed -i 's/You have paid/Thank you for/' '%s/behaviors/order.lua'"
  equal(os.execute(command:format(EXAMPLE, folder, folder)), 0)
  return folder
end

-- ------------------------------------------------------------------------------------------------ clients --

local function token_of(user)
  local text = ("%s.%d"):format(user, os.time() + 24 * 3600)
  return text .. "." .. dozor.crypto.base64url_encode(dozor.crypto.hmac_sha256(SECRET, text))
end

--- Uses the nodes in turn. Like a load balancer, it goes on to the next node only if the connection fails, which only a
--- node that has been signalled may cause. Any status but the expected one fails the test.
local function api(run, user, method, path, json, status)
  local began = dozor.now()
  while true do
    run.turn = run.turn + 1
    local node = run.nodes[run.turn % 3 + 1]
    local was_away = run.away == node
    local ok, response = pcall(dozor.http.request,
      { method = method, url = node.url .. path, json = json, headers = { authorization = "Bearer " .. token_of(user) } })
    if ok then
      truthy(response.status == (status or 200), ("%s %s: %d %s"):format(method, path, response.status, response.body))
      run.requests = run.requests + 1
      run.slowest_ms = math.max(run.slowest_ms, dozor.now() - began)
      return response.json
    end
    truthy(response.code == "connect_failed" and (was_away or run.away == node), tostring(response))
  end
end

--- One customer orders and pays, and polls as the page does. Every tenth customer then erases their data.
local function visit(run, number)
  local user = "c" .. number
  local function poll(order, previous)
    while order.status == previous or order.status == "charging" do
      dozor.sleep(200)
      order = api(run, user, "GET", "/me/orders/first")
    end
    return order
  end
  local json = { event = number % 3 == 0 and "club" or "hall", seats = number % 4 + 1, email = user .. "@example.org" }
  local order = poll(api(run, user, "PUT", "/me/orders/first", json), "new")
  if order.status == "held" and number % 20 ~= 0 then
    order = poll(api(run, user, "PUT", "/me/orders/first/payment", { card = number % 7 == 0 and "declined" or user }), "held")
    equal(order.status, number % 7 == 0 and "declined" or "paid")
  end
  equal(api(run, user, "GET", "/me/orders").items[1].status, order.status)
  run.orders[user] = order
  if number % 10 == 0 then
    api(run, user, "DELETE", "/me", nil, 202)
    order.is_erased = true
  end
end

local function client(run)
  while run.phase == "load" do
    run.visits = run.visits + 1
    visit(run, run.visits)
    run.finished = run.finished + 1
  end
end

local function let_orders_flow(run)
  local goal = run.finished + CLIENTS / 2
  wait_until(function() return run.finished >= goal end, WAIT_MS)
end

local function restart(run, node, signal)
  run.away = node
  node.handle:kill(signal)
  wait_until(function() return node.exit end, WAIT_MS)
  equal(node.exit, signal == "sigkill" and { 0, 9 } or { 0, 0 })
  if signal == "sigkill" then let_orders_flow(run) end
  start_node(node)
  wait_for(node)
  run.away = nil
  run.signals[signal] = run.signals[signal] + 1
  let_orders_flow(run)
end

-- ------------------------------------------------------------------------------------------------- checks --

local function states(db, supervisor)
  local by_id = {}
  for _, row in ipairs(db:query("SELECT id, state::text FROM dozor_state WHERE supervisor = $1", { supervisor })) do
    by_id[row.id] = dozor.json.decode(row.state)
  end
  return by_id
end

--- Returns what the store must contain, according to the responses that the customers have seen.
local function expectation(run)
  local expected = { statuses = {}, charges = {}, mails = {}, sold = { club = 0, hall = 0 }, cents = 0, counts = {} }
  for user, order in pairs(run.orders) do
    if not order.is_erased then expected.statuses[user .. ".first"] = order.status .. " done" end
    expected.counts[order.status] = (expected.counts[order.status] or 0) + 1
    if order.status == "paid" then
      expected.charges[user] = order.seats * EVENTS[order.event].price
      expected.mails[order.email] = 1
      expected.sold[order.event] = expected.sold[order.event] + order.seats
      expected.cents = expected.cents + expected.charges[user]
    end
  end
  return expected
end

--- Only the database is watched, so no request wakes an order or an erasure that has been interrupted.
local function wait_until_settled(db)
  local unfinished = [[SELECT id FROM dozor_state WHERE supervisor = 'orders' AND (state #>> '{workflow,status}' <> 'done'
      OR state ->> 'customer' IN (SELECT id FROM dozor_state WHERE supervisor = 'customers' AND state ->> 'status' = 'erased'))
    UNION ALL SELECT id FROM dozor_state WHERE supervisor = 'events'
      AND (state -> 'free')::int + (state -> 'sold')::int < (state -> 'seats')::int]]
  wait.poll(function() return #db:query(unfinished) == 0 end, { limit_ms = WAIT_MS, pause_ms = 100 })
  equal(#db:query(unfinished), 0)
end

local function check_balance(db, expected)
  local statuses, charges, mails, texts = {}, {}, {}, {}
  for id, order in pairs(states(db, "orders")) do statuses[id] = order.status .. " " .. order.workflow.status end
  for _, charge in pairs(states(db, "fake_charges")) do
    if charge.paid_at then charges[charge.card] = (charges[charge.card] or 0) + charge.cents end
  end
  for _, mail in pairs(states(db, "fake_mails")) do
    if mail.to ~= "admin@example.org" then
      mails[mail.to] = (mails[mail.to] or 0) + 1
      texts[mail.text:match "^%a+"] = true
    end
  end
  equal(statuses, expected.statuses)
  equal(charges, expected.charges)
  equal(mails, expected.mails)
  equal(texts, { You = true, Thank = true }) -- both releases have sent receipts
  for id, event in pairs(states(db, "events")) do
    equal({ event.sold, event.free }, { expected.sold[id], EVENTS[id].seats - expected.sold[id] })
    truthy(event.free >= 0, "no more seats are sold than there are")
  end
end

--- The README's report must agree with the customers too.
local function check_report(db, expected)
  local file = assert(io.open(EXAMPLE .. "/README.md"))
  local sql = file:read("*a"):match "```sql\n(.-)```"
  file:close()
  local cents = 0
  for _, row in ipairs(db:query(sql)) do cents = cents + tonumber(row.cents) end
  equal(cents, expected.cents)
end

local function saved_addresses(db)
  local found = {}
  for _, row in ipairs(db:query "SELECT tablename FROM pg_tables WHERE tablename LIKE 'dozor%'") do
    for _, record in ipairs(db:query(("SELECT t::text AS text FROM %s t WHERE t::text NOT LIKE '%%fake_mails%%'"):format(row.tablename))) do
      local text = record.text:gsub("\\x(%x+)", dozor.crypto.hex_decode)
      for last_digit in text:gmatch "c%d-(%d)@example%.org" do found[last_digit == "0" and "erased" or "kept"] = true end
    end
  end
  return found
end

--- An erased address may remain only at the mail API, and not in a saved reply, message or history. A forgotten history is
--- deleted within a minute.
local function check_erasure(db)
  wait.poll(function() return not saved_addresses(db).erased end, { limit_ms = 60000, pause_ms = 1000 })
  equal(saved_addresses(db), { kept = true })
end

it("sells no seat twice, loses no cent and sends no 5xx, while nodes are killed and updated", function()
  local db = require("dozor.pg").new(DATABASE)
  local run = { nodes = start_nodes(), phase = "load", orders = {}, signals = { sigkill = 0, sigterm = 0 },
    turn = 0, requests = 0, visits = 0, finished = 0, slowest_ms = 0 }
  for id, event in pairs(EVENTS) do api(run, "admin", "PUT", "/admin/events/" .. id, event) end
  for _ = 1, CLIENTS do dozor.spawn(function() client(run) end, {}, { link = true }) end

  local began, release = dozor.now(), new_release()
  let_orders_flow(run)
  repeat
    for n = 1, LOAD_MS > 0 and 3 or 1 do restart(run, run.nodes[n], "sigkill") end
    for _, node in ipairs(run.nodes) do
      node.folder = node.folder == EXAMPLE and release or EXAMPLE -- every second update is a rollback
      restart(run, node, "sigterm")
    end
  until dozor.now() - began >= LOAD_MS
  run.phase = "over"
  local seconds = (dozor.now() - began) / 1000
  wait_until(function() return run.finished == run.visits end, WAIT_MS)

  wait_until_settled(db)
  local expected = expectation(run)
  check_balance(db, expected)
  check_report(db, expected)
  check_erasure(db)
  truthy(expected.counts.sold_out, "the club has sold out")
  print(("%.0f s, %d kills, %d graceful restarts, %d requests (slowest %d ms), %d orders %s, %d erasures, seats sold %s, %d cents")
    :format(seconds, run.signals.sigkill, run.signals.sigterm, run.requests, run.slowest_ms, run.visits,
      dozor.json.encode(expected.counts), run.visits / 10, dozor.json.encode(expected.sold), expected.cents))
end, LOAD_MS + 3 * WAIT_MS)
