--- checks.lua - the table of health checks. `dozor status`, the dashboard, /readyz and /metrics are views of
--- the problems that these checks find. README.md has the checklist for a new one.

local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

---@alias dozor.health.Severity
---| "info" # needs no action
---| "degraded" # needs an operator
---| "down" # the service cannot answer

---@class dozor.health.Check
---@field code string users' alert rules match it, so it is stable unless `is_experimental` is set
---@field severity dozor.health.Severity
---@field is_unready? true the problem keeps its node from serving
---@field begins_as_info? true the problem is only `info` while it is likely to clear by itself
---@field is_experimental? true a minor release may change or remove the code
---@field rank? integer the check's position in the table

--- In the order in which problems are listed: by severity, and causes before their effects.
---@type dozor.health.Check[]
M.ALL = {
  { code = "no_node_ready", severity = "down" },
  { code = "no_child_running", severity = "down" },

  { code = "node_not_responding", severity = "degraded" },
  { code = "node_lost", severity = "degraded" },
  { code = "node_flapping", severity = "degraded" },
  { code = "nodes_partitioned", severity = "degraded" },
  { code = "nodes_missing", severity = "degraded" },
  { code = "node_on_loopback", severity = "degraded" },
  { code = "node_not_joined", severity = "degraded", is_unready = true },
  { code = "store_locked", severity = "degraded" },
  { code = "store_unavailable", severity = "degraded", is_unready = true },
  { code = "store_login_failing", severity = "degraded" },
  { code = "stores_differ", severity = "degraded" },
  { code = "lease_invalid", severity = "degraded", is_unready = true },
  { code = "scan_failing", severity = "degraded", is_unready = true },
  { code = "supervisor_failed", severity = "degraded", is_unready = true },
  { code = "node_not_ready", severity = "degraded", is_unready = true },
  { code = "supervisor_conflict", severity = "degraded" },
  { code = "node_over_capacity", severity = "degraded", is_experimental = true },
  { code = "capacity_short", severity = "degraded", begins_as_info = true, is_experimental = true },
  { code = "tree_down", severity = "degraded" },
  { code = "children_down", severity = "degraded" },
  { code = "children_forgotten", severity = "degraded" },
  { code = "start_failing", severity = "degraded" },
  { code = "child_flapping", severity = "degraded" },
  { code = "work_failing", severity = "degraded" },
  { code = "restart_limit_near", severity = "degraded" },
  { code = "workflows_stuck", severity = "degraded", begins_as_info = true },
  { code = "workflow_steps_failing", severity = "degraded" },
  { code = "workflow_child_lost", severity = "degraded" },
  { code = "alarms_failing", severity = "degraded" },
  { code = "worker_blocked", severity = "degraded" },
  { code = "worker_lost", severity = "degraded" },
  { code = "work_stalled", severity = "degraded" },
  { code = "memory_short", severity = "degraded", begins_as_info = true },
  { code = "process_overloaded", severity = "degraded" },
  { code = "server_full", severity = "degraded" },
  { code = "sql_blocked", severity = "degraded" },
  { code = "alarms_overdue", severity = "degraded" },
  { code = "message_retrying", severity = "degraded", begins_as_info = true },
  { code = "record_near_limit", severity = "degraded" },
  { code = "heap_near_limit", severity = "degraded" },
  { code = "clock_skew", severity = "degraded" },
  { code = "certificate_expiring", severity = "degraded" },
  { code = "certificate_unusable", severity = "degraded", is_experimental = true },
  { code = "code_differs", severity = "degraded", begins_as_info = true },
  { code = "check_failed", severity = "degraded" },

  { code = "node_stopping", severity = "info", is_unready = true },
  { code = "node_draining", severity = "info", is_unready = true },
  { code = "node_starting", severity = "info", is_unready = true },
  { code = "node_left", severity = "info" },
  { code = "supervisor_stopped", severity = "info", is_unready = true },
  { code = "children_outdated", severity = "info" },
  { code = "workflows_failed", severity = "info" },
  { code = "workflow_steps_waiting", severity = "info" },
  { code = "mailbox_long", severity = "info" },
  { code = "sql_slow", severity = "info" },
  { code = "snapshot_old", severity = "info" },
  { code = "child_restarted", severity = "info" },
  { code = "child_stopped", severity = "info" },
}

---@type table<string, dozor.health.Check>
M.BY_CODE = {}
for rank, check in ipairs(M.ALL) do
  check.rank = rank
  M.BY_CODE[check.code] = check
end

---@class dozor.health.Problem
---@field code string
---@field severity dozor.health.Severity
---@field subject string a path, the name of a node or a behaviour, "store" or "cluster"
---@field cause string one line
---@field command string the next command to run
---@field since number Unix ms
---@field path? string the child or the supervisor that the command names; the dashboard links to it
---@field node? string the id of the node whose own check has found the problem
---@field is_dismissed? true an operator has dismissed it, so its severity is `info`

---@alias dozor.health.Command string|{ text: string, path: string }

--- Reports a problem. Without `since`, report.lua uses the time at which it first saw the problem.
--- `is_info` is for a check with `begins_as_info`.
---@alias dozor.health.Add fun(code: string, subject: string, cause: string, command: dozor.health.Command,
---   since: number?, is_info: boolean?)

--- Returns the command `dozor VERB PATH`.
---@param verb string
---@param path string
---@return dozor.health.Command
function M.command(verb, path)
  local line = ("dozor %s %s"):format(verb, text.quoted(path))
  return { text = line, path = path }
end

--- Returns a function that appends problems to a list.
---@param problems dozor.health.Problem[]
---@param node? string
---@return dozor.health.Add
function M.adder(problems, node)
  return function(code, subject, cause, command, since, is_info)
    local check = assert(M.BY_CODE[code], "a problem must have a check")
    assert(check.begins_as_info or not is_info, "the check has only one severity")

    local problem = { code = code, subject = subject, cause = cause, since = since, node = node }
    problem.severity = is_info and "info" or check.severity
    problem.command = type(command) == "table" and command.text or assert(command)
    problem.path = type(command) == "table" and command.path or nil
    table.insert(problems, problem)
  end
end

--- Whether an operator may dismiss a problem, because it does not mean that a node is unready.
---@param code string
---@return boolean
function M.may_dismiss(code) return not M.BY_CODE[code].is_unready and code ~= "no_node_ready" end

--- Sorts problems by severity and check, the dismissed ones last, and otherwise keeps their order.
---@param problems dozor.health.Problem[]
function M.sort(problems)
  util.stable_sort(problems, function(problem)
    local group = 0
    if problem.is_dismissed then
      group = 2
    elseif problem.severity == "info" then
      group = 1
    end
    return group * #M.ALL + M.BY_CODE[problem.code].rank
  end)
end

return M
