--- excerpt.lua - the text of a statement as an operator may see it. A program may have put its clients' data
--- into literals, so each becomes "?". The lexical rules are those of PostgreSQL's manual, section 4.1.

local core = require "dozor.core"

local M = {}

local READ_BYTES, MAX_BYTES = 4096, 300

--- Returns the position after the quote that closes the string or the identifier which begins at `at`.
local function after_quoted(sql, at, has_escapes)
  local quote = sql:sub(at, at)
  local special = has_escapes and "['\\]" or quote

  local found = sql:find(special, at + 1)
  while found do
    local is_escape = sql:sub(found, found) == "\\" or sql:sub(found + 1, found + 1) == quote
    if not is_escape then return found + 1 end
    found = sql:find(special, found + 2)
  end
  return #sql + 1
end

--- A string that follows on another line continues an E'' string, and so has escapes too.
local function after_escaped_string(sql, at)
  local after = after_quoted(sql, at, true)
  local position = after
  while sql:find("^%s", position) or sql:find("^%-%-", position) do
    position = sql:match("^%s+()", position) or sql:match("^[^\r\n]*()", position)
  end

  if sql:find("^'", position) then return after_escaped_string(sql, position) end
  return after
end

local function after_text(sql, from, text)
  local _, last = sql:find(text, from, true)
  return (last or #sql) + 1
end

--- Comments nest.
local function after_comment(sql, at)
  local depth = 0
  repeat
    local pair = sql:sub(at, at + 1)
    if pair == "/*" then depth = depth + 1 end
    if pair == "*/" then depth = depth - 1 end
    at = at + ((pair == "/*" or pair == "*/") and 2 or 1)
  until depth == 0 or at > #sql
  return at
end

--- Returns the position after the token at `at`, and the token's replacement, if it has one.
local function read_token(sql, at)
  if sql:find("^'", at) then return after_quoted(sql, at), "?" end
  if sql:find("^[eE]'", at) then return after_escaped_string(sql, at + 1), "?" end
  if sql:find('^"', at) then return after_quoted(sql, at) end
  if sql:find("^%-%-", at) then return sql:match("^[^\r\n]*()", at), " " end
  if sql:find("^/%*", at) then return after_comment(sql, at), " " end

  local parameter = sql:match("^%$%d+()", at)
  if parameter then return parameter end
  local tag = sql:match("^%$[%w_\128-\255]*%$", at)
  if tag then return after_text(sql, at + #tag, tag), "?" end
  local number = sql:match("^%d[%w_.]*()", at)
  if number then return number, "?" end
  return sql:match("^[%a_\128-\255][%w_$\128-\255]*()", at) or at + 1
end

--- Returns the beginning of a statement as one printable line, without literals and comments.
---@param sql string
---@return string
function M.of(sql)
  local head, parts, at = sql:sub(1, READ_BYTES), {}, 1
  while at <= #head do
    local after, replacement = read_token(head, at)
    parts[#parts + 1] = replacement or head:sub(at, after - 1)
    at = after
  end

  local line = table.concat(parts):gsub("%s+", " "):gsub("^ ", ""):gsub(" $", "")
  local is_truncated = #line > MAX_BYTES or #head < #sql
  return core.printable(line:sub(1, MAX_BYTES)) .. (is_truncated and "..." or "")
end

return M
