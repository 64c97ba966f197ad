--- behaviors.lua - the queries with which `dozor reload` checks, loads and restores a behaviour.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local settings = require "dozor.runtime.settings"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

--- Returns the version of the behaviour with which this node starts children, or nil if it has no such one.
---@param name string
function M.behavior_version(name)
  if core.c_behavior(name) then return core.describe_native(name).version or 1 end
  return behaviors.has(name) and (behaviors.get(name).version or 1) or nil
end

--- Checks whether the behaviour's file has changed and, if so, whether it compiles.
---@param name string
function M.check_behavior(name)
  if not behaviors.has(name) then
    local form = "there is no behaviour '%s'; use the file name without its directory and .lua%s"
    return { error = form:format(name, behaviors.hint(name)) }
  end
  local readable, source, path = pcall(behaviors.changed_file, name) ---@type boolean, any
  if not readable then return { error = source.message } end
  if not source then return { changed = false } end
  local chunk, err = loadstring(source, "@" .. tostring(path))
  return { changed = chunk ~= nil, error = not chunk and err or nil }
end

--- Lists the files of loaded modules that have changed, except the behaviour's own file.
---@param name string
function M.changed_modules(name)
  local kind, _, own = core.behavior_find(name)
  local uv, paths = require "dozor.uv", {}
  own = kind == "file" and uv.fs_realpath(own)
  for _, path in ipairs(settings.changed_modules()) do
    if uv.fs_realpath(path) ~= own then paths[#paths + 1] = path end
  end
  return paths
end

--- Reloads a behaviour. `changed` is also true if a restart or an unfinished reload already loaded the file.
---@param name string
function M.load_behavior(name)
  local ok, result = pcall(behaviors.reload, name)
  local before = settings.outdated(name)
  return ok and { changed = before ~= nil, before = before } or { error = tostring(result) }
end

--- Undoes load_behavior, so that children use the previous code when they next restart.
---@param args { name: string, source: string }
function M.restore_behavior(args) settings.renew(args.name, args.source, args.source) end

--- Returns nil unless a reload would change the code of a workflow on this node. Otherwise returns the digest
--- of the new source, and the paths of the shared supervisors whose entities may have that behaviour.
---@param name string
---@return { digest: integer, supervisors: string[] }?
function M.workflow_reload(name)
  local running = require("dozor.routing.shared_specs").behavior_of { behavior = name }
  if not (running and running[behaviors.WORKFLOW]) then return nil end
  local source = behaviors.changed_file(name)
    or settings.outdated(name) and select(2, core.behavior_find(name))
  return source and { digest = core.digest(source), supervisors = workflow_records.supervisors() } or nil
end

return M
