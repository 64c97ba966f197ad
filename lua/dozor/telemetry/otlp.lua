--- otlp.lua - the Protocol Buffers messages of an OTLP export: encodes the request, and decodes the response.
--- The field numbers are those of OpenTelemetry's trace_service.proto and the files that it imports.

local core = require "dozor.core"
local util = require "dozor.runtime.util"

local M = {}

local function varint(number)
  if number < 128 then return string.char(number) end
  return string.char(128 + number % 128) .. varint(math.floor(number / 128))
end

local function field(number, bytes) return string.char(8 * number + 2) .. varint(#bytes) .. bytes end

--- Returns an encoded ExportTraceServiceRequest. The node's id is read for each request, because the user's
--- script may set the id.
---@param resource table<string, string>
---@param spans string the encoded spans, from `core.take_spans`
---@return string
function M.encode_request(resource, spans)
  local attributes = util.merge({ ["service.instance.id"] = core.node() }, resource)
  local key_values = {}
  for i, key in ipairs(util.sorted_keys(attributes)) do
    local value = field(1, util.to_utf8(attributes[key]))
    key_values[i] = field(1, field(1, util.to_utf8(key)) .. field(2, value))
  end

  local scope = field(1, "dozor")
  return field(1, field(1, table.concat(key_values)) .. field(2, field(1, scope) .. spans))
end

local VARINT, LENGTH_DELIMITED = 0, 2
local FIXED_BYTES = { [1] = 8, [5] = 4 } -- by wire type

--- Decodes a message into a table that maps each field's tag to the field's last value. Raises if the message
--- is malformed.
local function decode(bytes)
  local values, at = {}, 1

  local function read_varint()
    local byte = bytes:byte(at)
    at = at + 1
    return byte < 128 and byte or byte - 128 + 128 * read_varint()
  end

  while at <= #bytes do
    local tag = read_varint()
    if tag % 8 == VARINT then
      values[tag] = read_varint()
    else
      local size = tag % 8 == LENGTH_DELIMITED and read_varint() or FIXED_BYTES[tag % 8]
      values[tag], at = bytes:sub(at, at + size - 1), at + size
    end
  end
  return values
end

--- Returns `rejected_spans` and `error_message` from the `partial_success` of an ExportTraceServiceResponse.
--- Raises if the body is malformed.
---@param body string
---@return integer rejected_count
---@return string message
function M.decode_rejection(body)
  local partial_success = decode(decode(body)[8 * 1 + LENGTH_DELIMITED] or "")
  return partial_success[8 * 1 + VARINT] or 0, partial_success[8 * 2 + LENGTH_DELIMITED] or ""
end

return M
