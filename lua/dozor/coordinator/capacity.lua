--- capacity.lua - adds the weights of this node's units to the node's load (core/proc/table.h). A *unit* is a
--- shared child or tree that fails over as a whole (units.lua).
---
--- Each node decides for itself whether a unit fits, so placements from several nodes at once cannot exceed a
--- capacity. The node adds a unit's weight before it claims the unit's record in the store, and subtracts the
--- weight only after releasing the record. The unit therefore keeps its room across restarts.
---
--- A node that agrees to receive a moving unit *reserves* room for that unit. Without reservations, the node
--- would agree to every unit that a draining node offers, even if those units do not fit together. A unit
--- that does not fit would then be refused only after it had been stopped on its old node.

local core = require "dozor.core"
local requests = require "dozor.coordinator.requests"
local util = require "dozor.runtime.util"

local M = {}

local MAX_WEIGHT = 1e9 -- as in core/proc/table.h

local reservations = {} ---@type table<string, { weight: integer, from: string }> by the unit's key

--- Returns a child's weight. The weight comes from the child's entry in the supervisor's spec, or else from
--- the supervisor's template. If neither exists, the child is being added at run time, and the parameter
--- `with` is its spec. The share (this node's part of the shared supervisor) has not validated `with` yet, so
--- the weight may be invalid. An invalid weight counts as 0.
---@param registration dozor.coordinator.Registration
---@param id string|false
---@param with? any[]|dozor.ChildSpec
---@return integer
function M.weight_of(registration, id, with)
  local child = id and (registration.children[id] or registration.template or with) --[[@as table?]]
  local weight = type(child) == "table" and child.weight
  return weight and util.is_integer(weight, 0, MAX_WEIGHT) and weight or 0
end

--- Like `weight_of`, for the unit that a request names.
---@param registration dozor.coordinator.Registration
---@param request dozor.coordinator.Request
---@return integer
function M.requested_weight(registration, request)
  return M.weight_of(registration, request.id, requests.with_of(request))
end

--- Whether a child's spec, or any child spec nested in it, has the field `weight`. The specs may be invalid.
---@param child any
---@return boolean
function M.has_weights(child)
  if type(child) ~= "table" then return false end
  if child.weight then return true end

  local nested = child.supervisor
  if type(nested) ~= "table" then return false end
  for _, inner in ipairs(type(nested.children) == "table" and nested.children or {}) do
    if M.has_weights(inner) then return true end
  end
  return M.has_weights(nested.child_template)
end

--- Changes a unit's part of the node's load from `counted` to `weight`. Returns an error if the new weight
--- does not fit.
---@return dozor.Error?
local function recount(counted, weight)
  local refusal = weight ~= counted and core.add_load(weight - counted, weight)
  if not refusal then return nil end

  local err = core.unpack(refusal)
  err.declined, err.unmatched = nil, true -- so that the child is reported as pending
  return err
end

--- Adds the weight of a new unit to the node's load, using the unit's reservation if there is one. Returns an
--- error if the unit does not fit. After a success, the caller must store the weight in the unit, so that the
--- room is freed when the unit is removed.
---@param key string
---@param weight integer
---@param is_blind? boolean true if this node will claim the unit's record without looking it up first. That
---   claim fails if the unit is still on its old node, so the reservation is left unused for a later attempt
---   to start the unit
---@return dozor.Error?
function M.take(key, weight, is_blind)
  local reservation = not is_blind and reservations[key]
  local refusal = recount(reservation and reservation.weight or 0, weight)
  if reservation and not refusal then reservations[key] = nil end
  return refusal
end

--- Changes a unit's weight. If the new weight does not fit, changes nothing and returns an error. With
--- `is_forced`, the weight is changed even if the node's load then exceeds its capacity.
---@param unit dozor.coordinator.Unit
---@param weight integer
---@param is_forced? boolean
---@return dozor.Error?
function M.reweigh(unit, weight, is_forced)
  local counted = unit.weight or 0
  if weight == counted or unit.state == "gone" then return nil end

  local refusal
  if is_forced then
    core.add_load(weight - counted)
  else
    refusal = recount(counted, weight)
  end
  if not refusal then unit.weight = weight end
  return refusal
end

--- Reserves room for a unit until the unit starts here or `cancel` is called. Returns an error if the unit
--- does not fit.
---@param key string
---@param weight integer
---@param from string the node that the unit leaves
---@return dozor.Error?
function M.reserve(key, weight, from)
  local refusal = M.take(key, weight)
  if not refusal then reservations[key] = { weight = weight, from = from } end
  return refusal
end

--- Frees the room that this node has reserved for units that were to move here from the node `moves.from`.
---@param moves { from: string, keys: string[]? } without `keys`, all moves from the node `from` are cancelled
function M.cancel(moves)
  for _, key in ipairs(moves.keys or util.sorted_keys(reservations)) do
    if reservations[key] and reservations[key].from == moves.from then M.take(key, 0) end
  end
end

return M
