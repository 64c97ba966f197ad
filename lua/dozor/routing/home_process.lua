--- home_process.lua - the process that knows where the children of this node's root supervisors have their
--- records. That store is their *home*, and durable/home.lua keeps a child from starting anywhere else.
---
--- The home is normally this node's own store. But nodes on PostgreSQL start any child without asking. If a
--- peer uses PostgreSQL and this node does not, as when one machine lacks DOZOR_STORE, the home is therefore
--- the peer's database, unless children already use the file. The process asks each peer when it connects,
--- because a lost peer cannot be asked.

local core = require "dozor.core"
local cluster = require "dozor.cluster"
local coordinator = require "dozor.routing.coordinator"
local descriptors = require "dozor.runtime.descriptors"
local errors = require "dozor.runtime.errors"
local events = require "dozor.events"
local location = require "dozor.store.location"
local log = require "dozor.log"
local outsiders = require "dozor.cluster.outsiders"
local process = require "dozor.process"
local runtime_settings = require "dozor.runtime.settings"
local shared_supervisor = require "dozor.routing.shared_supervisor"
local spawn = require "dozor.runtime.spawn"
local tasks = require "dozor.runtime.tasks"
local store = require "dozor.store.client"
local users = require "dozor.store.sqlite.users"
local util = require "dozor.runtime.util"

local M = {}

local NAME = "$home"
local PATIENCE_MS = 1000 -- how long a reply may wait for a frozen peer, or for the lease

---@class dozor.routing.HomeQuestion
---@field node string a node that has opened the SQLite file of `dozor up`
---@field store_id? string that file's id; absent if the node asks itself
---@field root? string the name of a root; if absent, the reply applies to all ordinary roots of the node

---@class dozor.routing.HomeReply
---@field is_home boolean
---@field home_nodes? string[] otherwise, the nodes that can read the home's records; absent if it has none
---@field leased_store? string otherwise, the home's id if the root's node holds a lease there
---@field depends_on_root? boolean otherwise, true if the file may still be the home of a shared tree

--- The nodes that used PostgreSQL when they last connected.
local postgres_peers = {} ---@type table<string, "connected"|"lost">
local nodes_at_home = {} -- the set of the nodes that have been told that their file is the home
local adopted_store_id -- the id of that file, if this node has none that other nodes could share

--- Makes this node hold a lease in its file, if that is the home of some child. The nodes on other stores
--- then get no lease, and `stores_differ` is reported. They could otherwise start the child without its
--- record.
---@return string? store_id the file's id, if this node holds a lease there now
local function defend_home()
  if not location.shared_file() or not next(nodes_at_home) then return nil end

  -- After a timeout, the coordinator keeps trying.
  local has_lease = pcall(coordinator.call, "hold_lease", nil, PATIENCE_MS)
  return has_lease and location.expected_id().id or nil
end

-- -------------------------------------------------------------------------------------------------- peers --

local function uses_postgres(node)
  local reporter = spawn.hidden("@uses_postgres", nil, { node = node, timeout_ms = "infinity" })
  return process.call(reporter --[[@as dozor.Pid]], nil, "infinity")
end

--- The body of the process "@uses_postgres", which replies to one call.
function M.report_postgres()
  local call = process.receive(10000)
  if call then process.reply(call.from, location.url() ~= nil) end
end

local function has_file() return location.shared_file() ~= nil and store.may_exist() end

local function publish_connected()
  local connected = {}
  for _, node in ipairs(util.sorted_keys(postgres_peers)) do
    if postgres_peers[node] == "connected" then table.insert(connected, node) end
  end
  runtime_settings.set("postgres_peers", connected)
end

--- Notes whether a peer uses PostgreSQL. Notes nothing if the peer is lost meanwhile, or runs 1.0.0.
local function examine(node)
  local ok, is_postgres = pcall(uses_postgres, node)
  if not ok then return end
  postgres_peers[node] = is_postgres and "connected" or nil
  publish_connected()

  if is_postgres and has_file() then
    local text = "a peer uses PostgreSQL, but this node has an SQLite store; give all nodes the same store, "
      .. "and first merge this node's saved state into it"
    log.warn(text, { peer_node = node })
    defend_home()
  end
end

