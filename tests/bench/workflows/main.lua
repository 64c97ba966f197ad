--- main.lua - measures a workflow's step, in the host, its agents and the database server SERVER_PID.
---
---     main.lua depth   compares the hundred steps from step 5 with a hundred from step 5,000 or later, one workflow at a time
---     main.lua STEPS   prints the microseconds of CPU time for each step, while 16 workflows of this length run at once

local dozor = require "dozor"
local store = require "dozor.store.client"

local WINDOW, PAIRS = 100, 21
local CLIENTS, TOTAL_STEPS = 16, 4800

local function read(path)
  local file = io.open(path)
  if not file then return "" end
  local text = file:read "*a"
  file:close()
  return text or ""
end

--- Adds the CPU time and the written bytes of a process and its descendants.
local function add_usage(usage, pid)
  usage.bytes = usage.bytes + (tonumber(read(("/proc/%s/io"):format(pid)):match "wchar: (%d+)") or 0)
  local tasks = dozor.uv.fs_scandir(("/proc/%s/task"):format(pid))
  for task in function() return tasks and dozor.uv.fs_scandir_next(tasks) end do
    local path = ("/proc/%s/task/%s/"):format(pid, task)
    usage.us = usage.us + (tonumber(read(path .. "schedstat"):match "%d+") or 0) / 1000
    for child in read(path .. "children"):gmatch "%d+" do add_usage(usage, child) end
  end
end

local function usage_now()
  local usage = { us = 0, bytes = 0 }
  add_usage(usage, "self")
  if tonumber(os.getenv "SERVER_PID") then add_usage(usage, os.getenv "SERVER_PID") end
  return usage
end

local function run_steps(flow, count)
  for _ = 1, count do
    flow.step("add", function() return 42 end)
  end
end

dozor.behaviors.register("job", dozor.workflow {
  run = function(flow, job)
    run_steps(flow, job.steps)
    while job.has_windows do
      flow.wait "go"
      run_steps(flow, WINDOW)
    end
  end,
})
dozor.supervisor.start_shared { name = "jobs", child_template = { behavior = "job" } }

local function send_and_await(id, message, status)
  local address = dozor.address("jobs", id)
  dozor.call(address, message, 600000)
  assert(dozor.call(address, "await", 600000).workflow.status == status)
end

-- ---------------------------------------------------------------------------------------------------------- depth --

local function measure_window(id)
  local version, before = store.call("read", "jobs/" .. id).version, usage_now()
  send_and_await(id, { signal = "go" }, "waiting")
  local after, record = usage_now(), store.call("read", "jobs/" .. id)
  return {
    us = (after.us - before.us) / WINDOW,
    bytes = (after.bytes - before.bytes) / WINDOW,
    saves = (record.version - version) / WINDOW,
    record = #record.value,
  }
end

local function median(pairs_of_windows, value_of)
  local values = {}
  for i, pair in ipairs(pairs_of_windows) do values[i] = value_of(unpack(pair)) end
  table.sort(values)
  return values[(PAIRS + 1) / 2]
end

local function compare_depths()
  local windows = {}
  send_and_await("old", { start = { steps = 4998, has_windows = true } }, "waiting")
  for i = 1, PAIRS do
    send_and_await("young" .. i, { start = { steps = 3, has_windows = true } }, "waiting")
    windows[i] = { measure_window("young" .. i), measure_window "old" }
  end
  for _, row in ipairs { { "us", "CPU µs" }, { "bytes", "bytes written" }, { "record", "bytes of the record" }, { "saves", "saves" } } do
    local field = row[1]
    local early = median(windows, function(young) return young[field] end)
    local late = median(windows, function(_, old) return old[field] end)
    local ratio = median(windows, function(young, old) return old[field] / young[field] end)
    print(("  step 5: %8.2f, step 5,000: %8.2f; %.2fx  %s"):format(early, late, ratio, row[2]))
  end
end

-- --------------------------------------------------------------------------------------------------------- length --

local function run_jobs(prefix, count, steps)
  for client = 1, CLIENTS do
    dozor.spawn(function()
      for i = client, count, CLIENTS do send_and_await(prefix .. i, { start = { steps = steps } }, "done") end
    end, {}, { monitor = true })
  end
  for _ = 1, CLIENTS do assert(dozor.receive().reason == "normal") end
end

local function measure_length(steps)
  run_jobs("warm-up", 100, 5)
  local before = usage_now()
  run_jobs("job", TOTAL_STEPS / steps, steps)
  print((usage_now().us - before.us) / TOTAL_STEPS)
end

if arg[1] == "depth" then compare_depths() else measure_length(assert(tonumber(arg[1]))) end
dozor.shutdown(0)
