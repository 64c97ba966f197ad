--- main.lua - runs rows of rows.lua and prints a table. `run` starts it in namespaces of its own.
---
---     ROW       a row, or all rows with this prefix; default: all
---     --short   the rows for CI. Times may exceed their bounds by SLACK_MS, because the machine may be busy
---     --list    print the names of the rows
---     --keep    keep the logs and histories even if all rows pass
---     --connections=N   the nodes' `store_connections`; default: 1, as on a machine with up to 7 cores
---     --old=DOZOR       an earlier build, for the rows release-upgrade-*, which are otherwise left out
---
--- A row fails on any failed request to a healthy node, stale read, wrong sum or restart of an account on a
--- healthy node, and if the time until every account is served again exceeds its bound. It also fails on a
--- wrong total: a transfer or an order that has not had its effect exactly once (totals.lua).

local dozor = require "dozor"
local database = require "database"
local machine = require "machine"
local rows = require "rows"
local world = require "world"

local SLACK_MS = 5000
local SKIPPED = 77
local LINE = "%-28s %8s %6s %5s %10s %12s %8s %11s %8s %10s  %s"
local FAULTS = { "failed", "stale", "sums", "totals", "restarts" }

local options, chosen = {}, {}

local function choose(accepts)
  local before = #chosen
  for _, row in ipairs(rows) do
    chosen[#chosen + 1] = accepts(row) and row or nil
  end
  return #chosen > before
end

local function read_arguments()
  for _, word in ipairs(arg) do
    if word == "--short" or word == "--list" or word == "--keep" then
      options[word:sub(3)] = true
    elseif word:find "^%-%-connections=%d+$" then
      options.connections = word:match "%d+"
    elseif word:find "^%-%-old=." then
      options.old = word:match "=(.*)"
    elseif
      not choose(function(row) return row.name == word end)
      and not choose(function(row) return row.name:sub(1, #word) == word end)
    then
      error(("there is no row %s; --list prints their names"):format(word), 0)
    end
  end

  local function can_run(row) return options.old or not row.starts_old end
  if #chosen == 0 then choose(function(row) return can_run(row) and (row.is_short or not options.short) end) end
  for _, row in ipairs(chosen) do
    if not can_run(row) then error(row.name .. " needs --old=DOZOR; `scripts/nightly upgrade` builds one", 0) end
  end
  options.connections = options.connections or "1"
end

--- Prints a row's line and its first faults. Returns true if it has passed.
local function report(row, result)
  local ms, faults = result.recovery_ms or result.longest_ms, {}
  for _, kind in ipairs(FAULTS) do
    table.move(result[kind], 1, math.min(#result[kind], 3), #faults + 1, faults)
  end
  local is_late = ms > row.bound_ms + (options.short and SLACK_MS or 0)
  print(
    LINE:format(
      row.name,
      result.requests,
      #result.failed,
      #result.stale,
      #result.sums,
      #result.totals,
      #result.restarts,
      math.ceil(ms),
      row.bound_ms,
      math.ceil(result.longest_ms),
      #faults > 0 and "FAILED" or is_late and "LATE" or "ok"
    )
  )
  for _, fault in ipairs(faults) do
    print("    " .. fault)
  end
  return #faults == 0 and not is_late
end

--- Returns false if a chosen row needs a program that is missing. `run` has checked what all rows need.
local function has_programs()
  for _, row in ipairs(chosen) do
    if row.has_patroni and not pcall(machine.shell, "command -v patroni && command -v etcd") then
      print(("skipped: %s needs Patroni and etcd (Debian: patroni, python3-etcd, etcd-server)"):format(row.name))
      return false
    end
    if row.has_sqlite and not pcall(machine.shell, "command -v sqlite3") then
      print(("skipped: %s needs SQLite's shell (Debian: sqlite3)"):format(row.name))
      return false
    end
  end
  return true
end

local function run_all()
  local folder, has_passed = assert(dozor.uv.fs_mkdtemp "/tmp/dozor-cluster-XXXXXX"), true
  machine.shell("chmod 755 %s", folder)
  database.prepare(folder)
  print(
    LINE:format(
      "event",
      "requests",
      "failed",
      "stale",
      "wrong sums",
      "wrong totals",
      "restarts",
      "recovery ms",
      "bound ms",
      "slowest ms",
      ""
    )
  )
  for i, row in ipairs(chosen) do
    local path = ("%s/%d-%s"):format(folder, i, row.name)
    machine.shell("mkdir -m 755 %s", path)
    local result, err = world.new(row, path, options):run()
    if not result then print(("%-28s FAILED: %s"):format(row.name, tostring(err))) end
    has_passed = result and report(row, result) and has_passed
  end
  local keeps = options.keep or not has_passed
  machine.shell("rm -rf %s", keeps and database.template or folder)
  if keeps then print("logs and histories are in " .. folder) end
  return has_passed
end

read_arguments()
math.randomseed(dozor.uv.hrtime() % 2 ^ 31)
if options.list then
  for _, row in ipairs(chosen) do
    print(row.name)
  end
  dozor.shutdown(0)
elseif has_programs() then
  dozor.shutdown(run_all() and 0 or 1)
else
  dozor.shutdown(SKIPPED)
end
