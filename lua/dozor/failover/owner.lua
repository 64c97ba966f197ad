--- owner.lua - the code around the callbacks of an owner: a durable process, or a unit of a shared
--- supervisor. It loads the record, saves each turn's changes before the turn's messages leave, answers
--- repeated request ids, runs alarms, and lets an idle unit sleep. Other behaviours pay nothing for any of
--- this.
---
--- The core keeps an `Owner` as the process's state, and the behaviour's own state is a field of it.

local core = require "dozor.core"
local check = require "dozor.check"
local client = require "dozor.store.client"
local durable = require "dozor.store.durable"
local coordinator = require "dozor.failover.coordinator"
local log = require "dozor.log"
local path = require "dozor.runtime.path"
local process = require "dozor.process"
local request = require "dozor.runtime.request"
local request_ids = require "dozor.failover.request_ids"

local table_new = require "table.new"

local M = { check = durable.check }

local hold_outgoing, retain_outgoing, flush_outgoing =
  core.hold_outgoing, core.retain_outgoing, core.flush_outgoing
local now, value_of = core.now, durable.value
local select = select

local LOAD, TIMER, STAY = 2, 3, 4 -- enum owner_code
local PEEK_MS = 500
local FIRST_MESSAGE_MS = 1000 -- a unit that was just woken waits at least so long for its message
local ALARM_FIRST_PAUSE_MS, ALARM_LONGEST_PAUSE_MS = 1000, 3600000
local LONGEST_TIMER_MS = 600000 -- so that an alarm follows a wall clock that is set
local UNHANDLED_CALL = { code = "unhandled_call", message = "the behaviour did not handle the call" }

---@class dozor.failover.Owner
---@field state any
---@field class { name: string, behavior: table, layout: dozor.store.Layout?, is_busy: function? }
---@field key? string nil: the process has no supervisor, and saves nothing
---@field is_loaded boolean
---@field lease? integer
---@field token? integer
---@field version? integer of the record; each save increments it
---@field layout? dozor.store.Layout nil: it is not durable
---@field value string|false|nil the value that needs no save
---@field alarms? table<string, { at: number, tries: integer? }>
---@field has_new_alarms? boolean
---@field idle_ms? number
---@field used_at? number when its last turn ended
---@field is_forgettable? boolean nothing starts the child again after the loss of its supervisor
---@field phase? "restoring"|"terminating" the callback that is running, where that matters to `set_alarm`
---@field firing? { name: string, tries: integer } the alarm whose turn is running
---@field is_blank? boolean the record has no value, because the state is still the one from `init`
---@field deferred? dozor.failover.Deferred
---@field late_receipts? any[][] the store operations for the deferred calls that this turn has replied to
local Owner = {}

local starting = setmetatable({}, { __mode = "v" }) -- by pid, while `init` runs

-- ----------------------------------------------------------------------------------------------- identity --

local function invalid(name, field, text)
  local fields = { field = field, durable = true, declined = field == "store" or nil }
  error(core.make_error("invalid_spec", ("durable behaviour '%s': %s"):format(name, text), fields), 0)
end

local STAYS = { local_first = true, ["local"] = true }

--- Whether the child always starts on this node: its selector says so, and those of the supervisors above it.
--- A shared tree has no node of its own.
local function stays_here(sup, child_path)
  local id = path.last(child_path)
  local child = request.call(sup, request.CHILD, id)
  local selector = child and child.spec.node_selector or request.call(sup, request.STATS).node_selector
  local stays
  if type(selector) == "table" then
    stays = selector.node == core.node()
  elseif STAYS[selector or "local_first"] and core.node_of(sup) == core.node() and not core.is_guarded() then
    local above = child_path:match "^(.*)/"
    stays = not above:find "/" or stays_here(process.info(sup).supervisor, above)
  end
  if stays then request.call(sup, request.PIN_CHILD, id) end -- so that `dozor drain` leaves it running
  return stays
end

local has_warned = {}

