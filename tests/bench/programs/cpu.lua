-- cpu.lua: the CPU time of a node, its agents and PostgreSQL, in total and for each serial thread.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"

local M = {}

--- Returns "" if the thread has ended.
local function read(path)
  local file = io.open(path)
  local text = file and file:read "*a"
  if file then file:close() end
  return text or ""
end

--- Returns the directories of an OS process's threads.
local function threads_of(pid)
  local list = {}
  local directory = dozor.uv.fs_scandir(("/proc/%s/task"):format(pid))
  for name in function() return directory and dozor.uv.fs_scandir_next(directory) end do
    list[#list + 1] = ("/proc/%s/task/%s/"):format(pid, name)
  end
  return list
end

--- Returns the CPU seconds of each serial thread, by its kind and its directory.
local function serial_seconds()
  local found = { coordinator = {}, system = {}, agent = {}, backend = {} }
  local function add(kind, thread)
    found[kind][thread] = (tonumber(read(thread .. "schedstat"):match "%d+") or 0) / 1e9
  end
  local function add_processes(kind, pids)
    for pid in pids:gmatch "%d+" do
      for _, thread in ipairs(threads_of(pid)) do add(kind, thread) end
    end
  end
  local coordinator = ("dozor worker %d\n"):format(dozor.info(dozor.whereis "$coordinator").worker)
  for _, thread in ipairs(threads_of "self") do
    local name = read(thread .. "comm")
    if name == coordinator then add("coordinator", thread) end
    if name == "dozor system\n" then add("system", thread) end
    add_processes("agent", read(thread .. "children"))
  end
  add_processes("backend", database.sql [[SELECT string_agg(pid::text, ' ') FROM pg_stat_activity
    WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()]])
  return found
end

local function total_seconds() return bench.tree_cpu(dozor.uv.os_getpid()) + database.cpu() end

--- Runs fn, which performs `count` operations. Reports the microseconds for each operation: in total, and in
--- the busiest thread of each serial kind.
function M.measure(count, fn)
  local serial = serial_seconds()
  local total = total_seconds()
  fn()
  bench.result("total_us", (total_seconds() - total) / count * 1e6)
  for kind, threads in pairs(serial_seconds()) do
    assert(next(threads), "found no thread of the kind " .. kind)
    local busiest = 0
    for thread, seconds in pairs(threads) do
      busiest = math.max(busiest, seconds - (serial[kind][thread] or 0))
    end
    bench.result(kind .. "_us", busiest / count * 1e6)
  end
end

return M
