--- hostile_spec.lua - sends the worst megabytes that we know of through every public entry of a real node, and then runs the
--- commands that show them. Each step may take only a multiple of the CPU time that it takes with a plain megabyte, and the same
--- holds for the node's memory. The node's agents count too. Wall time is never compared, so other load does not matter.
--- The last tests check that a client's text cannot control the terminal on which an operator reads it.
--- With VERBOSE=1 it prints every measurement. With POSTGRES set, the nodes use that database.

local client = require "client"
local dozor = require "dozor"
local ffi = require "ffi"
local peers = require "peers"

local uv = dozor.uv

local SERVICE = arg[1]:match "^(.*)/" .. "/hostile/node.lua"
local BYTES = 900 * 1000 -- most shapes then fit into a record, and reach the store
local CPU_FACTOR, MEMORY_FACTOR = 12, 5
local WAIT_MS = 60000
local KEY = "the key of the dashboard"

-- ------------------------------------------------------------------------------------------------------------------- shapes

local function list_of(item, bytes) return "[" .. (item .. ","):rep((bytes or BYTES) / (#item + 1)) .. "0]" end

local function nested(key, depth, inner) return ('{"%s":'):format(key):rep(depth) .. inner .. ("}"):rep(depth) end

local function text_of(piece, last) return ('{"text":"%s%s"}'):format(piece:rep(BYTES / #piece), last or "") end

local function numbered(form, open, close)
  local items = {}
  for i = 1, BYTES / (#form:format(99999) + 1) do items[i] = form:format(i) end
  return open .. table.concat(items, ",") .. close
end

local PLAIN = numbered('{"id":%d,"name":"green tea","price":12.5,"tags":["hot","loose"]}', '{"items":[', "]}")

local SHAPES = {
  { "as many empty tables as are allowed", nested("a", 1, list_of("{}", 3 * 179990)) },
  { "many keys that differ only inside", numbered('"head-head-%06d-middle-middle-middle-tail":0', "{", "}") },
  { "a long list inside 30 keys that begin with $", nested("$", 30, list_of "0") },
  { "tiny numbers", nested("a", 1, list_of("5e-324", 700 * 1000)) },
  { "as many huge numbers as fit into a record", nested("a", 1, list_of("1e308", 18 * 1000)) },
  { "spaces", text_of(" ", ".") },
  { "line breaks and control characters", text_of "\\n\\u0001\194\155\226\128\174" },
  { "bytes that are not UTF-8", text_of "~" }, -- see value_of in front.lua
}

-- ----------------------------------------------------------------------------------------------------------------- the node

ffi.cdef [[
  int clock_getcpuclockid(int pid, int *clock);
  int hostile_clock_gettime(int clock, long *time) __asm__("clock_gettime");
]]

local function read_file(path)
  local file = io.open(path)
  local text = file and file:read "*a" or ""
  if file then file:close() end
  return text
end

--- Returns the sum of fn(pid) over the node and its agents.
local function total(node, fn)
  local sum = fn(node.pid)
  for thread in uv.fs_scandir_next, assert(uv.fs_scandir(("/proc/%d/task"):format(node.pid))) do
    for pid in read_file(("/proc/%d/task/%s/children"):format(node.pid, thread)):gmatch "%d+" do sum = sum + fn(tonumber(pid)) end
  end
  return sum
end

local function cpu_ms(pid)
  local clock, time = ffi.new "int[1]", ffi.new "long[2]"
  if ffi.C.clock_getcpuclockid(pid, clock) == 0 then ffi.C.hostile_clock_gettime(clock[0], time) end
  return tonumber(time[0]) * 1000 + tonumber(time[1]) / 1e6
end

local function peak_mb(pid) return tonumber(read_file(("/proc/%d/status"):format(pid)):match "VmHWM:%s*(%d+)" or 0) / 1024 end

--- Starts dozor with the node's environment. Its output goes to a file.
local function launch(node, name, args, on_exit)
  local output = assert(uv.fs_open(node.folder .. "/" .. name, "w", 384))
  local env = { "XDG_RUNTIME_DIR=" .. node.folder, "DOZOR_DASHBOARD_KEY=" .. KEY, "no_proxy=*" }
  local options = { args = args, cwd = node.folder, env = env, stdio = { nil, output, output } }
  local handle, pid = assert(uv.spawn(uv.exepath(), options, on_exit))
  uv.fs_close(output)
  uv.kill_at_end(handle)
  return pid
end

local function command(node, ...)
  local args = { ... }
  dozor.await(function(done) launch(node, "output", args, done) end, WAIT_MS)
  return read_file(node.folder .. "/output")
end

local function log_of(node) return read_file(node.folder .. "/log") end

local started = 0

local function start_node(log_format)
  local node = { folder = peers.folder() }
  started = started + 1
  local args = { "run", "--workers", "1", "--log-format", log_format, "--dashboard", "127.0.0.1:0",
    "--store", os.getenv "POSTGRES" or "store", "--store-prefix", "hostile" .. started, (assert(uv.fs_realpath(SERVICE))) }
  node.pid = launch(node, "log", args, function() node.has_exited = true end)
  wait_until(function()
    local log = log_of(node)
    node.http, node.tcp = log:match "ports (%d+) (%d+)"
    node.dashboard = log:match "http://127.0.0.1:(%d+)/"
    return node.http and node.dashboard or node.has_exited
  end, WAIT_MS)
  truthy(not node.has_exited, log_of(node))
  return node
end

local function stop_node(node)
  uv.kill(node.pid, "sigkill")
  wait_until(function() return node.has_exited end, WAIT_MS)
end

local function request(port, line, body)
  local method, path = line:match "^(%u+) (.*)$"
  local headers = { ["content-type"] = "application/json", authorization = "Bearer " .. KEY }
  local url = ("http://127.0.0.1:%s%s"):format(port, path)
  local options = { method = method, url = url, headers = headers, body = body, timeout_ms = WAIT_MS, max_redirects = 0 }
  return dozor.http.request(options)
end

-- -------------------------------------------------------------------------------------------------------------------- steps

--- A step that sends a request. The plain megabyte must get the first status, and any other shape one of the statuses.
local function sends(line, ...)
  local statuses = { ... }
  return { line, function(node, body)
    local status = request(node.http, line, not line:find "^GET" and body or nil).status
    local is_expected = status == statuses[1] or body ~= PLAIN and status == statuses[2]
    truthy(is_expected, ("%s has the status %d"):format(line, status))
  end }
end

--- A step that runs a command, whose output must match the pattern.
local function runs(line, pattern)
  local words = {}
  for word in line:gmatch "%S+" do words[#words + 1] = word end
  return { "dozor " .. line, function(node)
    local output = command(node, unpack(words))
    truthy(output:find(pattern), ("dozor %s has printed %q"):format(line, output:sub(1, 300)))
  end }
end

local function shows(query)
  return { "the dashboard's " .. query, function(node) equal(request(node.dashboard, "GET /query/" .. query).status, 200) end }
end

--- The head of a request may have only 16 KiB, so this step sends several.
local function ask_for_folder(node, body)
  local language = body == PLAIN and "en" or ("a"):rep(16000)
  for _ = 1, 5 do equal(request(node.http, ("GET /files/%s/behaviors"):format(language)).status, 301) end
end

local function send_line(node, body)
  local connection = client.connect(tonumber(node.tcp))
  connection:send(body .. "\n")
  contains(connection:receive "\n", "is_read")
  connection:close()
end

local function send_frame(node, body)
  local connection = client.connect(tonumber(node.http))
  connection:send("GET /socket HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    .. "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
  contains(connection:receive "\r\n\r\n", " 101 ")
  local length = string.char(bit.rshift(#body, 16), bit.band(bit.rshift(#body, 8), 255), bit.band(#body, 255))
  connection:send("\129\255\0\0\0\0\0" .. length .. "\0\0\0\0" .. body)
  truthy(connection:receive "read %d+\n" or body ~= PLAIN, "a reply")
  connection:close()
end

local function respond_to_node(node, body)
  local head = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nConnection: close\r\nContent-Length: %d\r\n\r\n"
  local port = peers.tcp(function(connection, bytes) return bytes and connection:write(head:format(#body) .. body) end)
  equal(request(node.http, "POST /fetch/" .. port, "").json, { status = 200 })
end

local function await_failure(node, path, pattern)
  wait_until(function() return command(node, "why", path):find(pattern) end, WAIT_MS)
end

local STEPS = {
  sends("POST /echo", 200),
  sends("POST /crash", 500),
  sends("POST /log", 200),
  sends("POST /parse", 200),
  { "the path of a folder", ask_for_folder },
  { "a line of JSON over TCP", send_line },
  { "a WebSocket message", send_frame },
  { "the response to a request", respond_to_node },
  sends("PUT /claims/large", 413, 200),
  { "a small start", function(node) equal(request(node.http, "PUT /claims/small", "{}").status, 200) end },
  sends("POST /claims/small", 413, 200),
  runs("why claims/small", "workflow"),
  sends("PUT /boxes/saved", 200, 500),
  runs("restart boxes/saved", "boxes/saved"),
  sends("GET /boxes/saved", 200),
  sends("GET /boxes", 200),
  runs("state ls", "claims/small"),
  runs("state ls boxes --where kind=box", "boxes/saved"),
  runs("state show boxes/saved", "box"),
  runs("state show boxes/saved --json", "box"),
  runs("call boxes/saved get", "."),
  shows "why?of=boxes/saved",
  shows "entities?of=boxes",
  shows "history?of=claims/small",
  sends("POST /boxes/crashed/crash", 200),
  sends("POST /boxes/receiver/messages", 200, 413),
  sends("POST /boxes/saved/alarm", 200),
  { "a failing alarm", function(node) await_failure(node, "boxes/saved", "cannot use") end },
  runs("status", "of 1 node"),
  runs("why boxes/crashed", "cannot use"),
  runs("queue ls", "receiver"),
  runs("queue show boxes/receiver", "receiver"),
  shows "message?of=boxes/receiver",
  runs("tree", "boxes"),
  runs("ps", "boxes"),
  runs("logs", "cannot use"),
  runs("events", "boxes"),
  shows "now",
  shows "events",
  shows "log",
}

--- Returns the CPU time of each step, their mean, and the peak of memory.
local function measure(name, body)
  local node, costs = start_node "text", { mean = 0 }
  for i, step in ipairs(STEPS) do
    local before = total(node, cpu_ms)
    step[2](node, body)
    costs[i] = total(node, cpu_ms) - before
    costs.mean = costs.mean + costs[i] / #STEPS
    if os.getenv "VERBOSE" then print(("%8.1f ms %5d MB  %s: %s"):format(costs[i], total(node, peak_mb), name, step[1])) end
  end
  costs.memory_mb = total(node, peak_mb)
  stop_node(node)
  return costs
end

local plain

for _, shape in ipairs(SHAPES) do
  it("costs a small multiple of a plain megabyte: " .. shape[1], function()
    plain = plain or measure("plain", PLAIN)
    local costs, excess = measure(shape[1], shape[2]), {}
    for i, step in ipairs(STEPS) do
      local limit = CPU_FACTOR * (plain[i] + plain.mean) -- the mean allows for garbage collection and retries
      if costs[i] > limit then excess[#excess + 1] = ("%s: %d ms, more than %d ms"):format(step[1], costs[i], limit) end
    end
    equal(excess, {})
    truthy(costs.memory_mb <= MEMORY_FACTOR * plain.memory_mb, ("%d MB, against %d MB"):format(costs.memory_mb, plain.memory_mb))
  end, 4 * WAIT_MS)
end

-- ------------------------------------------------------------------------------------------------------------- the terminal

local CONTROLS = { "\27", "\r", "\127", "\194\155", "\216\156", "\226\128\143", "\226\128\168", "\226\128\174", "\226\129\166" }
local ID = "a" .. table.concat(CONTROLS) .. "\nforged"

local function check_output(source, output)
  contains(output, "forged")
  for _, raw in ipairs { "\nforged", unpack(CONTROLS) } do
    truthy(not output:find(raw, 1, true), ("%s has %q unescaped: %q"):format(source, raw, output))
  end
end

for _, log_format in ipairs { "text", "json" } do
  it("escapes a client's control characters in all commands, and in a log of the format " .. log_format, function()
    local node, path = start_node(log_format), "boxes/" .. ID
    local url = "/boxes/" .. ID:gsub(".", function(byte) return ("%%%02X"):format(byte:byte()) end)
    local body = dozor.json.encode { text = ID, [ID] = true }
    for _, line in ipairs { "PUT " .. url, "POST " .. url .. "/crash", "POST " .. url .. "/alarm", "POST /log" } do
      equal(request(node.http, line, body).status, 200)
    end
    await_failure(node, path, "cannot use")
    equal(request(node.http, "POST " .. url .. "2/messages", body).status, 200)
    await_failure(node, path .. "2", "cannot use")
    wait_until(function() return command(node, "status"):find "forged" end, WAIT_MS)
    local lines = { { "status" }, { "why", path }, { "why", path .. "3/4" }, { "events" }, { "logs" }, { "state", "ls" },
      { "state", "show", path }, { "queue", "ls" }, { "queue", "show", path .. "2" }, { "call", path, "get" },
      { "call", path, ("{ crash = %q }"):format(ID) }, { "restart", path }, { "stop", path }, { "tree" }, { "start", path } }
    for _, words in ipairs(lines) do
      if log_format == "json" then words[#words + 1] = "--json" end
      check_output("dozor " .. words[1], command(node, unpack(words)))
    end
    check_output("the log", log_of(node))
    stop_node(node)
  end, 4 * WAIT_MS)
end
