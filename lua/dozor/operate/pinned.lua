--- pinned.lua - children that can run on one node only.

local cluster = require "dozor.cluster"
local find = require "dozor.operate.find"
local process = require "dozor.process"
local records = require "dozor.store.client"
local registry = require "dozor.runtime.behaviors"
local supervisor = require "dozor.supervisor"
local text = require "dozor.operate.text"

local M = {}

--- A selector that allows this node only: `local` for the node of the supervisor.
local function is_tied(selector)
  return selector == "local" or type(selector) == "table" and selector.node ~= nil
end

--- Does the child, or one below it, save its state?
local function saves(child)
  local ok, behavior = pcall(registry.get, child.spec.behavior)
  if ok and type(behavior) == "table" and behavior.init then return behavior.durable ~= nil end
  if not (child.pid and find.is_supervisor(child.pid)) then return false end
  for _, inner in ipairs(supervisor.children(child.pid)) do
    if saves(inner) then return true end
  end
  return false
end

--- Does its selector keep the child on its node, or a record that only this node can read?
---@param child dozor.ChildRecord
---@param default any its supervisor's selector
---@return boolean
function M.is_pinned(child, default)
  return is_tied(child.spec.node_selector or default) or not records.shared() and saves(child)
end

--- Why a running child would stay down after a restart; nil if nothing of the kind is known.
---@param sup dozor.Pid
---@param child dozor.ChildRecord?
---@return string?
function M.obstacle(sup, child)
  if not child or not child.pid then return end
  local selector = child.spec.node_selector or supervisor.stats(sup).node_selector
  local node = cluster.node(type(selector) == "table" and selector.node or process.node_of(sup))
  if not node or node.status ~= "draining" or not M.is_pinned(child, selector) then return end
  return ("it may run on %s only, which is draining; first: dozor undrain %s"):format(
    text.short(node.id),
    text.short(node.id)
  )
end

return M
