--- bytes.lua - carries any Lua string through JSON and URLs and back, so that the page can link to an id that
--- is not UTF-8. An invalid byte B travels as the code point U+10FF00 + B, which assets/dom.js shows as \xBB.

local core = require "dozor.core"

local M = {}

local STAND_IN = "\xf4\x8f([\xbe\xbf])([\x80-\xbf])" -- U+10FF80 to U+10FFFF

local function stand_in_of(byte)
  return string.char(0xf4, 0x8f, 0xbc + math.floor(byte:byte() / 64), 0x80 + byte:byte() % 64)
end

local function byte_of(high, low) return string.char((high:byte() - 0xbc) * 64 + low:byte() - 0x80) end

--- A stand-in in the user's own text is encoded too, or `decode` would change it.
local function encode_sequence(sequence)
  if core.to_utf8(sequence) == sequence and not sequence:find(STAND_IN) then return sequence end
  return (sequence:gsub(".", stand_in_of))
end

--- Returns valid UTF-8. Ordinary text is unchanged.
---@param bytes string
---@return string
function M.encode(bytes) return (bytes:gsub("[\x80-\xff][\x80-\xbf]*", encode_sequence)) end

--- The inverse of `encode`.
---@param text string
---@return string
function M.decode(text) return (text:gsub(STAND_IN, byte_of)) end

return M
