--- redaction.lua - copies a value without its credentials, and within a size limit. It recognises credentials
--- as crash reports do (core/term/secret.h).

local core = require "dozor.core"
local diagnostics = require "dozor.runtime.diagnostics"
local runtime_settings = require "dozor.runtime.settings"
local spelling = require "dozor.runtime.spelling"
local util = require "dozor.runtime.util"

local M = {}

local is_secret, redact = core.is_secret, core.redact

local SECRET = "<redacted>"
local ITEM_BYTES = 8 -- the size charged for each table entry, besides its strings
-- A long string is searched for this many bytes beyond the point of truncation, so that a credential which
-- crosses that point is still recognised.
local SEARCHED_BYTES = 4096
local MAX_DEPTH = 32
local NOTHING = {}

M.SECRET = SECRET

---@class dozor.runtime.Redaction
---@field room number the bytes that are left
---@field is_left_out table<string, true>
---@field is_truncated boolean

local function copy_text(redaction, text)
  local room = math.max(redaction.room, 0)
  local is_long = #text > room + SEARCHED_BYTES
  text = redact(is_long and text:sub(1, room + SEARCHED_BYTES) or text)
  redaction.room = room - #text
  if #text <= room and not is_long then return text end

  -- The cut may split a UTF-8 character, so a multi-byte character at the end is removed.
  redaction.is_truncated = true
  return text:sub(1, room):gsub("[\192-\255][\128-\191]*$", "") .. "..."
end

--- True if an HTTP message's body must be omitted. Credentials are recognised by their field names, which is
--- possible only in a body that is JSON or a form.
local function is_opaque_body(message)
  local headers = message.headers
  if type(message.body) ~= "string" or type(headers) ~= "table" then return false end

  local kind = tostring(headers["content-type"]):lower()
  if headers["content-encoding"] or kind:find("multipart/", 1, true) then return true end
  if kind:find("json", 1, true) then return not message.body:find "[{[]" end
  return not (kind:find("x-www-form-urlencoded", 1, true) and message.body:find "=")
end

local copy_field

local function copy_table(redaction, value, within, depth)
  local copy = setmetatable({}, getmetatable(value) == core.json_list and core.json_list or nil)
  for key, item in next, value do
    local key_bytes = type(key) == "string" and #key or 0
    if redaction.room <= key_bytes or depth == MAX_DEPTH or type(key) == "table" then
      redaction.is_truncated = true
      break
    end

    redaction.room = redaction.room - key_bytes - ITEM_BYTES
    if key == "body" and is_opaque_body(value) then item = ("<%d bytes>"):format(#item) end
    -- An HTTP request's `raw_query` is the unparsed form of its `query`, and contains the same secrets.
    -- Redact all of `raw_query`.
    if key == "raw_query" and rawget(value, "query") then item = SECRET end
    copy[key] = copy_field(redaction, key, item, within, depth + 1)
  end
  return copy
end

---@param within? "headers"|"query" set if the value is nested in a field named "headers" or "query"; the
---   innermost such field counts
function copy_field(redaction, name, value, within, depth)
  if value == nil or redaction.is_left_out[name] then return nil end
  if type(name) == "string" and is_secret(name, within) then return SECRET end
  if type(value) == "string" then return copy_text(redaction, value) end
  if type(value) ~= "table" then return value end
  if name == "headers" or name == "query" then within = name end
  return copy_table(redaction, value, within, depth)
end

--- Returns a copy of a field's value, with its credentials redacted. At the size limit, a string is truncated
--- and ends with "...", and a table loses its remaining entries.
---@param name any the name of the field, which may itself show that the value is a credential
---@param value any
---@param max_bytes number approximate
---@param is_left_out? table<string, true> the names of fields to omit, at any depth
---@return any copy
---@return boolean is_truncated
function M.copy(name, value, max_bytes, is_left_out)
  local redaction = { room = max_bytes, is_left_out = is_left_out or NOTHING, is_truncated = false }
  local copy = copy_field(redaction, name, value, nil, 0)
  return copy, redaction.is_truncated
end

--- Makes the names of a behaviour's `history.redact` known to every worker, for the dashboard.
---@param names? string[]
function M.publish_names(names)
  for _, name in ipairs(names or NOTHING) do
    runtime_settings.set("redact:" .. name, true)
  end
end

---@return string[]
function M.published_names() return runtime_settings.names_after "redact:" end

local function add_properties(known, schema, depth)
  if type(schema) ~= "table" or depth > MAX_DEPTH then return end
  if type(schema.properties) == "table" then
    for name, inner in pairs(schema.properties) do
      known[name] = true
      add_properties(known, inner, depth + 1)
    end
  end
  add_properties(known, schema.items, depth + 1)
end

--- Reports each name in `history.redact` that is probably a misspelling of a declared name. Other undeclared
--- names are accepted, because they may be fields of a result, which nothing declares.
---@param names? string[]
---@param declared string[] fields and operations
---@param schemas table<any, any> the properties of these schemas also count as declared
function M.check_names(names, declared, schemas)
  local known, is_listed = util.set_of(declared), util.set_of(names or NOTHING)
  if names then
    for _, schema in pairs(schemas or NOTHING) do
      add_properties(known, schema, 0)
    end
  end

  for _, name in ipairs(names or NOTHING) do
    local meant = not known[name] and spelling.meant(name, util.sorted_keys(known))
    if meant and not is_listed[meant] then
      diagnostics.report(
        ("history.redact lists '%s', which nothing declares; did you mean '%s'?"):format(name, meant)
      )
    end
  end
end

return M
