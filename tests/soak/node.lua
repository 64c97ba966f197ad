--- node.lua - starts, stops, calls and measures one node.

local dozor = require "dozor"
local uv = dozor.uv

local Node = {}
Node.__index = Node

local function read(pid, name)
  local file = assert(io.open(("/proc/%s/%s"):format(pid, name)))
  local text = file:read "*a"
  file:close()
  return text
end

local function list(pid, name)
  local names = {}
  for entry in uv.fs_scandir_next, assert(uv.fs_scandir(("/proc/%s/%s"):format(pid, name))) do
    names[#names + 1] = entry
  end
  return names
end

local function rss_mib(pid) return read(pid, "status"):match "VmRSS:%s*(%d+)" / 1024 end

--- The size of the executable mappings without a file, which contain the machine code of all Lua states.
local function mcode_mib(pid)
  local bytes = 0
  for from, to in read(pid, "maps"):gmatch "(%x+)%-(%x+) r.xp 0+ 00:00 0 *\n" do
    bytes = bytes + (tonumber("0x" .. to) - tonumber("0x" .. from))
  end
  return bytes / 2 ^ 20
end

local function usage(pid) return rss_mib(pid), mcode_mib(pid), #list(pid, "fd") end

--- The node uses `port` for the cluster, and the next port for HTTP.
function Node.new(name, port, service, out)
  return setmetatable({
    name = name,
    id = ("%s@127.0.0.1:%d"):format(name, port),
    http_port = tostring(port + 1),
    config = service .. "/cluster.lua",
    log = assert(uv.fs_open(("%s/%s.log"):format(out, name), "a", tonumber("644", 8))),
    samples = {},
  }, Node)
end

--- Runs dozor with its output in the node's log. The kernel kills it if the test dies. Returns its pid.
function Node:spawn(args, on_exit)
  local options = { args = { "--pdeathsig", "KILL", uv.exepath(), unpack(args) }, stdio = { nil, self.log, self.log } }
  local handle, pid
  handle, pid = assert(uv.spawn("setpriv", options, function(code, signal)
    handle:close()
    on_exit(signal == 0 and code or 128 + signal)
  end))
  return pid
end

function Node:start()
  self.exit_code = nil
  self.pid = self:spawn({ "up", "--node", self.id, self.config }, function(code) self.exit_code = code end)
end

--- Runs a command such as `dozor status` through this node. Returns its exit code.
function Node:command(name, ...)
  local args = { name, "--node", self.id, ... }
  return dozor.await(function(done) self:spawn(args, done) end)
end

--- Sends a POST if there is a body, and otherwise a GET. Raises an error unless the status is 200.
function Node:request(path, body)
  local response = dozor.http.request {
    url = "http://127.0.0.1:" .. self.http_port .. path,
    method = body and "POST" or "GET",
    json = body,
    timeout_ms = 120000,
  }
  assert(response.status == 200, ("%s on %s: %d %s"):format(path, self.name, response.status, response.body))
  return response.json
end

--- Returns the current value of each measure of growth.lua.
function Node:measure()
  local sample = self:request "/lua"
  sample.rss_mib, sample.mcode_mib, sample.descriptors = usage(self.pid)
  sample.agents_rss_mib, sample.agents_mcode_mib = 0, 0
  for _, thread in ipairs(list(self.pid, "task")) do
    for agent in read(self.pid, "task/" .. thread .. "/children"):gmatch "%d+" do
      local is_running, rss, mcode, descriptors = pcall(usage, agent) -- an idle agent can exit at any time
      if is_running then
        sample.agents_rss_mib = sample.agents_rss_mib + rss
        sample.agents_mcode_mib = sample.agents_mcode_mib + mcode
        sample.descriptors = sample.descriptors + descriptors
      end
    end
  end
  assert(sample.agents_rss_mib > 0, self.name .. " has no agent")
  return sample
end

return Node
