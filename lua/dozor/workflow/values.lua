--- values.lua - the limits of a workflow's data, and its copies. Whatever a client sends meets the strictest
--- limits, so that `run` can still save it in the state, or pass it on inside a message.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"

local M = {}

local KIB = 1024
local PACK_DEPTH = 64 -- of core.pack
local ERROR_BYTES, TEXT_BYTES = 16 * KIB, 1000

---@class dozor.workflow.Limit
---@field bytes integer
---@field depth integer
---@field entries? integer each replay copies them, and a small one takes far more memory than bytes

---@type table<string, dozor.workflow.Limit>
M.LIMITS = {
  input = { bytes = 512 * KIB, depth = 32, entries = 100000 }, -- also of a signal
  step_result = { bytes = 1024 * KIB, depth = 32 },
  message = { bytes = 1024 * KIB, depth = 56 },
  state = { bytes = 720 * KIB, depth = 56 }, -- leaves room in the record for the result
  result = { bytes = 256 * KIB, depth = 56 },
  child_error = { bytes = 64 * KIB, depth = 32 }, -- leaves room for the parent to wrap it in its own error
}

--- Returns a deep copy, as a replay would get it from the store.
---@generic T
---@param value T
---@return T
function M.copy(value)
  if type(value) ~= "table" then return value end
  return core.unpack(core.pack(value), true)
end

--- Replaces each -0 in a table with 0, as the store does. Otherwise a replay would see another value.
---@param value table
function M.normalize_zeros(value)
  for key, item in next, value do
    if type(item) == "number" and item == 0 then value[key] = 0 end
    if type(item) == "table" then M.normalize_zeros(item) end
  end
end

--- Returns the number of entries in a table and in those inside it, or nil if they are nested too deeply.
local function count_entries(value, depth)
  if type(value) ~= "table" then return 0 end
  if depth == 0 then return nil end

  local count = 0
  for key, item in next, value do
    local in_item, in_key = count_entries(item, depth - 1), count_entries(key, depth - 1)
    if not (in_item and in_key) then return nil end
    count = count + 1 + in_item + in_key
  end
  return count
end

--- Returns a value's size in the store and its packed form, or nil and why it cannot be saved. The check
--- costs about as much as decoding the value.
---@param value any
---@param name string names the value in the error
---@param limit dozor.workflow.Limit
---@return integer? bytes
---@return any packed_or_error
function M.measure(value, name, limit)
  local ok, packed = pcall(core.pack, value, name) ---@type boolean, any
  if not ok then return nil, { code = packed.code, message = packed.message } end

  local bytes = core.stored_size(packed)
  if bytes > limit.bytes then
    local text = ("%s is %d bytes; the limit is %d KiB"):format(name, bytes, limit.bytes / KIB)
    return nil, { code = "too_large", message = text }
  end

  local entries = count_entries(value, limit.depth)
  if not entries then
    local text = ("%s is nested more than %d levels deep"):format(name, limit.depth)
    return nil, { code = "too_large", message = text }
  end
  if entries > (limit.entries or math.huge) then
    local text = ("%s has %d values; the limit is %d"):format(name, entries, limit.entries)
    return nil, { code = "too_large", message = text }
  end

  return bytes, packed
end

local FIELD_LIMIT = { bytes = ERROR_BYTES, depth = PACK_DEPTH / 4 }

--- Converts anything that was raised to an error that can be saved: a table with a code, a message, and as
--- many of its other plain fields as fit into 16 KiB.
---@param raised any
---@return table
function M.error_of(raised)
  local reason = errors.reason(raised, "", false)
  local code = type(reason.code) == "string" and reason.code or "error"
  local message = type(reason.message) == "string" and reason.message or code:gsub("_", " ")
  local err = { code = code:sub(1, 100), message = message:sub(1, TEXT_BYTES) }

  local fields = {}
  for name, value in pairs(reason) do
    local is_other = type(name) == "string" and not err[name] and name ~= "traceback"
    local bytes = is_other and M.measure(value, name, FIELD_LIMIT)
    if bytes then fields[#fields + 1] = { name = name, bytes = #name + bytes } end
  end

  -- The smallest fields come first, so that as many as possible fit.
  table.sort(fields, function(a, b) return a.bytes < b.bytes or a.bytes == b.bytes and a.name < b.name end)
  local room = ERROR_BYTES
  for _, field in ipairs(fields) do
    room = room - field.bytes
    if room >= 0 then err[field.name] = M.copy(reason[field.name]) end
  end

  return err
end

--- Returns a child's error as its parent gets it. Each generation may wrap the error, so one that exceeds its
--- limit keeps only its small fields and its root cause.
---@param err table
---@return table
function M.child_error(err)
  if M.measure(err, "the error", M.LIMITS.child_error) then return err end

  local short, root = M.error_of(err), err
  while type(root.cause) == "table" do
    root = root.cause
  end
  if root ~= err then short.cause = M.error_of(root) end
  return short
end

return M
