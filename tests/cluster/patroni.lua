--- patroni.lua - three machines that each run etcd, Patroni and PostgreSQL, with the settings of docs/operate/deploying.md.

local dozor = require "dozor"
local database = require "database"
local machine = require "machine"

local M = {}
M.__index = M

local shell = machine.shell

--- The leader's key expires after this time. Newer versions of Patroni accept no shorter one.
M.TTL_MS = 20000

--- An old primary needs a crash recovery and a rewind before it rejoins, which is slow on a busy machine.
local function wait_until(what, condition) return machine.wait_until(what, condition, 120000) end

--- Creates the machines, and starts nothing.
function M.new(folder)
  local self, ips = setmetatable({ machines = {} }, M), {}
  for i = 1, 3 do
    local server = machine.new("db" .. i, folder)
    server.home = folder .. "/" .. server.name
    shell("install -d -o nobody -m 700 %s", server.home)
    self.machines[i] = server
    ips[i] = server.ip
  end
  self.hosts = table.concat(ips, ",")
  return self
end

local function settings_of(self, server)
  local user = { username = "dozor" }
  return {
    scope = "shop",
    name = server.name,
    etcd = { hosts = (self.hosts:gsub("[^,]+", "%0:2379")) },
    restapi = { listen = server.ip .. ":8008", connect_address = server.ip .. ":8008" },
    watchdog = { mode = "off" },
    bootstrap = {
      dcs = {
        ttl = M.TTL_MS / 1000,
        loop_wait = 2,
        retry_timeout = 8,
        synchronous_mode = true,
        synchronous_mode_strict = true,
        postgresql = { use_pg_rewind = true },
      },
      initdb = { { encoding = "UTF8" }, "data-checksums", "no-sync" },
    },
    postgresql = {
      listen = server.ip .. ":5432",
      connect_address = server.ip .. ":5432",
      data_dir = server.home .. "/data",
      pgpass = server.home .. "/pgpass",
      authentication = { superuser = user, replication = user },
      pg_hba = { "host all all all trust", "host replication all all trust" },
      basebackup = { { checkpoint = "fast" }, "no-sync" },
      -- Only processes are killed, so the page cache is as good as a disk.
      parameters = { unix_socket_directories = "", fsync = "off", shared_buffers = "32MB" },
    },
  }
end

--- etcd cannot be told not to flush, so its data is in memory.
local function start_etcd(self, server)
  local members = {}
  for i, member in ipairs(self.machines) do
    members[i] = ("%s=http://%s:2380"):format(member.name, member.ip)
  end
  local command = "ip netns exec $NS etcd --enable-v2 --name $NAME --data-dir /dev/shm/etcd-$NS "
    .. "--listen-peer-urls http://$IP:2380 --initial-advertise-peer-urls http://$IP:2380 "
    .. "--listen-client-urls http://$IP:2379 --advertise-client-urls http://$IP:2379 "
    .. "--initial-cluster $MEMBERS >>$HOME-etcd.log 2>&1 &"
  local values = {
    NS = server.namespace,
    NAME = server.name,
    IP = server.ip,
    MEMBERS = table.concat(members, ","),
    HOME = server.home,
  }
  shell("%s", (command:gsub("%$(%u+)", values)))
end

local function start_patroni(self, server)
  local path = server.home .. "/patroni.yml"
  local file = assert(io.open(path, "w"))
  file:write(dozor.json.encode(settings_of(self, server))) -- JSON is valid YAML
  file:close()
  os.remove(server.home .. "/data/postmaster.pid")
  server:start(database.as_nobody("env", "-C", server.home, "patroni", path))
end

--- Whether the server passes one of Patroni's health checks.
---@param role "primary"|"replica"|"synchronous"
local function has_role(server, role)
  local url = ("http://%s:8008/%s"):format(server.ip, role)
  local ok, response = pcall(dozor.http.request, { url = url, timeout_ms = 1000 })
  return ok and response.status == 200
end

--- Waits until one of the servers has the role, and returns that server.
local function await_role(servers, role)
  return wait_until("a server has the role " .. role, function()
    dozor.sleep(100)
    for _, server in ipairs(servers) do
      if has_role(server, role) then return server end
    end
  end)
end

--- Runs a statement on the primary, and returns its output.
function M:sql(statement) return database.sql({ machine = self.primary }, statement) end

local function standbys(self)
  local servers = {}
  for _, server in ipairs(self.machines) do
    servers[#servers + 1] = server ~= self.primary and server or nil
  end
  return servers
end

--- Waits until both standbys follow the primary, and Patroni would promote one of them.
function M:await_standbys()
  wait_until("both standbys follow the primary", function()
    dozor.sleep(500)
    return self:sql "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'" == "2"
  end)
  self.synchronous = await_role(standbys(self), "synchronous")
end

--- Starts everything. The first server of the URL becomes the primary, so that every later connection has to
--- try that server first.
function M:start()
  for _, server in ipairs(self.machines) do
    start_etcd(self, server)
  end
  start_patroni(self, self.machines[1])
  self.primary = await_role({ self.machines[1] }, "primary")
  for _, server in ipairs(standbys(self)) do
    start_patroni(self, server)
  end
  self:await_standbys()
end

--- Starts the programs of a machine that was killed.
function M:restart(server)
  start_etcd(self, server)
  start_patroni(self, server)
end

--- Asks Patroni to make the synchronous standby the primary, and does not wait.
function M:begin_switchover()
  dozor.spawn(dozor.http.request, {
    {
      url = ("http://%s:8008/switchover"):format(self.primary.ip),
      json = { leader = self.primary.name, candidate = self.synchronous.name },
      timeout_ms = 60000,
    },
  })
end

--- Waits until Patroni has promoted a standby.
function M:await_promotion() self.primary = await_role(standbys(self), "primary") end

--- Waits until the primary can commit, for which it needs a synchronous standby. Patroni reports the new role
--- before the server has left recovery.
function M:await_commits()
  wait_until("the primary has left recovery", function() return self:sql("SELECT pg_is_in_recovery()"):find "^f" end)
  self:sql "COMMENT ON SCHEMA public IS 'probed'"
end

return M
