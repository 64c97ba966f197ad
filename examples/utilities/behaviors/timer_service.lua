--- timer_service.lua - delayed and repeating messages. A timer outlives the process that set it.
---
---     call { op = "after", ms = n, to = pid, message = v }   -> id
---     call { op = "every", ms = n, to = pid, message = v }   -> id; fires every n ms, without drift
---     call { op = "cancel", id = id }                        -> true if the timer was pending
---     call "list"                                            -> { { id, kind, to, due_in_ms, ms, fired } }
---                                                               sorted by id
---
--- The same operations are available as functions, where `timers` is dozor.behaviors.get "timer_service".
--- `to` defaults to the calling process:
---
---     timers.after(pid, ms, message, to)  timers.every(pid, ms, message, to)
---     timers.cancel(pid, id)  timers.list(pid)
---
--- The receiver gets `message` unchanged, as if by dozor.send. When a process ends, all timers addressed to
--- that process are cancelled. An invalid call raises `bad_argument`.

local dozor = require "dozor"
local check = dozor.check

local M = { version = 1 }

local FIRE = true -- the key of the service's own messages, which decoded JSON never has

local function arm(timer)
  local delay = math.max(0, timer.due - dozor.now())
  timer.handle = dozor.send_after(delay, dozor.self(), { [FIRE] = timer.id })
end

local function watch(state, pid)
  local watched = state.watched[pid]
  if not watched then
    watched = { count = 0, ref = dozor.monitor(pid) }
    state.watched[pid] = watched
  end
  watched.count = watched.count + 1
end

local function forget(state, timer)
  state.timers[timer.id] = nil
  local watched = state.watched[timer.to]
  watched.count = watched.count - 1
  if watched.count == 0 then
    dozor.demonitor(watched.ref)
    state.watched[timer.to] = nil
  end
end

local function add(state, msg)
  local least = msg.op == "every" and 1 or 0
  local is_valid = type(msg.ms) == "number" and msg.ms >= least
  if not is_valid then check.fail("ms", ("milliseconds (a number >= %d)"):format(least), msg.ms) end
  if type(msg.to) ~= "string" and type(msg.to) ~= "table" then
    check.fail("to", "the process that receives the timer's message", msg.to)
  end
  watch(state, msg.to)
  state.last_id = state.last_id + 1
  local timer = {
    id = state.last_id,
    kind = msg.op,
    to = msg.to,
    message = msg.message,
    ms = msg.ms,
    due = dozor.now() + msg.ms,
    fired = 0,
  }
  state.timers[timer.id] = timer
  arm(timer)
  return timer.id
end

local function cancel(state, id)
  local timer = state.timers[id]
  if not timer then return false end
  dozor.cancel_timer(timer.handle)
  forget(state, timer)
  return true
end

--- Sends the reply explicitly, so that an oversized reply fails only the call.
local function list(state, from)
  local rows = {}
  for id, timer in pairs(state.timers) do
    rows[#rows + 1] = {
      id = id,
      kind = timer.kind,
      to = timer.to,
      ms = timer.ms,
      fired = timer.fired,
      due_in_ms = math.max(0, timer.due - dozor.now()),
    }
  end
  table.sort(rows, function(a, b) return a.id < b.id end)
  dozor.reply(from, rows)
  return dozor.NOREPLY
end

local function fire(state, timer)
  dozor.send(timer.to, timer.message)
  timer.fired = timer.fired + 1
  if timer.kind == "after" then
    forget(state, timer)
    return
  end
  local now = dozor.now()
  repeat
    timer.due = timer.due + timer.ms
  until timer.due > now -- missed intervals are skipped
  arm(timer)
end

local function apply(op, ...)
  local ok, result = pcall(op, ...)
  if not ok then return dozor.reject(result) end
  return result
end

function M.init() return { timers = {}, watched = {}, last_id = 0 } end

function M.handle_call(msg, state, from)
  if msg == "list" then return apply(list, state, from) end
  if type(msg) ~= "table" then return end
  if msg.op == "after" or msg.op == "every" then return apply(add, state, msg) end
  if msg.op == "cancel" then return cancel(state, msg.id) end
end

function M.handle_info(msg, state)
  if type(msg) ~= "table" then return end
  local watched = state.watched[msg.pid]
  if msg[FIRE] then
    local timer = state.timers[msg[FIRE]]
    if timer then fire(state, timer) end
  elseif msg.type == "down" and watched and watched.ref == msg.ref then
    for _, timer in pairs(state.timers) do
      if timer.to == msg.pid then
        dozor.cancel_timer(timer.handle)
        state.timers[timer.id] = nil
      end
    end
    state.watched[msg.pid] = nil
  end
end

-- ------------------------------------------------------------------------------------------------ clients --

local function ask(service, op, ms, message, to)
  return dozor.call(service, { op = op, ms = ms, message = message, to = to or dozor.self() })
end

---@param service dozor.Dest
---@param ms number
---@param message any
---@param to? dozor.Pid default: the calling process
---@return integer id
function M.after(service, ms, message, to) return ask(service, "after", ms, message, to) end

---@param service dozor.Dest
---@param ms number at least 1
---@param message any
---@param to? dozor.Pid default: the calling process
---@return integer id
function M.every(service, ms, message, to) return ask(service, "every", ms, message, to) end

---@param service dozor.Dest
---@param id integer
---@return boolean was_pending
function M.cancel(service, id) return dozor.call(service, { op = "cancel", id = id }) end

---@param service dozor.Dest
---@return table[] timers the pending timers, sorted by id
function M.list(service) return dozor.call(service, "list") end

return M
