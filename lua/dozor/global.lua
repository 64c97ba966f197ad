--- global.lua - `dozor.global`: cluster-wide names. Registering a name checks with every connected node, for
--- at most 1 s. If a partition has allowed two owners, one of them wins on all nodes when the partition
--- heals, and the other receives `{ type = "name_conflict", name =, winner = }`.

local core = require "dozor.core"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"
local process = require "dozor.process"
local core_request = require "dozor.runtime.request"
local sources = require "dozor.runtime.release.sources"
local spawn = require "dozor.runtime.spawn"

local M = {}

local REMOTE_MS = 10000

local function call_host(code, value) return core_request.call(core.system(), code, value, "infinity") end

--- Only a process's own node can register a name for it, so a helper process on that node makes the request.
local function register_there(name, pid, node)
  local helper = spawn.hidden("@register_name", {}, { node = node, timeout_ms = REMOTE_MS })
  if not helper then errors.raise("timeout", ("%s did not respond within %d ms"):format(node, REMOTE_MS)) end
  local err = process.call(helper, { name = name, pid = pid }, REMOTE_MS)
  if err then errors.raise(err.code, err.message, err) end
end

--- Registers a name, which is released when the process ends. Waits. Raises `name_taken` or `noproc`.
---@param name string
---@param pid? dozor.Pid default: the calling process
function M.register(name, pid)
  core.check_name(name, "name")
  if sources.note_name(name) then return end

  pid = pid or process.self()
  local node = process.node_of(pid)
  if node ~= core.node() then return register_there(name, pid, node) end

  core.mark_global(pid)
  call_host(core_request.GLOBAL_REGISTER, { name = name, pid = pid })
end

--- Releases the name, whichever process owns it.
---@param name string
---@return boolean had_owner
function M.unregister(name)
  core.check_name(name, "name")
  return call_host(core_request.GLOBAL_UNREGISTER, name)
end

--- The owner of the name, as far as this node knows. Does not wait.
---@param name string
---@return dozor.Pid?
function M.whereis(name)
  check.text("name", name)
  return core.global_whereis(name)
end

--- All names, with their owners.
---@return table<string, dozor.Pid>
function M.names() return call_host(core_request.GLOBAL_NAMES) end

return M
