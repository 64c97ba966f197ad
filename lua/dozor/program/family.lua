--- family.lua - finds a program's processes in /proc, and measures their memory and CPU time.

local dozor = require "dozor"
local ffi = require "ffi"
local util = require "dozor.runtime.util"

ffi.cdef [[
  int dozor_getpgid(int) __asm__("getpgid");
  int dozor_getpagesize(void) __asm__("getpagesize");
]]

local M = {}

local TICKS_PER_SECOND = 100 -- in /proc, on every architecture that dozor supports
-- Captures fields 14 to 17 (the CPU times) and 24 (the resident pages) of /proc/PID/stat. The pattern counts
-- the fields from the last ")", which ends field 2, the process's name.
local STAT_USAGE = "^.*%)" .. (" %S+"):rep(11) .. (" (%d+)"):rep(4) .. (" %S+"):rep(6) .. " (%d+)"

M.MEMORY_INTERVAL_MS = 2000
M.IS_SIMULATED = dozor.sim.seed() ~= nil

--- Kills the rest of the program's process group.
function M.kill_group(program)
  if not M.IS_SIMULATED then dozor.uv.kill(-program.pid, "sigkill") end
end

--- Returns the contents of a file in /proc/PID, or "" if it cannot be read.
function M.read_proc(pid, name)
  local file = io.open(("/proc/%d/%s"):format(pid, name))
  if not file then return "" end

  local text = file:read "*a"
  file:close()
  return text or ""
end

--- Iterates over the names in a directory. A missing directory has none.
local function names_in(path)
  local entries = dozor.uv.fs_scandir(path)
  return function() return entries and dozor.uv.fs_scandir_next(entries) end
end

--- Returns the pid of a process's parent, if the process is alive and in the group.
local function parent_of(pid, group)
  if ffi.C.dozor_getpgid(pid) ~= group then return end
  local state, parent = M.read_proc(pid, "stat"):match "^.*%) (%a) (%d+)"
  if state ~= "Z" then return tonumber(parent) end
end

--- Lists the live processes of the program's group whose parents have exited. The guard is one of them.
function M.orphans_of(program)
  local parents, orphans = {}, {}
  for name in names_in "/proc" do
    local pid = tonumber(name)
    if pid then parents[pid] = parent_of(pid, program.pid) end
  end

  for pid, parent in pairs(parents) do
    if not parents[parent] then orphans[#orphans + 1] = pid end
  end
  return orphans
end

--- Returns the pids of this machine by process group.
local function scan_groups()
  local groups = {}
  for name in names_in "/proc" do
    local pid = tonumber(name)
    if pid then
      local group = ffi.C.dozor_getpgid(pid)
      groups[group] = groups[group] or {}
      table.insert(groups[group], pid)
    end
  end
  return groups
end

local last_scan = { groups = {}, at = -math.huge }

--- Returns the pids that a recent scan of /proc has found in a process group. The programs of a worker share
--- one scan. A program's max_memory_mb is checked every MEMORY_INTERVAL_MS. A scan is reused for only half of
--- that time, so each check uses a scan that was made after the previous check.
local function recent_members(group)
  if dozor.now() - last_scan.at >= M.MEMORY_INTERVAL_MS / 2 then
    last_scan = { groups = scan_groups(), at = dozor.now() }
  end
  return last_scan.groups[group] or {}
end

--- Returns the set of the pids in the program's group, and of their descendants, which may have left it.
local function family_of(program)
  local family = {}

  local function add(pid)
    if family[pid] then return end
    family[pid] = true

    for thread in names_in(("/proc/%d/task"):format(pid)) do
      for child in M.read_proc(pid, "task/" .. thread .. "/children"):gmatch "%d+" do
        add(tonumber(child))
      end
    end
  end

  -- The scan may be outdated. The program may have started after the scan, so its pid is added here. A
  -- scanned process may have exited, so each pid is checked again.
  for _, pid in ipairs(util.append({ program.pid }, recent_members(program.pid))) do
    if not family[pid] and parent_of(pid, program.pid) then add(pid) end
  end
  return family
end

--- Sums the resident memory of the program's processes, in bytes. With `is_exact`, a shared page is divided
--- among its users. The kernel walks the page tables for that, so other processes run between the reads.
function M.memory_of(program, is_exact)
  local kib = 0
  for pid in pairs(family_of(program)) do
    local share = is_exact and M.read_proc(pid, "smaps_rollup"):match "\nPss:%s*(%d+)"
    kib = kib + tonumber(share or M.read_proc(pid, "status"):match "\nVmRSS:%s*(%d+)" or 0)
    if is_exact then dozor.sleep(1) end
  end
  return kib * 1024
end

--- Returns the resident memory and the CPU time of the program's processes. The CPU time includes the time of
--- exited child processes that these processes have waited for.
---@return { bytes: number, seconds: number }
function M.usage_of(program)
  local ticks, pages = 0, 0
  for pid in pairs(family_of(program)) do
    local user, system, children_user, children_system, resident = M.read_proc(pid, "stat"):match(STAT_USAGE)
    if resident then -- the process may have exited
      ticks = ticks + tonumber(user) + tonumber(system) + tonumber(children_user) + tonumber(children_system)
      pages = pages + tonumber(resident)
    end
  end
  return { bytes = pages * ffi.C.dozor_getpagesize(), seconds = ticks / TICKS_PER_SECOND }
end

return M
