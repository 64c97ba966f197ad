-- main.lua WORK [ROW...]: runs each row on fresh nodes at two sizes, and prints the table. See `run`.
local dozor = require "dozor"
local bench = require "bench"
local ports = require "support.ports"
local rows = require "rows"
local shell = require "shell"
local uv = dozor.uv

local FACTOR, MAX_EXPONENT, MAX_ATTEMPTS = 4, 1.3, 3
local FLOOR_MS = 25 -- a shorter time counts as this, because one garbage collection can multiply it
local CONFIG = [[
return {
  host = { workers = 2, spin_us = 0 },
  nodes = { %s },
  %s
}
]]

local work, words = arg[1], { select(2, ...) }
local scaled = bench.scaled(assert(tonumber(os.getenv "SCALE" or 1), "SCALE must be a number"))

local function selected_rows()
  if #words == 0 then return rows end

  local selected = {}
  for _, word in ipairs(words) do
    local count = #selected
    for _, row in ipairs(rows) do
      if row.name == word or row.name:match "^%w+" == word then table.insert(selected, row) end
    end
    if #selected == count then error("there is no row " .. word .. "; rows.lua lists them", 0) end
  end
  return selected
end

local function node_entry(name)
  return ('{ id = "%s@127.0.0.1:%d", script = "node.lua" },'):format(name, ports.free())
end

--- Runs a row in a new copy of the project, which the row may edit.
---@return { cpu_ms: number, wall_ms: number }
local function measure(row, n)
  local directory = assert(uv.fs_mkdtemp(work .. "/XXXXXX"))
  local nodes = node_entry "a" .. (row.has_peer and node_entry "b" or "")
  shell.run { "cp", "-R", work .. "/project/.", directory }
  shell.write(directory .. "/cluster.lua", CONFIG:format(nodes, row.config or ""))

  local is_done, node, result = pcall(shell.start, {
    "env", "-C", directory, "XDG_RUNTIME_DIR=" .. directory, "ROW=" .. row.name, "SIZE=" .. n,
    "sh", "-c", 'exec "$0" up --node a --log-level error --store-flush false cluster.lua 2>log', uv.exepath(),
  }, "RESULT (.-)\n")
  if not is_done then
    local log = shell.read(directory .. "/log") or ""
    error(("at n = %d, the node has exited or run out of time\n%s"):format(n, log:sub(-1000)), 0)
  end
  shell.stop(node)

  result = dozor.json.decode(result)
  if result.error then error(("at n = %d: %s"):format(n, result.error), 0) end
  return result
end

local function cheaper(best, result) return best and best.cpu_ms < result.cpu_ms and best or result end

--- Prints the figures of a row, and returns true if its exponent is within the limit.
local function compare(row)
  local n, small, large, exponent = scaled(row.n), nil, nil, nil

  -- A row above the limit is repeated. The lowest time at each size counts, because noise only adds time.
  for _ = 1, MAX_ATTEMPTS do
    small = cheaper(small, measure(row, n))
    large = cheaper(large, measure(row, FACTOR * n))
    exponent = math.log(math.max(large.cpu_ms, FLOOR_MS) / math.max(small.cpu_ms, FLOOR_MS), FACTOR)
    if exponent <= MAX_EXPONENT then break end
  end

  local is_linear = exponent <= MAX_EXPONENT
  print(("%-20s %7d %8.0f %7d %8.0f %8.2f %9.2f%s"):format(row.name, n, small.cpu_ms, FACTOR * n,
    large.cpu_ms, large.wall_ms / 1000, exponent, is_linear and "" or "  FAILED: above " .. MAX_EXPONENT))
  return is_linear
end

local selected, exit_code = selected_rows(), 0
print(("%-20s %7s %8s %7s %8s %8s %9s"):format("row", "n", "CPU ms", "4n", "CPU ms", "wall s", "exponent"))
for _, row in ipairs(selected) do
  local ok, result = pcall(compare, row)
  if not ok then print(("%-20s FAILED %s"):format(row.name, result)) end
  if not (ok and result) then exit_code = 1 end
  io.stdout:flush()
end
dozor.shutdown(exit_code)
