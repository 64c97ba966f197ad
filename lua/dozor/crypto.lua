--- crypto.lua - `dozor.crypto`: hashes, random bytes, and the encodings of RFC 4648. `_meta/dozor.lua`
--- documents the functions.

local bit = require "bit"
local buffer = require "string.buffer"
local core = require "dozor.core"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"

local M = {}

M.sha256 = core.sha256
M.hmac_sha256 = core.hmac_sha256
M.random_bytes = core.random_bytes
M.equal = core.secrets_equal

local band, lshift, rshift, byte, char = bit.band, bit.lshift, bit.rshift, string.byte, string.char

---@class dozor.crypto.Alphabet
---@field name string
---@field digits string
---@field width integer the number of bits in one digit
---@field values table<integer, integer> the value of each digit, by its character code

---@return dozor.crypto.Alphabet
local function new_alphabet(name, digits, width)
  local values = {}
  for i = 1, #digits do
    values[byte(digits, i)] = i - 1
  end
  return { name = name, digits = digits, width = width, values = values }
end

local ALPHANUMERIC = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
local HEX = new_alphabet("hex", "0123456789abcdef", 4)
local BASE64 = new_alphabet("base64", ALPHANUMERIC .. "+/", 6)
local BASE64URL = new_alphabet("base64url", ALPHANUMERIC .. "-_", 6)

local function check_string(argument, value)
  if type(value) ~= "string" then check.fail(argument, "a string", value) end
end

--- Encodes without padding. `pending` contains the `count` bits that do not yet fill a digit.
---@param alphabet dozor.crypto.Alphabet
local function encode(alphabet, data)
  check_string("data", data)
  local digits, width = alphabet.digits, alphabet.width
  local out = buffer.new()
  local pending, count = 0, 0
  for i = 1, #data do
    pending = lshift(pending, 8) + byte(data, i)
    count = count + 8
    while count >= width do
      count = count - width
      out:put(char(byte(digits, rshift(pending, count) + 1)))
      pending = band(pending, lshift(1, count) - 1)
    end
  end
  if count > 0 then out:put(char(byte(digits, lshift(pending, width - count) + 1))) end
  return out:tostring()
end

--- The error does not quote the text, which may be a credential.
---@param alphabet dozor.crypto.Alphabet
local function fail_invalid(alphabet, reason)
  errors.raise("bad_argument", ("invalid %s: %s"):format(alphabet.name, reason), { argument = "text" })
end

--- Decodes digits without padding. Unused bits at the end must be zero (RFC 4648, section 3.5); otherwise
--- several strings would decode to the same signature.
---@param alphabet dozor.crypto.Alphabet
local function decode(alphabet, text)
  local values, width = alphabet.values, alphabet.width
  local out = buffer.new()
  local pending, count = 0, 0
  for i = 1, #text do
    local value = values[byte(text, i)]
    if not value then fail_invalid(alphabet, ("unexpected character at position %d"):format(i)) end
    pending = lshift(pending, width) + value
    count = count + width
    if count >= 8 then
      count = count - 8
      out:put(char(rshift(pending, count)))
      pending = band(pending, lshift(1, count) - 1)
    end
  end
  if count >= width then fail_invalid(alphabet, "wrong length") end
  if pending ~= 0 then fail_invalid(alphabet, "the unused bits of the last character are not zero") end
  return out:tostring()
end

---@param data string
---@return string
function M.hex_encode(data) return encode(HEX, data) end

---@param text string
---@return string
function M.hex_decode(text)
  check_string("text", text)
  return decode(HEX, text:lower())
end

---@param data string
---@return string
function M.base64_encode(data)
  local text = encode(BASE64, data)
  return text .. ("="):rep(-#text % 4)
end

---@param text string
---@return string
function M.base64_decode(text)
  check_string("text", text)
  if #text % 4 ~= 0 then fail_invalid(BASE64, "wrong length") end
  local padding = text:sub(-2):match "=?=?$"
  return decode(BASE64, text:sub(1, #text - #padding))
end

---@param data string
---@return string
function M.base64url_encode(data) return encode(BASE64URL, data) end

---@param text string
---@return string
function M.base64url_decode(text)
  check_string("text", text)
  return decode(BASE64URL, text)
end

return M
