--- activity.lua - describes a running process for `dozor why`: which callback the process is in, for how
--- long, and what it is waiting for.

local deadlock = require "dozor.runtime.deadlock"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local text = require "dozor.control.text"

local M = {}

local QUERY_MS = 250
local NAMED = 5 -- the maximum number of `call_all` destinations that are listed

local WAITS = {
  call = "waiting for a call to %s",
  name = "waiting for a call to %s",
  route = "waiting for a call to %s, which is not running yet",
  call_all = "waiting for call_all to %s",
  request = "waiting for %s to start, stop or answer a request",
  receive = "waiting for a message",
  sleep = "sleeping",
  await = "waiting in dozor.await",
  link = "waiting for room on the link to another node",
  socket = "waiting for a socket",
  network = "waiting for an HTTP request or a name lookup",
  store = "waiting for the store",
}

local function query_all(pids, query) return nodes.try_all(pids, query, QUERY_MS) end

local function activity_of(pid) return deadlock.activity(pid, nil, QUERY_MS) end

--- Returns the path of a process, or else its name, or else its pid.
local function name_of(pid)
  local activity = activity_of(pid)
  if activity and activity.path then return activity.path end

  local info = process.info(pid)
  if not info then return pid end
  return info.name or info.global or pid
end

--- Returns the names of the processes whose replies the process is waiting for.
local function targets_of(activity)
  local waits_for, target = activity.waits_for, activity.target
  if not target then return {} end
  if waits_for == "route" then return { paths.of_address(target) } end
  if waits_for == "name" then return { ("%s on %s"):format(target.name, text.short(target.node)) } end
  if waits_for ~= "call_all" then return { query_all({ target }, name_of)[1] or target } end

  -- The targets of `call_all` are its helper processes, so each is asked what it is waiting for.
  local names = {}
  local of_helpers = query_all(target, function(helper) return targets_of(activity_of(helper))[1] end)
  for i = 1, #target do
    names[#names + 1] = of_helpers[i]
  end
  return names
end

local function wait_text(waits_for, targets)
  local names = table.concat(targets, ", ", 1, math.min(#targets, NAMED))
  if #targets > NAMED then names = ("%s and %d more"):format(names, #targets - NAMED) end
  return WAITS[waits_for]:format(#targets > 0 and text.line(names) or "another process")
end

--- Describes why a process is pausing after it has sent a message. Also returns a list with the name of the
--- busy receiver; the list is empty if there is no receiver to name.
---@param activity dozor.runtime.Activity
local function describe_pause(activity)
  local pid, node = activity.receiver, activity.receiver_node
  if activity.pause == "router" then
    return "pausing while many messages wait for children that are not running yet", {}
  end
  if not pid and not node then
    return "pausing after a message to the name of a child that is restarting", {}
  end

  local name = node and "a name on " .. text.short(node)
  if pid then name = query_all({ pid }, name_of)[1] or pid end
  return ("pausing after a message to %s, whose mailbox is more than half full"):format(text.line(name)),
    { name }
end

---@class dozor.inspect.Activity
---@field callback? string
---@field callback_ms? integer
---@field waits_for? string see dozor.runtime.Activity
---@field targets string[] the processes that this process is waiting for
---@field text string

--- Describes what a process is doing. Returns nil if it is idle, does not reply, or does not run Lua.
---@param pid dozor.Pid
---@return dozor.inspect.Activity?
function M.of(pid)
  local activity = activity_of(pid)
  if not activity or not activity.callback and not activity.waits_for then return nil end

  local parts, targets = {}, targets_of(activity)
  if activity.callback then
    parts[1] = ("in %s for %s"):format(activity.callback, text.duration(activity.callback_ms))
  end
  if activity.pause then
    parts[#parts + 1], targets = describe_pause(activity)
  elseif activity.waits_for then
    parts[#parts + 1] = wait_text(activity.waits_for, targets)
  end
  if activity.exit_reason then parts[#parts + 1] = "exiting with " .. text.line(activity.exit_reason) end

  return {
    callback = activity.callback,
    callback_ms = activity.callback_ms,
    waits_for = activity.waits_for,
    targets = require("dozor.json").list(targets),
    text = table.concat(parts, ", "),
  }
end

--- Returns the pid of a child that is still in `init`. Its supervisor does not know that pid yet.
---@param child_path string
---@return dozor.Pid?
function M.starting_pid(child_path)
  local _, activity = next(query_all(deadlock.starting_dests(child_path), activity_of))
  return activity and activity.pid
end

return M