--- The key of the starting process's record, which is its path; nil if it has no supervisor.
local function key_of(name, is_unit, key, has_generated_id)
  if is_unit then return key end
  if not key then
    if not has_warned[name] and not core.simulated then
      log.warn("a durable process has no supervisor, so its state will not be saved", { behavior = name })
    end
    has_warned[name] = true
    return
  end
  if not path.is_named(key) then invalid(name, "name", "the root supervisor must have a name") end
  if has_generated_id then
    invalid(name, "id", "the child must have an explicit id; start it with supervisor.ensure_child")
  end
  if core.is_clustered() and not client.shared() and not stays_here(core.own_info().supervisor, key) then
    local text = "the child could start on %s without its saved state. Configure a shared store "
      .. "(postgresql://...), or pin the child with node_selector = { node = ... }"
    invalid(name, "store", text:format(core.node()))
  end
  return key
end

-- ------------------------------------------------------------------------------------------------- saving --

local function first_alarm(self)
  local first, at
  if not self.alarms then return end
  for name, alarm in pairs(self.alarms) do
    if not at or alarm.at < at or alarm.at == at and name < first then
      first, at = name, alarm.at
    end
  end
  return first, at
end

--- Returns when the record is committed. Ends the process if another one has claimed the record.
local function save(self, value, id, receipt)
  if self.key then
    local _, alarm_at = first_alarm(self)
    local alarms = alarm_at and core.pack(self.alarms) or false
    local version = self.version + 1
    -- A request id alone does not give a record a value, so the record is deleted when its ids have expired.
    local stays_blank = self.is_blank and value == self.value and not self.has_new_alarms
    local saved = not stays_blank and value
    retain_outgoing(true)
    local key, lease, token = self.key, self.lease, self.token
    if not client.call("save", key, lease, token, version, saved, alarms, alarm_at or false, id, receipt) then
      log.warn("a save was rejected: another node or program has changed the record", { record = self.key })
      core.exit_as "superseded"
    end
    self.version = version
    self.is_blank = stays_blank
  end
  self.value = value
  self.has_new_alarms = nil
end

--- Takes the state that a callback has returned. With a list of durable fields the state changes only in
--- place, so that the result of a callback's last statement cannot replace the record by accident.
local function take_state(self, state, callback)
  if self.layout and self.layout.names and not rawequal(state, self.state) then
    local fn = debug.getinfo(self.class.behavior[callback], "S")
    local text = "%s:%d: %s returned a %s as the new state, but a state with a list of durable fields can "
      .. "only be changed in place; return nothing instead"
    error(text:format(fn.short_src, fn.linedefined, callback, type(state)), 0)
  end
  self.state = state
end

--- Ends a turn: saves its changes, and then sends the messages that were held back.
local function settle(self, id, receipt)
  local layout, value = self.layout, self.value
  if layout then value = value_of(layout, self.state) end
  if value ~= self.value or self.has_new_alarms or id then
    if layout then
      self.has_warned = durable.check_size(self.key, layout, self.state, value, self.has_warned)
    end
    save(self, value, id or false, receipt or false)
  end
  if self.late_receipts then
    retain_outgoing(true)
    request_ids.save_late_receipts(self)
  end
  if self.idle_ms then self.used_at = now() end
  while self.class.layout and not flush_outgoing() do
  end
end

-- ------------------------------------------------------------------------------------------------- timers --

--- Sets the process's one timer for its first alarm or its idle timeout, unless it is set for an earlier
--- time.
local function arm(self)
  local _, alarm_at = first_alarm(self)
  local delay_ms = alarm_at and math.min(alarm_at - core.wall_ms(), LONGEST_TIMER_MS) or math.huge
  if self.idle_ms then delay_ms = math.min(delay_ms, self.used_at + self.idle_ms - now()) end
  delay_ms = math.max(delay_ms, 0)
  if delay_ms == math.huge or self.timer and self.timer_at <= now() + delay_ms then return end
  if self.timer then core.cancel_timer(self.timer) end
  self.timer, self.timer_at = core.notify_owner(core.self(), TIMER, delay_ms), now() + delay_ms
end

local NO_HANDLER = "this node's code of the behaviour has no handle_info"

local function report_alarm(self, name, count, cause)
  local failure = { path = self.key, alarm = name, count = count, cause = cause }
  if self.key then process.cast(coordinator.NAME, { "alarm_failed", failure }) end
end

