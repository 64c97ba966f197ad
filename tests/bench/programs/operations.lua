-- cpu-*: the CPU time of an operation on an account. The third argument names an entry of TRIALS.
-- There are 64 callers, spread over the workers as the connections of a server would be.
local dozor = require "dozor"
local bench = require "bench"
local cpu = require "cpu"
local database = require "database"

local scaled = bench.scaled(tonumber((...)))
local CALLERS = 64
local ACCOUNTS = scaled(3000)
local WARM_UP = scaled(500)

dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" }, idle_timeout_ms = 60000 }

local children = {}
for i = 1, CALLERS do children[i] = { id = tostring(i), behavior = "driver", args = { i } } end
local callers = dozor.supervisor.children(dozor.supervisor.start { children = children })

local weighted = 0 -- see behaviors/driver.lua

--- Returns a job for each caller. Together, each group of callers visits the accounts `first` to `last` once
--- in every round, in a random order.
local function plan(operation, groups, first, last, rounds)
  local jobs = {}
  for _, group in pairs(groups) do
    local numbers = {}
    for round = 1, rounds do
      local before = (round - 1) * (last - first + 1)
      for number = first, last do
        local place = math.random(before + 1, #numbers + 1)
        numbers[#numbers + 1] = numbers[place]
        numbers[place] = number
      end
    end
    for i, caller in ipairs(group) do
      local job = { operation = operation, accounts = last, numbers = {} }
      for j = i, #numbers, #group do table.insert(job.numbers, numbers[j]) end
      jobs[#jobs + 1] = { caller.pid, job }
    end
  end
  return jobs
end

--- Runs the jobs at once, and waits until the credits of any transfers have been saved.
local function run(jobs)
  database.for_each(#jobs, function(i)
    local pid, job = unpack(jobs[tonumber(i)])
    local change = dozor.call(pid, job, 150000)
    weighted = weighted + change
  end)
  bench.wait_until(function() return not database.sql "SELECT 1 FROM dozor_message LIMIT 1" end, "credits")
end

local function measure(count, jobs)
  cpu.measure(count, function() run(jobs) end)
end

--- Returns a trial that changes awake accounts. The first round wakes them.
local function changes(operation, rounds)
  return function()
    database.add_sleepers("accounts", ACCOUNTS)
    run(plan(operation, { callers }, 1, ACCOUNTS, 1))
    measure(ACCOUNTS * rounds, plan(operation, { callers }, 1, ACCOUNTS, rounds))
    local saved = database.sql [[SELECT sum(id::int * ((state ->> 'balance')::int - 7))::bigint
      FROM dozor_state WHERE id <> 'original']]
    assert(saved == weighted, "the saved balances do not match the operations")
  end
end

local TRIALS = {
  write = changes("pay", 12),
  write_once = changes("pay_once", 7),
  transfer = changes("transfer", 4),
}

function TRIALS.wake()
  local count = 3 * ACCOUNTS
  database.add_sleepers("accounts", WARM_UP + count)
  run(plan("read", { callers }, 1, WARM_UP, 1))
  measure(count, plan("read", { callers }, WARM_UP + 1, WARM_UP + count, 1))
end

--- The script has a worker of its own, so waking the accounts gives none of the 16 workers a route.
function TRIALS.cold_read()
  local groups = {}
  for _, caller in ipairs(callers) do
    local worker = dozor.info(caller.pid).worker
    groups[worker] = groups[worker] or {}
    table.insert(groups[worker], caller)
  end
  assert(#groups == 16, "the callers are not on 16 workers")
  database.add_sleepers("accounts", WARM_UP + ACCOUNTS)
  database.wake("accounts", WARM_UP + ACCOUNTS)
  run(plan("read", groups, 1, WARM_UP, 1))
  measure(16 * ACCOUNTS, plan("read", groups, WARM_UP + 1, WARM_UP + ACCOUNTS, 1))
end

TRIALS[arg[3]]()
dozor.shutdown(0)
