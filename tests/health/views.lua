--- views.lua - plays one row of rows.lua, and compares the four views of health with what the row expects.
--- A world (simulated.lua or real.lua) has `get(path)`, `command(...)`, `await(check)` and `prepare(row)`.

local dozor = require "dozor"
local rows = require "rows"
local util = require "dozor.runtime.util"
local wait = require "support.wait"

local M = {}

local EXIT_CODES = { info = 0, degraded = 1, down = 2 }
local STATES = { [0] = "healthy", "degraded", "down" }
local CLOCK_ERROR_MS = 15000 -- more than the skew in the row clock_skew

local function same(what, got, expected)
  if got ~= expected then error(("%s: expected [%s], got [%s]"):format(what, expected, got), 0) end
end

local function matches(what, got, pattern)
  if not (type(got) == "string" and got:find(pattern)) then error(("%s: [%s] does not match [%s]"):format(what, got, pattern), 0) end
end

local function joined(list)
  table.sort(list)
  return table.concat(list, ", ")
end

local function listed(problems, fields)
  local list = {}
  for i, problem in ipairs(problems) do list[i] = fields:gsub("%a+", problem) end
  return joined(list)
end

local function scrape(world)
  local problems = {}
  for code, severity, count in world.get("/metrics").body:gmatch '\ndozor_problems{[^}]-code="(.-)",severity="(.-)"} (%d+)' do
    for _ = 1, tonumber(count) do table.insert(problems, { code = code, severity = severity }) end
  end
  return problems
end

local function check_readiness(world, expected, is_on_peer)
  local response, unready, named = world.get "/readyz", {}, {}
  for _, row in ipairs(expected) do
    if not (row.ready or is_on_peer) then table.insert(unready, row.code) end
  end
  for code in response.body:gmatch "([%l_]+): [^\n]*" do table.insert(named, code) end
  same("the codes of /readyz", joined(named), joined(unready))
  same("the status of /readyz", response.status, unready[1] and 503 or 200)
end

--- Raises unless every view has exactly these problems. Each is the name of a row, or "dismissed CODE".
--- Returns the problems of `dozor status`, and then the dashboard's.
local function check_views(world, codes, is_on_peer)
  local expected, exit_code = {}, 0
  for i, code in ipairs(codes) do
    local dismissed = code:match "^dismissed (.*)"
    expected[i] = dismissed and { code = dismissed, severity = "info", ready = true } or rows.by_name[code] or rows.by_code[code]
    exit_code = math.max(exit_code, EXIT_CODES[expected[i].severity])
  end
  same("dozor_problems", listed(scrape(world), "code severity"), listed(expected, "code severity"))
  check_readiness(world, expected, is_on_peer)
  local code, output = world.command("status", "--json")
  local status, board = dozor.json.decode(output), world.get("/query/now?key=key").json
  same("the problems of status", listed(status.problems, "code severity"), listed(expected, "code severity"))
  same("the dashboard's problems", listed(board.problems, "code severity subject"), listed(status.problems, "code severity subject"))
  same("the dashboard's state", board.state, STATES[exit_code])

  local is_starting = exit_code == 0 and codes[1] and expected[1].code == "node_starting" and status.up == 1
  same("the state of status", status.state, is_starting and "starting" or STATES[exit_code])
  same("the exit code of status", code, is_starting and 1 or exit_code)
  return util.append(status.problems, board.problems)
end

--- Returns the row's problem, as `dozor status` has it.
local function check_problem(world, row, began_at)
  local found
  for _, problem in ipairs(check_views(world, { row.name, unpack(row.with or {}) }, row.is_on_peer)) do
    if problem.code == row.code then
      for i, field in ipairs { "subject", "cause", "command" } do matches(field, problem[field], row.shows[i]) end
      local is_plausible = problem.since >= began_at - CLOCK_ERROR_MS and problem.since <= dozor.wall_ms() + CLOCK_ERROR_MS
      assert(is_plausible, "`since` is not within the test")
      found = found or problem
    end
  end
  return found
end

local function follow_advice(world, command)
  local words = {}
  for word in command:gmatch "%S+" do table.insert(words, word) end
  if words[1] == "dozor" then world.await(function() world.run(unpack(words, 2)) end) end
end

function M.play(world, row)
  local began_at = dozor.wall_ms()
  function world.await_problems(codes) world.await(function() check_views(world, codes) end) end
  function world.await_health() world.await_problems {} end
  --- Runs a command, which must succeed and print a match of the pattern. Returns its output.
  function world.expect(pattern, ...)
    local code, output = world.command(...)
    matches("the output", output, pattern)
    same("the exit code", code, 0)
    return output
  end
  function world.run(...)
    local code, output = world.command(...)
    assert(code == 0, output)
  end
  world.prepare(row)
  row.cause(world)
  local problem = world.await(function() return check_problem(world, row, began_at) end)
  if row.lasts_ms then
    dozor.sleep(row.lasts_ms)
    world.await(function() check_problem(world, row, began_at) end)
  end
  if not row.ignores_command then follow_advice(world, problem.command) end
  if row.cure ~= "command" then row.cure(world) end
  world.await_health()
end

--- Returns a function that repeats `check` until it does not raise, and returns its result.
function M.waiter(period_ms, limit_ms)
  return function(check)
    local ok, result
    wait.poll(function()
      ok, result = pcall(check)
      return ok
    end, { limit_ms = limit_ms, pause_ms = period_ms })
    if not ok then error(result, 0) end
    return result
  end
end

return M
