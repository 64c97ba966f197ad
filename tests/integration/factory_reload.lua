--- factory_reload.lua - changes the factory five times, while every node calls each child that remains. After each
--- reload, no call has failed, and the pids have changed exactly as the plan says. factory_reload.sh runs it.

local dozor = require "dozor"

local WAIT_MS = 30000 * (tonumber(os.getenv "DOZOR_TEST_TIME_SCALE" or "") or 1)
local ROOTS = { "alerts", "sites", "workers", "pipeline", "collectors-north", "collectors-south" }
local MESSAGES = { -- by the path of the child that is called
  ["alerts/core1"] = "recent",
  ["sites/north"] = "status",
  ["sites/south"] = "status",
  ["workers/worker-1"] = "state",
  ["pipeline/parser"] = "north lathe 65",
  ["pipeline/window"] = "state",
  ["pipeline/batch"] = "state",
  ["collectors-north/collector"] = "status",
  ["collectors-south/collector"] = "status",
}

local function address(path) return dozor.address(path:match "^(.*)/(.*)$") end

local function wait_until(what, condition)
  local deadline = dozor.now() + WAIT_MS
  while true do
    local ok, result = pcall(condition)
    if ok and result then return end
    assert(dozor.now() < deadline, ("gave up waiting until %s: %s"):format(what, tostring(result)))
    dozor.sleep(20)
  end
end

local function read(name)
  local file = assert(io.open(dozor.resolve_path(name)))
  local text = file:read "*a"
  file:close()
  return text
end

local function replace(name, old, new)
  local text = read(name)
  local first, last = text:find(old, 1, true)
  assert(first, ("%s does not contain %s"):format(name, old))
  local file = assert(io.open(dozor.resolve_path(name), "w"))
  assert(file:write(text:sub(1, first - 1), new, text:sub(last + 1)))
  assert(file:close())
end

--- Runs a command with --json, and returns its result. Raises an error unless the exit code is 0.
local function command(words)
  local script = dozor.self()
  local line = ('exec "$0" %s --json >"$1"'):format(words)
  local options = { args = { "-c", line, dozor.uv.exepath(), dozor.resolve_path "result.json" }, stdio = { nil, 1, 2 } }
  local process = assert(dozor.uv.spawn("sh", options, function(code) dozor.send(script, code) end))
  local code = dozor.receive(WAIT_MS)
  process:close()
  assert(code == 0, ("dozor %s: exit code %s: %s"):format(words, tostring(code), read "result.json"))
  return dozor.json.decode(read "result.json")
end

-- ---------------------------------------------------------------------------------------------------- pids --

--- Returns the pid of each running child, by its path.
local function running_children()
  local pids = {}
  for _, root in ipairs(ROOTS) do
    for _, child in ipairs(dozor.supervisor.children(root)) do
      if child.status == "running" then pids[root .. "/" .. child.id] = child.pid end
    end
  end
  return pids
end

local function sorted_lines(lines)
  table.sort(lines)
  return table.concat(lines, "\n")
end

local function observed_changes(before, after)
  local lines = {}
  for path, pid in pairs(before) do
    if after[path] ~= pid then table.insert(lines, (after[path] and "restart " or "stop ") .. path) end
  end
  for path in pairs(after) do
    if not before[path] then table.insert(lines, "start " .. path) end
  end
  return sorted_lines(lines)
end

local function planned_changes(plan)
  local lines = {}
  for _, change in ipairs(plan.changes) do
    if change.action ~= "apply" then table.insert(lines, change.action .. " " .. change.path) end
  end
  return sorted_lines(lines)
end

local function expect_same(what, actual, expected)
  assert(actual == expected, ("%s:\n%s\ninstead of:\n%s"):format(what, actual, expected))
end

-- ------------------------------------------------------------------------------------------------- callers --

local callers = {}

