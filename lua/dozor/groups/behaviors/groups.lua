--- groups.lua - implements dozor.groups. Each node runs one such process. The process monitors the group
--- members on its node and reports changes to the other nodes. When a node goes down, its members leave all
--- groups.
---
---     call { op = "join", group = g, pid = p }        -> true; p must be on this node
---     call { op = "leave", group = g, pid = p }       -> true if p was a member
---     call { op = "members", group = g }              -> the members' pids, from all nodes
---     call { op = "monitor", group = g, pid = p }     -> the same, and p is sent the later changes
---     call { op = "demonitor", group = g, pid = p }   -> true if p was monitoring the group
---     call { op = "publish", group = g }              -> one member on each node; updates the group's roster
---     call { op = "credit", group = g, ... }          -> see pacing.lua
---     call { op = "ping" }                            -> true
---
--- Nodes send each other two kinds of cast. The first reports one change, and the second replaces all
--- memberships of the sending node.

---@alias dozor.groups.Change { op: "changed", node: string, group: string, pid: dozor.Pid, joined: boolean }
---@alias dozor.groups.All { op: "all", node: string, groups: table<string, table>, needs_reply: boolean }

local core = require "dozor.core"
local dozor = require "dozor"
local pacing = require "dozor.groups.pacing"
local check = dozor.check

local M = { version = 1 }

local NAME = "dozor.groups"
local EVENT = true -- marks an internal message; JSON has no boolean keys, so clients cannot forge one
local FIRST_SYNC_MS = 1000 -- how long to wait at startup for the members of other nodes
local BATCH_MS = 1 -- how long changes are collected before they are reported to monitors
local POLL_MS = 1 -- how often a backlog is checked while senders are waiting for it

