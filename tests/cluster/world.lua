--- world.lua - the machines and clients of one row, and the operations that rows.lua uses to describe the row's event.

local dozor = require "dozor"
local clients = require "clients"
local database = require "database"
local history = require "history"
local machine = require "machine"
local patroni = require "patroni"
local totals = require "totals"

local M = {}
M.__index = M

local SERVICE = arg[0]:match "^(.*)/" .. "/service"
local LOAD_MS = 1000 -- how long the load runs before and after the event
local wait_until, now = machine.wait_until, clients.now

---@param options { connections: string, old: string? } see main.lua
function M.new(row, folder, options)
  local self = { row = row, folder = folder, machines = {}, nodes = {}, hurt = {}, notes = {}, release = 1 }
  self.connections = options.connections
  self.program = row.starts_old and options.old or dozor.uv.exepath() -- of the nodes that start from now on
  return setmetatable(self, M)
end

local URL = "postgresql://dozor@%s/postgres"

local function start_patroni(self)
  self.patroni = patroni.new(self.folder)
  self.primary = self.patroni
  self.machines = { unpack(self.patroni.machines) }
  self.url = URL:format(self.patroni.hosts)
  self.patroni:start()
end

--- Makes one machine for all nodes, which share the file in its directory `state`.
local function prepare_sqlite(self)
  self.host = machine.new("host", self.folder)
  self.host:add_disk(self.folder, SERVICE)
  self.url = "state"

  local path = self.host.disk .. "/project/state/cluster.db"
  local function sql(_, statement) return (machine.shell('sqlite3 -readonly %s "%s"', path, statement):gsub("\n$", "")) end
  self.primary = { sql = sql }
end

local function start_store(self)
  if self.row.has_sqlite then return prepare_sqlite(self) end
  if self.row.has_patroni then return start_patroni(self) end
  self.db = database.new("db", self.folder)
  self.machines[1], self.store = self.db.machine, self.db.machine
  self.primary = self.db
  self.db:start()
  if self.row.has_pooler then
    self.store = self.db:add_pooler("pgbouncer", self.folder)
    self.machines[2] = self.store
  end
  local hosts = self.store.ip
  if self.row.has_standby then
    self.standby = self.db:add_standby("standby", self.folder)
    self.machines[2], hosts = self.standby.machine, hosts .. "," .. self.standby.machine.ip
  end
  self.url = URL:format(hosts)
end

