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

local TO_URL = { ["+"] = "-", ["/"] = "_", ["="] = "" }
local FROM_URL = { ["-"] = "+", ["_"] = "/" }
local INVALID_CHARACTER = { hex = "%X", base64 = "[^%w+/=]", base64url = "[^%w_-]" }

local function check_string(argument, value)
  if type(value) ~= "string" then check.fail(argument, "a string", value) end
  return value
end

--- Returns the decoded data if the text is exactly its encoding, and raises otherwise. OpenSSL's decoders are
--- lenient, so several strings would decode to the same signature (RFC 4648, section 3.5). The error does not
--- quote the text, which may be a credential.
---@param encoding "hex"|"base64"|"base64url"
local function check_canonical(encoding, text, data)
  if data and M[encoding .. "_encode"](data) == text then return data end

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
  return check_canonical("hex", text:lower(), core.hex_decode(text))
end

---@param data string
---@return string
function M.base64_encode(data) return core.base64_encode(check_string("data", data)) end

---@param text string
---@return string
function M.base64_decode(text)
  check_string("text", text)
  return check_canonical("base64", text, core.base64_decode(text))
end

---@param data string
---@return string
function M.base64url_encode(data) return (M.base64_encode(data):gsub("[+/=]", TO_URL)) end

---@param text string
---@return string
function M.base64url_decode(text)
  check_string("text", text)
  local standard = text:gsub("[-_]", FROM_URL) .. ("="):rep(-#text % 4)
  return check_canonical("base64url", text, core.base64_decode(standard))
end

return M
