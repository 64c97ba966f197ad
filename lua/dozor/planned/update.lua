--- update.lua - the supervisor's update operation (core/supervisor/machine/update.h) with all that a reload
--- needs: dry runs, outdated code, and an undo. `supervisor.update` sends the same request with only a spec.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"
local path = require "dozor.runtime.path"
local request = require "dozor.runtime.request"
local util = require "dozor.runtime.util"

local M = {}

---@class dozor.runtime.UpdateRequest
---@field spec? table prepared by runtime/spec.lua; without it, the supervisor keeps its own
---@field outdated? dozor.Pid[] the children, at any depth, that restart as if their spec had changed
---@field moves? boolean the selector chooses a node again for each outdated child
---@field dry_run? boolean only report the changes
---@field watch_ms? integer how long after the last start a crash fails the update; default 500
---@field leaves_watch? boolean the caller waits for crashes after the last start, and then sends `confirm`
---@field reload? any identifies a reload; true stands for the calling process. The children of a changed
---   template then restart too, and a failure is not rolled back, but left to `undo`.
---@field release? any identifies a reload on all nodes. Nested supervisors take the specs staged for it.
---@field stage? boolean only keep `spec` for `release`
---@field is_public? boolean with `reload`: acts as without it, but keeps the old spec for `undo`
---@field confirm? boolean only raises the first crash of a child since the supervisor has started
---@field undo? boolean returns to the spec from before that reload, if the reload has changed it

---@class dozor.runtime.Change
---@field action "start"|"stop"|"restart"|"apply"|"nested" a local supervisor reports "nested" for a unit that
---   is a supervisor, and needs a request of its own
---@field supervisor string the supervisor's path
---@field id? string absent for the supervisor's own fields, and "*" for its template
---@field path string
---@field fields { field: string, old: any, new: any }[]
---@field gets_spec? boolean for "nested": the unit's spec is a part of this one
---@field is_template? boolean
---@field node? string where the child is running
---@field behavior? string
---@field outdated? dozor.Pid the child's pid, if the request lists it
---@field because? string the id of the sibling whose change also restarts or stops this child
---@field moves? boolean the new spec excludes the child's node
---@field is_supervisor? boolean a running supervisor restarts
---@field reordered? boolean
---@field old_template? boolean the child was started from an older template
---@field is_job? boolean a running temporary child, which either stops for good or keeps its code
---@field pending? string why no node can run the child

local GONE = { noproc = true, unhandled_call = true }

--- Updates any supervisor process, and waits for the outcome. Raises the errors of `supervisor.update`.
--- A local supervisor only takes the spec, and leaves the changes to the caller.
---@param sup dozor.Dest
---@param options dozor.runtime.UpdateRequest
---@return dozor.runtime.Change[]
function M.request(sup, options)
  local value = util.merge({ is_internal = true }, options)
  value.reload = options.reload == true and core.self() or options.reload or nil
  local ok, reply = pcall(request.call, sup, request.UPDATE, value, "infinity", true)
  if not ok and type(reply) == "table" and GONE[reply.code] then
    errors.raise("supervisor_not_found", "no such supervisor: " .. tostring(sup), { supervisor = sup })
  end
  if not ok then error(reply, 0) end

  for _, change in ipairs(reply) do
    change.path = change.id and path.join(change.supervisor, change.id) or change.supervisor
  end
  return reply
end

--- Raises `cannot_wait` if one of the changes stops the caller, which could not exit while it waits.
---@param changes dozor.runtime.Change[]
---@param own_path? string the caller's path, if it has a supervisor
function M.check_caller(changes, own_path)
  for _, change in ipairs(own_path and changes or {}) do
    local stops = change.node and (change.action == "restart" or change.action == "stop")
    if stops and path.is_within(own_path, change.path) then
      local text = "the update would stop the child that calls it; call it from another process"
      errors.raise("cannot_wait", text, { supervisor_id = change.supervisor, child_id = change.id })
    end
  end
end

--- Keeps the supervisors of this node from giving up, until the calling process exits or passes false.
--- Meanwhile no restart is counted, and a child that keeps failing is retried every second.
---@param is_on boolean
function M.protect(is_on) request.call(core.system(), request.PROTECT_SUPERVISORS, is_on) end

return M
