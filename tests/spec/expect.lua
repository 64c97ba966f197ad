--- expect.lua - assertions and helpers for specs. A failed assertion raises an error at the calling line of the test.

local core = require "dozor.core"
local dozor = require "dozor"
local wait = require "support.wait"

local M = {}

--- The root of the repository, with a slash at its end.
M.ROOT = debug.getinfo(1, "S").source:match "^@(.*)expect%.lua$" .. "../../"

--- Simulated time does not depend on the machine, so its default limit can be tighter than that of support/wait.lua.
local DEFAULT_LIMIT_MS = core.simulated and 5000 or nil

local function show(value, depth)
  depth = depth or 0
  if type(value) == "string" then return ("%q"):format(value) end
  if type(value) ~= "table" or depth > 4 then return tostring(value) end
  local keys, parts = {}, {}
  for key in pairs(value) do keys[#keys + 1] = key end
  table.sort(keys, function(a, b) return tostring(a) < tostring(b) end)
  for i, key in ipairs(keys) do parts[i] = ("%s = %s"):format(tostring(key), show(value[key], depth + 1)) end
  return "{ " .. table.concat(parts, ", ") .. " }"
end
M.show = show

local function same(a, b)
  if a == b or (a ~= a and b ~= b) then return true end
  if type(a) ~= "table" or type(b) ~= "table" then return false end
  for key, value in pairs(a) do
    if not same(value, b[key]) then return false end
  end
  for key in pairs(b) do
    if a[key] == nil then return false end
  end
  return true
end

--- Deep equality; NaN equals NaN.
function M.equal(actual, expected)
  if not same(actual, expected) then
    error(("expected %s, got %s"):format(show(expected), show(actual)), 2)
  end
end

function M.truthy(value, what)
  if not value then error((what or "a true value") .. " expected, got " .. show(value), 2) end
  return value
end

function M.contains(text, part)
  if not tostring(text):find(part, 1, true) then
    error(("expected %s to contain %q"):format(show(text), part), 2)
  end
end

--- Checks that fn(...) raises a dozor error with this code, and returns the error.
function M.raises(code, fn, ...)
  local ok, err = pcall(fn, ...)
  if ok then error(("an error %s was expected, none was raised"):format(code), 2) end
  if type(err) ~= "table" or err.code ~= code then
    error(("an error %s was expected, got %s"):format(code, show(err)), 2)
  end
  if type(err.message) ~= "string" or err.message == "" then error("the error has no message: " .. show(err), 2) end
  return err
end

--- fn() must raise `bad_argument` with these fields, and the error must point to a line of fn.
function M.rejects(argument, expected, got, fn)
  local err = M.raises("bad_argument", fn)
  local actual = { err.argument, err.expected, err.got }
  if not same(actual, { argument, expected, got }) then
    error(("expected %s, got %s"):format(show { argument, expected, got }, show(actual)), 2)
  end
  local source = debug.getinfo(fn, "S")
  for line = source.linedefined, source.lastlinedefined do
    if err.where == source.short_src .. ":" .. line then return err end
  end
  error(("the error points to %s instead of its caller"):format(show(err.where)), 2)
end

--- Waits until cond() returns a true value, and returns that value. Fails after deadline_ms; see support/wait.lua.
function M.wait_until(cond, deadline_ms)
  return wait.wait_until(cond, { limit_ms = deadline_ms or DEFAULT_LIMIT_MS })
end

--- Returns this process's next matching message. Fails after deadline_ms; see support/wait.lua.
function M.expect_message(match, deadline_ms)
  local msg = dozor.receive(wait.limit_ms(deadline_ms or DEFAULT_LIMIT_MS), match)
  if msg == nil then error("no message came in time", 2) end
  return msg
end

--- Checks that no message arrives within `within_ms` (default 20).
function M.expect_no_message(within_ms)
  local msg = dozor.receive(within_ms or 20)
  if msg ~= nil then error("no message was expected, got " .. show(msg), 2) end
end

--- Allows the crashes whose error contains one of these strings: in the running test, or at the top of a file in all of its
--- tests. On the simulated clock, any other crash fails the test.
function M.expect_crashes(texts)
  assert(type(texts) == "table", "expect_crashes takes a list of strings")
  for _, text in ipairs(core.simulated and texts or {}) do
    require("dozor.test").expect_crash(text)
  end
end

local function crash_on_request(text)
  M.expect_crashes { text }
  error(text, 2)
end

--- Returns a behaviour that counts casts, and that fails or exits on request:
--- call "get" -> count, call { "fail", text }, cast "inc", cast { "crash", text }, cast { "exit", reason }.
function M.probe(hooks)
  hooks = hooks or {}
  return {
    init = function(...)
      if hooks.init then hooks.init(...) end
      return { count = 0, args = { n = select("#", ...), ... } }
    end,
    handle_call = function(msg, state)
      if msg == "get" then return state.count end
      if msg == "args" then return state.args end
      if msg == "self" then return dozor.self() end
      if type(msg) == "table" and msg[1] == "fail" then crash_on_request(msg[2]) end
      if type(msg) == "table" and msg[1] == "echo" then return msg[2] end
    end,
    handle_cast = function(msg, state)
      if msg == "inc" then state.count = state.count + 1 end
      if type(msg) == "table" and msg[1] == "crash" then crash_on_request(msg[2]) end
      if type(msg) == "table" and msg[1] == "exit" then dozor.exit(msg[2]) end
    end,
    terminate = hooks.terminate,
  }
end

--- Returns a behaviour with these callbacks. The default `init` returns an empty table.
function M.server(callbacks)
  callbacks.init = callbacks.init or function() return {} end
  return callbacks
end

--- Starts a plain process that ends with `reason` (default "normal") when it gets its first message.
function M.spawn_idle(opts, reason)
  return dozor.spawn(function()
    dozor.receive()
    dozor.exit(reason)
  end, {}, opts)
end

--- Waits until the process has ended, without taking a message from the caller's mailbox. Returns `pid`.
function M.wait_for_exit(pid)
  M.wait_until(function() return not dozor.alive(pid) end)
  return pid
end

--- Collects events of the given types, in order. Returns a function that lists the events so far, and a function that unsubscribes.
function M.collect_events(types)
  local events = {}
  local stop = dozor.on_event(function(event) events[#events + 1] = event end, { types = types })
  return function() return events end, stop
end

return M
