--- flow.lua - the body of a workflow's helper process, and the `flow` that it passes to `run`. A step that is
--- in the history returns its saved outcome. Any other step is a *request* to the workflow's child
--- (workflow.lua), whose reply comes after the commit.

local check = require "dozor.check"
local crypto = require "dozor.crypto"
local ffi = require "ffi"
local json = require "dozor.json"
local process = require "dozor.process"
local rehearsal = require "dozor.workflow.rehearsal"
local replays = require("dozor.runtime.request").replays
local times = require "dozor.runtime.times"

local M = {}

--- The key that marks a request. JSON has no such key, so a client's message is never mistaken for one.
M.REQUEST = true

local MAX_STEPS = 1000
local MAX_DEPTH = 32
local BUSY_MS = 50
local DAY_MS = 24 * 3600 * 1000

local function is_int64(value)
  return type(value) == "cdata" and (ffi.istype("int64_t", value) or ffi.istype("uint64_t", value))
end

--- The store counts a very large or very small number with all its zeros.
local function size_of_number(number)
  local magnitude = math.abs(number)
  local is_long = magnitude > 1e20 and magnitude < math.huge or magnitude < 1e-20 and magnitude > 0
  return is_long and 10 + math.ceil(math.abs(math.log10(magnitude))) or 10
end

--- Returns at least the size of the saved value, without copying it. Raises if the value cannot be saved.
---@param name string names the value in an error
---@return integer bytes
function M.size_of(value, name, depth)
  local kind = type(value)
  if kind == "string" then return 6 + #value end
  if kind == "number" then return size_of_number(value) end
  if kind == "boolean" or kind == "nil" or rawequal(value, json.null) then return 5 end
  if is_int64(value) then return 10 end
  if kind ~= "table" or depth == MAX_DEPTH then
    check.fail(name, "plain data that is nested at most 32 levels deep", value)
  end
  local bytes = 3
  for key, item in pairs(value) do
    local at = type(item) == "function" and ("%s.%s"):format(name, tostring(key)) or name
    bytes = bytes + M.size_of(key, name, MAX_DEPTH) + M.size_of(item, at, (depth or 0) + 1)
  end
  return bytes
end

