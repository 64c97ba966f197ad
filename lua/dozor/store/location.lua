--- location.lua - where this host's store is, and how an agent for it is started.

local core = require "dozor.core"
local buffer = require "string.buffer"
local frame = require "dozor.store.frame"
local log = require "dozor.log"

local M = {}

local AGENT_FD = 4 -- in the list that luv takes: descriptor 3

--- The first frame that an agent gets.
---@class dozor.store.Settings
---@field url? string of a PostgreSQL database; or
---@field path? string of an SQLite file
---@field shared? boolean other nodes use the same file
---@field prefix? string of the table names
---@field flush? boolean the host option `store_flush`
---@field again? boolean this agent replaces another one, so the store must exist
---@field id? string the id that the store must have
---@field backup? string the agent only copies the store to this file
---@field only_leases? boolean the agent serves lease operations
---@field lease? integer the lease that the host has entered through an earlier agent
---@field host_pid? integer

--- The URL of the PostgreSQL database, if the store is one.
---@return string?
function M.url() return core.store and core.store:match "^postgres[ql]*://.*" end

--- The path, without ".db", of the file that the nodes of `dozor up` share, if the store is one.
---@return string?
function M.shared_file() return core.store and core.store:match "^shared:(.*)$" end

--- True if all nodes have the same records.
---@return boolean
function M.shared() return (M.url() or M.shared_file()) ~= nil end

--- The directory of this node's own store.
---@return string
function M.directory() return core.store or (core.script_dir or ".") .. "/dozor-state" end

local function file_name()
  local node = core.node()
  if not node:find "^local@" then return node:match "^[^@]+" end
  return ((arg and arg[0] or "dozor"):match "[^/]*$":gsub("%.lua$", ""))
end

--- One file for each node; without a cluster it is named after the script. A script may join a cluster or
--- leave it, so the first call settles the name.
---@return string
function M.file_name() return require("dozor.runtime.settings").fixed("store_file", file_name) end

---@return dozor.store.Settings
function M.settings()
  local settings = { url = M.url(), prefix = core.store_prefix, flush = core.store_flush }
  if settings.url then return settings end
  settings.path = (M.shared_file() or M.directory() .. "/" .. M.file_name()) .. ".db"
  settings.shared = M.shared()
  return settings
end

local function make_directory(uv, dir)
  if uv.fs_stat(dir) then return end
  local ok, err = uv.fs_mkdir(dir, 448) -- rwx for the owner
  if ok and dir ~= core.store then log.info("made a directory for what processes save", { store = dir }) end
  if not ok and not uv.fs_stat(dir) then error({ message = dir .. ": " .. err, fatal = true }, 0) end
end

--- Starts an agent. Raises { message =, fatal = true } if the program cannot be run.
---@param settings dozor.store.Settings
---@return table pipe to the agent
---@return fun() kill
function M.start_agent(settings)
  local uv = require "dozor.uv"
  if settings.path then make_directory(uv, settings.path:match "^(.*)/") end
  local pipe, program = uv.new_pipe(true), core.agent or "dozor"
  local agent, err
  agent, err = uv.spawn(
    program,
    { args = { "agent" }, stdio = { 2, 2, 2, [AGENT_FD] = pipe } },
    function() agent:close() end
  )
  if not agent then
    pipe:close()
    error({ message = ("cannot start '%s agent': %s"):format(program, err), fatal = true }, 0)
  end
  agent:unref()
  settings.host_pid = uv.os_getpid()
  pipe:write(frame.wrap(buffer.encode(settings)))
  return pipe, function()
    if not agent:is_closing() then agent:kill "sigkill" end
  end
end

return M
