-- bench.lua: helpers for the programs in this folder. A program prints one line for each measurement: "RESULT name value".
local dozor = require "dozor"
local wait = require "support.wait"

local M = {}

---@return number seconds on the monotonic clock, with its full resolution
function M.now()
  return dozor.uv.hrtime() / 1e9
end

---Runs fn and returns how many seconds it took.
function M.timed(fn)
  local t0 = M.now()
  fn()
  return M.now() - t0
end

function M.result(name, value)
  print(string.format("RESULT %s %.17g", name, value))
end

--- Returns a field of /proc/self/status in KiB ("VmRSS", "VmHWM").
function M.status_kb(field)
  for line in io.lines("/proc/self/status") do
    local kb = line:match("^" .. field .. ":%s+(%d+)")
    if kb then return tonumber(kb) end
  end
end

--- Returns the CPU seconds that this OS process has used.
function M.cpu()
  local u = dozor.uv.getrusage()
  return u.utime.sec + u.utime.usec / 1e6 + u.stime.sec + u.stime.usec / 1e6
end

--- Returns a function that scales a count down for short runs.
function M.scaled(scale)
  return function(n) return math.max(1, math.floor(n * scale + 0.5)) end
end

--- Returns the CPU seconds that an OS process and its descendants have used, including those that it has reaped.
function M.tree_cpu(root)
  local parents, ticks, total = {}, {}, 0
  for name in dozor.uv.fs_scandir_next, assert(dozor.uv.fs_scandir "/proc") do
    local file = tonumber(name) and io.open("/proc/" .. name .. "/stat")
    local parent, a, b, c, d = (file and file:read "*a" or ""):match(".*%) %S (%d+)" .. (" %S+"):rep(9) .. (" (%d+)"):rep(4))
    if file then file:close() end
    if parent then
      parents[tonumber(name)] = tonumber(parent)
      ticks[tonumber(name)] = a + b + c + d
    end
  end
  for pid, count in pairs(ticks) do
    while pid and pid ~= root do pid = parents[pid] end
    if pid then total = total + count end
  end
  return total / 100
end

--- Sorts the samples, and returns the one at this fraction of the list.
function M.percentile(samples, fraction)
  table.sort(samples)
  return samples[math.ceil(#samples * fraction)]
end

---Checks the condition every `pause_ms` (default 5), for 150 s at most.
function M.wait_until(condition, what, pause_ms)
  assert(wait.poll(condition, { limit_ms = 150000, pause_ms = pause_ms or 5 }), "gave up waiting for " .. what)
end

M.echo = { init = function() end, handle_call = function(msg) return msg end }

M.counter = {
  init = function() return { n = 0 } end,
  handle_call = function(_, state) return state.n end,
  handle_cast = function(msg, state)
    if msg == "crash" then error("crash", 0) end
    state.n = state.n + 1
  end,
}

return M
