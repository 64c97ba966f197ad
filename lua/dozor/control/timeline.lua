--- timeline.lua - formats events as human-readable rows: time, node, subject and description.

local core = require "dozor.core"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

--- Orders events by time, for table.sort.
function M.by_time(a, b)
  if a.timestamp ~= b.timestamp then return a.timestamp < b.timestamp end
  return a.seq < b.seq
end

--- Returns the supervisor's path for the child that the event is about.
local function above(event) return (event.path:gsub("/[^/]*$", "")) end

local function reason(value) return text.line(text.reason(value), 120) end

local function nonempty(value) return value ~= "" and value end

local LOSSES = {
  failed = "it exited with an error",
  refused = "connection refused",
  timeout = "it stopped responding",
  reported = "another node reported it down",
}

--- Describes the reason of a `node_down` event.
---@param code string
function M.loss(code) return LOSSES[code] or tostring(code) end

local MOVES = {
  node_down = "its node was lost",
  shutdown = "its node was shut down",
  drain = "drain",
  rebalance = "rebalance",
  restart_child = "restart or move",
  update = "its new spec excludes that node",
}

--- Describes a move, such as "moved from a to b (drain)". Only the move of a unit has a cause.
---@param event table a `child_migrated` event
function M.move(event)
  local from, to = text.short(event.from_node or "?"), text.short(event.to_node or "?")
  local cause = MOVES[event.reason]
  return ("moved from %s to %s%s"):format(from, to, cause and " (" .. cause .. ")" or "")
end

local RESTARTS = {
  reload = "for a reload",
  update = "for a new spec",
  undo = "to undo a reload or an update",
  restart = "on request",
  move = "for a move or a drain",
  kill = "by dozor kill",
  sibling = "with a sibling",
}

--- Returns why dozor has restarted a child, such as "for a reload", or nil if the child has exited by itself
--- or has failed meanwhile.
---@param event table
---@return string?
function M.planned_cause(event)
  local is_as_planned = event.reason == "shutdown" or event.reason == "killed" and event.cause == "kill"
  return is_as_planned and RESTARTS[event.cause] or nil
end

local function restart_reason(event) return M.planned_cause(event) or reason(event.reason) end

--- For each event type, a function that returns the subject and the description.
local FORMATS = {
  node_up = function(e)
    return text.short(e.node_id),
      e.reason == "joined" and "joined the cluster" or "is back (" .. e.reason .. ")"
  end,
  node_down = function(e)
    return text.short(e.node_id),
      e.reason == "goodbye" and "left the cluster" or "lost (" .. M.loss(e.reason) .. ")"
  end,
  supervisor_started = function(e) return e.path, "started" end,
  supervisor_stopped = function(e)
    return e.path,
      e.reason == "max_restarts_exceeded" and "gave up: too many restarts"
        or "stopped (" .. reason(e.reason) .. ")"
  end,
  child_started = function(e) return e.path, "started on " .. text.short(e.node_id) end,
  child_stopped = function(e) return e.path, "stopped: " .. reason(e.reason) end,
  child_restarted = function(e)
    return e.path, ("restart %d on %s: %s"):format(e.attempt, text.short(e.node_id or "?"), restart_reason(e))
  end,
  child_migrated = function(e) return e.path, M.move(e) end,
  child_pending = function(e) return e.path, "is pending: " .. reason(e.cause) end,
  process_crashed = function(e)
    local subject = nonempty(e.name) or nonempty(e.behavior) or e.pid
    return subject, ("crashed in %s: %s"):format(e["in"] or "?", reason(e.reason))
  end,
  mailbox_overflow = function(e)
    local form = "mailbox full at %s, %s dropped"
    if e.limit == "worker_memory_mb" then form = "broadcasts exceed worker_memory_mb at %s, %s dropped" end
    return e.pid, form:format(text.plural(e.messages, "message"), text.number(e.dropped))
  end,
  child_overloaded = function(e) return e.process_name or e.pid, "is overloaded, and refuses calls" end,
  long_turn = function(e)
    local subject = e.process_name or e.pid or "?"
    return subject, "is blocking its worker in a slow callback"
  end,
  worker_stuck = function(e)
    return "worker " .. tostring(e.worker),
      "abandoned because it was stuck" .. (e.process_name and " in " .. e.process_name or "")
  end,
  store_unavailable = function(e) return text.short(e.node_id), "cannot save state: " .. e.cause end,
  operator = function(e)
    local input = e.input and " " .. text.line((e.input:gsub("%s+", " ")), 200) or ""
    return e.user, "ran: " .. e.command .. (e.target and " " .. e.target or "") .. input
  end,
}

--- Event types that are not shown, because another event reports the same fact.
local SILENT = { node_failure_detected = true }

---@return string? subject, string? what
local function describe(event)
  if SILENT[event.type] then return end
  local format = FORMATS[event.type]
  if not format then return event.type, text.line(core.json_encode_lossy(event), 120) end
  return format(event)