local function start_callers()
  for _, node in ipairs(dozor.cluster.nodes()) do
    for path, msg in pairs(MESSAGES) do
      local pid = dozor.spawn("caller", { address(path), msg }, { node = node.id })
      table.insert(callers, { pid = pid, name = node.id .. " to " .. path, calls = 0 })
    end
  end
  assert(#callers == 36, "a node has no callers")
end

--- Raises an error if a call has failed, or if a caller has made no call since the last check. Returns the number of calls.
local function check_callers()
  local total = 0
  for _, caller in ipairs(callers) do
    local report = dozor.call(caller.pid, "report", { timeout_ms = WAIT_MS })
    assert(#report.errors == 0, ("%d calls from %s failed: %s"):format(#report.errors, caller.name, report.errors[1]))
    assert(report.calls > caller.calls, "there was no call from " .. caller.name)
    caller.calls = report.calls
    total = total + report.calls
  end
  return total
end

-- ------------------------------------------------------------------------------------------------- reloads --

--- Reloads the edited files. `expected` lists every child whose process must start, stop or restart.
local function reload(title, expected)
  local before = running_children()
  local dry_run = command "reload --dry-run"
  expect_same(title .. ": the dry run did", observed_changes(before, running_children()), "")

  local started_at = dozor.now()
  local plan = command "reload"
  local duration_ms = dozor.now() - started_at

  expect_same(title .. ": the outcome is", plan.outcome, "applied")
  expect_same(title .. ": the plan says", planned_changes(plan), sorted_lines(expected))
  expect_same(title .. ": the dry run says", planned_changes(dry_run), planned_changes(plan))
  expect_same(title .. ": the pids show", observed_changes(before, running_children()), planned_changes(plan))
  expect_same(title .. ": the next reload is", command("reload --dry-run").outcome, "unchanged")
  print(("%-18s %5d ms, %d changed processes, %d calls so far"):format(title, duration_ms, #expected, check_callers()))
end

local function lathe() return dozor.call(address "sites/north", "status").machines.lathe end

wait_until("the factory runs", function()
  local pids = running_children()
  for path in pairs(MESSAGES) do
    assert(pids[path], path .. " is not running")
  end
  assert(tostring(pids["sites/north"]):find "north@" and tostring(pids["sites/south"]):find "south@", "a site is away")
  return pids["workers/worker-4"] and lathe() and command("status").state == "healthy"
end)
start_callers()

-- Each edit touches a shared tree, shared children and the ordinary supervisors of the edge nodes.
local AUDIT, EAST = '{ id = "audit", behavior = "cache" },', '{ id = "east", behavior = "site", args = { "east" } },'
replace("cluster.lua", '{ id = "window"', AUDIT .. ' { id = "window"')
replace("cluster.lua", '{ id = "south"', EAST .. ' { id = "south"')
replace("behaviors/collectors.lua", '{ id = "collector"', AUDIT .. ' { id = "collector"')
reload("add a child", {
  "start pipeline/audit",
  "restart pipeline/window",
  "restart pipeline/batch",
  "start sites/east",
  "start collectors-north/audit",
  "start collectors-south/audit",
})

replace("cluster.lua", AUDIT, "")
replace("behaviors/alerts.lua", ', pager "core2"', "")
replace("behaviors/collectors.lua", '{ id = "disk", behavior = "program", args = { disk_watch } },', "")
reload("remove a child", {
  "stop pipeline/audit",
  "restart pipeline/window",
  "restart pipeline/batch",
  "stop alerts/core2",
  "stop collectors-north/disk",
  "stop collectors-south/disk",
})

replace("cluster.lua", "args = { 1000 }", "args = { 500 }")
replace("cluster.lua", 'args = { "south" }', 'args = { "South" }')
replace("behaviors/collectors.lua", '"oven"', '"oven", "drill"')
reload("change arguments", {
  "restart pipeline/window",
  "restart pipeline/batch",
  "restart sites/south",
  "restart collectors-north/collector",
  "restart collectors-south/collector",
})
assert(dozor.call(address "pipeline/window", "state").length_ms == 500, "the window has its old length")
wait_until("the drill is measured", function() return dozor.call(address "sites/south", "status").machines.drill end)

replace("cluster.lua", '"rest_for_one"', '"one_for_all"')
replace("behaviors/collectors.lua", "children = {", 'strategy = "one_for_all", children = {')
reload("change a strategy", {})
for _, root in ipairs { "pipeline", "collectors-north", "collectors-south" } do
  expect_same("the strategy of " .. root .. " is", command("tree " .. root)[1].strategy, "one_for_all")
end

assert(not lathe().is_hot, "the lathe is too hot for the old limit")
replace("lib/limits.lua", "lathe = 75", "lathe = 50")
reload("change a module", { "restart sites/north", "restart sites/east", "restart sites/south" })
wait_until("the new limit applies", function() return lathe().is_hot end)

expect_same("the cluster is", command("status").state, "healthy")
print(("%d calls, and none failed"):format(check_callers()))
for _, caller in ipairs(callers) do dozor.kill(caller.pid) end -- their calls would hold up the shutdown
dozor.shutdown(0)
