--- peer_stores.lua - what this node and its peers tell each other about their stores: which node has the
--- cluster's SQLite file, and which nodes use PostgreSQL. The variables of this module are valid only in the
--- process "$home" (home_process.lua).

local core = require "dozor.core"
local cluster = require "dozor.cluster"
local coordinator = require "dozor.routing.coordinator"
local descriptors = require "dozor.runtime.descriptors"
local errors = require "dozor.runtime.errors"
local location = require "dozor.store.location"
local log = require "dozor.log"
local one_file = require "dozor.store.one_file"
local process = require "dozor.process"
local runtime_settings = require "dozor.runtime.settings"
local spawn = require "dozor.runtime.spawn"
local tasks = require "dozor.runtime.tasks"
local users = require "dozor.store.sqlite.users"
local util = require "dozor.runtime.util"

local M = {}

M.PATIENCE_MS = 1000 -- how long a reply may wait for a frozen peer, or for the lease

--- The message that a node sends to a peer's process "@file_facts" (`report_file`) to ask about the cluster's
--- file. The reply is a dozor.store.FileFacts.
---@class dozor.routing.FileQuestion
---@field creator? string the asking node, which will create the file unless a node objects
---@field root? string the path of the root supervisor that needs the file
---@field holder? string the asking node, if it announces that it has the file
---@field store_id? string with `holder`, the id of that file
---@field user? string a node's id; asks whether that node has opened the same file as the replying node

--- The nodes that used PostgreSQL when they last connected. They are remembered because a lost peer cannot be
--- asked.
M.postgres_peers = {} ---@type table<string, true>
-- True once this node has told some node that this node's SQLite file is the *home*, the store on which
-- durable children may start (durable/home.lua).
M.is_file_in_use = false

---@return string[] nodes
function M.connected_peers()
  local connected = {}
  for _, node in ipairs(cluster.nodes()) do
    if node.id ~= core.node() then table.insert(connected, node.id) end
  end
  return connected
end

local function call_facts(node, question)
  local pid = spawn.hidden("@file_facts", nil, { node = node, timeout_ms = "infinity" })
  return process.call(pid --[[@as dozor.Pid]], question, "infinity")
end

--- Sends `question` to "@file_facts" on the peer `node`. Returns the answer, or nil if the peer is lost or
--- cannot answer now.
---@param node string
---@param question dozor.routing.FileQuestion
---@return dozor.store.FileFacts?
function M.facts_of(node, question)
  local ok, facts = pcall(call_facts, node, question)
  return ok and facts or nil
end

--- Notes that `node` has the cluster's SQLite file. If a different node was noted earlier, `node` replaces it
--- only if the earlier node has lost the file or is no longer in the config.
---@param node string
function M.note_holder(node)
  local noted = one_file.holders()[1]
  if noted == node or one_file.is_here() then return end

  if noted and util.contains(M.connected_peers(), noted) then
    local facts = M.facts_of(noted, {})
    if not facts or facts.has_file then return end
  elseif noted and one_file.is_known(noted) then
    return
  end
  one_file.set_holders { node }
end

--- True if `node` has opened this node's file. The only proof is the list of the nodes that have opened the
--- file (see `users.includes`). Equal paths are no proof, because two containers can have different files at
--- one path. Equal store ids are no proof either, because the copies of a project have the same store id.
---@param node string
---@return boolean?
function M.uses_own_file(node)
  local is_user, err = users.includes(location.settings().path, node)
  descriptors.check(err)
  if err then errors.raise("io", err) end
  return is_user
end

--- Logs an error if a peer's file has a different store id than this node's file. A copy of the file has the
--- same id, so it causes no error.
local function compare_files(peer, store_id)
  local own_id = one_file.is_here() and one_file.store_id()
  if not own_id or own_id == store_id then return end

  local text = "this node and a peer have different SQLite files, and each lacks the other's saved state. "
    .. "Stop the nodes, and move away the state directory that is not needed, or merge the files into one "
    .. "store (postgresql://...)"
  log.error(text, { peer_node = peer, file = location.settings().path })
end

---@param question dozor.routing.FileQuestion
---@return dozor.store.FileFacts
local function own_facts(question)
  if not one_file.APPLIES then return { is_postgres = location.url() ~= nil } end
  if question.holder then M.note_holder(question.holder) end
  if question.store_id then compare_files(question.holder, question.store_id) end
  if question.creator and not one_file.is_here() then one_file.note_asker(question.creator) end

  -- Read `one_file.is_creating` before `one_file.is_here`. When this node creates the file, `is_creating`
  -- turns false only after `is_here` has turned true. In the opposite order, both reads could return false if
  -- the creation finished between them.
  local is_creating = one_file.is_creating()
  if one_file.is_here() then
    return { has_file = true, is_user = question.user and M.uses_own_file(question.user) }
  end
  return {
    is_creating = is_creating,
    holder = one_file.holders()[1],
    askers = one_file.askers(),
    left_behind = question.root and one_file.left_behind(question.root),
    unused = question.creator and one_file.all_left_behind(),
  }
end

--- The body of the process "@file_facts", which replies to one call.
function M.report_file()
  local call = process.receive(10000)
  if call then process.reply(call.from, (descriptors.retry("the store's notes", own_facts, call.message))) end
end

--- The body of the process "@uses_postgres", which replies to one call. Only a peer that runs dozor 1.2
--- starts this process.
function M.report_postgres()
  local call = process.receive(10000)
  if call then process.reply(call.from, location.url() ~= nil) end
end

local function publish_postgres_peers()
  local connected = {}
  for _, node in ipairs(M.connected_peers()) do
    if M.postgres_peers[node] then table.insert(connected, node) end
  end
  runtime_settings.set("postgres_peers", connected)
end

local function has_file() return one_file.APPLIES and one_file.is_here() end

--- If this node has the SQLite file, tells the peer so. Also notes whether the peer uses PostgreSQL.
---
--- A peer on PostgreSQL would start any child, even one whose state is in the SQLite file. To prevent that,
--- this node takes a lease in the file if the peer uses PostgreSQL and `is_file_in_use` is true. The peer
--- then sees that the cluster uses another store, and does not take the lease that it needs to start such
--- children (coordinator/lease_driver.lua).
local function greet(node)
  local facts =
    M.facts_of(node, has_file() and { holder = core.node(), store_id = one_file.store_id() } or {})
  if not facts then return end
  M.postgres_peers[node] = facts.is_postgres or nil
  publish_postgres_peers()
  if not (facts.is_postgres and has_file()) then return end

  local text = "a peer uses PostgreSQL, but this node has an SQLite store; give all nodes the same store, "
    .. "and first merge this node's saved state into it"
  log.warn(text, { peer_node = node })
  -- A timeout can be ignored, because the coordinator keeps trying to take the lease.
  if M.is_file_in_use then pcall(coordinator.call, "hold_lease", nil, M.PATIENCE_MS) end
end

--- True if the peers have been told that this node has the file.
---@return boolean?
function M.is_announced() return runtime_settings.get "is_file_announced" end

--- Calls `greet` for all connected peers concurrently, and waits at most PATIENCE_MS for the calls to finish.
function M.greet_all()
  local is_news = has_file()
  tasks.each(M.connected_peers(), greet, nil, M.PATIENCE_MS)
  runtime_settings.set("is_file_announced", is_news)
end

--- Handles the event `node_up` or `node_down`. Does not wait.
---@param event { type: string, node_id: string }
function M.on_event(event)
  tasks.start(event.type == "node_up" and greet or publish_postgres_peers, event.node_id)
end

return M
