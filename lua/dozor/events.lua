--- events.lua - subscriptions to the events of this node or the cluster, and shutdown hooks. An event handler
--- runs in a hidden process on the subscriber's worker, so it can use the subscriber's locals, and its errors
--- end no process. The event hub sends each event to that process as a message.

local core = require "dozor.core"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"
local log = require "dozor.log"
local process = require "dozor.process"
local core_request = require "dozor.runtime.request"
local runtime_settings = require "dozor.runtime.settings"
local spawn = require "dozor.runtime.spawn"
local util = require "dozor.runtime.util"

local M = {}

local type = type

local TYPES = core.event_types()
local KNOWN = util.set_of(TYPES)

local function check_types(list)
  check.list("options.types", list, "a list of event types")
  for _, name in ipairs(list) do
    if not KNOWN[name] then
      if type(name) ~= "string" then check.fail("options.types", "a list of event types", name) end
      local expected = ("known event types; did you mean '%s'?"):format(check.nearest(name, TYPES))
      check.fail("options.types", expected, name)
    end
  end
end

--- A message handler for xpcall that converts the error to an exit reason.
local function reason_of(err) return (errors.reason(err, debug.traceback(nil, 2), false)) end

--- Runs the handler for one event, which counts as work of the subscriber's supervisor.
local function handle(handler, event)
  local event_type = event.type -- the handler may change the event
  local ok, reason = xpcall(handler, reason_of, event)
  if ok then return core.end_work() end

  -- As in a crash, a reason that cannot be encoded is shortened.
  local where = "the handler of the event " .. tostring(event_type)
  if not pcall(core.fail_event, where, reason) then
    core.fail_event(where, errors.reason(reason, "", true))
  end
end

--- Matches the subscriber's "ready" call, which may be preceded by events in the mailbox.
local CALL = { type = "call" }

--- The body of the hidden process. It ends with the subscriber, unless the subscriber is the script and
--- returns normally. The unsubscribe function is in the same Lua state, and shares the table `sub`.
local function run(sub, handler, filter)
  core.begin_subscription(sub.subscriber)
  core_request.call(core.events(), core_request.SUBSCRIBE, filter)
  local watch = process.monitor(sub.subscriber)
  local call = process.receive("infinity", CALL)
  process.reply(call.from, true)

  while sub.active do
    local event = process.receive("infinity")
    if not sub.active then break end
    if type(event) ~= "table" then event = {} end
    if event.type == "down" and event.ref == watch then
      if not (sub.is_main and event.reason == "normal") then break end
    elseif event.seq then
      handle(handler, event)
    end
  end

  sub.active = false
end

--- Calls `handler(event)` for each later event, in order. See `dozor.on_event` in _meta/dozor.lua.
---@param handler fun(event: dozor.Event)
---@param opts? { cluster?: boolean, types?: string[] } `cluster` includes the events of other nodes; `types`
---   selects the event types
---@return fun() unsubscribe
function M.on_event(handler, opts)
  check.func("handler", handler)
  opts = check.options("options", opts, { "cluster", "types" })
  if opts.types ~= nil then check_types(opts.types) end
  if opts.cluster ~= nil and type(opts.cluster) ~= "boolean" then
    check.fail("options.cluster", "a boolean", opts.cluster)
  end

  local me = process.self()
  local sub = { active = true, subscriber = me, is_main = process.whereis("main") == me }
  local filter = { types = opts.types, cluster = opts.cluster == true }
  local like_subscriber = { rank = core.rank(), timeout_ms = "infinity" }
  local pid = assert(spawn.hidden(function() run(sub, handler, filter) end, nil, like_subscriber))
  -- The reply comes only after the subscription is in place, so no later event is missed.
  process.call(pid, "ready", "infinity")

  return function()
    if not sub.active then return end
    sub.active = false
    process.send(pid, false)
  end
end

local ASSUMED_READY_MS = 2000
local script -- the script's pid, in its own Lua state

--- Whether the script has run for long enough to count as ready, unless it states otherwise.
---@return boolean
function M.is_assumed_ready() return core.now() >= (runtime_settings.get "assumed_ready_at" or math.huge) end

--- Changes when a script that has begun, and states nothing, first counts as ready.
---@param delay_ms? number by default ASSUMED_READY_MS
function M.assume_ready(delay_ms)
  if not runtime_settings.get "assumed_ready_at" or M.is_assumed_ready() then return end
  runtime_settings.set("assumed_ready_at", core.now() + (delay_ms or ASSUMED_READY_MS))
end

--- Makes the calling process the script, which counts as ready after ASSUMED_READY_MS.
function M.begin_script()
  script = core.self()
  runtime_settings.set("assumed_ready_at", core.now() + ASSUMED_READY_MS)
end

--- Like `pcall`, for `supervisor.start`. A script's time in it does not count towards ASSUMED_READY_MS.
---@return boolean ok
---@return any result
function M.pcall_as_starting(fn, ...)
  if core.self() ~= script then return pcall(fn, ...) end

  local left_ms = math.min(runtime_settings.get "assumed_ready_at" - core.now(), ASSUMED_READY_MS)
  M.assume_ready(math.huge)
  local ok, result = pcall(fn, ...)
  M.assume_ready(left_ms)
  return ok, result
end

--- States whether the node is ready; see health/node.lua.
---@param is_ready boolean
---@param reason? string
function M.set_ready(is_ready, reason)
  if type(is_ready) ~= "boolean" then check.fail("is_ready", "true or false", is_ready) end
  if reason ~= nil then check.text("reason", reason) end

  local before = runtime_settings.get "readiness" or { has_been_ready = M.is_assumed_ready() }
  if before.is_ready == is_ready and before.reason == reason then return end

  local stated = { is_ready = is_ready, reason = reason, has_been_ready = is_ready or before.has_been_ready }
  stated.since = before.is_ready == is_ready and before.since or core.wall_ms()
  runtime_settings.set("readiness", stated)
  log.info(is_ready and "the service is ready" or "the service is not ready", { reason = reason })
end

--- Calls `fn()` when the host shuts down, before the supervisors are stopped. Hooks run one at a time, in
--- order of registration. Each hook runs in its own process and may wait, but is killed after 5 s.
---@param fn fun()
function M.on_shutdown(fn)
  check.func("fn", fn)

  local hook = spawn.hidden(function()
    core_request.call(core.system(), core_request.ON_SHUTDOWN, nil, "infinity")
    local call = process.receive("infinity", CALL)
    process.reply(call.from, true)

    process.receive("infinity", { type = "shutdown" })
    fn()
  end)

  process.call(assert(hook), "ready", "infinity")
end

return M
