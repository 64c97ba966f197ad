--- supervision.lua - the checks of supervisors and their children, across all nodes.

local core = require "dozor.core"
local adder = require("dozor.health.checks").adder
local child_path = require("dozor.runtime.path").join
local command = require("dozor.health.checks").command
local errors = require "dozor.runtime.errors"
local nodes = require "dozor.control.nodes"
local parent_of = require("dozor.runtime.path").parent_of
local recurrence = require "dozor.inspect.recurrence"
local shared_view = require "dozor.inspect.shared_view"
local split_path = require("dozor.runtime.path").split
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local PROMPT_RESTART_MS = 1000
local FLAPPING_MS = 600000 -- the span of a recurrence
local RECENT_MS, MIN_FAILURES, MIN_SHARE = 120000, 5, 0.05 -- the rule of `work_failing`
local AWAITS_NODE_MS = 90000 -- a node's shutdown, and the minute that it has to return
local NAMED = 5 -- how many flapping children are named

--- Returns the child's last start failure or exit reason as one line, or nil.
local function cause_of(child)
  local failure = child.failure or child.exit
  local is_about_store = type(failure) == "table" and failure.field == "store" -- it ends with a command
  return failure ~= nil and text.line(text.reason(failure), is_about_store and 800 or 80) or nil
end

--- Whether each child of the group is in a restart that is about to succeed or fail.
local function is_prompt(group)
  for _, child in ipairs(group.children) do
    local down_ms = core.wall_ms() - (child.since or core.wall_ms()) + (child.retry_in_ms or 0)
    if child.failure ~= nil or down_ms >= PROMPT_RESTART_MS then return false end
  end
  return true
end

--- Returns a group of restarting children without those that are reported as flapping.
local function without_flapping(group, path, has_flapping)
  local rest = { count = group.count, children = {} }
  for _, child in ipairs(group.children) do
    if not has_flapping[child_path(path, child.id)] then table.insert(rest.children, child) end
  end
  rest.count = rest.count - #group.children + #rest.children
  return rest
end

--- Returns true if the children are reported as down.
local function check_group(add, sup, status, group)
  if not group or #group.children == 0 then return end

  local child = group.children[1]
  local cause = cause_of(child)
  local what = ("%s %s%s"):format(text.number(group.count), status, cause and ": " .. cause or "")
  local is_brief = status == "restarting" and is_prompt(group)
  local code = is_brief and "child_restarted" or "children_down"
  add(code, sup.path, what, command("why", child_path(sup.path, child.id)), child.since)
  return not is_brief
end

local function check_stopped(add, sup)
  if not sup.stopped then return end

  for _, child in ipairs(sup.stopped.children or {}) do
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

local function lacks_node(cause) return type(cause) == "table" and cause.code == "no_available_node" end

--- Whether a wait for a node is short enough for a node's restart to explain it.
local function is_recent(since) return not since or core.wall_ms() - since < AWAITS_NODE_MS end

--- Reports one problem for all the children that fit on no node, because the remedy is the same for all of
--- them. While a node is restarting, the problem's severity is only `info`. Returns a table that maps each
--- supervisor's path to the number of its always-on children that fit on no node.
---@param failures dozor.coordinator.Failure[] including the failures of children that start on demand
---@return table<string, integer>
local function check_room(add, replies, notable, failures, restart)
  local weights, counts = {}, {}
  for _, reply in ipairs(replies) do
    util.merge(weights, reply.value.shared.without_room)
  end
  for path in pairs(weights) do
    counts[parent_of(path)] = (counts[parent_of(path)] or 0) + 1
  end
  for _, failure in ipairs(failures) do
    weights[failure.path] = weights[failure.path] or errors.unplaced_weight(failure.cause)
  end

  local total, example = { count = 0, weight = 0 }, nil
  for path, weight in pairs(weights) do
    total.count, total.weight = total.count + 1, total.weight + weight
    example = example and example < path and example or path
  end
  for _, sup in ipairs(notable) do
    util.add_counts(total, sup.without_room or {})
    example = example or sup.without_room and sup.path
  end

  if example then
    local children = text.plural(total.count, "pending child", "pending children")
    local cause = ("no room for %s; the missing capacity is %s"):format(children, text.number(total.weight))
    add("capacity_short", "cluster", cause, command("why", example), nil, restart and true)
  end
  return counts
end

