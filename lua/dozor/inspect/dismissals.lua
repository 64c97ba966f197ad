--- dismissals.lua - this node's list of the problems that operators have dismissed. While it has any, its
--- monitor (health/monitor.lua) runs, removes those whose problem has gone, and copies the rest to new nodes.

local core = require "dozor.core"
local runtime_settings = require "dozor.runtime.settings"
local spawn = require "dozor.runtime.spawn"
local util = require "dozor.runtime.util"

local M = {}

M.MONITOR = "$health"

--- By key: when the problem was last seen, in Unix ms. One that has begun later is a new problem.
---@alias dozor.inspect.Dismissals table<string, number>

--- Returns the key of a problem's dismissal.
---@param problem { code: string, subject: string }
---@return string
function M.key(problem) return problem.code .. " " .. problem.subject end

--- Starts the monitor, unless it is running.
---@param is_permanent boolean
function M.start_monitor(is_permanent)
  if core.whereis_dest(M.MONITOR) then return end
  spawn.unless_running("@health", { is_permanent }, { name = M.MONITOR, rank = "service", own_worker = true })
end

--- Returns the dismissals by key. The caller must not modify them.
---@return dozor.inspect.Dismissals
function M.of_node() return runtime_settings.get "dismissals" or {} end

---@param dismissals dozor.inspect.Dismissals
function M.replace(dismissals) runtime_settings.set("dismissals", dismissals) end

---@param dismissals dozor.inspect.Dismissals
function M.add(dismissals)
  M.replace(util.merge(util.merge({}, M.of_node()), dismissals))
  M.start_monitor(false)
end

return M