--- The alarm is put off in the store before its turn, so that it comes again after a pause if the turn fails
--- in any way. The turn's own save removes it.
local function run_alarm(self, name)
  local alarm = self.alarms[name]
  local pause_ms = math.min(ALARM_FIRST_PAUSE_MS * 2 ^ (alarm.tries or 0), ALARM_LONGEST_PAUSE_MS)
  alarm.at, alarm.tries, self.has_new_alarms = core.wall_ms() + pause_ms, (alarm.tries or 0) + 1, true
  settle(self)
  local handle_info = self.class.behavior.handle_info
  if not handle_info then -- newer code has set the alarm, and must get it
    log.warn("an alarm was postponed", { alarm = name, cause = NO_HANDLER })
    return report_alarm(self, name, alarm.tries, NO_HANDLER)
  end
  self.alarms[name] = nil
  self.has_new_alarms = true
  self.firing = { name = name, tries = alarm.tries }
  if self.layout then hold_outgoing() end
  local state = handle_info({ type = "alarm", name = name }, self.state)
  if state ~= nil then take_state(self, state, "handle_info") end
  settle(self)
  self.firing = nil
end

local function on_timer(self)
  self.timer = nil
  local name, at = first_alarm(self)
  if name and at <= core.wall_ms() then
    run_alarm(self, name)
  elseif self.has_new_alarms then
    settle(self)
  elseif self.idle_ms and self.used_at + self.idle_ms <= now() then
    local is_busy = self.class.is_busy
    if core.is_quiet() and not (is_busy and is_busy()) then core.exit_as "idle" end
    self.used_at = now()
  end
  arm(self)
end

-- ------------------------------------------------------------------------------------------------ loading --

--- Under `supervisor.start`, a child that cannot have its record is pending, and its crash is not counted.
local function give_up(self, err)
  core.pause_after_crash(not self.is_unit)
  error({ code = err.code, message = err.message }, 0)
end

local function claim(self)
  core.set_interruptible(true)
  local ok, grant
  if self.is_unit then
    ok, grant = pcall(coordinator.call, "grant_unit", self.key)
  else
    ok, grant = pcall(coordinator.call, "grant", { key = self.key, pid = core.self() })
  end
  core.set_interruptible(false)
  if not ok and (grant.code == "fenced" or grant.code == "superseded") then core.exit_as(grant.code) end
  if not ok then give_up(self, grant) end
  if not self.is_unit then core.guard(grant.generation) end -- a unit is guarded from its start
  self.lease, self.token, self.version, self.grant = grant.lease, grant.token, grant.version, grant
end

local function decode(self, value)
  local class = self.class
  local saved = durable.decode(value)
  local refusal = durable.refusal(self.key, saved, class.name, class.behavior)
  if refusal then return nil, refusal end
  return durable.upgrade(saved, class.behavior)
end

local function restore(self, value)
  local class, saved, refusal = self.class, nil, nil
  if value and value == self.peeked then
    saved = self.upgraded
  elseif value then
    saved, refusal = decode(self, value)
  end
  if self.peeked then
    self.peeked, self.upgraded = nil, nil
  end
  if refusal then give_up(self, refusal) end
  self.state, self.layout, self.value =
    durable.restore(class.name, class.behavior, class.layout, self.state, saved, path.last(self.key))
end

--- A saved alarm takes precedence over one that `init` has set.
local function merge_alarms(self, saved)
  for name, alarm in pairs(saved) do
    if alarm.tries then report_alarm(self, name, alarm.tries) end
  end
  self.has_new_alarms = nil
  for name, alarm in pairs(self.alarms or {}) do
    if not saved[name] then
      saved[name] = alarm
      self.has_new_alarms = true
    end
  end
  self.alarms = saved
end

local function load(self)
  if not self.grant then claim(self) end
  local grant, behavior = self.grant, self.class.behavior
  self.grant, self.value = nil, grant.value -- a unit that is not durable leaves the value as it is
  self.is_blank = not grant.value
  if self.class.layout then restore(self, grant.value) end
  if grant.alarms then merge_alarms(self, core.unpack(grant.alarms)) end
  self.is_loaded = true
  if grant.value and self.layout and behavior.restored then
    self.phase = "restoring"
    behavior.restored(self.state)
    self.phase = nil
  end
  if self.has_new_alarms then settle(self) end
  if grant.idle_ms then
    self.idle_ms = grant.idle_ms
    self.used_at = now() + math.max(0, FIRST_MESSAGE_MS - grant.idle_ms)
  end
  arm(self)
end

--- Reads the record's value without claiming it. Gives up if the store is slow.
local function peek(key)
  local ok, value = pcall(coordinator.call, "peek", key, PEEK_MS)
  return ok and value or nil