--- Returns a string that is the same for equal values, whatever the order of `pairs` is. Raises like
--- `size_of`.
---@param name string names the value in an error
---@return string
function M.canonical(value, name, depth)
  local kind = type(value)
  if kind == "string" then return ("%5d:%s"):format(#value, value) end
  if kind == "number" then return ("%9.17g;"):format(value + 0) end
  if kind == "boolean" or kind == "nil" or is_int64(value) or rawequal(value, json.null) then
    return tostring(value) .. ";"
  end
  if kind ~= "table" or depth == MAX_DEPTH then
    check.fail(name, "plain data that is nested at most 32 levels deep", value)
  end
  local entries = {}
  for key, item in pairs(value) do
    local at = type(item) == "function" and ("%s.%s"):format(name, tostring(key)) or name
    entries[#entries + 1] = M.canonical(key, name, MAX_DEPTH) .. M.canonical(item, at, (depth or 0) + 1)
  end
  table.sort(entries)
  return "{" .. table.concat(entries) .. "}"
end

local function copy(value)
  if type(value) ~= "table" then return value end
  local result = setmetatable({}, getmetatable(value))
  for key, item in pairs(value) do
    result[key] = copy(item)
  end
  return result
end
M.copy = copy

-- ------------------------------------------------------------------------------------------------ replays --

---@class dozor.workflow.Replay one execution of `run`, from the top
---@field history dozor.workflow.History
---@field state table the table that `run` changes
---@field unused table<string, integer> the saved steps that `run` has not reached, by name and occurrence
---@field uses table<string, integer> how often `run` has used each name
---@field failures table<table, true> the errors that steps have raised
---@field request fun(request: table): table? sends a request; does not return if the replay must end
---@field running? string the step whose function is running

local function id_of(name, uses)
  uses[name] = (uses[name] or 0) + 1
  return ("%s#%d"):format(name, uses[name])
end

--- Ends the replay with an error that `run` cannot catch.
local function report_bug(replay, code, text, ...)
  local err = { code = code, message = text:format(...), traceback = debug.traceback() }
  replay.request { [M.REQUEST] = "bug", error = err }
end

local function check_all_used(replay, what)
  local first = math.huge
  for _, index in pairs(replay.unused) do
    first = math.min(first, index)
  end
  if first == math.huge then return end
  local text = "run has reached %s without the saved step '%s'; use flow.version to change earlier steps"
  report_bug(replay, "history_mismatch", text, what, replay.history.steps[first].name)
end

---@param is_uncaught? true the value is an error that `run` has not handled
local function finish_run(replay, status, value, is_uncaught)
  check_all_used(replay, "its end")
  local request = { [M.REQUEST] = "end", state = replay.state, status = status, value = value }
  request.is_uncaught = is_uncaught
  replay.request(request)
end

--- Returns the index of a step in the history, and the step itself unless it is new.
local function find_step(replay, kind, name, hash)
  if type(name) ~= "string" or #name < 1 or #name > 100 then
    check.fail("name", "a string of 1 to 100 bytes", name)
  end
  if replay.running then
    report_bug(replay, "bad_argument", "flow.%s was called inside the step '%s'", kind, replay.running)
  end
  local id, steps = id_of(name, replay.uses), replay.history.steps
  local index = replay.unused[id] or #steps + 1
  replay.unused[id] = nil
  local step = steps[index]
  if step and step.kind ~= kind then
    report_bug(
      replay,
      "history_mismatch",
      "the step '%s' was saved by flow.%s, not flow.%s",
      name,
      step.kind,
      kind
    )
  elseif step and step.hash ~= hash then
    report_bug(replay, "history_mismatch", "the step '%s' was saved with another address or message", name)
  end
  return index, step
end

local function outcome_of(replay, step)
  if step.status == "done" then return copy(step.result) end
  local err = copy(step.error)
  replay.failures[err] = true
  error(err, 0)
end

local function as_error(err)
  if type(err) ~= "table" then return { code = "error", message = tostring(err):sub(1, 1000) } end
  local text = type(err.message) == "string" and err.message or tostring(err)
  return { code = type(err.code) == "string" and err.code or "error", message = text:sub(1, 1000) }
end

--- Runs a step, or returns its saved outcome. `attempt(key, step)` returns the fields of the request
--- "finish". A step without `attempt` is completed by the child.
---@param fields table the request "begin" without its common fields
local function run_step(replay, fields, attempt)
  local index, step = find_step(replay, fields.kind, fields.name, fields.hash)
  if step and (step.status == "done" or step.status == "failed") then return outcome_of(replay, step) end
  check_all_used(replay, ("the step '%s'"):format(fields.name))
  if index > MAX_STEPS then
    local text = "a workflow can have at most 1000 steps; continue in another workflow"
    finish_run(replay, "failed", { code = "too_many_steps", message = text }, true)
  end
  fields[M.REQUEST] = "begin"
  fields.index = index
  fields.state = replay.state
  step = replay.request(fields)
  if step.status == "running" then
    replay.running = fields.name
    replays[process.self()] = replay
    local request = attempt(("%s-%d"):format(replay.history.key, index), step)
    replay.running = nil
    request[M.REQUEST] = "finish"
    step = replay.request(request)
  end
  replay.history.steps[index] = step
  return outcome_of(replay, step)
end

local function hash_of(address, message)
  if type(address) ~= "string" or not address:find "^<@" then
    check.fail("address", "an address returned by dozor.address", address)
  end
  return crypto.base64url_encode(crypto.sha256(address .. M.canonical(message, "msg")):sub(1, 12))
end

local function check_duration(argument, ms)
  if type(ms) ~= "number" or not (ms >= 0 and ms < 2 ^ 48) then
    check.fail(argument, "milliseconds (a number >= 0)", ms)
  end
end

--- A negative time counts as 0, because it is usually the time until a deadline that has passed.
local function time_to_wait(argument, ms)
  local is_past = type(ms) == "number" and ms < 0
  if not is_past then check_duration(argument, ms) end
  times.check_delay(argument, ms)
  return math.max(ms, 0)
end

--- Converts the error of a call to the fields of the request "finish".
local function failure_of_call(err)
  if err.code == "call_failed" and err.is_reply and err.reason == "reply_lost" then
    return { error = { code = "outcome_unknown", message = err.message }, is_final = true }
  end
  if not err.is_reply or err.code == "unhandled_call" then return { error = as_error(err) } end
  local saved = {}
  for key, value in pairs(err) do
    saved[key] = value
  end
  return { error = saved, is_final = true }
end

--- Returns the `flow` of a replay. _meta/types.lua documents its functions.
local function new_flow(replay, id)
  local flow = { id = id, version = replay.history.version }

  function flow.step(name, fn, options)
    check.func("fn", fn)
    options = check.options("options", options, { "max_attempts", "timeout_ms" })
    local most = options.max_attempts
    if most ~= nil and not (type(most) == "number" and most >= 1 and most % 1 == 0) then
      check.fail("options.max_attempts", "an integer >= 1", most)
    end
    if options.timeout_ms ~= nil then check_duration("options.timeout_ms", options.timeout_ms) end
    local fields = { kind = "step", name = name, max_attempts = most, timeout_ms = options.timeout_ms }
    return run_step(replay, fields, function(key)
      local ok, result = pcall(fn, key)
      if not ok then return { error = as_error(result) } end
      local is_plain, err = pcall(M.size_of, result, "the step's result")
      return is_plain and { result = result } or { error = as_error(err) }
    end)
  end

  function flow.call(name, address, msg)
    return run_step(replay, { kind = "call", name = name, hash = hash_of(address, msg) }, function(key, step)
      local options = { id = key, first_sent_at = step.attempts > 1 and step.began_at or nil }
      local ok, result = pcall(process.call, address, msg, options)
      return ok and { result = result } or failure_of_call(result)
    end)
  end

  function flow.enqueue(name, address, msg)
    run_step(
      replay,
      { kind = "enqueue", name = name, hash = hash_of(address, msg), address = address, msg = msg }
    )
  end

  function flow.sleep(name, ms)
    run_step(replay, { kind = "sleep", name = name, timeout_ms = time_to_wait("ms", ms) })
  end

  function flow.wait(name, timeout_ms)
    if timeout_ms ~= nil then timeout_ms = time_to_wait("timeout_ms", timeout_ms) end
    return run_step(replay, { kind = "wait", name = name, timeout_ms = timeout_ms })
  end

  function flow.fail(err)
    if err == nil then check.fail("error", "a value that describes the failure", err) end
    finish_run(replay, "failed", err)
  end

  return flow
end

--- Adds a traceback to an error of `run`, without changing the error itself.
local function with_traceback(err) return { err, debug.traceback(nil, 2) } end

--- Runs `run` from the top, until a request does not return.
local function replay_from_top(run, id, history, request)
  local replay = { history = history, state = copy(history.input), unused = {}, uses = {}, failures = {} }
  replay.request = request
  local uses = {}
  for index, step in ipairs(history.steps) do
    replay.unused[id_of(step.name, uses)] = index
  end
  local ok, result = xpcall(run, with_traceback, new_flow(replay, id), replay.state)
  if ok then return finish_run(replay, "done", result) end
  if replay.failures[result[1]] then return finish_run(replay, "failed", result[1], true) end
  local err = as_error(result[1])
  err.traceback = result[2]
  request { [M.REQUEST] = "bug", error = err }
end

-- -------------------------------------------------------------------------------- the check of dozor test --

--- Returns the name of the first thing that differs between two requests, or nil.
local function difference(request, other)
  if other[M.REQUEST] == "bug" then return "an error: " .. other.error.message end
  if request.name ~= other.name or request.kind ~= other.kind then
    return ("the step '%s'"):format(other.name or request.name)
  end
  if request.hash ~= other.hash then return ("the message of the step '%s'"):format(request.name) end
  for _, state in ipairs { request.state, other.state } do
    for field in pairs(state) do
      local name = "state." .. tostring(field)
      if M.canonical(request.state[field], name) ~= M.canonical(other.state[field], name) then return name end
    end
  end
  if M.canonical(request.value, "result") ~= M.canonical(other.value, "result") then return "the result" end
end

local function on_effect(name) coroutine.yield { [M.REQUEST] = "effect", name = name } end

--- Replays `run` a day later, up to its next request. Returns an error if that differs from the real request.
local function check_replay(run, id, history, request)
  local replay = coroutine.wrap(replay_from_top)
  local other = rehearsal.run(DAY_MS, on_effect, replay, run, id, history, coroutine.yield)
  if other[M.REQUEST] == "effect" then
    local text = "run calls dozor.%s outside a step, so every replay would repeat it; use flow.call, "
      .. "flow.enqueue or flow.step"
    return { code = "not_deterministic", message = text:format(other.name) }
  end
  local what = difference(request, other)
  if not what then return nil end
  local text = "a replay of run differs from the first execution in %s. Read the clock and random numbers "
    .. "only inside steps, and change the state only outside them"
  return { code = "not_deterministic", message = text:format(what) }
end

-- --------------------------------------------------------------------------------------------- the helper --

local function is_for_helper(message) return type(message) == "table" and message[M.REQUEST] ~= nil end

local function call_child(child, request)
  request.helper = process.self()
  while true do
    local ok, reply = pcall(process.call, child, request, "infinity")
    if ok then return reply end
    if reply.code ~= "overloaded" then error(reply, 0) end
    process.sleep(BUSY_MS)
  end
end

--- Returns the function that runs in the helper. The child calls the helper for its first request, and so
--- learns within its own turn whether the replay works. The helper then calls the child.
---@param run function
---@return fun(child: dozor.Pid, id: string, history: dozor.workflow.History)
function M.helper(run)
  return function(child, id, history)
    local first_call = process.receive()
    local function send(request)
      if not first_call then return call_child(child, request) end
      process.reply(first_call.from, request)
      first_call = nil
      return process.receive("infinity", is_for_helper)
    end
    local function checked_send(request)
      local err = request.state and rehearsal.is_enabled() and check_replay(run, id, history, request)
      return send(err and { [M.REQUEST] = "bug", error = err } or request)
    end
    replay_from_top(run, id, history, function(request)
      local ok, reply = pcall(checked_send, request)
      if not ok then pcall(send, { [M.REQUEST] = "bug", error = as_error(reply) }) end
      if not ok or not reply.step then process.exit() end -- `pcall` cannot catch this
      return reply.step
    end)
  end
end

return M
