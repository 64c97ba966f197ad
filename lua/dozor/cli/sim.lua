--- sim.lua - runs the seeds of `dozor sim`, each in its own OS process, and reports the results.
--- core/cli/sim.c validates the options and the config first, and simulates one seed in each process.

local ffi = require "ffi"
local luv = require "luv"

local M = {}

---@class dozor.cli.SimPlan
---@field words string[] the command line after "sim"
---@field first string the first seed in decimal; it has up to 64 bits
---@field runs integer
---@field jobs integer how many seeds run in parallel
---@field run_ms integer the simulated time of one run
---@field single boolean true if --seed was given
---@field replay boolean
---@field trace boolean
---@field stop boolean stop at the first failure

local FAILED = 1
local PROGRESS_NS = 2e9 -- the minimum interval between progress lines
local NO_HASH = ("0"):rep(16)

--- Options that a replay does not repeat, and whether each takes a value.
local NOT_REPLAYED = {
  trace = false,
  replay = false,
  stop = false,
  seed = true,
  runs = true,
  first = true,
  jobs = true,
}

--- Prints a line and flushes it, because the runs write to the same stdout.
local function print_line(text, ...)
  io.stdout:write(text:format(...), "\n")
  io.stdout:flush()
end

local function nth_seed(plan, n)
  local seed = ffi.new "uint64_t"
  for digit in plan.first:gmatch "%d" do
    seed = seed * 10 + tonumber(digit)
  end
  return (tostring(seed + n - 1):gsub("ULL$", ""))
end

local function replay_command(plan, seed)
  local words, skip = { "dozor sim --seed", seed, "--trace" }, false
  for _, word in ipairs(plan.words) do
    local name, value = word:match "^%-%-([%w-]+)(.*)$"
    if skip then
      skip = false
    elseif NOT_REPLAYED[name] == nil then
      words[#words + 1] = word
    else
      skip = NOT_REPLAYED[name] and value == ""
    end
  end
  return table.concat(words, " ")
end

--- Starts one run, and calls done(passed, hash) when it has ended. A run writes its hash to descriptor 3.
local function start(plan, seed, done)
  local pipe, hash = luv.new_pipe(false), ""
  local process, failure, status, signal

  local function finish()
    if not status or not pipe:is_closing() then return end

    local passed = status == 0 and signal == 0 and hash ~= ""
    if signal ~= 0 then print_line("seed %s: terminated by signal %d", seed, signal) end
    if not passed and not plan.trace then print_line("  replay: %s", replay_command(plan, seed)) end
    done(passed, hash ~= "" and hash or NO_HASH)
  end

  local options = { args = { "sim", "--one", seed, unpack(plan.words) }, stdio = { 0, 1, 2, pipe } }
  process, failure = luv.spawn("/proc/self/exe", options, function(...)
    status, signal = ...
    process:close()
    finish()
  end)
  if not process then
    io.stderr:write(("dozor: cannot start the run for seed %s: %s\n"):format(seed, failure))
    os.exit(FAILED)
  end

  pipe:read_start(function(_, bytes)
    if bytes then
      hash = hash .. bytes
    else
      pipe:close()
      finish()
    end
  end)
end

local function run_and_wait(plan)
  local passed, hash
  start(plan, plan.first, function(...)
    passed, hash = ...
  end)
  luv.run()
  return passed, hash
end

local function run_single(plan)
  local passed, hash = run_and_wait(plan)
  local passed_again, again = true, hash
  if plan.replay then
    passed_again, again = run_and_wait(plan)
  end

  passed = passed and passed_again
  print_line("seed %s: %s, hash %s", plan.first, passed and "ok" or "FAILED", hash)
  if again ~= hash then print_line("the replay diverged from the first run; its hash is %s", again) end
  return passed and again == hash
end

local function run_many(plan)
  local began, started, failures = luv.hrtime(), 0, 0
  local finished, reported_at = 0, began

  local function report_progress()
    if luv.hrtime() - reported_at < PROGRESS_NS or finished == plan.runs then return end
    reported_at = luv.hrtime()
    print_line("seeds run: %d of %d; failed so far: %d", finished, plan.runs, failures)
  end

  local function start_next()
    if started == plan.runs or plan.stop and failures > 0 then return end
    started = started + 1
    start(plan, nth_seed(plan, started), function(passed)
      if not passed then failures = failures + 1 end
      finished = finished + 1
      report_progress()
      start_next()
    end)
  end

  for _ = 1, plan.jobs do
    start_next()
  end
  luv.run()

  local per_second = started / ((luv.hrtime() - began) / 1e9)
  local text = "%d seeds, %d failed; %.0f schedules per minute, %.0f simulated seconds per second"
  print_line(text, started, failures, per_second * 60, per_second * plan.run_ms / 1000)
  return failures == 0
end

---@param plan dozor.cli.SimPlan
---@return integer exit_code
function M.main(plan)
  local run = plan.single and run_single or run_many
  return run(plan) and 0 or FAILED
end

return M