end

--- For the event types that are grouped, the field that must be equal as well as the supervisor.
local GROUPED_BY = {
  child_started = "type",
  child_stopped = "reason",
  child_migrated = "from_node",
  child_pending = "cause",
  child_restarted = "reason",
}

--- Returns the event's grouping key, if any. Consecutive events with the same key are shown as one row.
local function group_of(event)
  local field = GROUPED_BY[event.type]
  local value = field and (M.planned_cause(event) or tostring(event[field]))
  return field and ("%s %s %s"):format(event.type, event.supervisor_id, value)
end

---@class dozor.control.Run consecutive events that share a row
---@field first table the first event
---@field group? string
---@field at number the time of the last event
---@field count integer of the events
---@field child_count integer of the different children
---@field has_child table<string, true> by path
---@field destinations table<string, true> the names of the nodes to which children have moved

local function extend(run, event)
  run.count, run.at = run.count + 1, event.timestamp
  if run.group and not run.has_child[event.path] then
    run.has_child[event.path], run.child_count = true, run.child_count + 1
  end
  if event.to_node then run.destinations[text.short(event.to_node)] = true end
end

--- For each grouped type but restarts, a function that returns what has happened to the children.
local VERBS = {
  child_started = function() return "started" end,
  child_stopped = function(e) return "stopped: " .. reason(e.reason) end,
  child_migrated = function(e, run)
    local to = table.concat(util.sorted_keys(run.destinations), ", ")
    return ("moved from %s to %s"):format(text.short(e.from_node or "?"), to)
  end,
  child_pending = function(e, run)
    return (run.child_count == 1 and "is" or "are") .. " pending: " .. reason(e.cause)
  end,
}

---@return string? subject, string? what
local function describe_run(run)
  local event, count, is_one = run.first, text.number(run.count), run.child_count == 1
  if run.count == 1 then return describe(event) end

  local children = text.plural(run.child_count, "child", "children")
  if event.type == "child_restarted" then
    if is_one then return event.path, ("restarted %s times: %s"):format(count, restart_reason(event)) end
    return above(event), ("%s restarts of %s: %s"):format(count, children, restart_reason(event))
  end

  local what = VERBS[event.type](event, run)
  if run.count > run.child_count then what = ("%s (%s times)"):format(what, count) end
  if is_one then return event.path, what end
  return above(event), children .. " " .. what
end

--- Converts sorted events to rows, dropping redundant events and merging consecutive similar ones. `since`
--- and `at` are the times of a row's first and last event. A row about a single child has its `path`.
---@param events table[] each has the `node` that recorded it
---@param earlier? dozor.control.Run if the events extend it, its row is returned again with `is_continued`
---@return table[] rows
---@return dozor.control.Run? last for the call with the events that follow
function M.rows(events, earlier)
  local runs, rows, last = {}, {}, earlier
  for _, event in ipairs(M.without_duplicates(events)) do
    local group = group_of(event)
    if not (group and last and last.group == group) then
      last = { first = event, group = group, at = 0, count = 0, child_count = 0, has_child = {} }
      last.destinations = {}
    end
    if runs[#runs] ~= last then table.insert(runs, last) end
    extend(last, event)
  end

  for _, run in ipairs(runs) do
    local first, subject, what = run.first, describe_run(run)
    local crashed = first.type == "process_crashed" and (nonempty(first.child) or nonempty(first.part_of))
    if subject then
      rows[#rows + 1] = {
        since = first.timestamp,
        node = text.short(first.node or ""),
        subject = subject,
        text = what,
        type = first.type,
        count = run.count,
        at = run.at,
        path = run.child_count == 1 and first.path or crashed or nil,
        is_continued = run == earlier or nil,
      }
    end
  end
  return rows, last
end

--- Drops three kinds of redundant events: a crash that the child's restart event already reports; repeated
--- reports that the same node has joined or left; and a new node's reports that the older nodes have joined.
---@param events table[] oldest first
---@return table[]
function M.without_duplicates(events)
  local reported, incarnations, seen, kept = {}, {}, {}, {}
  for _, event in ipairs(events) do
    if event.ended then reported[event.ended] = true end
    if event.type == "node_up" then incarnations[event.node_id] = event.incarnation end
  end

  for _, event in ipairs(events) do
    local key = event.node_id and event.incarnation and event.node_id .. "/" .. event.incarnation
    local is_reported = event.type == "process_crashed" and reported[event.pid]
    local is_repeated = key and seen[key] == event.type

    -- When two nodes connect, each reports that the other has joined. Only the report about the newer node is
    -- kept. A node's `incarnation` is its start time, so the older node has the smaller `incarnation`.
    local is_older = key and event.reason == "joined" and event.incarnation < (incarnations[event.node] or 0)
    if not (is_reported or is_repeated or is_older) then kept[#kept + 1] = event end
    if key and not is_older then seen[key] = event.type end
  end
  return kept
end

return M
