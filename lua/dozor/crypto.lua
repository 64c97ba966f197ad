--- crypto.lua - `dozor.crypto`: hashes, random bytes, and the encodings of RFC 4648. `_meta/dozor.lua`
--- documents the functions.

local core = require "dozor.core"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"

local M = {}

M.sha256 = core.sha256
M.hmac_sha256 = core.hmac_sha256
M.random_bytes = core.random_bytes
M.equal = core.secrets_equal

local INVALID_CHARACTER = { hex = "%X", base64 = "[^%w+/=]", base64url = "[^%w_-]" }

local function check_string(argument, value)
  if type(value) ~= "string" then check.fail(argument, "a string", value) end
  return value
end

--- Returns the decoded data, or raises if there is none. The error does not quote the text, which may be a
--- credential.
---@param encoding "hex"|"base64"|"base64url"
local function check_decoded(encoding, text, data)
  if data then return data end

  local at = text:find(INVALID_CHARACTER[encoding])
  local reason = at and ("unexpected character at position %d"):format(at) or "wrong length or padding"
  errors.raise("bad_argument", ("invalid %s: %s"):format(encoding, reason), { argument = "text" })
end

---@param data string
---@return string
function M.hex_encode(data) return core.hex_encode(check_string("data", data)) end

---@param text string
---@return string
function M.hex_decode(text)
  check_string("text", text)
  return check_decoded("hex", text, core.hex_decode(text))
end

---@param data string
---@return string
function M.base64_encode(data) return core.base64_encode(check_string("data", data)) end

---@param text string
---@return string
function M.base64_decode(text)
  check_string("text", text)
  return check_decoded("base64", text, core.base64_decode(text))
end

---@param data string
---@return string
function M.base64url_encode(data) return core.base64_encode(check_string("data", data), true) end

---@param text string
---@return string
function M.base64url_decode(text)
  check_string("text", text)
  return check_decoded("base64url", text, core.base64_decode(text, true))
end

return M
