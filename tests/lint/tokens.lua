--- tokens.lua - splits a Lua source into tokens, for the checks of source.lua.

--- Returns the end position of the string or comment that begins at `at`, and the string's contents.
local function skip(text, at)
  local is_comment = text:sub(at, at + 1) == "--"
  local from = is_comment and at + 2 or at
  local level = text:match("^%[(=*)%[", from)
  if level then
    local first, last = text:find("]" .. level .. "]", from, true)
    return last or #text, not is_comment and text:sub(from + #level + 2, (first or 0) - 1) or nil
  end
  if is_comment then return (text:find("\n", at, true) or #text + 1) - 1 end
  local last = at + 1
  while last <= #text and text:byte(last) ~= text:byte(at) do
    last = last + (text:sub(last, last) == "\\" and 2 or 1)
  end
  return last, text:sub(at + 1, last - 1)
end

--- Returns the tokens of a Lua source, without comments: { text = "require", line = 3 } or { string = "x", line = 3 }.
local function tokens_of(text)
  local tokens, at, line = {}, 1, 1
  while at <= #text do
    local last, token
    if text:find("^['\"]", at) or text:find("^%-%-", at) or text:find("^%[=*%[", at) then
      local value
      last, value = skip(text, at)
      token = value and { string = value, line = line }
    else
      local space = text:match("^%s+", at)
      local word = space or text:match("^[%w_]+", at) or text:match("^%.+", at) or text:sub(at, at)
      last, token = at + #word - 1, not space and { text = word, line = line } or nil
    end
    tokens[#tokens + 1] = token
    line, at = line + select(2, text:sub(at, last):gsub("\n", "")), last + 1
  end
  return tokens
end

local by_text = {} -- several checks read each file

return function(text)
  by_text[text] = by_text[text] or tokens_of(text)
  return by_text[text]
end
