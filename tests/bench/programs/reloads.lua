-- reloads.lua: measures `dozor reload` on nodes of its own.
local dozor = require "dozor"
local bench = require "bench"
local peers = require "peers"
local ports = require "support.ports"
local uv = dozor.uv

local M = {}

local BEHAVIORS = assert(uv.fs_realpath(arg[0]:match "^(.*)/" .. "/behaviors"))

-- The node's script reports that it is ready, and ends the node when this program closes its standard input.
local SCRIPT = [[
local dozor = require "dozor"
local input = dozor.uv.new_pipe(false)
input:open(0)
input:read_start(function(_, data) if not data then dozor.uv.kill(dozor.uv.os_getpid(), "sigkill") end end)
%s
print "ready"
io.stdout:flush()
dozor.receive "infinity"
]]

local function write(path, text)
  local file = assert(io.open(path, "w"))
  assert(file:write(text))
  assert(file:close())
end

local function command(arguments)
  local pipe = assert(io.popen(("'%s' %s"):format(uv.exepath(), arguments)))
  local output = pipe:read "*a"
  pipe:close()
  return output
end

--- Starts nodes with version 1 of a project, and reloads version 2. Returns the time in ms, the plan, and the output of `check`.
---@param prepare string Lua code that each node runs before the reload
---@param project fun(version: integer): string, table<string, string>? returns fields of the config, and behaviours by name
---@param check? string Lua code that `dozor shell` runs after the reload
---@param node_count? integer default 1
function M.measure(prepare, project, check, node_count)
  local directory, entries, nodes = assert(uv.fs_mkdtemp(uv.os_tmpdir() .. "/dozor-bench-XXXXXX")), {}, {}
  for i = 1, node_count or 1 do entries[i] = ('{ id = "n%d@127.0.0.1:%d", script = "main.lua" }'):format(i, ports.free()) end
  local function write_project(version)
    local fields, behaviors = project(version)
    write(directory .. "/cluster.lua", ("return { nodes = { %s }, %s }"):format(table.concat(entries, ", "), fields))
    for name, text in pairs(behaviors or {}) do write(("%s/behaviors/%s.lua"):format(directory, name), text) end
  end
  assert(uv.fs_mkdir(directory .. "/behaviors", tonumber("700", 8)))
  write(directory .. "/main.lua", SCRIPT:format(prepare))
  write_project(1)
  uv.os_setenv("XDG_RUNTIME_DIR", directory)
  for i = 1, #entries do
    nodes[i] = peers.run {
      "up", "--node", "n" .. i, "--log-level", "error", "--store", directory .. "/store", "--store-flush", "true",
      "--behaviors", BEHAVIORS, directory .. "/cluster.lua",
    }
  end
  for _, node in ipairs(nodes) do node.read() end

  write_project(2)
  local output
  local seconds = bench.timed(function() output = command "reload --json" end)
  local checked = check and command("shell <<'LUA'\n" .. check .. "\nLUA")

  for _, node in ipairs(nodes) do
    node.input:close()
    bench.wait_until(function() return node.ended end, "a node's exit")
  end
  os.execute(("rm -rf '%s'"):format(directory))
  local plan = dozor.json.decode(output)
  assert(plan.outcome == "applied", output)
  return seconds * 1000, plan, checked
end

return M
