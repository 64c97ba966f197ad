--- one_file.lua - the rules that give a cluster of `dozor up` at most one SQLite file. A node opens the file
--- in its folder in only two cases:
---   - The file has records, and is not a copy of another machine's file.
---   - All the other nodes that this node knows have agreed that this node may open the file.
--- Nodes that run in a folder without the cluster's file never open a store. routing/file_creation.lua asks
--- the other nodes for their agreement.
---
--- A folder remembers what it knows in notes beside NAME.db:
---   NAME.db.here       says that the file is the cluster's, even if the file is empty or does not exist yet.
---                      The note also has a line "by NODE" for each node that has opened the file, and a
---                      line "as INODE BIRTH_TIME" that identifies the file.
---   NAME.db.elsewhere  lists the node that was seen to have the file, then the other nodes that run in that
---                      node's folder.
---   NAME.db.asked      lists the nodes that have asked to create the file. Such a node may have created it
---                      and crashed before telling anybody, so no file is created until all the listed nodes
---                      have answered.
---
--- Functions that read or write a note wait while the node has no free descriptor.

local core = require "dozor.core"
local core_request = require "dozor.runtime.request"
local descriptors = require "dozor.runtime.descriptors"
local location = require "dozor.store.location"
local notes = require "dozor.store.sqlite.notes"
local outsiders = require "dozor.cluster.outsiders"
local runtime_settings = require "dozor.runtime.settings"
local users = require "dozor.store.sqlite.users"
local util = require "dozor.runtime.util"

local M = {}

--- True under `dozor up` on SQLite.
M.APPLIES = location.shared_file() ~= nil and core.configured_start ~= nil and not core.simulated

local ALONE = "created by a node that knew no other\n" -- a line of NAME.db.here
local WAIT_SHOWN_MS = 5000 -- longer than one attempt to create the file
local USE_POSTGRES = "give all nodes one store (postgresql://...)"

-- -------------------------------------------------------------------------------------------------- notes --

local function path_of(suffix) return location.settings().path .. suffix end

local function exists(suffix) return require("luv").fs_stat(path_of(suffix)) ~= nil end

local function patiently(fn, ...) return descriptors.retry("the store's notes", fn, ...) end

--- Raises `overloaded` if no descriptor is free.
local function read(suffix)
  local text, err = notes.read(path_of(suffix))
  descriptors.check(err)
  return text
end

--- Raises `overloaded` if no descriptor is free. Other failures are ignored: "$store" reports a bad
--- directory, and a node without the file needs no writable disk.
local function write(suffix, text)
  if pcall(location.make_directory, path_of "") then descriptors.check(notes.write(path_of(suffix), text)) end
end

local function read_nodes(suffix) return util.words(patiently(read, suffix) or "") end

--- Returns the command that makes this folder the one with the file, for a message.
---@return string
function M.keep_command() return notes.keep_command(path_of "") end

-- ---------------------------------------------------------------------------------------- the known nodes --

---@class dozor.store.Layout what the node's start says about the cluster; see core/cli/boot.h
---@field id string this node, as the config lists it
---@field seeds string[]
---@field has_outsider boolean the node looks for nodes that the config does not list on this machine
---@field exempt table<string, true> the listed nodes for which this node need not wait
---@field is_one_folder boolean plain `dozor up` has started all listed nodes with one store

---@return dozor.store.Layout
local function read_layout()
  local start, listed = core.unpack(core.configured_start), core.unpack(core.configured_nodes)
  local origin = core.unpack(start.origin)

  local is_one_folder = origin.is_launched
  for _, node in ipairs(origin.config.nodes) do
    if node.host and node.host.store then is_one_folder = false end
  end

  -- The first node of one machine need not wait for the others, because each of those waits for it.
  local is_first = start.index == 1 and not origin.is_launched
  local is_exempt = not start.outsider and (is_first or is_one_folder)
  return {
    id = listed[start.index],
    seeds = start.seeds,
    has_outsider = start.outsider ~= nil,
    exempt = util.set_of(is_exempt and listed or {}),
    is_one_folder = is_one_folder,
  }
end

---@return dozor.store.Layout
local function layout() return runtime_settings.fixed("cluster_layout", read_layout) end

--- Returns the set of the other nodes that the config lists, or that are this node's seeds.
local function known_nodes()
  local listed = runtime_settings.get "listed_nodes" or core.unpack(core.configured_nodes)
  local known = util.merge(util.set_of(listed), util.set_of(layout().seeds))
  known[layout().id] = nil
  return known
end

--- Whether the config lists another node, or has it as a seed.
---@param node string
---@return boolean
function M.is_known(node) return known_nodes()[node] ~= nil end

