--- successor.lua - decides which node `dozor dashboard` may use in place of a lost one. The page's buttons
--- act on that node, so it must belong to the same service. Names prove nothing: another cluster may reuse a
--- node id, and staging and production may differ only in their environments.
---
--- A process qualifies if a node in use has listed it as a member while it was running, or if it was started
--- exactly like a node that has been used.

local ffi = require "ffi"
local luv = require "luv"
local util = require "dozor.runtime.util"

ffi.cdef "int clock_gettime(int, void *);"

local M = {}

local CLOCK_BOOTTIME, TICK_MS = 7, 10 -- the clock and the unit of the start times in /proc
local STAT_STATE, STAT_PARENT, STAT_STARTED = 1, 2, 20 -- among the fields that follow the program's name

--- The variables that shells and systemd change at each start of the same service.
local IS_VOLATILE = util.set_of(util.words [[_ OLDPWD SHLVL INVOCATION_ID JOURNAL_STREAM SYSTEMD_EXEC_PID
  WATCHDOG_PID LISTEN_PID]])

---@class dozor.cli.Launch how an OS process was started, which also selects its config and its store
---@field directory string
---@field command_line string followed by that of `dozor up`, if that has started the process
---@field environment table<string, string> without the volatile variables

---@class dozor.cli.Service what the command has learnt from the nodes that it has used
---@field launches dozor.cli.Launch[] of those nodes, the latest last
---@field listed_ms table<string, number> by node id: when a node in use has last listed it, since the boot
---@field seen_ms number when a node in use was last known to run, since the boot

local function boot_ms()
  local time = ffi.new "long[2]"
  assert(ffi.C.clock_gettime(CLOCK_BOOTTIME, time) == 0)
  return tonumber(time[0]) * 1000 + tonumber(time[1]) / 1e6
end

local function read(pid, name)
  local file = io.open(("/proc/%s/%s"):format(pid or 0, name))
  local text = file and file:read "*a"
  if file then file:close() end
  return text
end

--- Returns the fields of a process's `stat`, or nil if it has exited.
local function stat_of(pid)
  local fields = util.words((read(pid, "stat") or ""):match "^.*%) (.*)" or "")
  return fields[STAT_STARTED] and fields[STAT_STATE] ~= "Z" and fields or nil
end

--- Returns nil if the process has exited, or /proc hides it.
---@return dozor.cli.Launch?
local function launch_of(pid)
  local stat, command_line, variables = stat_of(pid), read(pid, "cmdline"), read(pid, "environ")
  if not (stat and command_line and variables) then return nil end

  if command_line:find("\0--launcher-fd\0", 1, true) then
    command_line = command_line .. (read(stat[STAT_PARENT], "cmdline") or "")
  end

  local environment = {}
  for variable in variables:gmatch "%Z+" do
    local name = variable:match "^[^=]*"
    if not IS_VOLATILE[name] then environment[name] = variable end
  end

  local directory = luv.fs_readlink(("/proc/%d/cwd"):format(pid))
  return directory and { directory = directory, command_line = command_line, environment = environment }
end

--- Returns what differs between two launches, or nil. It quotes no value, which may be a credential.
local function difference(a, b)
  if a.directory ~= b.directory then return "working directory" end
  if a.command_line ~= b.command_line then return "command line" end
  for _, name in ipairs(util.sorted_keys(util.merge(util.merge({}, a.environment), b.environment))) do
    if a.environment[name] ~= b.environment[name] then return "environment variable " .. name end
  end
end

---@return dozor.cli.Service
function M.new_service() return { launches = {}, listed_ms = {}, seen_ms = 0 } end

--- Records the ids of the members that the node in use has sent. They are ignored if the node has exited,
--- because they may then have waited in the socket while other processes took those ids.
---@param service dozor.cli.Service
---@param node dozor.cli.Running
---@param ids string[]
function M.note_members(service, node, ids)
  local now_ms = boot_ms()
  if not stat_of(node.process) then return end

  service.seen_ms = now_ms
  for _, id in ipairs(ids) do
    service.listed_ms[id] = now_ms
  end
end

--- Records that the command begins to use a node, which must have greeted.
---@param service dozor.cli.Service
---@param node dozor.cli.Running
function M.note_used(service, node)
  service.launches[#service.launches + 1] = launch_of(node.process)
  M.note_members(service, node, node.knows or {})
end

--- Returns why the command must not use this node, or nil if it may.
---@param service dozor.cli.Service
---@param node dozor.cli.Running
---@return string?
function M.objection(service, node)
  local stat = stat_of(node.process)
  local started_ms = stat and TICK_MS * tonumber(stat[STAT_STARTED]) or math.huge
  if started_ms < (service.listed_ms[node.name] or 0) then return nil end
  if started_ms < service.seen_ms and not node.name:find "@" then
    return "it was already running beside the lost node"
  end

  local launch, differs = launch_of(node.process), nil
  for _, used in ipairs(launch and service.launches or {}) do
    differs = difference(used, launch)
    if not differs then return nil end
  end
  if not differs then return "/proc does not show how the nodes were started" end
  return ("its %s differs from that of the lost node"):format(differs)
end

return M