--- Returns the nodes with these one-letter names.
function M:named(names)
  local nodes = {}
  for name in names:gmatch "%a" do
    nodes[#nodes + 1] = self[name]
  end
  return nodes
end

--- Returns a new machine with its own copy of the service, or on SQLite a place on the only machine.
local function new_node(self, name)
  if self.host then
    local node = self.host:add_tenant(name, self.folder)
    node.id = ("%s@%s:%d"):format(name, self.host.ip, 7000 + #self.nodes)
    return node
  end

  local node = machine.new(name, self.folder)
  node:add_disk(self.folder, SERVICE)
  node.id = ("%s@%s:7000"):format(name, node.ip)
  return node
end

--- Starts nodes, and does not wait. They have no seeds, unless a row gives them some or has a config.
function M:launch(names)
  local ids = {}
  for i, node in ipairs(self.nodes) do
    ids[i] = node.id
  end

  for _, node in ipairs(self:named(names)) do
    local command = {
      "RELEASE=" .. self.release,
      "HTTP_HOST=" .. node.ip,
      "NODES=" .. table.concat(ids, ","),
      self.program,
      self.row.has_config and "up" or "run",
      "--node",
      node.id,
      "--store",
      node.url or self.url,
      "--store-connections",
      self.connections,
      "--shutdown-delay-ms", -- time for the load balancer to see /readyz fail
      tostring(self.row.shutdown_delay_ms or 1000),
      "--secret-file",
      "/tmp/secret",
      "--metrics",
      node.ip .. ":9464",
      "--workers",
      "2",
      self.row.has_config and "cluster.lua" or "main.lua",
    }
    if node.seeds then table.insert(command, 1, "DOZOR_SEEDS=" .. node.seeds) end
    node.program = self.program
    node:start(command)
  end
end

--- Runs a command of `program` through a node, and returns its output. Raises if it fails.
function M:command(program, node, arguments)
  self:note(("%s %s, through %s"):format(program, arguments, node.name))
  return node:run(("timeout 60 %s %s"):format(program, arguments))
end

--- Starts nodes, and waits until they are ready.
function M:start(names)
  self:launch(names)
  self:await_ready(names)
end

--- Waits until the nodes are ready. From then on, their requests must succeed again.
function M:await_ready(names)
  clients.each(self:named(names), function(node)
    wait_until(node.name .. " is ready", function() return clients.is_ready(node) end)
    for _, outage in ipairs(node.outages) do
      outage.to = math.min(outage.to, now())
    end
  end)
end

--- Declares that the event hits these nodes: their accounts may restart, and unless the clients follow /readyz,
--- requests to them may fail until they are ready again.
function M:hit(names)
  for _, node in ipairs(self:named(names)) do
    self.hurt[node.name] = true
    if not self.row.follows_readyz then table.insert(node.outages, { from = now(), to = math.huge }) end
  end
end

--- Drops the packets between each node of the first set and each of the second.
function M:cut(names, other_names, one_way)
  local paths = {}
  for _, node in ipairs(self:named(names)) do
    for _, other in ipairs(other_names == "store" and { self.store } or self:named(other_names)) do
      paths[#paths + 1] = { node, other, one_way = one_way }
    end
  end
  machine.cut(paths)
end

function M:heal(names)
  self:note "the network heals"
  machine.heal()
  self:await_ready(names or "")
end

--- Measures the time from now until every account has taken a payment through each of these nodes.
function M:measure(names, since)
  since = since or now()
  self:note("measuring since " .. history.time_of_day(since))
  self.recovery_ms = math.max(self.recovery_ms or 0, self.clients:probe(self:named(names)) - since)
end

--- Adds a line to the history file.
function M:note(text) table.insert(self.notes, { began = now(), text = text }) end

--- Sends a request that is not part of the history, and returns its JSON.
function M:ask(name, path, json)
  local response = dozor.http.request { url = ("http://%s:8080%s"):format(self[name].ip, path), json = json }
  return assert(response.json, response.body)
end

local QUERIES = {
  postgres = {
    unfinished = "SELECT receiver FROM dozor_message UNION ALL SELECT convert_to(id, 'UTF8') FROM dozor_state "
      .. "WHERE state #>> '{workflow,status}' IN ('running', 'waiting') LIMIT 1",
    states = "SELECT json_object_agg(id, state) FROM dozor_state WHERE supervisor = '%s'",
  },
  sqlite = {
    unfinished = "SELECT receiver FROM dozor_message UNION ALL SELECT id FROM dozor_state "
      .. "WHERE state -> 'workflow' ->> 'status' IN ('running', 'waiting') LIMIT 1",
    states = "SELECT json_group_object(id, json(state)) FROM dozor_state WHERE supervisor = '%s'",
  },
}

local function queries_of(self) return self.row.has_sqlite and QUERIES.sqlite or QUERIES.postgres end

--- Waits until the queue is empty and no order is in progress. One statement sees both at the same moment.
function M:drain()
  wait_until("all messages and orders are finished", function()
    dozor.sleep(100)
    return self.primary:sql(queries_of(self).unfinished) == ""
  end)
  self:note "all messages and orders are finished"
end

function M:promote_standby()
  self.standby:promote()
  self.primary = self.standby
end

--- Adds a node whose store is a physical copy of the database, and returns that copy. The clients do not use the node.
function M:add_node_on_copy(name)
  local copy, node = self.db:add_copy("copy", self.folder), new_node(self, name)
  node.url, node.outages = URL:format(copy.machine.ip), {}
  self[name] = node
  table.insert(self.machines, copy.machine)
  table.insert(self.machines, node)
  return copy
end

--- Returns the saved states of a supervisor's children, and writes them to a file.
local function saved_states(self, supervisor)
  local text = self.primary:sql(queries_of(self).states:format(supervisor))
  local file = assert(io.open(("%s/%s.json"):format(self.folder, supervisor), "w"))
  file:write(text)
  file:close()
  return dozor.json.decode(text)
end

--- Returns the faults in the outcome of the transfers and orders.
local function check_totals(self)
  local is_drained, err = pcall(self.drain, self)
  local saved, accounts = saved_states(self, "accounts"), {}
  for _, name in ipairs(self.clients.accounts) do
    accounts[name] = saved[name]
  end
  local faults = totals.check(self.clients.jobs, accounts, saved_states(self, "orders"))
  if not is_drained then table.insert(faults, 1, err) end
  return faults
end

local function set_up(self)
  local names = self.row.nodes or "abc"
  machine.shell("cd %s && umask 077 && openssl rand -hex 32 >secret", self.folder)
  start_store(self)
  for name in names:gmatch "%a" do
    local node = new_node(self, name)
    self[name] = node
    node.outages = { { from = now(), to = math.huge } } -- until it has started
    table.insert(self.nodes, node)
    table.insert(self.machines, node)
  end
  self.clients = clients.new(self.nodes)
  names = self.row.first_nodes or names
  if self.row.has_config then
    self:start(names) -- the nodes of a config wait for each other
  else
    for name in names:gmatch "%a" do
      self:start(name) -- one at a time, so that all are connected before the first account is placed
    end
  end
  local counts = self.clients:read_all(self.a)
  for name in names:gmatch "%a" do
    assert(counts[name], "no account has started on " .. name)
  end
end

local function write_history(self)
  local lines = { unpack(self.notes) }
  table.move(self.clients.history, 1, #self.clients.history, #lines + 1, lines)
  table.sort(lines, function(a, b) return a.began < b.began end)
  local file = assert(io.open(self.folder .. "/history", "w"))
  for _, line in ipairs(lines) do
    local text = line.text and "== " .. history.time_of_day(line.began) .. " " .. line.text
    file:write(text or line.account .. ": " .. history.describe(line), "\n")
  end
  file:close()
end

local function judge(self)
  local function must_succeed(request)
    for _, outage in ipairs(self[request.via].outages) do
      if request.ended >= outage.from and request.began <= outage.to then return false end
    end
    return true
  end
  local result = history.check(
    self.clients.history,
    must_succeed,
    function(name) return not self.hurt[name] end
  )
  result.totals = check_totals(self)
  result.requests, result.recovery_ms, result.longest_ms = #self.clients.history, self.recovery_ms, 0
  for _, request in ipairs(self.clients.history) do
    if request.ended >= self.began and must_succeed(request) then
      result.longest_ms = math.max(result.longest_ms, request.ended - request.began)
    end
  end
  return result
end

local function play(self)
  set_up(self)
  self.clients:start(self.row.follows_readyz)
  dozor.sleep(LOAD_MS + math.random(500)) -- randomizes the event's timing relative to lease renewals
  self:note "the event begins"
  self.began = now()
  self.row.event(self)
  self:note "the event is over"
  dozor.sleep(LOAD_MS)
  self.clients:stop()
  self.clients:settle(self.a)
  return judge(self)
end

--- Runs the row, and then kills every process that the row has started. Returns the faults of history.check with `totals`,
--- `requests`, `recovery_ms` and `longest_ms`, or nil and an error.
function M:run()
  local ok, result = pcall(play, self)
  for _, one in ipairs(self.machines) do
    one:kill_all()
  end
  machine.heal()
  if self.clients then
    self.clients:stop()
    write_history(self)
  end
  machine.shell("cd %s && rm -rf db db[123] standby copy /dev/shm/etcd-*", self.folder)
  if ok then return result end
  return nil, result
end

return M
