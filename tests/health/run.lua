--- run.lua - causes every problem that dozor can report, and checks all views of it. rows.lua has the table.
---
---     bash tests/support/with_postgres.sh dozor run --workers 1 tests/health/run.lua [PATTERN...]
---
--- With patterns, it plays only the rows whose names match one.

local dozor = require "dozor"
local checks = require "dozor.health.checks"
local real = require "real"
local rows = require "rows"

local AT_ONCE = { simulated = 2, nodes = 5, postgres = 8 } -- real nodes mostly wait; PostgreSQL accepts 100 connections

local patterns, failures = { ... }, 0

local function fail(name, cause)
  failures = failures + 1
  print(("FAIL %s: %s"):format(name, cause))
end

local function check_completeness()
  local runbooks = assert(io.open(arg[0]:gsub("run%.lua$", "") .. "../../docs/look-up/runbooks.md")):read "*a"
  for _, check in ipairs(checks.ALL) do
    if not rows.by_code[check.code] then fail(check.code, "it has no row in rows.lua") end
    if not runbooks:find("\n###? " .. check.code .. "\n") then fail(check.code, "it has no heading in docs/look-up/runbooks.md") end
  end
end

local has_containers = os.execute(("'%s' 1 true 2>/dev/null"):format(real.IN_CONTAINER)) == 0

local function is_selected(row)
  if row.container_mb and not has_containers then return false end
  for _, pattern in ipairs(patterns) do
    if row.name:find(pattern) then return true end
  end
  return not patterns[1]
end

local function play_all(queue)
  while queue[1] do
    local row, began = table.remove(queue, 1), dozor.now()
    local failure = real.play(row)
    if failure then fail(row.name, failure) else print(("ok   %s (%.1f s)"):format(row.name, (dozor.now() - began) / 1000)) end
  end
end

if not patterns[1] then check_completeness() end

local players = 0
for kind, count in pairs(AT_ONCE) do
  local queue = {}
  for _, row in ipairs(rows.all) do
    if (row.needs or "simulated") == kind and is_selected(row) then table.insert(queue, row) end
  end
  for _ = 1, math.min(count, #queue) do
    players = players + 1
    dozor.spawn(function() play_all(queue) end, {}, { monitor = true })
  end
end
assert(players > 0, "no row matches")
for _ = 1, players do
  local down = dozor.receive "infinity"
  if down.reason ~= "normal" then fail("run.lua", down.reason) end
end
dozor.shutdown(failures == 0 and 0 or 1)