--- Notes a change for the group's monitors. Consecutive changes of one type share a report, so that a mass
--- exit costs each monitor few messages.
local function note_change(state, report_type, group, pid)
  if not state.monitors[group] then return end

  local reports = state.reports[group] or {}
  state.reports[group] = reports
  if #reports == 0 or reports[#reports].type ~= report_type then
    table.insert(reports, { type = report_type, group = group, pids = {} })
  end
  table.insert(reports[#reports].pids, pid)

  -- Unlike a single message, an interval tries again if this process's mailbox is full.
  state.timer = state.timer or dozor.send_interval(BATCH_MS, { [EVENT] = "report" })
end

local function send_reports(state)
  if not state.timer then return end

  for group, reports in pairs(state.reports) do
    for pid in pairs(state.monitors[group] or {}) do
      for _, report in ipairs(reports) do
        if not dozor.alive(pid) then break end -- encoding for exited monitors makes a mass exit quadratic
        dozor.send(pid, report)
      end
    end
  end

  dozor.cancel_timer(state.timer)
  state.reports, state.timer = {}, nil
end

--- Changes a group's count, and returns it. `next` is no substitute for a count: it scans the emptied part of
--- a table, so calling it after each removal takes quadratic time.
local function add_to_count(counts, group, change)
  local count = (counts[group] or 0) + change
  counts[group] = count > 0 and count or nil
  return count
end

local function add(state, group, pid, node)
  state.groups[group] = state.groups[group] or {}
  if not state.groups[group][pid] then
    add_to_count(state.member_counts, group, 1)
    note_change(state, "group_join", group, pid)
    state.contacts[group] = nil
  end
  state.groups[group][pid] = node
end

local function remove(state, group, pid)
  local members = state.groups[group]
  if not members or members[pid] == nil then return false end
  members[pid] = nil
  note_change(state, "group_leave", group, pid)
  state.contacts[group] = nil

  if add_to_count(state.member_counts, group, -1) == 0 then
    state.groups[group] = nil
    if type(group) == "string" then core.set_roster(group, {}) end
  end
  return true
end

--- A failed send is harmless, because the node gets the complete membership when it reconnects.
local function notify(node, msg)
  msg.node = dozor.node()
  pcall(dozor.cast, { name = NAME, node = node }, msg)
end

--- Returns the ids of the other nodes. The list comes from the system thread, so it is cached until a node
--- comes or goes. A node that is not in the list yet is about to get the complete membership.
local function other_nodes(state)
  if state.other_nodes then return state.other_nodes end

  local ids = {}
  for _, node in ipairs(dozor.cluster.nodes()) do
    if node.id ~= dozor.node() then table.insert(ids, node.id) end
  end
  state.other_nodes = ids
  return ids
end

local function notify_others(state, group, pid, has_joined)
  for _, node in ipairs(other_nodes(state)) do
    notify(node, { op = "changed", group = group, pid = pid, joined = has_joined })
  end
end

--- Sends this node's members to another node. With `needs_reply`, that node sends its own members back.
local function send_members(state, node, needs_reply)
  state.other_nodes = nil -- the node must get every later change

  local groups = {}
  for pid, member in pairs(state.here) do
    for group in pairs(member.groups) do
      groups[group] = groups[group] or {}
      table.insert(groups[group], pid)
    end
  end

  notify(node, { op = "all", groups = groups, needs_reply = needs_reply })
end

--- Removes a node's members, except those in `kept`, which has a set of pids for each group.
local function forget_node(state, node, kept)
  for group, members in pairs(state.groups) do
    for pid, home in pairs(members) do
      if home == node and not (kept[group] and kept[group][pid]) then remove(state, group, pid) end
    end
  end
end

local function leave(state, pid, group)
  local member = state.here[pid]
  if not member or not member.groups[group] then return false end

  member.groups[group] = nil
  member.group_count = member.group_count - 1
  remove(state, group, pid)
  notify_others(state, group, pid, false)

  if member.group_count == 0 then
    dozor.demonitor(member.watch)
    state.here[pid] = nil
  end
  return true
end

local ops = {}

function ops.join(state, msg)
  check.key("group", msg.group)
  check.text("pid", msg.pid)

  local member = state.here[msg.pid]
  if not member then
    member = { groups = {}, group_count = 0, watch = dozor.monitor(msg.pid) }
    state.here[msg.pid] = member
  end
  if member.groups[msg.group] then return true end

  member.groups[msg.group] = true
  member.group_count = member.group_count + 1
  add(state, msg.group, msg.pid, "here")
  notify_others(state, msg.group, msg.pid, true)
  return true
end

function ops.leave(state, msg) return leave(state, msg.pid, msg.group) end

function ops.ping() return true end

function ops.members(state, msg, from)
  if state.deferred then
    table.insert(state.deferred, { msg = msg, from = from })
    return dozor.NOREPLY
  end

  local list = {}
  for pid in pairs(state.groups[msg.group] or {}) do
    list[#list + 1] = pid
  end
  return list
end

--- Brings the group's roster up to date, and returns one member on each node. The roster is rebuilt only
--- here, before a broadcast, so that a join or a leave takes constant time.
function ops.publish(state, msg, from)
  check.text("group", msg.group)
  if state.deferred or not state.groups[msg.group] then return ops.members(state, msg, from) end
  if state.contacts[msg.group] then return state.contacts[msg.group] end

  local members, contacts, has_contact = {}, {}, {}
  for pid, node in pairs(state.groups[msg.group]) do
    members[#members + 1] = pid
    if not has_contact[node] then table.insert(contacts, pid) end
    has_contact[node] = true
  end

  core.set_roster(msg.group, members)
  state.contacts[msg.group] = contacts
  return contacts
end

function ops.credit(state, msg, from)
  check.text("group", msg.group)
  local member = state.here[msg.pid]
  pacing.add_request(state.windows, msg, member and member.groups[msg.group], from)

  if state.windows[msg.group] and not state.poll_timer then
    state.poll_timer = dozor.send_interval(POLL_MS, { [EVENT] = "poll" })
  end
  return dozor.NOREPLY
end

local function poll_backlogs(state)
  pacing.close_windows(state.windows)
  if next(state.windows) or not state.poll_timer then return end

  dozor.cancel_timer(state.poll_timer)
  state.poll_timer = nil
end

function ops.demonitor(state, msg)
  local monitors = state.monitors[msg.group]
  local watch = monitors and monitors[msg.pid]
  if not watch then return false end

  dozor.demonitor(watch)
  monitors[msg.pid], state.monitor_requests[watch] = nil, nil
  if add_to_count(state.monitor_counts, msg.group, -1) == 0 then state.monitors[msg.group] = nil end
  return true
end

function ops.monitor(state, msg, from)
  check.key("group", msg.group)
  check.text("pid", msg.pid)
  if state.deferred then return ops.members(state, msg, from) end

  ops.demonitor(state, msg)
  send_reports(state) -- the reply includes these changes, so the new monitor must not get them

  local watch = dozor.monitor(msg.pid)
  state.monitors[msg.group] = state.monitors[msg.group] or {}
  state.monitors[msg.group][msg.pid], state.monitor_requests[watch] = watch, msg
  add_to_count(state.monitor_counts, msg.group, 1)
  return ops.members(state, msg)
end

local casts = {}

function casts.changed(state, msg)
  check.key("group", msg.group)
  check.text("pid", msg.pid)
  if msg.joined then
    add(state, msg.group, msg.pid, msg.node)
  else
    remove(state, msg.group, msg.pid)
  end
end

function casts.all(state, msg)
  check.text("node", msg.node)
  if type(msg.groups) ~= "table" then check.fail("groups", "a table of lists", msg.groups) end

  local kept = {} -- a member that stays must not be reported as leaving and joining
  for group, pids in pairs(msg.groups) do
    if type(pids) ~= "table" then check.fail("groups", "a table of lists", pids) end
    kept[group] = {}
    for _, pid in ipairs(pids) do
      kept[group][pid] = true
      add(state, group, pid, msg.node)
    end
  end

  forget_node(state, msg.node, kept)
  if msg.needs_reply then send_members(state, msg.node, false) end
end

function casts.synced(state)
  local deferred = state.deferred or {}
  state.deferred = nil
  for _, call in ipairs(deferred) do
    dozor.reply(call.from, ops[call.msg.op](state, call.msg))
  end
end

--- Requests the members of the other nodes. Until they have arrived, the calls that need them wait in
--- `state.deferred`. A node sends its members before it replies to the ping, so the replies mark the end of
--- the exchange. A separate process waits for them, because two nodes may ping each other at the same time.
local function request_members(state)
  local me, others = dozor.self(), {}
  for _, node in ipairs(other_nodes(state)) do
    send_members(state, node, true)
    others[#others + 1] = { name = NAME, node = node }
  end
  if #others == 0 then return end

  state.deferred = {}
  dozor.spawn(function()
    dozor.call_all(others, { op = "ping" }, FIRST_SYNC_MS)
    dozor.cast(me, { op = "synced" })
  end)
end

function M.init()
  local me = dozor.self()
  local function forward(event) dozor.send(me, { [EVENT] = event.type, node_id = event.node_id }) end
  dozor.on_event(forward, { types = { "node_up", "node_down" } })

  local state = {
    groups = {}, -- group -> pid -> its node, or "here"
    member_counts = {}, -- group -> the number of its members
    contacts = {}, -- group -> one member on each node, while the group's roster is up to date
    windows = {}, -- group -> dozor.groups.Window
    here = {}, -- pid -> { groups, group_count, watch }
    monitors = {}, -- group -> pid -> watch
    monitor_counts = {}, -- group -> the number of its monitors
    monitor_requests = {}, -- watch -> { group, pid }
    reports = {}, -- group -> the messages that its monitors have yet to be sent
  }

  request_members(state)
  return state
end

--- Runs the handler that the message names, and rejects the message if the handler raises an error.
local function dispatch(handlers, msg, state, from)
  local op = type(msg) == "table" and handlers[msg.op]
  if not op then return end

  local ok, result = pcall(op, state, msg, from)
  if ok then return result end
  if type(result) ~= "table" then result = { code = "bad_argument", message = tostring(result) } end
  return dozor.reject(result)
end

function M.handle_call(msg, state, from) return dispatch(ops, msg, state, from) end

function M.handle_cast(msg, state) dispatch(casts, msg, state) end

function M.handle_info(msg, state)
  if type(msg) ~= "table" then return end

  if msg[EVENT] == "node_up" then
    send_members(state, msg.node_id, true)
  elseif msg[EVENT] == "node_down" then
    state.other_nodes = nil
    forget_node(state, msg.node_id, {})
  elseif msg[EVENT] == "report" then
    send_reports(state)
  elseif msg[EVENT] == "poll" then
    poll_backlogs(state)
  elseif msg.type == "down" and state.monitor_requests[msg.ref] then
    ops.demonitor(state, state.monitor_requests[msg.ref])
  elseif msg.type == "down" and state.here[msg.pid] and state.here[msg.pid].watch == msg.ref then
    for group in pairs(state.here[msg.pid].groups) do
      leave(state, msg.pid, group)
    end
  end
end

return M
