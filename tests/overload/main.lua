--- main.lua - overloads a new node for each row of rows.lua, and checks that it survives, loses nothing and recovers.
---
---     dozor run tests/overload/main.lua [PATTERN]       such as "tcp/" or "backlog/hung"

local clients = require "clients"
local dozor = require "dozor"
local ffi = require "ffi"
local ports = require "support.ports"
local rows = require "rows"
local wait = require "support.wait"

local uv = dozor.uv

local HERE = uv.fs_realpath(arg[0]):match "^(.*)/"
local LIMIT_MS = 60000
local QUIET_MS = 300

--- Raises the soft limit of descriptors, which the nodes inherit.
local function allow_descriptors(count)
  ffi.cdef "int getrlimit(int, uint64_t *); int setrlimit(int, const uint64_t *);"
  local RLIMIT_NOFILE, limits = 7, ffi.new "uint64_t[2]"
  assert(ffi.C.getrlimit(RLIMIT_NOFILE, limits) == 0)
  limits[0] = count
  assert(ffi.C.setrlimit(RLIMIT_NOFILE, limits) == 0, ("this test needs a hard limit of %d descriptors"):format(count))
end

local function read(path)
  local file = io.open(path)
  if not file then return "" end
  local text = file:read "*a"
  file:close()
  return text or ""
end

local function log_of(run) return read(run.directory .. "/log") end

local function control(run, action, json)
  local url = ("http://127.0.0.1:%d/%s"):format(run.port + 1, action)
  local response = dozor.http.request { method = "POST", url = url, json = json, timeout_ms = wait.limit_ms(LIMIT_MS) }
  assert(response.status == 200, response.body)
  return response.json
end

--- The formula of docs/operate/deploying.md, without unsent output. A connection that sends little is allowed less.
local function bound_mb(run)
  local senders = run.load.senders * (run.load.abandoned + 1)
  local sent_mb = run.way.depth * (6 * run.load.points + run.load.padding) / 2 ^ 20
  local outside_mb = run.way.server and rows.INPUT_TOTAL_MB + senders * math.min(0.1, 2 * sent_mb) or senders * 0.004
  return 64 + 1.5 * (rows.WORKER_MEMORY_MB + (run.way.excess_mb or 0)) * (run.way.workers or 1) + outside_mb
end

local function check_invariants(run)
  run.peak_mb = (read(("/proc/%d/status"):format(run.pid)):match "VmHWM:%s*(%d+)" or 0) / 1024
  assert(not log_of(run):find "worker lost", "a worker was lost")
  assert(not run.has_exited, "the node has exited")
  if not run.first_status then return end

  local status = control(run, "status")
  assert(status.listener == run.first_status.listener, "the listener was killed")
  assert(status.pool == run.first_status.pool, "the pool was killed")
  assert(status.bystander == run.first_status.bystander, "the bystander was killed")
end

local function await(run, what, condition)
  return wait.wait_until(function()
    local result = condition()
    check_invariants(run)
    return result
  end, { what = what, limit_ms = LIMIT_MS, pause_ms = 50 })
end

local function start_node(run)
  local line = 'XDG_RUNTIME_DIR=$PWD DOZOR_SPIN_US=0 WAY=%s SERVER=%s exec "$0" run --workers 1 --worker-memory-mb %d --store state "$1" %d >log 2>&1'
  line = line:format(run.way.name, run.way.server or "http_server", rows.WORKER_MEMORY_MB, run.port)
  local options = { args = { "-c", line, uv.exepath(), HERE .. "/node.lua" }, cwd = run.directory }
  run.handle, run.pid = assert(uv.spawn("sh", options, function() run.has_exited = true end))
  await(run, "the node has started", function() return pcall(control, run, "counts") end)
  run.first_status = control(run, "status")
end