local function on_event(event)
  if event.type == "node_up" then return tasks.start(examine, event.node_id) end
  if not postgres_peers[event.node_id] then return end

  postgres_peers[event.node_id] = "lost"
  publish_connected()
end

local function watch_peers()
  events.on_event(on_event, { types = { "node_up", "node_down" } })

  local connected = {}
  for _, node in ipairs(cluster.nodes()) do
    if node.id ~= core.node() then table.insert(connected, node.id) end
  end
  tasks.each(connected, examine, nil, PATIENCE_MS)
end

-- ---------------------------------------------------------------------------------------------- comparing --

--- Whether another node has opened this node's file. Only the list of the file's users proves that. Two
--- containers can have different files at one path, and the copies of a project have the same store id.
local function uses_own_file(node)
  local is_user, err = users.includes(location.settings().path, node)
  descriptors.check(err)
  if err then errors.raise("io", err) end
  return is_user
end

--- Whether the question is about a shared tree. Its home is the file on which it holds its claim, even if the
--- tree has just moved here, and none of its children has asked this node yet.
---@param question dozor.routing.HomeQuestion
local function is_about_shared_tree(question)
  return question.root ~= nil
    and outsiders.shares_local_file()
    and shared_supervisor.find(question.root) ~= nil
end

local function is_home_on_postgres() return next(postgres_peers) ~= nil and not next(nodes_at_home) end

--- Decides whether the asking node's file is this node's. Creates no file.
---@param question dozor.routing.HomeQuestion
---@return boolean is_home
---@return string[]? home_nodes
local function compare(question)
  if location.url() then return false, { core.node() } end

  -- A node of `dozor run` shares its file with no other node. Its children may still run on servers that
  -- share one, so the first file that it is asked about becomes the home.
  if not location.shared_file() then
    adopted_store_id = adopted_store_id or question.store_id
    return question.store_id == adopted_store_id, util.sorted_keys(nodes_at_home)
  end

  local is_home = question.node == core.node() or uses_own_file(question.node)
  return is_home, has_file() and { core.node() } or nil
end

---@return dozor.routing.HomeReply
local function answer(question)
  if is_home_on_postgres() then
    if is_about_shared_tree(question) and compare(question) then return { is_home = true } end
    local home_nodes = util.sorted_keys(postgres_peers)
    return { is_home = false, home_nodes = home_nodes, depends_on_root = outsiders.shares_local_file() }
  end

  local is_home, home_nodes = compare(question)
  if is_home then
    nodes_at_home[question.node] = true
    return { is_home = true }
  end

  -- The asking node may go on to start a pinned child, and take a lease in its own file. The children that
  -- have started first must win, or chance would decide at every start whose children answer.
  return { is_home = false, home_nodes = home_nodes, leased_store = defend_home() }
end

--- The body of the process "@home".
function M.run()
  if not location.url() then watch_peers() end

  while true do
    local call = process.receive()
    local ok, result = pcall(answer, call.message)
    if ok then
      process.reply(call.from, result)
    else
      core.reply_error(call.from, errors.as_table(result))
    end
  end
end

-- ------------------------------------------------------------------------------------ for other processes --

local function pid_on(node)
  local options = { name = NAME, node = node, timeout_ms = "infinity" }
  if node == core.node() then options.rank = "service" end -- 1.0.0 would log the failed start of a service
  return spawn.unless_running("@home", nil, options)
end

--- Begins to watch the peers' stores, unless this node uses PostgreSQL. Call it before a named root starts.
function M.watch()
  if not location.url() and not core.simulated and not core.whereis_dest(NAME) then pid_on(core.node()) end
end

--- Returns the connected peers that use PostgreSQL, if this node watches them. Does not wait.
---@return string[]
function M.postgres_peers() return runtime_settings.get "postgres_peers" or {} end

--- Asks the node of a root supervisor whether this node's file is the home of its children, and waits for
--- the reply. Raises like `dozor.call`. A node of 1.0.0 cannot tell, and is trusted.
---@param root_node string
---@param question dozor.routing.HomeQuestion
---@return dozor.routing.HomeReply
function M.ask(root_node, question)
  local ok, result = pcall(pid_on, root_node)
  if ok then return process.call(result, question, "infinity") end

  if result.code ~= "behavior_not_found" then error(result, 0) end
  return { is_home = true }
end

return M
