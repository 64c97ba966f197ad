--- identity.lua - decides which record a starting durable process uses. The key of a record is the child's
--- path, so that path must be the same at every start, and every start must see the same store.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local errors = require "dozor.runtime.errors"
local home = require "dozor.durable.home"
local paths = require "dozor.runtime.path"
local runtime_settings = require "dozor.runtime.settings"

local M = {}

local function invalid(name, field, text, may_wait)
  local fields = { field = field, durable = true, declined = field == "store" or nil, may_wait = may_wait }
  errors.raise("invalid_spec", ("durable behaviour '%s': %s"):format(name, text), fields)
end

--- Raises `invalid_spec` unless the starting process, which is not a unit, can use its path as its key. In a
--- test or a simulation, a process without a path may start, and saves nothing.
---@param name string
---@param behavior table
---@param key string? the path
---@param has_generated_id boolean?
function M.check_key(name, behavior, key, has_generated_id)
  if not key then
    if core.simulated or runtime_settings.get "is_testing" then return end
    local text = "a process without a supervisor cannot save its state; make it a child of a named "
      .. "supervisor, or remove `durable`"
    return invalid(name, "behavior", text)
  end

  if behavior[behaviors.ENTITY] then
    local text = "an entity or a workflow must fail over by itself. Make it a direct child of "
      .. 'supervisor.start_shared, with the strategy "one_for_one" or a child_template'
    invalid(name, "behavior", text)
  end
  if not paths.is_named(key) then invalid(name, "name", "the root supervisor must have a name") end
  if has_generated_id then
    invalid(name, "id", "the child must have an explicit id; start it with supervisor.ensure_child")
  end

  local refusal, may_wait = home.admit(key)
  if refusal then invalid(name, "store", refusal, may_wait) end
end

return M
