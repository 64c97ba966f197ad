--- upgrade_records.lua - the last check of `dozor sim --upgrade`. The code that runs in the end must be
--- able to start the child of every record in the store, and to handle its alarms.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local store = require "dozor.store.client"
local cluster = require "dozor.cluster"
local store_operations = require "dozor.store.common.operations"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local shared_supervisor = require "dozor.routing.shared_supervisor"
local sim = require "dozor.sim"

local M = {}

local OVERDUE_MS = 30000 -- well above the difference between the nodes' simulated wall clocks
local UNLISTED = { child_not_found = true, supervisor_not_found = true }

local function fail(problem, key, cause)
  core.sim_failed(core.sim_check(problem), ("%s: %s"):format(key, tostring(cause)))
end

--- Returns the pid of the record's child, and wakes the child if it is asleep. Returns nil for the record of
--- a whole tree or of a nested child, which has no address. Raises if the child cannot start.
local function start(key)
  local ids = paths.split(key)
  if #ids ~= 2 then return nil end

  local pid = process.whereis(paths.address(ids[1], ids[2]))
  if pid then return pid end

  local supervisor = shared_supervisor.find(ids[1])
  if supervisor then return (shared_supervisor.ensure_child(supervisor, ids[2])) end
  error(core.make_error("supervisor_not_found", "no node has started " .. ids[1]), 0)
end

local function check_alarm(row, pid)
  local name = pid and (process.info(pid) or {}).behavior
  local behavior = name and behaviors.get(name)
  if type(behavior) == "table" and not behavior.handle_info then
    fail("an alarm is lost", row.key, ("the behaviour '%s' has no handle_info"):format(name))
  elseif row.alarm_at < core.wall_ms() - OVERDUE_MS then
    fail("an alarm is lost", row.key, "it is overdue, and nothing has woken the child")
  end
end

--- Checks that the record's child can start. A record that no spec lists fails only if it has an alarm.
local function check_record(row)
  local ok, result = pcall(start, row.key) ---@type boolean, any
  if ok then
    if row.alarm_at then check_alarm(row, result) end
  elseif UNLISTED[result.code] then
    if row.alarm_at then fail("an alarm is lost", row.key, "no supervisor has this child") end
  elseif result.code ~= "overloaded" then -- max_children limits how many records can be checked
    fail("a record cannot be read", row.key, result)
  end
end

local function check_records()
  local after = ""
  repeat
    local rows, monitors = store.call("list", after, "\255"), 0
    for _, row in ipairs(rows) do
      if row.desired_state ~= "stopped" and (row.value or row.alarm_at) then
        process.spawn(check_record, { row }, { monitor = true })
        monitors = monitors + 1
      end
      after = row.key
    end

    for _ = 1, monitors do
      process.receive()
    end
  until #rows < store_operations.PAGE and not rows.is_truncated
end

--- True if this node should check the store. A shared store is checked by the node with the lowest id.
local function is_responsible()
  if store.shared() then
    for _, node in ipairs(cluster.nodes()) do
      if node.id < core.node() then return false end
    end
  end
  return store.may_exist()
end

--- Registers the check for this node.
function M.check()
  local is_done = false
  sim.check("the code can use every record", function()
    if not is_done and is_responsible() then check_records() end
    is_done = true
  end)
end

return M
