--- lifecycle_spec.lua - the life of a child on one node, on the pure state machine.

local lifecycle = require "dozor.coordinator.lifecycle"

local VALUES = { claim = 7, grant = "pid 1", start = "pid 1", restart = "pid 2", crash = { reason = "boom", retry_at = 100 }, exit = "idle" }
local EVENTS = { "claim", "submit", "grant", "start", "restart", "crash", "stop", "exit", "release", "released", "fence" }

--- Applies an event, "end_operation", or the beginning of an operation such as "+move". Returns whether it was applied, and whether the caller
--- must clean up.
local function apply(child, action)
  if action == "end_operation" then return true, lifecycle.end_operation(child) end
  if action:find "^%+" then return lifecycle.begin_operation(child, action:sub(2)) end
  return lifecycle.step(child, action, VALUES[action])
end

--- Applies the actions to a new child. Returns the state and the operation after each one, and the child.
local function trace(actions, child)
  child = child or lifecycle.new("rooms/a", "unit", 1, "start")
  local lines = {}
  for action in actions:gmatch "%S+" do
    local is_applied, must_clean_up = apply(child, action)
    local line = child.state .. (child.operation and "/" .. child.operation or "") .. (must_clean_up and "!" or "")
    table.insert(lines, is_applied and line or "ignored")
  end
  return table.concat(lines, " "), child
end

local function running() return select(2, trace "claim submit start end_operation") end

it("a child that goes to sleep gets an operation that releases its record", function()
  equal((trace "claim submit start end_operation"), "claimed/start starting/start running/start running")
  equal(trace("exit release released", running()), "stopped/clean_up! releasing/clean_up gone")
end)

it("a move cannot begin until the start is over", function()
  equal((trace "+move claim +move submit +move start +move end_operation +move stop exit release released"),
    "ignored claimed/start ignored starting/start ignored running/start ignored running "
      .. "running/move stopping/move stopped/move releasing/move gone")
end)

it("an exit during an operation is cleaned up when the operation ends", function()
  equal(trace("+move exit end_operation +move", running()), "running/move stopped/move stopped/clean_up! ignored")
end)

it("the reply to a start does not revive a process whose crash or exit was reported first", function()
  equal((trace "claim submit crash start"), "claimed/start starting/start restarting/start ignored")
  equal((trace "claim submit exit start"), "claimed/start starting/start stopped/start ignored")
end)

it("a child that loses its lease while it is going to sleep gives up its token at once, and releases nothing", function()
  local lines, child = trace("fence", running())
  equal({ lines, child.token }, { "fenced" })
  equal(trace("+move release exit", child), "ignored ignored gone")
  equal(trace("exit fence release", running()), "stopped/clean_up! gone ignored")
  equal(trace("exit release fence released", running()), "stopped/clean_up! releasing/clean_up gone ignored")
end)

--- Only an operation stops a child, and an operation does not end halfway.
local function is_allowed(child, action)
  if action == "stop" then return child.operation ~= nil end
  return action ~= "end_operation" or child.state == "running" or child.state == "restarting" or child.state == "stopped"
end

it("every order of events keeps the invariants, and a record is never released or forgotten while it has a process", function()
  local actions = { "+move", "end_operation", unpack(EVENTS) }
  local seen, states = {}, {}
  local function explore(history, has_process)
    for _, action in ipairs(actions) do
      local _, child = trace(history)
      if is_allowed(child, action) and apply(child, action) then -- `apply` checks the invariants
        local has_it_now = action == "submit" or action == "grant" or has_process and action ~= "exit"
        equal(lifecycle.has_process(child), has_it_now)
        truthy(not has_it_now or child.state ~= "releasing" and child.state ~= "gone")
        local key = ("%s %s %s %s"):format(child.state, child.operation, child.pid, child.token)
        states[child.state] = true
        if not seen[key] then
          seen[key] = true
          explore(history .. " " .. action, has_it_now)
        end
      end
    end
  end
  explore("", false)
  equal(states, { claimed = true, starting = true, running = true, restarting = true, stopping = true, stopped = true,
    releasing = true, fenced = true, gone = true })
end)

it("the invariant check rejects an operation that ends halfway, and a token without a lease", function()
  local _, child = trace "claim submit"
  truthy(select(2, pcall(lifecycle.end_operation, child)):find "must have an operation")
  _, child = trace("fence", running())
  child.token = 7
  truthy(select(2, pcall(lifecycle.check, child)):find "owns its record")
end)