end

--- A unit loads its record inside `init`, so that a record it cannot use fails its start. Other processes
--- load it right after `init`, so that children that start one after another share their statements.
local function init(class, is_unit, ...)
  local me, behavior = core.self(), class.behavior
  local child_path, has_generated_id, is_dynamic = core.start_path()
  local key = key_of(class.name, is_unit, child_path, has_generated_id)
  local self = setmetatable(table_new(0, 16), Owner)
  self.class, self.key, self.is_unit, self.is_loaded = class, key, is_unit, not key
  self.is_forgettable = is_dynamic and not is_unit or nil
  starting[me] = self
  if class.layout then core.mark_durable() end
  if is_unit then claim(self) end
  self.state = behavior.init(...)
  if is_unit then
    load(self)
  elseif key then
    local value = behavior.upgrade and peek(key) -- now, so that an upgrade that raises fails the start
    self.upgraded = value and decode(self, value)
    self.peeked = self.upgraded and value
    core.notify_owner(me, LOAD)
  end
  starting[me] = nil
  return self
end

--- The error `saved_by_newer` or `saved_by_another_behavior` that a process which has just started ends with.
--- The process has the last word, because its node may have newer code. It is asked only if this node would
--- refuse the record, because its `restored` may take long.
---@param pid dozor.Pid
---@param key string
---@param name string its behaviour
---@param behavior table
---@return dozor.Error?
function M.refusal_of(pid, key, name, behavior)
  local value = (client.shared() or core.node_of(pid) == core.node()) and peek(key)
  local refusal = value and durable.refusal(key, durable.decode(value), name, behavior)
  if not refusal then return end
  local ok, err = pcall(function()
    if select(2, core.call_with(pid, {}, nil, true)) == nil then core.result() end
  end)
  if not ok and (err.code == "noproc" or err.code == "call_failed") then return refusal end
end

-- ---------------------------------------------------------------------------------------------- callbacks --

--- A handler that returns nothing at all has not taken the call.
local function answer(self, ...)
  local reply, state = ...
  if state ~= nil then take_state(self, state, "handle_call") end
  settle(self)
  if reply ~= nil or select("#", ...) > 0 then return reply end
end

local function has_changes(self)
  if self.has_new_alarms then return true end
  return value_of(self.layout, self.state) ~= self.value
end

--- Commits a turn together with its request id. A call that fails without a change does not use up its id, so
--- it can be tried again.
---@param call dozor.failover.IdentifiedCall
local function answer_once(self, call, ...)
  local reply, state = ...
  if state ~= nil then take_state(self, state, "handle_call") end
  if call.receipt then
    reply = core.NOREPLY
  elseif select("#", ...) == 0 then
    reply = process.reply_error(call.from, UNHANDLED_CALL)
  elseif reply ~= core.NOREPLY then
    call:on_reply(true, reply)
  end
  if call.is_error and not has_changes(self) then
    settle(self)
  else
    settle(self, call.id, call.receipt or call:defer())
  end
  return reply
end

local function refuse(from, err)
  core.reply_error(from, err)
  return core.NOREPLY
end

--- A call with a request id.
local function on_request(self, id, message, from)
  if not id then return true end
  if not self.layout then
    local text = "options.id: the called process is not durable, so it cannot remember request ids"
    return refuse(from, { code = "bad_argument", message = text })
  end
  local call, ok, value = request_ids.begin(self, id, message, from)
  if not call then
    if self.idle_ms then self.used_at = now() end
    if ok then return value end
    return refuse(from, value)
  end
  hold_outgoing()
  return answer_once(self, call, self.class.behavior.handle_call(message, self.state, from))
end

--- Takes the core's messages for owners: a call with an id, or the code of a cast.
local function on_owner_message(message, self, from)
  if not self.is_loaded then load(self) end
  if from then return on_request(self, message.id, message.message, from) end
  if message == TIMER then on_timer(self) end
  if message == STAY then self.idle_ms = nil end
end

local function wrap_one_way(behavior, callback, holds_messages)
  local handler = behavior[callback]
  return handler
    and function(message, self)
      if not self.is_loaded then load(self) end
      if holds_messages then hold_outgoing() end
      local state = handler(message, self.state)
      if state ~= nil then take_state(self, state, callback) end
      settle(self)
    end
end

