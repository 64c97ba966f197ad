--- costly_input_spec.lua - sends the costliest legal input to each server, from many clients at once, while the handlers keep what
--- they have decoded. Run with --worker-memory-mb 64, --workers 1 and no_proxy=*.

local client = require "client"
local dozor = require "dozor"
local peers = require "peers"

local BYTES, MAX_TABLES, WAIT_MS = 2 ^ 20, 180000, 60000

--- Returns a list of the full size, with `count` copies of the item and then distinct strings.
local function list_of(item, count)
  local parts = { "[" .. (item .. ","):rep(count) }
  for i = 1, (BYTES - #parts[1] - 2) / 8 do parts[i + 1] = ('"%05x",'):format(i) end
  return table.concat(parts) .. "0]"
end

local function filled_with(item) return list_of(item, math.floor((BYTES - 3) / (#item + 1))) end

local NESTED = ("["):rep(50) .. ("]"):rep(50)
local COSTLIEST = list_of(NESTED, MAX_TABLES / 50 - 1)
local ORDINARY = { '{"id":17,"name":"green tea","price":12.5,"tags":["hot","loose"]}', '{"a":1}', "[1,2]", "0" }

local function request(line, body)
  return ("%s HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nConnection: close\r\nContent-Length: %d\r\n\r\n")
    :format(line, #body) .. body
end

local function post(connection, body) connection:send(request("POST /", body)) end

local function open_socket(connection)
  connection:send("GET /socket HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    .. "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
  contains(connection:receive "\r\n\r\n", " 101 ")
end

local function send_frame(connection, body)
  local length = string.char(bit.rshift(#body, 16), bit.band(bit.rshift(#body, 8), 255), bit.band(#body, 255))
  connection:send("\129\255\0\0\0\0\0" .. length .. "\0\0\0\0"):send(body)
end

local function serve_as_response(connection, body)
  local head = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nConnection: close\r\nContent-Length: %d\r\n\r\n"
  local port = peers.tcp(function(peer, bytes) return bytes and peer:write { head:format(#body), body } end)
  connection:send(request("GET /fetch?port=" .. port, ""))
end

local function send_line(connection, body) connection:send(body):send "\n" end

--- `full` and `dense` are parts of the responses to input that does not fit, and to JSON with too many tables. `closes` is the
--- frame that a client gets instead of `full` if the worker is already full.
local ENTRIES = {
  { name = "an HTTP request", send = post, full = " 503 ", dense = " 413 " },
  { name = "a route", behavior = "routed_holder", send = post, full = " 503 ", dense = " 413 " },
  { name = "a WebSocket message", open = open_socket, send = send_frame, full = "overloaded", closes = "^\136", dense = "too_large" },
  { name = "a response", send = serve_as_response, full = "too_large", dense = "too_large" },
  { name = "a line over TCP", server = "tcp_server", framing = "json", send = send_line, full = "worker_memory_mb", dense = "180,000" },
}

--- Sends the body from each client. Lets the handlers reply once every client's input is being held or has been refused.
--- Returns the number of clients whose input was held; all others must have received `refusal`.
local function send_at_once(entry, port, body, clients, refusal)
  local connections, waiting = {}, {}
  for i = 1, clients do
    connections[i] = client.connect(port)
    if entry.open then entry.open(connections[i]) end -- a full worker would refuse that too
  end
  for _, connection in ipairs(connections) do entry.send(connection, body) end

  local function count(text)
    local found = 0
    for _, connection in ipairs(connections) do found = found + (connection.text:find(text) and 1 or 0) end
    return found
  end
  wait_until(function()
    for call in function() return dozor.receive(0) end do waiting[#waiting + 1] = call.from end
    return #waiting + count "." == clients
  end, WAIT_MS)
  for _, from in ipairs(waiting) do dozor.reply(from, true) end
  wait_until(function() return count(refusal) + (entry.closes and count(entry.closes) or 0) == clients - #waiting and count "." == clients end, WAIT_MS)
  wait_until(function() return count "held" == #waiting end, WAIT_MS)
  client.close_all()
  return #waiting
end

for _, entry in ipairs(ENTRIES) do
  it("ends no process, and still takes ordinary JSON of the full size: " .. entry.name, function()
    dozor.register "gate"
    local events = collect_events { "worker_stuck", "child_restarted" }
    local options = { port = 0, behavior = entry.behavior or "holder", framing = entry.framing }
    local sup = dozor.supervisor.start { children = { { id = "server", behavior = entry.server or "http_server", args = { options } } } }
    local port = dozor.behaviors.get("tcp_server").port(dozor.supervisor.child(sup, "server").pid)

    equal(send_at_once(entry, port, filled_with(NESTED), 1, entry.dense), 0)
    local held = send_at_once(entry, port, COSTLIEST, 12, entry.full)
    truthy(held >= 1 and held <= 3, held .. " inputs of 17 MB in 64 MB")
    for _, item in ipairs(ORDINARY) do equal(send_at_once(entry, port, filled_with(item), 1, entry.full), 1) end

    equal(events(), {})
    dozor.supervisor.stop(sup)
  end, 4 * WAIT_MS)
end

for _, behavior in ipairs { "metrics", "dashboard" } do
  it("is refused by the host's own listener: " .. behavior, function()
    local address, listener = require("dozor.dashboard.server").listen("127.0.0.1:0", behavior, {})
    local connection = client.connect(tonumber(address:match "%d+$"))
    contains(connection:send(request("POST /healthz", ("1"):rep(4097))):ended(), " 413 ")
    dozor.unlink(listener)
    dozor.listener.stop(listener)
  end)
end
