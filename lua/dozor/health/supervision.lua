--- supervision.lua - the checks of supervisors and their children, across all nodes.

local core = require "dozor.core"
local child_path = require("dozor.runtime.path").join
local command = require("dozor.health.checks").command
local errors = require "dozor.runtime.errors"
local nodes = require "dozor.control.nodes"
local recurrence = require "dozor.inspect.recurrence"
local root_label = require("dozor.runtime.path").root_label
local shared_view = require "dozor.inspect.shared_view"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local PROMPT_RESTART_MS = 1000
local OFTEN_MS, REPEATEDLY_MS = 60000, 600000 -- the spans of a recurrence
local RARE, FREQUENT = 0.01, 0.05 -- shares of a supervisor's operations
local NAMED = 5 -- how many flapping children are named

--- Returns the child's last start failure or exit reason as one line, or nil.
local function cause_of(child)
  local failure = child.failure or child.exit
  return failure ~= nil and text.line(text.reason(failure), 80) or nil
end

--- Whether each child of the group is in a restart that is about to succeed or fail.
local function is_prompt(group)
  for _, child in ipairs(group.children) do
    local down_ms = core.wall_ms() - (child.since or core.wall_ms()) + (child.retry_in_ms or 0)
    if child.failure ~= nil or down_ms >= PROMPT_RESTART_MS then return false end
  end
  return true
end

local function check_group(add, sup, status)
  local group = sup[status]
  if not group or #group.children == 0 then return end
  local child = group.children[1]
  local cause = cause_of(child)
  local what = ("%s %s%s"):format(text.number(group.count), status, cause and ": " .. cause or "")
  local is_brief = status == "restarting" and is_prompt(group)
  local code = is_brief and "child_restarted" or "children_down"
  add(code, sup.path, what, command("why", child_path(sup.path, child.id)), child.since)
end

local function check_stopped(add, sup)
  for _, child in ipairs(sup.stopped and sup.stopped.children or {}) do
    local path = child_path(sup.path, child.id)
    if child.is_stopped_manually then
      add("child_stopped", path, "stopped manually", command("start", path), child.since)
    elseif child.failure ~= nil then
      local what = "stopped after failing to start: " .. cause_of(child)
      add("children_down", path, what, command("start", path), child.since)
    end
  end
end

local function check_limit(add, sup)
  if not sup.left or sup.left >= sup.most then return end
  local within = sup.within_ms >= 0 and " in " .. text.duration(sup.within_ms) or ""
  local form = "restarted children %s%s; %d more allowed before the supervisor gives up"
  local what = form:format(text.plural(sup.most - sup.left, "time"), within, sup.left)
  local code = sup.left * 2 < sup.most and "restart_limit_near" or "child_restarted"
  add(code, sup.path, what, command("why", sup.path))
end

--- Reports a shared tree that is not running.
local function check_tree(add, all, awaits_start)
  local tree, next_command = all.tree, command("why", all.path)
  if all.is_running and not tree then return end
  if all.is_stopped then return add("child_stopped", all.path, "stopped", command("start", all.path)) end
  if tree and tree.retry_in_ms then
    local reason = tree.last_failure or tree.last_exit
    local gave_up = type(reason) == "table" and reason.code == "max_restarts_exceeded"
    local what = ("%s and will restart in %s: %s"):format(
      gave_up and "gave up" or "exited",
      text.duration(tree.retry_in_ms),
      text.line(text.cause(gave_up and reason.cause or reason), 80)
    )
    add("tree_down", all.path, what, next_command, tree.down_since)
  elseif awaits_start then
    return
  elseif not tree then
    local cause = all.first_missing and all.first_missing.cause
    local detail = cause and ": " .. text.line(text.cause(cause), 80) or ""
    local what = shared_view.missing_status(all) == "pending" and "is pending" or "is not running"
    add("tree_down", all.path, what .. detail, next_command)
  elseif tree.status ~= "running" then
    add("tree_down", all.path, "is " .. tree.status, next_command)
  end
end

---@param all dozor.inspect.Shared
local function check_shared(add, all, is_starting)
  local first = all.first_missing or { path = all.path }
  local awaits_start = is_starting and not first.cause
  if all.is_tree then return check_tree(add, all, awaits_start) end
  if all.missing > 0 and not awaits_start then
    local cause = first.cause and text.line(text.cause(first.cause), 80) or "always on, but not running yet"
    local what = ("%s: %s"):format(shared_view.missing_text(all, all.missing), cause)
    add("children_down", all.path, what, command("why", first.path))
  end
  for _, id in ipairs(all.stopped_ids) do
    add("child_stopped", child_path(all.path, id), "stopped", command("start", child_path(all.path, id)))
  end
end

