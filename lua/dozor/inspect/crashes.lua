--- crashes.lua - finds the last crash of children in the events that the nodes retain.

local common = require "dozor.inspect.queries.common"
local util = require "dozor.runtime.util"

local M = {}

local TYPES = { "process_crashed", "child_restarted", "child_stopped" }

--- The exits that an operator need not be shown. `is_interrupted` in core/proc/work.c also excuses those
--- that a lost node or lease has caused: they are no failure of the work, but they do explain a restart.
local IS_ORDERLY = util.set_of { "normal", "shutdown", "idle" }
M.IS_ORDERLY = IS_ORDERLY

---@alias dozor.inspect.Crash { path: string, pid: dozor.Pid?, at: number, reason: string|table }

--- Returns the later of two crashes. If both are of one process, the earlier is its crash report, and the
--- later is only its restart.
---@param known? dozor.inspect.Crash
---@param crash dozor.inspect.Crash
function M.latest(known, crash)
  if not known then return crash end
  if crash.pid and known.pid == crash.pid then return known.at <= crash.at and known or crash end
  return known.at > crash.at and known or crash
end

local function read_all()
  local by_path = {}
  for _, event in ipairs(common.history(TYPES)) do
    local path = event.child or event.path or ""
    if path == "" then path = event.part_of or "" end -- such as a pool's member
    if path ~= "" and not IS_ORDERLY[event.reason] then
      local crash = { path = path, pid = event.ended or event.pid, at = event.timestamp }
      crash.reason = event.reason

      -- The event of a supervisor that has given up contains no cause. Use the last crash among that
      -- supervisor's children as the cause.
      local inner = event.reason == "max_restarts_exceeded" and by_path[path .. "/"]
      if inner then crash.reason = { code = event.reason, cause = inner.reason } end

      for _, key in ipairs { path, path:match "^.*/" } do
        by_path[key] = M.latest(by_path[key], crash)
      end
    end
  end
  return by_path
end

--- Returns the last crash that this node knows for each path, which may be that of a part of the child.
--- A supervisor's path with a final "/" stands for any of its children, including those that are gone.
---@param paths string[]
---@return table<integer, dozor.inspect.Crash> by the index of the path
function M.of_paths(paths)
  local all, found = common.cached("crashes", TYPES, function() return true end, read_all), {}
  for i, path in ipairs(paths) do
    found[i] = all[path]
  end
  return found
end

return M