--- Returns the listed nodes for which this node would not wait, and which it does not dial as seeds.
---@return string[]
function M.undialled_nodes()
  if not layout().seeds[1] or layout().is_one_folder then return {} end

  local nodes = {}
  for node in pairs(layout().exempt) do
    if node ~= layout().id and not util.contains(layout().seeds, node) then table.insert(nodes, node) end
  end
  return nodes
end

--- Whether this node looks for nodes, and knows none that all of them would ask.
local function is_unbounded() return outsiders.search() ~= nil and not next(known_nodes()) end

--- Returns the nodes that have asked this folder whether they may create the file.
---@return string[]
function M.askers()
  local on_disk = read_nodes ".asked"
  return util.sorted_keys(util.set_of(util.append(on_disk, runtime_settings.names_after "file_asked_by:")))
end

--- Notes that a node may create the file from now on.
---@param node string
function M.note_asker(node)
  if util.contains(M.askers(), node) then return end
  runtime_settings.set("file_asked_by:" .. node, true)
  patiently(write, ".asked", table.concat(M.askers(), "\n") .. "\n")
end

-- -------------------------------------------------------------------------------------- where the file is --

local function settle(note)
  local is_alone = note:find(ALONE, 1, true) and not next(known_nodes())
  if is_alone then outsiders.forbid_search(M.keep_command()) end
  return runtime_settings.fixed("has_cluster_file", function() return true end)
end

local function host_of(node) return node:match "@(.*):" end

--- Returns the "as" line for NAME.db.here, which identifies the SQLite file. Returns nil if the SQLite file
--- does not exist. All machines that mount the file's volume compute the same line, but a copy of the file
--- gives a different line.
local function identity_line()
  local stat = require("luv").fs_stat(path_of "")
  return stat and ("as %.0f %d.%09d\n"):format(stat.ino, stat.birthtime.sec, stat.birthtime.nsec)
end

--- True if this node's SQLite file may be an outdated copy of another machine's file. The file counts as a
--- copy if every "by" line of `note` names a known node on another machine, and nothing shows that those
--- nodes opened this very file. A node whose file counts as a copy asks its peers for the cluster's file, as
--- if it had no file. Raises `overloaded` if no descriptor is free.
---@param note string the text of NAME.db.here
local function may_be_copy(note)
  local identity = identity_line()
  if not identity or note:find(identity, 1, true) then return false end

  local has_opener = false
  for node in note:gmatch "%f[^\n%z]by (%S+)" do
    if host_of(node) == host_of(layout().id) or not M.is_known(node) then return false end

    -- Some shared file systems give each machine its own inode numbers, so a different identity line does not
    -- prove that the file is a copy. The file is not a copy if `node` is in the file's list of the nodes that
    -- have opened it (sqlite/users.lua).
    local is_user, err = users.includes(path_of "", node)
    descriptors.check(err)
    if is_user then return false end
    has_opener = true
  end
  return has_opener
end

--- Raises `overloaded` if no descriptor is free.
local function look_for_file()
  if runtime_settings.fixed "has_cluster_file" then return true end

  local note, has_file = read ".here", exists ""
  if note and may_be_copy(note) then return false end
  if note and (has_file or not note:find(notes.OPENED, 1, true)) then return settle(note) end
  if not has_file then return false end

  -- An empty file, as every node of 1.1 may have left, does not count. One that cannot be read may have
  -- records, so it counts in this run, and "$store" reports what is wrong with it.
  local sqlite = require "dozor.store.sqlite.engine"
  local has_records, problem = sqlite.read_file(path_of "", core.store_prefix, sqlite.has_records)
  descriptors.check(problem)
  if has_records then write(".here", notes.OPENED) end
  return has_records ~= false and settle ""
end

--- Whether this folder has the cluster's file, or may create it. Once true, it stays so.
---@return boolean
function M.is_here() return (patiently(look_for_file)) end

--- Like `is_here`, but never waits, and is true if it cannot tell.
---@return boolean
function M.may_be_here()
  local ok, is_here = pcall(look_for_file)
  return not ok or is_here
end

--- Whether this folder has the cluster's file, or one without records.
---@return boolean
function M.has_any_file() return M.is_here() or exists "" end

--- Returns the id of this folder's store, or nil if there is none that can be read. Creates no file.
---@return string?
function M.store_id()
  if location.expected_id() then return location.expected_id().id end

  local function read_id(db)
    local id
    db:each_row("SELECT id FROM dozor_store", function(row) id = row.id end)
    return id
  end
  return (require("dozor.store.sqlite.engine").read_file(path_of "", core.store_prefix, read_id))
end

