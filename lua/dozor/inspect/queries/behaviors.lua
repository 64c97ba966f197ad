--- behaviors.lua - the queries about this node's behaviours.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"

local M = {}

--- Returns the version of the behaviour with which this node starts children, or nil if it has no such one.
---@param name string
---@return integer?
function M.behavior_version(name)
  if core.c_behavior(name) then return core.describe_native(name).version or 1 end
  return behaviors.has(name) and (behaviors.get(name).version or 1) or nil
end

return M
