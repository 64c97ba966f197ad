--- backoff_test.lua - the delays before a durable message or an alarm is tried again. Run: dozor test tests/durable

local dozor = require "dozor"
local test = require "dozor.test"

local MINUTE, HOUR, DAY = 60000, 3600000, 86400000
local LATE_MS = 1100 -- a retry may wait for the next scan of the store

local defined = 0

--- Starts entities whose operation `work` calls `fail(attempt)`. Returns the attempts of each one, by id.
local function start(backoff, fail)
  local attempts, Job = {}, {}
  function Job:set(when) dozor.set_alarm("work", when) end
  function Job:work(_, context)
    attempts[self.id] = attempts[self.id] or {}
    table.insert(attempts[self.id], { at = dozor.wall_ms(), scheduled_at = context.scheduled_at })
    return fail(#attempts[self.id])
  end
  defined = defined + 1
  dozor.behaviors.register("job" .. defined, dozor.entity(Job, { backoff = backoff }))
  dozor.supervisor.start_shared { name = "jobs", child_template = { behavior = "job" .. defined } }
  return attempts
end

local function check_delays(attempts, bounds)
  test.equal(#attempts, #bounds + 1)
  for i, bound in ipairs(bounds) do
    local ms = attempts[i + 1].at - attempts[i].at
    assert(ms >= bound[1] and ms <= bound[2] + LATE_MS, ("delay %d is %d ms"):format(i, ms))
  end
end

local BEGIN = {
  ["a message"] = function(id) dozor.queue("jobs", id):work() end,
  ["an alarm"] = function(id) dozor.ref("jobs", id):set(0) end,
}
local FAIL = { raises = error, refuses = dozor.reject }

for _, kind in ipairs { "a message", "an alarm" } do
  for _, how in ipairs { "raises", "refuses" } do
    test(("%s that %s follows the option backoff, unless the error has retry_after_ms"):format(kind, how), function()
      test.expect_crash "busy"
      local attempts = start({ first_ms = 10000, max_ms = 45000 }, function(attempt)
        if attempt <= 5 then return FAIL[how] { code = "busy", retry_after_ms = attempt == 4 and 2 * MINUTE or nil } end
      end)
      BEGIN[kind] "a"
      dozor.sleep(6 * MINUTE)
      check_delays(attempts.a, { { 10000, 15000 }, { 20000, 30000 }, { 30000, 45000 }, { 120000, 132000 }, { 30000, 45000 } })
    end)
  end

  test(kind .. " that always asks for no delay is slowed down", function()
    local attempts = start({}, function() return dozor.reject { code = "busy", retry_after_ms = 0 } end)
    BEGIN[kind] "a"
    dozor.sleep(10000)
    assert(#attempts.a > 5 and #attempts.a <= 20, #attempts.a)
  end)

  test(kind .. " is not retried together with those that have failed at the same time", function()
    local attempts = start({ first_ms = MINUTE }, function(attempt) return attempt == 1 and dozor.reject "busy" end)
    for i = 1, 20 do BEGIN[kind](tostring(i)) end
    dozor.sleep(2 * MINUTE)
    local shortest, longest = math.huge, 0
    for _, list in pairs(attempts) do
      check_delays(list, { { 60000, 90000 } })
      shortest = math.min(shortest, list[2].at - list[1].at)
      longest = math.max(longest, list[2].at - list[1].at)
    end
    assert(longest - shortest > 10000)
  end)
end

test("the retry of a cron alarm is never later than its next time, and knows the time for which it runs", function()
  local attempts = start({ first_ms = 25 * MINUTE }, function(attempt)
    if attempt <= 3 then return dozor.reject { code = "busy", retry_after_ms = attempt == 3 and DAY or nil } end
  end)
  local first = (math.floor(dozor.wall_ms() / HOUR) + 1) * HOUR
  dozor.ref("jobs", "a"):set { cron = "@hourly" }
  dozor.sleep(first + 2 * HOUR + MINUTE - dozor.wall_ms())
  local runs = {}
  for i, attempt in ipairs(attempts.a) do
    runs[i] = { attempt.scheduled_at - first, attempt.at - attempt.scheduled_at <= LATE_MS }
  end
  test.equal(runs, { { 0, true }, { 0, false }, { HOUR, true }, { 2 * HOUR, true } })
end)

test("after an outage, a cron alarm runs for the last time that it has missed", function()
  local attempts = start(nil, function() end)
  dozor.ref("jobs", "a"):set { cron = "*/10 * * * *" }
  dozor.supervisor.stop_child("jobs", "a")
  local last = (math.floor(dozor.wall_ms() / HOUR) + 2) * HOUR
  dozor.sleep(last + 7 * MINUTE - dozor.wall_ms())
  dozor.supervisor.restart_child("jobs", "a")
  dozor.sleep(MINUTE)
  test.equal({ #attempts.a, attempts.a[1].scheduled_at }, { 1, last })
end)

test("an invalid or misspelt backoff is refused, in an entity and in a behaviour", function()
  for text, fields in pairs {
    ["did you mean 'backoff'?"] = { backof = { first_ms = 1 } },
    ["did you mean 'first_ms'?"] = { backoff = { frist_ms = 1 } },
    ["backoff must be a table"] = { backoff = 1000 },
    ["backoff.first_ms must be milliseconds"] = { backoff = { first_ms = 0 } },
    ["backoff.max_ms must be at least first_ms"] = { backoff = { first_ms = 2, max_ms = 1 } },
  } do
    local of_entity = test.raises("bad_argument", dozor.entity, {}, fields)
    fields.durable = true
    fields.init = function() return {} end
    for _, err in ipairs { of_entity, test.raises("bad_argument", dozor.behaviors.register, "wrong", fields) } do
      assert(err.message:find(text, 1, true), err.message)
    end
  end
end)