---@param all dozor.inspect.Shared
---@param without_room integer how many of the supervisor's missing children `check_room` has already reported
local function check_shared(add, all, is_restarting, without_room)
  local first = all.first_missing or { path = all.path }
  local awaits_start = is_restarting and (lacks_node(first.cause) or not first.cause)
  if all.is_tree then return check_tree(add, all, awaits_start) end

  local count = all.missing - without_room
  if count > 0 and not awaits_start then
    -- The problem normally cites the first missing child. If that child fits on no node, `check_room` has
    -- already reported it, so the problem cites the supervisor instead.
    if errors.unplaced_weight(first.cause) then first = { path = all.path } end
    local cause = first.cause and text.line(text.cause(first.cause), 80) or "always on, but not running yet"
    local what = ("%s: %s"):format(shared_view.missing_text({ first_missing = first }, count), cause)
    add("children_down", all.path, what, command("why", first.path))
  end
end

--- Reports the children whose records are marked as stopped, except the paths in `is_remembered`. A node
--- remembers when and why those gave up, and its own check reports them.
---@param all dozor.inspect.Shared
local function check_stopped_units(add, all, is_remembered)
  local has_given_up = util.set_of(all.given_up_ids or {})
  for _, id in ipairs(all.given_up_ids or {}) do
    local path = child_path(all.path, id)
    if not is_remembered[path] then add("children_down", path, "gave up", command("start", path)) end
  end

  for _, id in ipairs(all.stopped_ids) do
    local path = child_path(all.path, id)
    if not (has_given_up[id] or is_remembered[path]) then
      add("child_stopped", path, "stopped", command("start", path))
    end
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

--- Adds up the nodes' recent work, by supervisor, or by name for processes without one.
---@return table<string, dozor.inspect.RecentWork>
local function merge_work(replies)
  local totals = {}
  for _, work in ipairs(nodes.concat_replies(replies, "recent_work")) do
    local key = work.path or ("/" .. work.name)
    local all = totals[key] or { finished = 0, failed = 0, finished_calls = 0, failed_calls = 0 }
    all.path, all.name = work.path, work.name
    totals[key] = all

    if work.failed > 0 then
      local has_other_child = all.failed > 0 and not (all.is_one_child and all.child == work.child)
      all.is_one_child = work.is_one_child and not has_other_child
      all.child, all.reason = work.child, work.reason
      all.since = math.min(all.since or math.huge, work.since)
    end

    all.finished, all.failed = all.finished + work.finished, all.failed + work.failed
    all.finished_calls = all.finished_calls + work.finished_calls
    all.failed_calls = all.failed_calls + work.failed_calls
  end
  return totals
end

local function failed_share(work) return work and work.failed / (work.failed + work.finished) or 0 end

--- Returns the value for a path, or else for its nearest ancestor that has one.
local function nearest(by_path, path) return path and (by_path[path] or nearest(by_path, parent_of(path))) end

---@param series dozor.health.Series
local function recurrence_text(verb, series)
  local times, reason = text.plural(series.count, "time"), text.line(tostring(series.reason), 100)
  return ("%s %s since %s: %s"):format(verb, times, text.clock(series.since), reason)
end

