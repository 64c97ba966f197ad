--- upgrade_calls.lua - the `address` port under `dozor sim --upgrade`. It fails the run when the deployment
--- makes a call to an address fail, even if the caller catches the error.

local core = require "dozor.core"
local address = require "dozor.routing.address"
local paths = require "dozor.runtime.path"
local sim = require "dozor.sim"

local M = {}

--- The errors that mean that the caller's code and the child's code do not match.
local MISMATCH = { behavior_not_found = true, child_not_found = true, unhandled_call = true }
--- The errors that a fault can cause as well as a deployment.
local OUTAGE = {
  call_failed = true,
  child_start_failed = true,
  no_available_node = true,
  supervisor_not_found = true,
  timeout = true,
}

local faults = sim.faults()
faults.drift = nil
local has_faults = next(faults) ~= nil

local function is_caused_by_deployment(err)
  if type(err) ~= "table" or not core.sim_is_deploying() or core.is_stopping() then return false end
  if MISMATCH[err.code] then return true end
  if err.code == "call_failed" and type(err.reason) == "table" then return false end -- reported as a crash
  return OUTAGE[err.code] and (not has_faults or sim.phase() == "settled")
end

local function observe(dest, ok, result)
  if ok then return result end
  if paths.parse_any_address(dest) and is_caused_by_deployment(result) then
    local child = paths.of_address(dest)
    core.sim_failed(core.sim_check "a call fails", ("%s: %s"):format(child, tostring(result)))
  end
  error(result, 0)
end

function M.call(dest, ...) return observe(dest, pcall(address.call, dest, ...)) end

function M.call_once(dest, ...) return observe(dest, pcall(address.call_once, dest, ...)) end

function M.finish(dest, ...) return observe(dest, pcall(address.finish, dest, ...)) end

return setmetatable(M, { __index = address })