--- The callbacks that the core runs for a durable behaviour, or for any behaviour as a unit.
---@param name string
---@param behavior table
---@param is_unit boolean
---@param is_busy? fun(): boolean true keeps an idle unit awake
---@return table
function M.wrap(name, behavior, is_unit, is_busy)
  local is_durable = behavior.durable ~= nil
  local class =
    { name = name, behavior = behavior, layout = is_durable and durable.layout(name, behavior) or nil }
  class.is_busy = is_busy
  local call, terminate = behavior.handle_call, behavior.terminate
  local wrapped = {
    init = function(...) return init(class, is_unit, ...) end,
    handle_cast = wrap_one_way(behavior, "handle_cast", is_durable),
    handle_info = wrap_one_way(behavior, "handle_info", is_durable),
    ["\nowner"] = on_owner_message,
  }
  if call then
    function wrapped.handle_call(message, self, from)
      if not self.is_loaded then load(self) end
      if is_durable then hold_outgoing() end
      return answer(self, call(message, self.state, from))
    end
  end
  function wrapped.terminate(reason, self)
    if self.timer then core.cancel_timer(self.timer) end
    if self.firing then report_alarm(self, self.firing.name, self.firing.tries, reason) end
    self.phase = "terminating"
    if terminate then return terminate(reason, self.state) end
  end
  return wrapped
end

--- The state as the behaviour's callbacks see it, given the core's.
---@return boolean known false: its record has not been read yet
---@return any state
function M.unwrap(state)
  if getmetatable(state) ~= Owner then return true, state end
  return state.is_loaded, state.state
end

-- ------------------------------------------------------------------------------------- functions of dozor --

local function current(name)
  local me = core.self()
  local self = starting[me] or select(2, core.state_of(me))
  if getmetatable(self) == Owner then return self end
  local text = "dozor.%s can be called only from a durable behaviour or from a child that supervisor.ensure "
    .. "runs independently of its siblings"
  error(core.make_error("bad_argument", text:format(name), { call = name }), 0)
end

local function check_alarm_name(name)
  if type(name) ~= "string" or #name < 1 or #name > 255 then
    check.fail("name", "a string of 1 to 255 bytes", name)
  end
end

local function is_time(ms) return type(ms) == "number" and math.abs(ms) < 2 ^ 50 end

local function refuse_alarm(text)
  error(core.make_error("bad_argument", "dozor.set_alarm: " .. text, { call = "set_alarm" }), 0)
end

--- Raises unless an alarm that this process sets now will be saved, and will fire.
local function check_alarm_can_fire(self)
  if not self.class.behavior.handle_info then
    check.fail(
      ("the behaviour '%s'"):format(self.class.name),
      "one that defines handle_info, which receives the alarm",
      nil
    )
  end
  if self.phase == "terminating" then refuse_alarm "an alarm that is set in terminate would not be saved" end
  if self.is_forgettable then
    local text = "nothing would start %s for its alarm after a restart, because the child or a supervisor "
      .. "above it was added at run time. List it in its supervisor's children, or make it a child of "
      .. "supervisor.ensure { child_template = ... }"
    refuse_alarm(text:format(self.key))
  end
end

--- See `dozor.set_alarm`.
function M.set_alarm(name, when)
  check_alarm_name(name)
  local at
  if type(when) == "table" then
    at = check.options("when", when, { "at" }).at
    if not is_time(at) then check.fail("when.at", "milliseconds since 1970", at) end
  elseif is_time(when) then
    at = core.wall_ms() + when
  else
    check.fail("when", "a delay in milliseconds, or { at = milliseconds since 1970 }", when)
  end
  local self = current "set_alarm"
  check_alarm_can_fire(self)
  self.alarms = self.alarms or {}
  if self.phase == "restoring" and self.alarms[name] then return end -- it may have woken the child
  self.alarms[name] = { at = math.max(math.ceil(at), 0) }
  self.has_new_alarms = true
  if self.is_loaded then arm(self) end
end

--- See `dozor.cancel_alarm`.
function M.cancel_alarm(name)
  check_alarm_name(name)
  local self = current "cancel_alarm"
  if not self.alarms or not self.alarms[name] then return false end
  self.alarms[name], self.has_new_alarms = nil, true
  return true
end

--- See `dozor.fencing_token`.
function M.fencing_token()
  local self = current "fencing_token"
  if self.key and not self.token then claim(self) end
  return self.token or 0
end

return M