--- Adds the line "opened" to NAME.db.here. With that line, the note is valid only while the SQLite file
--- exists, so the note does not let a node create a new file if this one is deleted. Also adds this node's
--- "by" line and the file's "as" line, so that another machine can recognise a copy of the file.
function M.note_opened()
  local old = M.APPLIES and patiently(read, ".here")
  if not old then return end

  local note = old:gsub("%f[^\n%z]as [^\n]*\n", "")
  for _, line in ipairs { notes.OPENED, ("by %s\n"):format(layout().id), identity_line() } do
    if not note:find(line, 1, true) then note = note .. line end
  end
  if note ~= old then patiently(write, ".here", note) end
end

--- Returns the node that is known to have the file, followed by the other nodes of its folder.
---@return string[]
function M.holders() return runtime_settings.get "file_holders" or read_nodes ".elsewhere" end

---@param nodes string[] the new result of `holders`
function M.set_holders(nodes)
  runtime_settings.set("file_holders", nodes)
  patiently(write, ".elsewhere", table.concat(nodes, "\n") .. "\n")
  os.remove(path_of ".asked")
end

-- ----------------------------------------------------------------------------------------------- creating --

--- What a node says about the cluster's file.
---@class dozor.store.FileFacts
---@field has_file? boolean
---@field holder? string otherwise, the node that it has seen with the file
---@field askers? string[] otherwise, the nodes that have asked it whether they may create the file
---@field is_creating? boolean it is asking too
---@field is_postgres? boolean
---@field is_user? boolean the node of the question's `user` has opened the same file
---@field left_behind? string why the question's `root` must not start on a new file
---@field unused? table<string, string> for a `creator`, the same for every root that has been left behind

---@class dozor.store.Objection why this node must not create the file
---@field cause string includes the way out
---@field holder? string this node has the store, so waiting is of no use
---@field is_race? boolean another node is asking too, so the next attempt may succeed

--- Whether a process of this node is inside `create`.
---@return boolean
function M.is_creating()
  for _, pid in ipairs(runtime_settings.names_after "creating_file:") do
    if core.alive_local(pid) then return true end
  end
  return false
end

--- Makes this folder the one with the cluster's file, unless `ask` returns an objection. Meanwhile
--- `is_creating` is true, so of two nodes that ask each other, at least one gets an objection.
---@param ask fun(): any
---@return any objection
function M.create(ask)
  local flag = "creating_file:" .. core.self()
  runtime_settings.set(flag, true)

  local ok, objection = pcall(ask)
  if ok and not objection and not M.is_here() then
    local note = (layout().has_outsider or next(known_nodes())) and "" or ALONE
    patiently(write, ".here", note)
    settle(note)
    os.remove(path_of ".asked")
  end

  runtime_settings.set(flag, false)
  if not ok then error(objection, 0) end
  return objection
end

--- Returns the objection of the first peer that has a store, or has seen the file.
---@param answers table<string, dozor.store.FileFacts>
---@return dozor.store.Objection?
local function find_store(answers)
  local nodes, seen_on = util.sorted_keys(answers), M.holders()[1]
  for _, node in ipairs(nodes) do
    local text = "%s uses PostgreSQL; give this node the same store (postgresql://...)"
    if answers[node].is_postgres then return { cause = text:format(node), holder = node } end
  end

  for _, node in ipairs(nodes) do
    local facts, text = answers[node], "the cluster's SQLite file is in the folder of %s; " .. USE_POSTGRES
    if facts.has_file then return { cause = text:format(node), holder = node } end
    seen_on = seen_on or facts.holder
  end

  if not seen_on then return nil end
  local is_up = seen_on == core.node() or answers[seen_on]
  local state = is_up and "no longer has it;"
    or "is not connected; start it. If it is lost for good, remove it from every node's config. Then"
  local text = "the cluster's SQLite file was on %s, which %s stop this node and run %s, or run %s to %s"
  local has_copy = exists ".here" and exists ""
  local outcome = has_copy and "use this folder's copy, which may be outdated" or "begin with no state"
  local restore = M.keep_command():gsub("state keep", "state restore BACKUP", 1)
  return { cause = text:format(seen_on, state, restore, M.keep_command(), outcome) }
end

--- Returns a node whose answer is needed, and has not come.
local function find_missing(peers, answers, expected_count)
  local needed = util.set_of(util.append(M.askers(), peers))
  for node in pairs(known_nodes()) do
    needed[node] = needed[node] or not layout().exempt[node] or nil
  end
  for _, facts in pairs(answers) do
    util.merge(needed, util.set_of(facts.askers or {}))
  end

  for _, node in ipairs(util.sorted_keys(needed)) do
    if node ~= core.node() and not answers[node] then return node end
  end
  if not next(layout().exempt) and #peers + 1 < expected_count then return "a node of expect_nodes" end
end

