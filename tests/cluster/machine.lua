--- machine.lua - a machine is a network namespace with one interface. The test's own namespace routes between
--- machines, and cuts a path by dropping its packets silently. Clients can always reach every machine.
--- A machine that runs dozor also has a disk, so that it sees no file of the test or of another machine.

local dozor = require "dozor"
local wait = require "support.wait"
local uv = dozor.uv

local M = {}
M.__index = M

local WAIT_MS = 40000
local ON_MACHINE = arg[0]:match "^(.*)/" .. "/support/on_machine.sh"

--- Waits until `condition` returns a true value, and returns that value. Raises after the timeout.
---@param timeout_ms? number default WAIT_MS
function M.wait_until(what, condition, timeout_ms)
  return wait.wait_until(condition, { what = what, limit_ms = timeout_ms or WAIT_MS, pause_ms = 20 })
end

--- Runs a shell command, and returns its output. Raises if it fails.
function M.shell(format, ...)
  local command, path = format:format(...), os.tmpname()
  local code = dozor.await(function(done)
    local process
    process =
      assert(uv.spawn("sh", { args = { "-c", ("(%s) >%s 2>&1"):format(command, path) } }, function(code)
        process:close()
        done(code)
      end))
  end)
  local file = assert(io.open(path))
  local output = file:read "*a"
  file:close()
  os.remove(path)
  if code ~= 0 then error(("%s: %s"):format(command, output), 0) end
  return output
end

local count = 0

---@param name string
---@param folder string the directory for the machine's log
---@param ip? string the machine's address, outside 10.0.0.0/12; by default, one is chosen
function M.new(name, folder, ip)
  count = count + 1
  local script = [[
    ip netns add $NS && ip link add $NS type veth peer name eth0 netns $NS &&
    ip address add $ROUTER peer $IP dev $NS && ip link set $NS up &&
    ip -n $NS address add $IP peer $ROUTER dev eth0 && ip -n $NS link set eth0 up && ip -n $NS link set lo up &&
    ip -n $NS route add default via $ROUTER]]
  local namespace, net = "m" .. count, ("10.%d.%d"):format(count / 256, count % 256)
  ip = ip or net .. ".2"
  M.shell("%s", (script:gsub("%$(%u+)", { NS = namespace, IP = ip, ROUTER = net .. ".1" })))
  local log = ("%s/%s.log"):format(folder, name)
  return setmetatable({ name = name, namespace = namespace, ip = ip, log = log }, M)
end

--- Gives the machine its own host name, /tmp, working directory and runtime directory; see support/on_machine.sh.
---@param folder string the directory for the disk; its file `secret` is copied to the machine's /tmp/secret
---@param project string the directory that is copied to the machine's working directory
function M:add_disk(folder, project)
  self.disk = ("%s/disks/%s"):format(folder, self.name)
  M.shell("mkdir -p %s && cp -p %s/secret %s && cp -r %s %s/project", self.disk, folder, self.disk, project, self.disk)
end

--- Returns a place for a further program on this machine. It shares the network and the disk, but has its own address and
--- log. It also has its own runtime directory, so that a command of dozor reaches the cluster through that program.
function M:add_tenant(name, folder)
  self.tenant_count = (self.tenant_count or 0) + 1
  local ip = self.ip:gsub("%d+$", 2 + self.tenant_count)
  M.shell("ip -n %s address add %s dev eth0 && ip route add %s dev %s", self.namespace, ip, ip, self.namespace)
  M.shell("mkdir -m 700 %s/run-%s", self.disk, name)

  local tenant = { name = name, namespace = self.namespace, ip = ip, disk = self.disk, runtime = "/tmp/run-" .. name }
  tenant.log = ("%s/%s.log"):format(folder, name)
  return setmetatable(tenant, M)
end

--- Returns the arguments of `ip` that run the rest of its arguments on a machine with a disk.
local function on_disk(self)
  local runtime = self.runtime and "XDG_RUNTIME_DIR=" .. self.runtime
  return { "netns", "exec", self.namespace, ON_MACHINE, self.disk, "env", runtime }
end

--- Runs a program on a machine with a disk, and returns its output. Raises if it fails.
---@param line string the program and its arguments, as for a shell
function M:run(line) return M.shell("ip %s %s", table.concat(on_disk(self), " "), line) end

--- Starts the machine's program. `exit_code` is set when it has ended.
---@param command string[]
function M:start(command)
  local args = self.disk and on_disk(self) or { "netns", "exec", self.namespace, "env", "LC_ALL=C" }
  table.move(command, 1, #command, #args + 1, args)

  local log, process = assert(uv.fs_open(self.log, "a", 420)), nil
  self.exit_code = nil
  process, self.pid = assert(uv.spawn("ip", { args = args, stdio = { nil, log, log } }, function(code, signal)
    if self.pid == process:get_pid() then self.exit_code = signal > 0 and 128 + signal or code end
    process:close()
  end))
  uv.fs_close(log)
end

--- Returns how often a text occurs in the machine's log.
function M:count_in_log(text)
  local found = 0
  for line in io.lines(self.log) do
    if line:find(text, 1, true) then found = found + 1 end
  end
  return found
end

--- Sends a signal to the machine's program, but not to its child processes.
function M:signal(name) uv.kill(self.pid, name) end

function M:await_exit()
  return M.wait_until(self.name .. " has ended", function() return self.exit_code end)
end

--- Sends a signal to every process on the machine.
---@param spared? integer a pid to leave out
function M:signal_all(name, spared)
  local inode = assert(uv.fs_stat("/run/netns/" .. self.namespace)).ino
  for entry in uv.fs_scandir_next, assert(uv.fs_scandir "/proc") do
    local namespace = tonumber(entry)
      and tonumber(entry) ~= spared
      and uv.fs_stat("/proc/" .. entry .. "/ns/net")
    if namespace and namespace.ino == inode then uv.kill(tonumber(entry), name) end
  end
end

--- Kills every process on the machine. All are frozen first, so that none can react to the death of another.
function M:kill_all()
  self:signal_all "sigstop"
  self:signal_all "sigkill"
  if self.pid then self:await_exit() end
end

local rules, is_cut = {}, {}

local function change_rules(verb, list)
  local lines = {}
  for i, rule in ipairs(list) do
    lines[i] = ("rule %s %s blackhole"):format(verb, rule)
  end
  M.shell("echo '%s' | ip -batch -", table.concat(lines, "\n"))
end

--- Drops the packets between the two machines of each pair; with `one_way`, only from the first to the second.
---@param paths table[] each { machine, machine, one_way = boolean? }
function M.cut(paths)
  local added = {}
  for _, path in ipairs(paths) do
    added[#added + 1] = ("from %s to %s"):format(path[1].ip, path[2].ip)
    added[#added + 1] = not path.one_way and ("from %s to %s"):format(path[2].ip, path[1].ip) or nil
  end
  for i = #added, 1, -1 do
    if is_cut[added[i]] then
      table.remove(added, i)
    else
      is_cut[added[i]] = true
    end
  end
  change_rules("add", added)
  table.move(added, 1, #added, #rules + 1, rules)
end

--- Restores all paths that were cut.
function M.heal()
  change_rules("del", rules)
  rules, is_cut = {}, {}
end

return M