---@param failure dozor.coordinator.Failure
local function check_failing(add, failure)
  local cause = failure.cause ~= nil and ": " .. text.line(text.cause(failure.cause), 80) or ""
  local line = ("its start has failed %s%s"):format(text.plural(failure.count, "time"), cause)
  if errors.is_unmatched(failure.cause) then line = "is pending" .. cause end
  add("start_failing", failure.path, line, command("why", failure.path), failure.since)
end

local function merge_group(total, group)
  if not total or not group then return total or group end
  total.count = total.count + group.count
  util.append(total.children, group.children)
  return total
end

--- Merges the nodes' `notable` lists, which contain the supervisors with recent restarts or with children
--- that are not running. A shared supervisor gets a single entry.
---@param replies { value: { notable: table[] } }[] modified in place, so call this function only once
---@return table[]
function M.merge_notable(replies)
  local list, first_by_path = {}, {}
  for _, sup in ipairs(nodes.concat_replies(replies, "notable")) do
    local all = sup.is_local_supervisor and first_by_path[sup.path]
    if all then
      all.left = all.left and math.min(all.left, sup.left or all.left)
      all.restarting = merge_group(all.restarting, sup.restarting)
      all.pending = merge_group(all.pending, sup.pending)
    else
      list[#list + 1] = sup
      if sup.is_local_supervisor then first_by_path[sup.path] = sup end
    end
  end
  return list
end

--- Returns the root supervisors with recent operations, and the share of those that have failed.
local function failure_rates(replies)
  local counts, failures, roots = {}, {}, {}
  for _, timing in ipairs(nodes.concat_replies(replies, "outcomes")) do
    if timing.kind == "operation" then
      util.add_counts(counts, { [timing.supervisor] = timing.count })
      util.add_counts(failures, { [timing.supervisor] = timing.failures })
    end
  end
  for root, count in pairs(counts) do
    roots[root] = failures[root] / count
  end
  return roots
end

---@param series dozor.health.Series
local function recurrence_text(verb, series)
  local times, reason = text.plural(series.count, "time"), text.line(tostring(series.reason), 100)
  return ("%s %s since %s: %s"):format(verb, times, text.clock(series.since), reason)
end

--- Reports the children that keep restarting. A busy entity hits even a rare bug repeatedly, so such restarts
--- are left to the checks of calls, messages and alarms.
local function check_flapping(add, replies, rates)
  local named = 0
  for _, series in ipairs(recurrence.merge(nodes.concat_replies(replies, "restarts"))) do
    local path = series.subject
    local is_usual = series.worked_at >= series.times[1] and (rates[root_label(path)] or 1) < FREQUENT
    if named < NAMED and not is_usual and recurrence.is_ongoing(series, REPEATEDLY_MS, core.wall_ms()) then
      named = named + 1
      add(
        "child_flapping",
        path,
        recurrence_text("has restarted", series),
        command("why", path),
        series.since
      )
    end
  end
end

--- Reports calls that keep crashing. The higher their failure rate, the less often they need to crash.
local function check_crashes(add, replies, rates)
  for _, series in ipairs(recurrence.merge(nodes.concat_replies(replies, "crashed_calls"))) do
    local rate = rates[root_label(series.path)] or RARE
    if
      rate >= RARE
      and recurrence.is_ongoing(series, rate >= FREQUENT and REPEATEDLY_MS or OFTEN_MS, core.wall_ms())
    then
      local cause = recurrence_text("has crashed in a call", series)
      add("calls_crashing", series.subject, cause, "dozor logs crashed", series.since)
    end
  end
  for _, series in ipairs(recurrence.merge(nodes.concat_replies(replies, "exits"))) do
    local is_frequent = (rates[root_label(series.subject)] or 0) >= FREQUENT
    if is_frequent and recurrence.is_ongoing(series, REPEATEDLY_MS, core.wall_ms()) then
      local cause = recurrence_text("its children have exited", series)
      add("calls_crashing", series.subject, cause, command("why", series.subject), series.since)
    end
  end
end

---@param add dozor.health.Add
---@param replies { value: table }[]
---@param notable table[] the result of `merge_notable`
---@param all_shared dozor.inspect.Shared[]
---@param is_starting? boolean a node has the problem `node_starting`, which covers starts in progress
function M.check(add, replies, notable, all_shared, is_starting)
  for _, sup in ipairs(notable) do
    check_group(add, sup, "pending")
    check_group(add, sup, "restarting")
    check_limit(add, sup)
    check_stopped(add, sup)
  end
  local is_reported = {}
  for _, all in ipairs(all_shared) do
    check_shared(add, all, is_starting)
    if all.first_missing and all.first_missing.cause then is_reported[all.first_missing.path] = true end
  end
  for _, failure in ipairs(shared_view.merge_failing(replies)) do
    if not is_reported[failure.path] then check_failing(add, failure) end
  end
  local rates = failure_rates(replies)
  check_flapping(add, replies, rates)
  check_crashes(add, replies, rates)
end

return M
