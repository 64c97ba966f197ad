--- counter.lua - a number that many processes share.
---
--- Args: init(start = 0)
---
---     call "get"                     -> the value
---     call { op = "add", by = n }    -> the value after adding n (default 1)
---     call { op = "set", to = n }    -> the previous value
---     cast "increment", "decrement", { op = "add", by = n }, { op = "set", to = n }
---
--- The same operations are available as functions, where `counter` is dozor.behaviors.get "counter":
---
---     counter.get(pid)  counter.add(pid, by)  counter.set(pid, to)
---
--- Calls are handled one at a time, in order of arrival, so `add` can be used to generate sequence numbers.

local dozor = require "dozor"

local M = { version = 1 }

local function apply(msg, state)
  if msg == "increment" then msg = { op = "add", by = 1 } end
  if msg == "decrement" then msg = { op = "add", by = -1 } end
  if type(msg) ~= "table" then return false end
  if msg.op == "add" then
    state.value = state.value + (msg.by or 1)
  elseif msg.op == "set" then
    state.value = assert(tonumber(msg.to), "set: `to` must be a number")
  else
    return false
  end
  return true
end

function M.init(start) return { value = start or 0 } end

function M.handle_call(msg, state)
  if msg == "get" then return state.value end
  local before = state.value
  if not apply(msg, state) then return end
  return msg.op == "set" and before or state.value
end

function M.handle_cast(msg, state) apply(msg, state) end

-- ------------------------------------------------------------------------------------------------ clients --

---@param counter dozor.Dest
---@return number
function M.get(counter) return dozor.call(counter, "get") end

---@param counter dozor.Dest
---@param by? number default 1
---@return number value the value after the addition
function M.add(counter, by)
  assert(by == nil or type(by) == "number", "add: the amount must be a number")
  return dozor.call(counter, { op = "add", by = by })
end

---@param counter dozor.Dest
---@param to number
---@return number previous the value before the change
function M.set(counter, to)
  assert(type(to) == "number", "set: the value must be a number")
  return dozor.call(counter, { op = "set", to = to })
end

return M
