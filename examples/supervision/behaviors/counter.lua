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
--- An invalid call raises `bad_argument`, and an invalid cast is logged and dropped.

local dozor = require "dozor"
local check = dozor.check

local M = { version = 1 }

local function finite(argument, value)
  local number = tonumber(value)
  if not number or number - number ~= 0 then check.fail(argument, "a finite number", value) end
  return number
end

--- The value after the message, or nil if the message is unknown.
local function changed(value, msg)
  if msg == "increment" then return value + 1 end
  if msg == "decrement" then return value - 1 end
  if type(msg) ~= "table" then return nil end
  if msg.op == "add" then return value + finite("by", msg.by or 1) end
  if msg.op == "set" then return finite("to", msg.to) end
end

function M.init(start) return { value = start or 0 } end

function M.handle_call(msg, state)
  if msg == "get" then return state.value end
  local before = state.value
  local ok, result = pcall(changed, before, msg)
  if not ok then return dozor.reject(result) end
  if not result then return end
  state.value = result
  return msg.op == "set" and before or result
end

function M.handle_cast(msg, state)
  local ok, result = pcall(changed, state.value, msg)
  if not ok then return dozor.reject(result) end
  if result then state.value = result end
end

-- ------------------------------------------------------------------------------------------------ clients --

---@param counter dozor.Dest
---@return number
function M.get(counter) return dozor.call(counter, "get") end

---@param counter dozor.Dest
---@param by? number default 1
---@return number value the value after the addition
function M.add(counter, by) return dozor.call(counter, { op = "add", by = by }) end

---@param counter dozor.Dest
---@param to number
---@return number previous the value before the change
function M.set(counter, to) return dozor.call(counter, { op = "set", to = to }) end

return M
