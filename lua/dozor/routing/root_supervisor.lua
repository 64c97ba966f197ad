--- root_supervisor.lua - starts a root on this node. `supervisor.start` is the public form. The config's
--- keepers and `dozor start` call this module directly, because they pass options.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"
local events = require "dozor.events"
local specs = require "dozor.runtime.spec"

local M = {}

---@class dozor.routing.RootOptions
---@field spec_name? string the name under which the spec is registered
---@field is_helper? boolean treat the root as one that a supervised child has started (a *helper*), even if
---   the caller is not such a child
---@field is_retry? boolean if no node is available for a child, the child becomes pending, and the root's
---   start does not fail

--- Returns true if the name belongs to a shared supervisor whose children are units. That kind of supervisor
--- is not a process, so its name is not in the core's registry.
local function is_shared_name(name)
  if type(name) ~= "string" or not core.whereis_dest "$coordinator" then return false end
  if core.is_pid(name) or core.whereis_dest(name) then return false end

  local found = require("dozor.routing.shared_supervisor").find(name)
  return found and found.kind == "units"
end

---@param options dozor.routing.RootOptions
local function spawn_root(spec, options)
  if core.is_clustered() then
    require("dozor.routing.expected_nodes").await(spec)
    if spec.name then require("dozor.routing.home_process").watch() end -- only these have durable children
  end

  core.spawn_supervisor(spec, options.is_helper or core.own_path() ~= nil, options.is_retry)
  return core.result()
end

--- Starts a supervisor that is not linked to the caller, and waits for its children. Raises its error.
---@param spec table
---@param options dozor.routing.RootOptions
---@return dozor.Pid
function M.start(spec, options)
  spec = specs.prepare(spec, options.spec_name)
  if is_shared_name(spec.name) then
    local text = "the name %s is already in use by a shared supervisor (supervisor.start_shared)"
    errors.raise("name_taken", text:format(spec.name), { name = spec.name })
  end

  local ok, reply = events.pcall_as_starting(spawn_root, spec, options)
  local is_taken = not ok and reply.code == "name_taken" and reply.name == spec.name
  if is_taken and core.node_of(reply.owner) ~= core.node() then
    reply.message = reply.message
      .. "; to run one supervisor on several nodes, use supervisor.start_shared"
      .. ", and for one on each node, omit the name"
  end
  if not ok then specs.raise(reply) end
  return reply
end

return M
