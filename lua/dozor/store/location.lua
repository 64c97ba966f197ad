--- location.lua - where this host's store is, and how an agent for it is started.

local core = require "dozor.core"
local descriptors = require "dozor.runtime.descriptors"
local frame = require "dozor.store.common.frame"
local log = require "dozor.log"
local runtime_settings = require "dozor.runtime.settings"
local util = require "dozor.runtime.util"

local M = {}

--- How to open a store. This is the first frame that an agent gets.
---@class dozor.store.Settings
---@field url? string the URL, if the store is a PostgreSQL database
---@field path? string the path, if the store is an SQLite file
---@field shared? boolean other nodes use the same file
---@field user? dozor.store.User this node, if the file is shared
---@field is_default? boolean the file is in the default directory, which nobody has named
---@field project? string under `dozor up`, the folder of the node's script, or else of its config
---@field path_without_node? string the file that this host would have outside a cluster
---@field prefix? string the prefix of the table names
---@field flush? boolean flush each commit, so that it survives a power failure and not only a crash
---@field is_replacement? boolean this agent replaces another one, so the store must exist
---@field id? string the id that the store must have
---@field identity? string the identity that a PostgreSQL store must have, unless the server hides it
---@field timeline? integer the PostgreSQL server must be on this timeline or a later one
---@field old_primary? dozor.store.Server the last agent's server, which is on an earlier timeline
---@field backup? string the agent only copies the store to this file
---@field role? dozor.store.Role the agent serves single operations of this kind, and no batches
---@field read_only? boolean open an SQLite file for reading: a backup, or the store of another host
---@field follows_no_link? boolean SQLite refuses a symbolic link in `path`, or in the path of a copy
---@field lease? integer the lease that the host has entered through an earlier agent
---@field host_pid? integer

--- Returns the URL of the PostgreSQL database, if the store is one.
---@return string?
function M.url() return core.store and core.store:match "^postgres[ql]*://.*" end

--- Returns the path, without ".db", of the file that the nodes of `dozor up` share, or nil for any other
--- store.
---@return string?
function M.shared_file() return core.store and core.store:match "^shared:(.*)$" end

--- True if other nodes can have the same records. A node on another machine, or in another folder, may still
--- have a file of its own; see durable/home.lua.
---@return boolean
function M.shared() return (M.url() or M.shared_file()) ~= nil end

--- Returns the name of the process (service.lua) that runs the agent for one of the host's connections.
---@param number integer from 1 to core.store_connections
---@return string
function M.service_name(number) return number == 1 and "$store" or "$store" .. number end

--- The directory of this node's own store.
---@return string
function M.directory() return core.store or (core.script_dir or ".") .. "/dozor-state" end

--- The directory of the SQLite file, whether or not other nodes share that file.
---@return string
function M.folder() return (M.shared_file() or ""):match "^.*/" or M.directory() end

local function script_name() return ((arg and arg[0] or "dozor"):gsub("^.*/", ""):gsub("%.lua$", "")) end

local function file_name()
  if not core.is_clustered() then return script_name() end
  return core.node():match "^[^@]+"
end

--- Returns the name of this host's SQLite file: the node's name, or the script's name outside a cluster. A
--- script may join or leave a cluster, so the first call fixes the name.
---@return string
function M.file_name() return runtime_settings.fixed("store_file", file_name) end

--- Makes all later agents refuse a store with another id or identity. Only the first call has an effect.
---@param found { id: string, identity: string? } the result of the operation `store_id`
function M.expect_id(found)
  runtime_settings.fixed("store_id", function() return found end)
end

--- Returns the argument of `expect_id`, or nil before that call.
---@return { id: string, identity: string? }?
function M.expected_id() return runtime_settings.fixed "store_id" end

--- Returns a path that names the same file as at the first call, even if the program has changed its working
--- directory since. Until it does, the path stays relative, as the user has written it.
local function anchored(path)
  if core.simulated or path:find "^/" then return path end

  local current = require("luv").cwd()
  local first = runtime_settings.fixed("store_cwd", function() return current or false end)
  local has_moved = first and first ~= current
  return has_moved and first .. "/" .. path or path
end

