--- redactor.lua - removes the credentials, and the fields of `history.redact`, from all that the dashboard
--- sends. A log line or an error may quote any child's data, so the lists of all behaviours apply everywhere.

local bytes = require "dozor.dashboard.bytes"
local core = require "dozor.core"
local nodes = require "dozor.control.nodes"
local redaction = require "dozor.runtime.redaction"
local util = require "dozor.runtime.util"

local M = {}

--- The fields of a reply that may have a table of the user's. Any other table is the dashboard's own, and
--- keeps a field such as `name` even if `history.redact` lists it.
local IS_USER_DATA = util.set_of { "reason", "cause", "error", "last_exit", "last_failure", "args" }

--- The names in `history.redact` on any node. They are never removed, because data outlives its node.
local is_listed, packed_names = {}, ""

--- Asks the nodes for the names in `history.redact`, because this node may lack some behaviours.
function M.refresh()
  for _, name in ipairs(nodes.concat_replies((nodes.query("redacted_names", nil, nil, true)))) do
    if not is_listed[name] and name ~= "" then packed_names = packed_names .. name .. "\0" end
    is_listed[name] = true
  end
end

---@param name string of a field
---@param within? "headers"|"query"
---@return boolean
function M.hides(name, within) return is_listed[name] or core.is_secret(name, within) end

--- Whether a field's value must be redacted. In the dashboard's own tables, `old` and `new` are values of the
--- field `name`, and a key with "@" is a node id.
local function is_hidden(owner, key, is_user_data)
  if type(key) ~= "string" then return false end
  if is_user_data then return is_listed[key] end
  if key == "old" or key == "new" then return is_listed[owner.name] end
  return core.is_secret(key) and not key:find "@"
end

local function clean(value, is_user_data)
  if type(value) == "string" then return bytes.encode(core.redact(value, packed_names)) end
  if type(value) ~= "table" then return value end

  local copy = setmetatable({}, getmetatable(value) == core.json_list and core.json_list or nil)
  for key, item in pairs(value) do
    if IS_USER_DATA[key] and not is_user_data then item = redaction.copy(nil, item, math.huge) end
    if is_hidden(value, key, is_user_data) then item = redaction.SECRET end
    copy[clean(key)] = clean(item, is_user_data or IS_USER_DATA[key])
  end
  return copy
end

--- Returns a redacted copy of a reply, or of a part of one. Its strings are encoded as in bytes.lua.
---@generic T
---@param reply T
---@return T
function M.clean(reply) return clean(reply, false) end

return M