--- Reports the children that keep restarting. A busy entity hits even a rare bug repeatedly, so such restarts
--- are left to the checks of work, messages and alarms.
---@return table<string, true> has_flapping the paths of those children, and of the supervisors above them
---@return table<string, true> has_flapped the children whose flapping explains their recent failures
local function check_flapping(add, replies, work)
  local flapping, has_flapping, has_flapped, now = {}, {}, {}, core.wall_ms()
  local restarts = recurrence.merge(nodes.concat_replies(replies, "restarts"))

  -- A child comes before the supervisors above it, which may only be restarting because they give up on it.
  util.stable_sort(restarts, function(series) return -#split_path(series.subject) end)
  for _, series in ipairs(restarts) do
    local last_at = series.times[#series.times]
    local share = failed_share(nearest(work, parent_of(series.subject))) -- a job's subtree has no account
    local is_rare = series.worked_at >= series.times[1] and share < MIN_SHARE
    local is_usual = is_rare and series.reason ~= "out_of_memory" -- that loses more than one operation
    if not is_usual and now - last_at < RECENT_MS then
      has_flapped[series.subject] = recurrence.is_ongoing(series, FLAPPING_MS, last_at)
    end

    if not (is_usual or has_flapping[series.subject]) and recurrence.is_ongoing(series, FLAPPING_MS, now) then
      table.insert(flapping, series)
      local path = series.subject ---@type string?
      while path do
        has_flapping[path], path = true, parent_of(path)
      end
    end
  end

  for _, series in ipairs(util.first(flapping, NAMED)) do
    local cause = recurrence_text("has restarted", series)
    add("child_flapping", series.subject, cause, command("why", series.subject), series.since)
  end
  if #flapping > NAMED then
    local cause = text.plural(#flapping - NAMED, "more child keeps", "more children keep") .. " restarting"
    add("child_flapping", "children", cause, "dozor ps --by restarts")
  end
  return has_flapping, has_flapped
end

local function is_failing(counts)
  if counts.failed < MIN_FAILURES then return false end
  return failed_share(counts) >= MIN_SHARE
end

--- Checks all work, and then the calls alone, because many timers or casts would hide their failures.
---@param work dozor.inspect.RecentWork without a supervisor, only its failures are counted
local function check_work_failing(add, work)
  local counts, noun = { finished = work.finished, failed = work.failed }, "work"
  if not is_failing(counts) then
    counts, noun = { finished = work.finished_calls, failed = work.failed_calls }, "calls"
  end
  if not is_failing(counts) then return end

  local share = work.path and (" (%d %% of its %s)"):format(100 * failed_share(counts) + 0.5, noun) or ""
  local form = "%s recently%s; the last: %s"
  local cause = form:format(text.plural(counts.failed, "failure"), share, text.line(work.reason, 120))
  local next_command = work.path and command("why", work.path)
  -- A dropped message has no child, so `why` would show nothing. The dashboard still needs the path.
  if next_command and work.child == "" then next_command.text = "dozor logs dropped" end
  add("work_failing", work.path or work.name, cause, next_command or "dozor events", work.since)
end

--- Names the child with the oldest stalled work of each supervisor on each node.
local function check_work_stalled(add, replies)
  for _, work in ipairs(nodes.concat_replies(replies, "stalled")) do
    local place = work.is_attempt and "a step" or work.callback or "a handler"
    local cause = ("has been in %s for %s"):format(place, text.duration(work.age_ms))
    if work.mailbox > 0 then
      cause = ("%s, with %s waiting"):format(cause, text.plural(work.mailbox, "message"))
    end

    -- Several are a problem of their supervisor, so that the dismissal of one child does not hide the others.
    local oldest = work.path or tostring(work.pid)
    local subject = work.count > 1 and work.supervisor or oldest
    if subject ~= oldest then cause = ("%s %s"):format(oldest, cause) end
    if work.count > 1 then cause = ("%s; %s more stalled"):format(cause, text.number(work.count - 1)) end
    add("work_stalled", subject, cause, command("why", oldest), core.wall_ms() - work.age_ms)
  end
end

---@param add dozor.health.Add
---@param replies { value: table }[]
---@param notable table[] the result of `merge_notable`
---@param all_shared dozor.inspect.Shared[]
---@param restart? "away"|"back"|false of some node; only shared children need time once it is back
---@return dozor.health.Problem[] restarts of all restarting children, even those reported only as flapping
function M.check(add, replies, notable, all_shared, restart)
  local work, restarts = merge_work(replies), {}
  local has_flapping, has_flapped = check_flapping(add, replies, work)

  for _, sup in ipairs(notable) do
    local pending = sup.pending and sup.pending.children[1]
    local awaits_node = restart == "away" and pending and is_recent(pending.since)
    if not awaits_node then check_group(add, sup, "pending", sup.pending) end

    check_group(adder(restarts), sup, "restarting", sup.restarting)
    local others = sup.restarting and without_flapping(sup.restarting, sup.path, has_flapping)
    local is_down = check_group(add, sup, "restarting", others)
    if not (is_down or has_flapping[sup.path]) then check_limit(add, sup) end
    check_stopped(add, sup)
  end

  local is_reported, is_remembered = {}, {}
  for _, ended in ipairs(nodes.concat_replies(replies, "missed_roots")) do
    is_remembered[ended.path] = true
  end

  local failures, failing_since = shared_view.merge_failing(replies), {}
  for _, failure in ipairs(failures) do
    failing_since[failure.path] = failure.since
  end

  local without_room = check_room(add, replies, notable, failures, restart)
  for _, all in ipairs(all_shared) do
    local first = all.first_missing or {}
    check_shared(add, all, restart and is_recent(failing_since[first.path]), without_room[all.path] or 0)
    check_stopped_units(add, all, is_remembered)
    if first.cause then is_reported[first.path] = true end
  end

  for _, failure in ipairs(failures) do
    local awaits_node = restart and lacks_node(failure.cause) and is_recent(failure.since)
    local is_covered = is_reported[failure.path] or errors.unplaced_weight(failure.cause)
    if not (is_covered or awaits_node) then check_failing(add, failure) end
  end

  for _, key in ipairs(util.sorted_keys(work)) do
    local is_explained = work[key].is_one_child and nearest(has_flapped, work[key].child)
    if not is_explained then check_work_failing(add, work[key]) end
  end
  check_work_stalled(add, replies)
  return restarts
end

return M
