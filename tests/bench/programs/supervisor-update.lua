-- supervisor-update: changes the arguments of one child among 10,000 listed ones, by `supervisor.update` and by `dozor reload`,
-- under an ordinary and a shared supervisor. Each time includes the 500 ms for which the new process is watched for a crash.
local dozor = require "dozor"
local bench = require "bench"
local peers = require "peers"
local ports = require "support.ports"
local uv = dozor.uv

local N = bench.scaled(tonumber((...)) or 1)(10000)
local CHANGED = math.ceil(N / 2)
local BEHAVIORS = assert(uv.fs_realpath(arg[0]:match "^(.*)/" .. "/behaviors"))

local SPEC = [[(function()
  local children = {}
  for i = 1, %d do children[i] = { id = "c" .. i, behavior = "counter", args = { i == %d and %d or 0 } } end
  return { name = "many", children = children }
end)()]]

local function spec_text(version) return SPEC:format(N, CHANGED, version) end

local function update_ms(start)
  local old, new = loadstring("return " .. spec_text(1))(), loadstring("return " .. spec_text(2))()
  start(old)
  peers.wait_active("many", N)
  local before = dozor.supervisor.children "many"

  local seconds = bench.timed(function() dozor.supervisor.update("many", new) end)

  for i, child in ipairs(dozor.supervisor.children "many") do
    assert((child.pid ~= before[i].pid) == (child.id == "c" .. CHANGED), "the update has restarted the wrong children")
  end
  dozor.supervisor.stop "many"
  return seconds * 1000
end

local function write(path, text)
  local file = assert(io.open(path, "w"))
  assert(file:write(text))
  assert(file:close())
end

-- The node's script reports that all children run, and ends the node when this program closes its standard input.
local SCRIPT = [[
local dozor = require "dozor"
local input = dozor.uv.new_pipe(false)
input:open(0)
input:read_start(function(_, data) if not data then dozor.uv.kill(dozor.uv.os_getpid(), "sigkill") end end)
local deadline = dozor.now() + 120000
while dozor.supervisor.count_children("many").active < %d do
  assert(dozor.now() < deadline, "the children have not started")
  dozor.sleep(10)
end
print "ready"
io.stdout:flush()
dozor.receive "infinity"
]]

local function reload_ms(list)
  local directory, port = assert(uv.fs_mkdtemp(uv.os_tmpdir() .. "/dozor-bench-XXXXXX")), ports.free()
  local function write_config(version)
    local text = 'return { nodes = { { id = "a@127.0.0.1:%d", script = "main.lua" } }, %s = { %s } }'
    write(directory .. "/cluster.lua", text:format(port, list, spec_text(version)))
  end
  write(directory .. "/main.lua", SCRIPT:format(N))
  write_config(1)
  uv.os_setenv("XDG_RUNTIME_DIR", directory)
  local node = peers.run {
    "up", "--node", "a", "--log-level", "error", "--store", directory .. "/store", "--behaviors", BEHAVIORS, directory .. "/cluster.lua",
  }
  node.read()

  write_config(2)
  local output
  local seconds = bench.timed(function()
    local pipe = assert(io.popen(("'%s' reload --json"):format(uv.exepath())))
    output = pipe:read "*a"
    pipe:close()
  end)

  node.input:close()
  bench.wait_until(function() return node.ended end, "the node's exit")
  os.execute(("rm -rf '%s'"):format(directory))
  local result = dozor.json.decode(output)
  assert(result.outcome == "applied" and #result.changes == 1, output)
  return seconds * 1000
end

bench.result("update_ms", update_ms(dozor.supervisor.start))
bench.result("shared_update_ms", update_ms(dozor.supervisor.start_shared))
bench.result("reload_ms", reload_ms "supervisors")
bench.result("shared_reload_ms", reload_ms "shared_supervisors")
dozor.shutdown(0)
