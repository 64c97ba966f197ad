--- spelling.lua - decides whether one name is a misspelling of another.

local check = require "dozor.check"

local M = {}

local function initials(name) return (name:gsub("([^_])[^_]*", "%1")) end

local function sorted_letters(name)
  local letters = { name:byte(1, -1) }
  table.sort(letters)
  return string.char(unpack(letters))
end

--- How many edits may separate a misspelling from the known name. Other initials suggest another word, as in
--- `session` and `version`, or `before_save` and `before_move`.
local function edits_allowed(word, known)
  if #word == #known and sorted_letters(word) == sorted_letters(known) then return 2 end -- swapped letters
  local edits = #known > 3 and 2 or 1
  return initials(word) == initials(known) and edits or edits - 1
end

--- Returns the name of which `word` is probably a misspelling, if there is one.
---@param word string
---@param names string[]
---@return string?
function M.meant(word, names)
  local candidates = {}
  for _, name in ipairs(names) do
    if math.abs(#name - #word) <= 2 then candidates[#candidates + 1] = name end
  end
  table.sort(candidates)
  local near, distance = check.nearest(word, candidates)
  if distance <= 2 and distance <= edits_allowed(word, near) then return near end
end

--- Returns "; did you mean 'NAME'?" or an empty string, for the end of an error about an unknown word.
---@param word string
---@param names string[]
---@return string
function M.hint(word, names)
  local near = M.meant(word, names)
  return near and near ~= word and ("; did you mean '%s'?"):format(near) or ""
end

return M
