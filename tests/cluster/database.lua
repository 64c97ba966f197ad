--- database.lua - PostgreSQL on a machine of its own, optionally with a synchronous standby or pgbouncer.

local machine = require "machine"

local M = {}
M.__index = M

local shell, wait_until = machine.shell, machine.wait_until
local AS_NOBODY = { "setpriv", "--reuid", "nobody", "--regid", "nogroup", "--clear-groups" }

--- Returns the command, changed to run as the user nobody.
function M.as_nobody(...)
  local command = { unpack(AS_NOBODY) }
  table.move({ ... }, 1, select("#", ...), #command + 1, command)
  return command
end

local function write(path, mode, text)
  local file = assert(io.open(path, mode))
  file:write(text)
  file:close()
end

--- Creates the template data directory that each database of a run is copied from.
function M.prepare(folder)
  M.template = folder .. "/template"
  shell("install -d -o nobody -m 700 %s", M.template)
  shell("cd / && %s initdb -D %s -U dozor -A trust --no-sync", table.concat(AS_NOBODY, " "), M.template)
  write(M.template .. "/pg_hba.conf", "a", "host all all all trust\nhost replication all all trust\n")
  -- Only processes are killed, so the page cache is as good as a disk.
  local settings =
    "listen_addresses = '*'\nunix_socket_directories = ''\nfsync = off\nshared_buffers = 32MB\n"
  write(M.template .. "/postgresql.conf", "a", settings)
end

function M.new(name, folder)
  local self = setmetatable({ machine = machine.new(name, folder), data = folder .. "/" .. name }, M)
  shell("cp -a %s %s", M.template, self.data)
  return self
end

--- Runs a statement, and returns its output.
function M:sql(statement)
  return (shell('psql -h %s -U dozor -XqAt -c "%s" postgres', self.machine.ip, statement):gsub("\n$", ""))
end

--- Returns when the server accepts connections.
function M:start()
  os.remove(self.data .. "/postmaster.pid")
  self.machine:start(M.as_nobody("postgres", "-D", self.data))
  wait_until("PostgreSQL is up", function() return (pcall(self.sql, self, "SELECT 1")) end)
end

--- Starts a standby that has every commit before the primary acknowledges it.
function M:add_standby(name, folder)
  local standby = M.new(name, folder)
  write(standby.data .. "/standby.signal", "w", "")
  write(
    standby.data .. "/postgresql.conf",
    "a",
    ("primary_conninfo = 'host=%s user=dozor'\n"):format(self.machine.ip)
  )
  standby:start()
  self:sql "ALTER SYSTEM SET synchronous_standby_names = '*'"
  self:sql "SELECT pg_reload_conf()"
  wait_until(
    "the standby is synchronous",
    function() return self:sql "SELECT sync_state FROM pg_stat_replication" == "sync" end
  )
  return standby
end

--- Restores a physical backup on another machine, and promotes it, so that its timeline is later than this server's.
function M:add_copy(name, folder)
  local copy = M.new(name, folder)
  local backup = "pg_basebackup -h %s -U dozor -D %s --checkpoint=fast --no-sync"
  shell("rm -r %s/* && cd / && %s " .. backup, copy.data, table.concat(AS_NOBODY, " "), self.machine.ip, copy.data)
  write(copy.data .. "/standby.signal", "w", "")
  copy:start()
  copy:promote()
  return copy
end

--- Refuses new connections from one address, or from none.
function M:reject(ip)
  local rule = ip and ("host all all %s/32 reject\n"):format(ip) or ""
  write(self.data .. "/pg_hba.conf", "w", rule .. "host all all all trust\n")
  self:sql "SELECT pg_reload_conf()"
end

function M:promote()
  self:sql "SELECT pg_promote(false)"
  wait_until("the standby is promoted", function() return self:sql "SELECT pg_is_in_recovery()" == "f" end)
end

--- Starts pgbouncer in transaction mode, with fewer server connections than the nodes have clients.
function M:add_pooler(name, folder)
  local pooler, path = machine.new(name, folder), folder .. "/pgbouncer.ini"
  write(
    path,
    "w",
    ([[
[databases]
* = host=%s user=dozor
[pgbouncer]
listen_addr = *
listen_port = 5432
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = 3
]]):format(self.machine.ip)
  )
  pooler:start(M.as_nobody("pgbouncer", path))
  wait_until("pgbouncer is up", function() return (pcall(M.sql, { machine = pooler }, "SELECT 1")) end)
  return pooler
end

return M