---@return dozor.store.Settings
function M.settings()
  local settings = { url = M.url(), prefix = core.store_prefix, flush = core.store_flush }
  util.merge(settings, M.expected_id() or {})
  settings.timeline = runtime_settings.get "store_timeline"
  if settings.url then return settings end

  settings.path = anchored((M.shared_file() or M.directory() .. "/" .. M.file_name()) .. ".db")
  settings.shared = M.shared()
  settings.is_default = core.store == nil
  settings.project = core.configured_start and core.script_dir and anchored(core.script_dir)
  if not settings.shared then
    settings.path_without_node = anchored(M.directory() .. "/" .. script_name() .. ".db")
  elseif core.is_clustered() then
    settings.user =
      { id = core.node(), listed = core.configured_nodes and core.unpack(core.configured_nodes) or {} }
  end

  return settings
end

--- Refuses the default directory if the project's folder is a link, unless the directory is a link too.
local function check_outside_release(uv, dir)
  local config = core.configured_start and core.unpack(core.configured_start).path
  local project = config and config:match "^(.*)/" or core.script_dir or "."
  if dir ~= project .. "/dozor-state" or not uv.fs_readlink(project) or uv.fs_readlink(dir) then return end

  local text = "%s: the store would be left behind when the link %s is switched to another release; name a "
    .. "directory outside the project with --store or host.store, and move any saved state there"
  error({ message = text:format(dir, project), fatal = true }, 0)
end

--- Creates the directory of an SQLite file. Raises { message =, fatal = true }.
---@param path string
function M.make_directory(path)
  local uv, dir = require "dozor.uv", path:match "^(.+)/" or "."
  check_outside_release(uv, dir)
  if uv.fs_stat(dir) then return end

  local ok, err = uv.fs_mkdir(dir, 448) -- rwx for the owner
  if ok and dir ~= core.store then log.info("created the state directory", { store = dir }) end
  if not ok and not uv.fs_stat(dir) then error({ message = dir .. ": " .. err, fatal = true }, 0) end
end

local agents = {} -- process -> the set of the OS pids of its agents that have not been reaped

local function stop_agents(owner)
  for pid in pairs(agents[owner]) do
    core.agent_stop(pid, false)
  end
  agents[owner] = nil
end

--- Returns the set of the calling process's agents. They get SIGTERM when the process exits.
local function own_agents()
  local me = core.self()
  if not agents[me] then
    agents[me] = {}
    core.at_end(stop_agents)
  end
  return agents[me]
end

--- Copies the agent's output, such as PostgreSQL's notices, to the host's log.
local function log_lines(pipe, on_end)
  local rest = ""
  pipe:read_start(function(_, part)
    local lines
    lines, rest = ("\n" .. rest .. (part or "\n")):match "^(.*)\n(.*)$"
    for line in lines:gmatch "[^\n]+" do
      log.warn("store: " .. line)
    end

    if part then return end
    pipe:close()
    on_end()
  end)
end

--- Creates a socket pair. Returns the host's end as a pipe, and the agent's end as a descriptor. Raises
--- `overloaded` if no descriptors are free.
---@param is_ipc boolean the pipe can pass descriptors
---@param agent_flags { nonblock: boolean? }
---@return table pipe
---@return integer
function M.socket_pair(is_ipc, agent_flags)
  local uv = require "dozor.uv"
  local ends, err = uv.socketpair("stream", nil, { nonblock = true }, agent_flags)
  descriptors.check(err)
  assert(ends, err)

  local pipe = uv.new_pipe(is_ipc)
  pipe:open(ends[1])
  return pipe, ends[2]
end

--- Starts an agent, which ends with the calling process.
--- Raises `overloaded` if too few descriptors are free, and { message =, fatal = true } if the program cannot
--- be run.
---@param settings dozor.store.Settings
---@return table pipe to the agent
---@return fun() kill
function M.start_agent(settings)
  local uv = require "dozor.uv"
  if settings.path then M.make_directory(settings.path) end

  local running, program = own_agents(), core.agent or "dozor"
  local pipe, its_pipe = M.socket_pair(true, {})
  local ok, output, its_output = pcall(M.socket_pair, false, {})
  if not ok then
    pipe:close()
    uv.fs_close(its_pipe)
    error(output, 0)
  end

  local pid, err = core.agent_spawn(program, its_pipe, its_output)
  uv.fs_close(its_pipe)
  uv.fs_close(its_output)

  if not pid then
    pipe:close()
    output:close()
    descriptors.check(err)
    error({ message = ("cannot start '%s agent': %s"):format(program, err), fatal = true }, 0)
  end

  local function kill()
    if running[pid] and core.agent_stop(pid, true) then running[pid] = nil end
  end

  running[pid] = true
  log_lines(output, kill)

  settings.host_pid = uv.os_getpid()
  pipe:write(frame.encode(settings))
  return pipe, kill
end

return M
