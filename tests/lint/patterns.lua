--- patterns.lua - refuses a literal pattern that begins with a repeat and can fail after it, such as "%s+$". source.lua
--- calls it. Lua tries such a pattern at every position, and each attempt runs to the end of the repeat, so the time is
--- quadratic in the length of a client's text. Anchor the pattern, as in "^.*%S", or begin it with a frontier, as in
--- "%f[%s]%s+$". The check does not find every slow pattern: two repeats that match the same characters are slow too.

local tokens_of = require "tokens"

local METHODS = { find = true, match = true, gmatch = true, gsub = true }
local REPEATS = { ["*"] = true, ["+"] = true, ["-"] = true }
local OPTIONAL = { ["*"] = true, ["?"] = true, ["-"] = true }

--- Returns the position after the single item that begins at `at`.
local function item_end(pattern, at)
  local first = pattern:sub(at, at)
  if first == "%" then
    local second = pattern:sub(at + 1, at + 1)
    if second == "f" then return item_end(pattern, at + 2) end
    return at + (second == "b" and 4 or 2)
  end
  if first ~= "[" then return at + 1 end
  at = at + (pattern:sub(at + 1, at + 1) == "^" and 2 or 1)
  repeat
    at = at + (pattern:sub(at, at) == "%" and 2 or 1)
  until at > #pattern or pattern:sub(at, at) == "]"
  return at + 1
end

--- Returns the quantifier of each item of a pattern, or "" if it has none. Parentheses are not items.
local function quantifiers_of(pattern)
  local quantifiers, at = {}, 1
  while at <= #pattern do
    if pattern:find("^[()]", at) then
      at = at + 1
    else
      at = item_end(pattern, at)
      quantifiers[#quantifiers + 1] = pattern:match("^[*+?-]?", at)
      at = at + #quantifiers[#quantifiers]
    end
  end
  return quantifiers
end

local function is_quadratic(pattern)
  local quantifiers = quantifiers_of(pattern)
  if pattern:find "^%^" or not REPEATS[quantifiers[1]] then return false end
  for i = 2, #quantifiers do
    if not OPTIONAL[quantifiers[i]] then return true end
  end
  return false
end

--- True if the arguments that follow tokens[at] end with `true`, which makes `find` search for plain text.
local function is_plain(tokens, at)
  repeat at = at + 1 until not tokens[at] or tokens[at].text == ")"
  return tokens[at - 1].text == "true"
end

--- True for the idiom `(text .. ","):gmatch "([^,]*),"`, which finds its separator at every attempt.
local function is_split(tokens, at, literal)
  local is_appended = at > 4 and tokens[at - 4].text == ".." and tokens[at - 2].text == ")"
  local separator = is_appended and tokens[at - 3].string
  if separator == "\\0" then return literal == "(%Z*)%z" end
  return separator and literal == ("([^%s]*)%s"):format(separator, separator)
end

local function check_file(path, tokens, problem)
  for i = 2, #tokens - 1 do
    if METHODS[tokens[i].text] and tokens[i - 1].text == ":" then
      local has_list = tokens[i + 1].text == "("
      local literal = tokens[has_list and i + 2 or i + 1].string
      local pattern = literal and literal:gsub("\\x%x%x", "x"):gsub("\\%d%d?%d?", "x"):gsub("\\.", "x")
      local is_exempt = has_list and is_plain(tokens, i) or is_split(tokens, i, literal)
      if pattern and is_quadratic(pattern) and not is_exempt then
        problem('%s:%d: the pattern "%s" can take quadratic time; see tests/lint/patterns.lua', path, tokens[i].line, literal)
      end
    end
  end
end

---@param sources table<string, string> the text of each Lua file, by its path in the repository
---@param problem fun(format: string, ...)
return function(sources, problem)
  for path, text in pairs(sources) do
    if path:find "^lua/" or path:find "^behaviors/" or path:find "^examples/" then check_file(path, tokens_of(text), problem) end
  end
end