local function send_wave(run, senders)
  local names = {}
  for i = 1, senders do names[i] = "s" .. run.sender_count + i end
  run.sender_count = run.sender_count + senders
  if run.way.server then return clients.start(run.clients, run.port, run.way, run.load, names) end

  control(run, run.way.action or "enqueue", { load = run.load, ids = names })
  for _, id in ipairs(names) do table.insert(run.acknowledged, id) end
end

local function disconnect(run)
  for _, client in ipairs(run.clients) do
    clients.close(client)
    for _, id in ipairs(clients.acknowledged(client)) do table.insert(run.acknowledged, id) end
    for status in client.received:gmatch "HTTP/1.1 (%d+)" do
      assert(("101 200 500 503"):find(status), "a client got the status " .. status)
    end
  end
  run.clients = {}
end

--- Waits until the node takes no more of the load. A stalled machine can end this early, which cannot fail a row.
local function await_saturation(run)
  local last, since
  await(run, "the node takes no more", function()
    local progress = control(run, "status").arrivals + math.floor(run.peak_mb)
    if progress ~= last then last, since = progress, dozor.now() end
    return dozor.now() - since >= QUIET_MS
  end)
end

local function await_replies(run)
  await(run, "every client has been served or refused", function()
    for _, client in ipairs(run.clients) do
      if not clients.has_finished(client) then return false end
    end
    return true
  end)
  disconnect(run)
end

local function await_records(run)
  await(run, "every acknowledged message has been handled", function()
    local counts = control(run, run.way.audit or "counts")
    for _, id in ipairs(run.acknowledged) do
      if not counts[id] then return false end
      assert(counts[id] > 0, id .. " was acknowledged, and then lost")
      assert(counts[id] == 1, id .. " was handled more than once")
    end
    return true
  end)
end

local function play(run)
  start_node(run)
  for _ = 0, run.load.abandoned do
    disconnect(run)
    send_wave(run, run.load.senders)
    await(run, "the load has reached a limit", function()
      if run.way.places then return control(run, "status").arrivals >= run.way.places end
      local log = log_of(run)
      return log:find "worker_memory_mb" or log:find "max_input_total_bytes"
    end)
    await_saturation(run)
  end

  control(run, "open")
  await_replies(run)
  await_records(run)

  await(run, "the node serves again", function()
    local before = #run.acknowledged
    send_wave(run, 1)
    await_replies(run)
    return #run.acknowledged == before + run.way.depth
  end)
  await_records(run)
  assert(run.peak_mb <= bound_mb(run), "resident memory has exceeded its bound")
end

--- Plays one row and prints its result. Returns true if it has passed.
local function run_row(name, way, load)
  local run = { way = way, load = load, port = ports.free(2), clients = {}, acknowledged = {}, sender_count = 0, peak_mb = 0 }
  run.directory = assert(uv.fs_mkdtemp "/tmp/dozor-overload-XXXXXX")
  local began = dozor.now()
  local ok, err = pcall(play, run)
  local seconds = (dozor.now() - began) / 1000
  print(("%-4s %-16s %4.1f s, %3d of %3d MB, %d acknowledged"):format(ok and "ok" or "FAIL", name, seconds, run.peak_mb, bound_mb(run), #run.acknowledged))
  if not ok then print(("%s\nthe end of the node's log:\n%s"):format(tostring(err), log_of(run):sub(-1500))) end

  for _, client in ipairs(run.clients) do clients.close(client) end
  if not run.has_exited then run.handle:kill "sigkill" end
  wait.wait_until(function() return run.has_exited end)
  os.execute("rm -rf " .. run.directory)
  return ok
end

allow_descriptors(4096)
local played, failed = 0, 0
for _, way in ipairs(rows.WAYS) do
  for _, load in ipairs(way.loads or rows.LOADS) do
    local name = way.name .. "/" .. load.name
    if name:find(arg[1] or "") then
      played = played + 1
      failed = failed + (run_row(name, way, way[load.name] or load) and 0 or 1)
    end
  end
end
assert(played > 0, "no row matches the pattern")
dozor.shutdown(failed == 0 and 0 or 1)