--- Judges the answers of the other nodes. Returns nil if this node may create the file.
---@param peers string[] the nodes that have been asked
---@param answers table<string, dozor.store.FileFacts> by node
---@param expected_count integer the host option `expect_nodes`
---@return dozor.store.Objection?
function M.objection(peers, answers, expected_count)
  local found = find_store(answers)
  if found then return found end
  for node, facts in pairs(answers) do
    if facts.left_behind then return { cause = ("on %s, %s"):format(node, facts.left_behind) } end

    -- Once the file exists, no peer is asked again, so only this folder's note could refuse such a root.
    for _, root in ipairs(util.sorted_keys(facts.unused or {})) do
      if not M.left_behind(root) then return { cause = ("on %s, %s"):format(node, facts.unused[root]) } end
    end
  end

  local ways_out = ("%s, or run %s on one machine only"):format(USE_POSTGRES, M.keep_command())
  if is_unbounded() then
    return { cause = ("%s, and one of them may have a store; %s"):format(outsiders.search(), ways_out) }
  end

  local missing = find_missing(peers, answers, expected_count)
  if missing then
    return { cause = ("%s has not said whether it has a store; start it, or %s"):format(missing, ways_out) }
  end

  for node, facts in pairs(answers) do
    if facts.is_creating then return { cause = node .. " is creating the store too", is_race = true } end
  end
end

--- Whether this node must ask before it creates the file. It need not if no other folder can be part of the
--- cluster: it knows no other node, or plain `dozor up` has started all that it knows with one store. A node
--- that is connected, or has asked to create the file, counts even if the config does not list it.
---@return boolean
function M.must_ask()
  if layout().has_outsider or is_unbounded() or M.holders()[1] then return true end
  if next(known_nodes()) and not layout().is_one_folder then return true end

  local met = M.askers()
  for _, node in ipairs(core_request.call(core.system(), core_request.CLUSTER_NODES, nil, "infinity")) do
    table.insert(met, node.id)
  end
  for _, node in ipairs(met) do
    if node ~= core.node() and not M.is_known(node) then return true end
  end
  return false
end

-- ---------------------------------------------------------------------------------------------- the gates --

--- Records why the last attempt to create the file has failed. Returns true if the cause is new.
---@param cause string
---@return boolean
function M.note_obstacle(cause)
  if cause == runtime_settings.get "file_obstacle" then return false end
  runtime_settings.set("file_obstacle", cause)
  return true
end

--- Records that a process is waiting for the file. It must repeat the call while it waits.
---@param cause string
function M.note_wait(cause) runtime_settings.set("file_wait", { cause = cause, at = core.now() }) end

--- Returns why a process is waiting for the file, or nil. Does not wait.
---@return string?
function M.current_wait()
  local wait = M.APPLIES and runtime_settings.get "file_wait"
  if not wait or core.now() - wait.at > WAIT_SHOWN_MS or runtime_settings.fixed "has_cluster_file" then
    return nil
  end
  return wait.cause
end

--- Returns why this node must not open its store, or nil if it may. Asks no other node.
---@return string?
function M.obstacle()
  if not M.APPLIES or M.is_here() then return nil end
  if not M.must_ask() and not M.create(M.must_ask) then return nil end
  return runtime_settings.get "file_obstacle"
    or ("the cluster's SQLite file is not in this node's folder; " .. USE_POSTGRES)
end

-- ------------------------------------------------------------------------------------------------ renames --

local has_no_state_elsewhere = {} -- the set of the roots that `left_behind` has accepted

local function find_left_behind(root)
  local settings, note = location.settings(), read ".unused"
  local is_new = note ~= "" and not exists ""
  if is_new and settings.is_default then return nil end -- sqlite/files.lua refuses the whole file
  if not is_new and not note then return nil end

  local neighbours = require "dozor.store.sqlite.neighbours"
  if is_new then note = neighbours.note_of(neighbours.find(settings, descriptors.check)) end
  local refusal = neighbours.refusal(settings.path, note --[[@as string]], root)
  if refusal and is_new then write(".unused", note) end -- `dozor state keep` ends only a noted refusal
  return refusal
end

--- Returns why a root supervisor must not use this host's SQLite file, if a rename has left its saved state
--- in another file of the directory (sqlite/neighbours.lua). This rule also applies under `dozor run`.
---@param root string the supervisor's path
---@return string?
function M.left_behind(root)
  if has_no_state_elsewhere[root] or core.simulated or core.store == "memory" or location.url() then
    return nil
  end

  local refusal = patiently(find_left_behind, root)
  has_no_state_elsewhere[root] = not refusal
  return refusal
end

--- Returns the results of `left_behind` for all roots that have saved state in an unused file, by root.
---@return table<string, string>
function M.all_left_behind()
  local neighbours, refusals = require "dozor.store.sqlite.neighbours", {}
  for _, neighbour in ipairs(patiently(neighbours.find, location.settings(), descriptors.check)) do
    for _, root in ipairs(neighbour.roots) do
      refusals[root] = M.left_behind(root)
    end
  end
  return refusals
end

return M
