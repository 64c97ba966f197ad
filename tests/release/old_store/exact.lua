--- exact.lua - exact comparisons, also with what the old program has seen.
local dozor = require "dozor"

local M = {}

--- Returns a text that is the same only for the same values. It tells 1 from 1LL, and [] from {}.
local function spell(value)
  if type(value) == "number" then return value ~= value and "nan" or ("%.17g"):format(value) end
  if type(value) == "string" then return ("%q"):format(value) end
  if type(value) ~= "table" then return tostring(value) end
  if next(value) == nil then return dozor.json.encode(value) end

  local entries = {}
  for key, item in pairs(value) do
    table.insert(entries, spell(key) .. "=" .. spell(item))
  end
  table.sort(entries)
  return "{" .. table.concat(entries, ",") .. "}"
end

local function compare(what, actual, expected)
  if actual == expected then return end

  -- The texts can be long, so the error shows only the surroundings of their first difference.
  local at = 1
  while actual:byte(at) == expected:byte(at) do
    at = at + 1
  end
  local from, to = math.max(1, at - 100), at + 100
  error(("%s: expected %s, got %s"):format(what, expected:sub(from, to), actual:sub(from, to)), 3)
end

--- Raises an error unless the two values are exactly the same.
---@param what string names the value in the error
function M.equal(what, actual, expected) compare(what, spell(actual), spell(expected)) end

--- Under the old program, writes the text to a file. Returns the file's text.
---@param name string
---@param text string
---@return string
function M.old_text(name, text)
  if os.getenv "PHASE" == "fill" then
    local file = assert(io.open(name .. ".seen", "wb"))
    assert(file:write(text))
    assert(file:close())
  end

  local file = assert(io.open(name .. ".seen", "rb"))
  local saved = file:read "*a"
  file:close()
  return saved
end

--- Raises an error unless the old program has passed the same value under this name.
---@param name string
function M.unchanged(name, value)
  local text = spell(value)
  compare(name, text, M.old_text(name, text))
end

return M
