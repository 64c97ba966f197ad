--- Runs the trials of one node, on the same worker as their victims and neighbours. Prints a line for each trial.

local dozor = require "dozor"
local inject = require "inject"
local operations = require "operations"
local spawn = require "dozor.runtime.spawn"

local LIMIT_MS = 20000
local DIVE_SLOTS = 6 -- the stack slots of one level of `dive`

--- These operations use a pool, which may itself be the victim, and then fails the calls that it has accepted.
local SHARES_VICTIM = { pool = true, pg = true }

local world
local count = 0

--- Runs `fn` in a new process, until that ends or `is_enough` returns true. Returns nil if `fn` has returned, or else why not.
local function run(fn, is_enough)
  count = count + 1
  local n, failure = count, "it has not returned"
  local pid = dozor.spawn(function()
    dozor.receive()
    local ok, err = pcall(fn, n, world)
    failure = not ok and tostring(err):match "[^\n]*" or nil
  end, {}, { monitor = true })
  if world.arm then world.arm() end
  dozor.send(pid, "go")
  if world.is_victim and world.bystander then dozor.send(world.bystander, "go") end
  local deadline = dozor.now() + LIMIT_MS
  while not dozor.receive(1) do
    if dozor.now() > deadline or is_enough and is_enough() then dozor.kill(pid) end
  end
  return failure
end

--- Runs an operation as a neighbour, and returns the harm that it has suffered.
local function probe(name)
  local harm = run(operations[name])
  local deadline = dozor.now() + 2000
  while harm and SHARES_VICTIM[name] and not harm:find "wrong result" and dozor.now() < deadline do
    harm = run(operations[name])
  end
  return harm and name .. ": " .. harm
end

--- Runs the operation with a fault at the point. Returns true if some process has reached the point.
local function strike(operation, fault, point)
  local chunk, first_line, position = point:match "^(.+):%d+ (%d+) (%d+)$"
  function world.arm() inject.arm(fault, chunk, first_line, position) end
  local failure = run(operation, inject.victim)
  local victim = inject.victim()
  world.arm = nil
  inject.arm "none"
  assert(victim or not failure, failure)
  return victim ~= nil
end

local function pad(operation, n, ...) -- luacheck: no unused args
  operation(n, world)
end

local function dive(levels, slots, operation, n)
  if levels > 0 then
    dive(levels - 1, slots, operation, n)
  else
    pad(operation, n, unpack({}, 1, slots))
  end
end

--- Runs the operation with about `room` slots left on its stack. Returns true if the stack has overflowed.
local function overflow(operation, room)
  if not world.levels then
    local low, high = 1, 65536
    while high - low > 1 do
      local middle = math.floor((low + high) / 2)
      if run(function(n) dive(middle, 0, type, n) end) then high = middle else low = middle end
    end
    world.levels = low
  end
  return run(function(n) dive(world.levels - math.ceil(room / DIVE_SLOTS), -room % DIVE_SLOTS, operation, n) end) ~= nil
end

--- The body of a neighbour whose operations share their batches with the victim's. As a service, it suffers no faults itself.
local function stand_by()
  local harm = false
  while true do
    local message = dozor.receive()
    if message == "go" then
      local ok, err = pcall(operations.query)
      if not ok then harm = "at the same time: " .. tostring(err) end
    else
      dozor.reply(message.from, harm)
    end
  end
end

local function run_trial(job, point)
  local operation, is_hit = operations[job.operation]
  world.is_victim = true
  if job.fault == "stack" or job.fault == "no_reserve" then
    is_hit = overflow(operation, tonumber(point))
  else
    is_hit = strike(operation, job.fault, point)
  end
  world.is_victim = false
  local harm = world.bystander and dozor.call(world.bystander, "report", LIMIT_MS) or probe(job.operation)
  if job.has_store then harm = harm or probe "query" end
  print("trial", is_hit and "hit" or "missed", harm or "")
  return not harm
end

local M = {}

function M.init() return {} end

function M.handle_call(job)
  jit.off() -- compiled code has no points
  jit.flush()
  world = job.world
  if job.fault == "no_reserve" then inject.remove_stack_reserve() end
  for _ = 1, job.is_warm and 2 or 0 do
    local harm = probe(job.operation)
    assert(not harm, harm)
  end
  if job.is_warm and job.has_store then world.bystander = spawn.hidden(stand_by, nil, { rank = "service" }) end
  for _, point in ipairs(job.points) do
    if not run_trial(job, point) then break end
  end
  return true
end

return M
