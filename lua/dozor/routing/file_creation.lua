--- file_creation.lua - asks the other nodes before this node creates the cluster's SQLite file.
--- store/one_file.lua has the rules that decide whether a node may create the file. `probe` and `claim` wait
--- for the peers' answers, and are called only by the process "$home" (home_process.lua).

local core = require "dozor.core"
local expected_nodes = require "dozor.routing.expected_nodes"
local log = require "dozor.log"
local one_file = require "dozor.store.one_file"
local peer_stores = require "dozor.routing.peer_stores"
local process = require "dozor.process"
local runtime_settings = require "dozor.runtime.settings"
local tasks = require "dozor.runtime.tasks"
local util = require "dozor.runtime.util"

local M = {}

M.RETRY_MS = 200 -- the peers are asked at most this often, however many children wait for the file
-- The longest time that this node waits for its peers to answer one round of questions. During a round,
-- "$home" handles no other request, so a starting child that needs "$home" has to wait. This limit is shorter
-- than the default `start_timeout_ms`, so that one round does not make the start of such a child time out.
local LONGEST_ROUND_MS = 4000
local POLL_MS = 20
local RACE_ATTEMPTS = 10
local RACE_PAUSE_MS = 40 -- the range of the random pause grows by this much with each attempt

local round_ms = peer_stores.PATIENCE_MS -- how long `ask_peers` waits
local recent = {} ---@type table<string, { objection: dozor.store.Objection, at: number }> by root

--- Asks all connected peers. Returns the reason why this node must not create the file, or nil if it may.
---@param question dozor.routing.FileQuestion
---@return dozor.store.Objection?
local function ask_peers(question)
  local peers, arrived = peer_stores.connected_peers(), {}
  local function ask(node) arrived[node] = peer_stores.facts_of(node, question) end

  -- After a timeout, later rounds wait longer, so that a peer that is merely slow can answer in time.
  local is_complete = tasks.each(peers, ask, nil, round_ms)
  if not is_complete then round_ms = LONGEST_ROUND_MS end

  local answers = util.merge({}, arrived) -- a late answer must not change the table while it is read
  for node in pairs(peer_stores.postgres_peers) do
    answers[node] = { is_postgres = true }
  end
  local objection = one_file.objection(peers, answers, expected_nodes.count())

  local holder = objection and objection.holder
  if holder and answers[holder].has_file then peer_stores.note_holder(holder) end
  -- Another node that runs in this node's folder may have created the file during the wait for the answers.
  if not one_file.is_here() then return objection end
end

local function report(objection)
  if not one_file.note_obstacle(objection.cause) then return end
  -- If `objection.holder` is a node that has the file, the child that needs the file can run on that node, so
  -- no warning is needed. `holder` may instead name a node that uses PostgreSQL, and then the warning is
  -- logged.
  if objection.holder and not peer_stores.postgres_peers[objection.holder] then return end
  log.warn("this node cannot save state", { cause = objection.cause })
end

--- Whether this node has just started, and may still be connecting to nodes that are already running.
---@return boolean
function M.is_connecting()
  local is_early = core.now() < (runtime_settings.get "connecting_until" or math.huge)
  return is_early and #peer_stores.connected_peers() + 1 < expected_nodes.count()
end

--- Checks whether this node may create the file now. The peers may be asked what they know about the file,
--- but are not asked for permission to create it. Returns the reason why this node must not create the file,
--- or nil if there is no objection.
---@param root string the path of the root supervisor that needs the file
---@return dozor.store.Objection?
function M.probe(root)
  if one_file.is_here() or not (next(peer_stores.postgres_peers) or one_file.must_ask()) then return nil end

  local last = recent[root]
  if last and core.now() - last.at < M.RETRY_MS then return last.objection end

  while M.is_connecting() do
    process.sleep(POLL_MS)
  end
  local objection = ask_peers { root = root }
  if not objection or objection.is_race then return objection end

  recent[root] = { objection = objection, at = core.now() }
  report(objection)
  return objection
end

--- Asking for permission to create the file has a lasting effect: each peer remembers the asking node, and
--- will not create the file itself without first getting an answer from that node. This node therefore asks
--- for permission only after `probe`, which has no such effect, has found no objection.
local function try_to_create(root)
  local objection = M.probe(root)
  if objection or not one_file.obstacle() then return objection end

  objection = one_file.create(function() return ask_peers { root = root, creator = core.node() } end)
  if objection and not objection.is_race then recent[root] = { objection = objection, at = core.now() } end
  return objection
end

--- Sleeps for `time_ms` between two attempts to create the file. Returns early if a node that shares this
--- folder has created the file.
---@param time_ms number
function M.pause_for_file(time_ms)
  local deadline = core.now() + time_ms
  repeat
    process.sleep(math.min(POLL_MS, time_ms))
  until core.now() >= deadline or one_file.is_here()
end

--- If no node objects, chooses this node's folder as the location of the cluster's file, and tells the peers.
---@param root string the path of the root supervisor that needs the file
---@return dozor.store.Objection?
function M.claim(root)
  local objection = try_to_create(root)
  for attempt = 2, RACE_ATTEMPTS do
    if not (objection and objection.is_race) then break end
    M.pause_for_file(core.random_id() % (attempt * RACE_PAUSE_MS))
    objection = try_to_create(root)
  end

  if objection then report(objection) end
  if not objection and not peer_stores.is_announced() then peer_stores.greet_all() end
  return objection
end

--- Discards the cached objections, so that the next `probe` or `claim` asks the peers again. Call this
--- function when a node has connected or has been lost.
function M.forget_objections() recent = {} end

return M
