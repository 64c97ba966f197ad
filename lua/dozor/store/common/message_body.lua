--- message_body.lua - the body of a durable message, as the store keeps it. dozor writes a packed value,
--- after the sender's trace context if there is one. Another program writes JSON.

local core = require "dozor.core"

local M = {}

local TRACE_MARK = "\193" -- MessagePack never uses this byte

--- Returns the body for a packed message that the running code sends.
---@param packed string
---@return string
function M.encode(packed)
  local trace = core.trace()
  if not trace then return packed end
  return TRACE_MARK .. trace .. "\n" .. packed
end

--- Returns a body's packed value or JSON text, and its trace context.
---@param body string
---@return string bytes
---@return string? trace
function M.split(body)
  local stop = body:byte() == TRACE_MARK:byte() and body:find("\n", 2, true)
  if not stop then return body end
  return body:sub(stop + 1), body:sub(2, stop - 1)
end

--- Returns the message in a body. Raises if it is damaged.
---@param body string
---@param is_json? boolean
---@return any
function M.decode(body, is_json)
  if is_json then return core.json_decode_trusted(body) end
  return core.unpack((M.split(body)))
end

return M
