--- codes.lua - refuses an error code that is not in the table of core/base/err.h. source.lua calls it.
---
--- In Lua, a string literal is a code if it is assigned to `code`, is compared with a field `code`, or is
--- passed for a parameter named `code`. In C, the compiler checks the ERR_ constants, and a literal code is
--- refused. Examples and the templates of `dozor new` are applications, whose codes are free.

local tokens_of = require "tokens"

local OPENS = { ["("] = 1, ["{"] = 1, ["["] = 1, [")"] = -1, ["}"] = -1, ["]"] = -1 }
local CHOOSES = { ["and"] = true, ["or"] = true }

local function text_at(tokens, at) return tokens[at] and tokens[at].text end

--- Returns the literals that the expression at `at` may evaluate to, and the position after the expression.
local function literals_of(tokens, at)
  local literals, first, depth = {}, at, 0
  while tokens[at] do
    local token, before = tokens[at], tokens[at - 1]
    local continues = at == first or CHOOSES[before.text] or CHOOSES[token.text]
    if depth == 0 and (token.text == "," or token.line > before.line and not continues) then break end
    depth = depth + (OPENS[token.text] or 0)
    if depth < 0 then break end
    if depth == 0 and token.string and continues then literals[#literals + 1] = token end
    at = at + 1
  end
  return literals, at
end

--- Returns the position of the parameter `code` in the list that opens at `at`, or nil.
local function code_position(tokens, at)
  for i = at + 1, #tokens, 2 do
    if tokens[i].text == "code" then return (i - at + 1) / 2 end
    if tokens[i].text == ")" or text_at(tokens, i + 1) ~= "," then return nil end
  end
end

--- Returns the name before the parenthesis at `at`. "M.f" becomes "module.f", as other files write it.
local function name_before(tokens, at, module)
  local name = text_at(tokens, at - 1)
  if not name or text_at(tokens, at - 2) ~= "." then return name, at - 1 end
  local owner = text_at(tokens, at - 3)
  return ("%s.%s"):format(owner == "M" and module or owner, name), at - 3
end

--- Adds the functions of a file that take a code to `file.takers` if they are local, or else to `shared`.
local function find_takers(file, shared)
  for at, token in ipairs(file.tokens) do
    if token.text == "(" then
      local name, first = name_before(file.tokens, at, file.module)
      if name and text_at(file.tokens, first - 1) == "function" then
        local takers = name:find(".", 1, true) and shared or file.takers
        takers[name] = code_position(file.tokens, at) or takers[name]
      end
    end
  end
end

--- Returns the position of the expression that the token at `at` introduces as a code, if it does.
local function code_after(file, at, shared)
  local tokens = file.tokens
  if tokens[at].text == "code" then
    local operator = (text_at(tokens, at + 1) or "") .. (text_at(tokens, at + 2) or "")
    if operator == "==" or operator == "~=" then return text_at(tokens, at - 1) == "." and at + 3, true end
    return text_at(tokens, at + 1) == "=" and at + 2
  end
  local name = tokens[at].text == "(" and name_before(tokens, at, file.module)
  local position = name and (file.takers[name] or shared[name])
  if not position then return nil end
  for _ = 2, position do
    at = select(2, literals_of(tokens, at + 1))
    if text_at(tokens, at) ~= "," then return nil end
  end
  return at + 1
end

--- The health checks have codes of their own.
local function with_checks(known)
  return setmetatable({}, { __index = function(_, code) return known[code] or require("dozor.health.checks").BY_CODE[code] end })
end

local function check_lua(file, shared, known, problem)
  if file.path:find "/health/" then known = with_checks(known) end
  for at = 1, #file.tokens do
    local first, is_comparison = code_after(file, at, shared)
    local literals = first and literals_of(file.tokens, first) or {}
    for _, literal in ipairs(literals) do
      if not known[literal.string] and (not is_comparison or literal == file.tokens[first]) then
        problem("%s:%d: the error code '%s' is not in core/base/err.h", file.path, literal.line, literal.string)
      end
    end
  end
end

---@param sources table<string, string> the text of each Lua file, by its path in the repository
---@param c_files table<string, string> the same for the files of core/, without their comments
---@param problem fun(format: string, ...)
return function(sources, c_files, problem)
  local known, files, shared = {}, {}, {}
  for name in (c_files["core/base/err.h"] or ""):gmatch 'X%(ERR_%u+, %-%d+, "([%l_]+)"' do
    known[name] = true
  end
  for path, text in pairs(sources) do
    if path:find "^behaviors/" or path:find "^lua/" and not path:find "^lua/dozor/cli/new/" then
      local file = { path = path, module = path:match "([^/]+)%.lua$", tokens = tokens_of(text), takers = {} }
      find_takers(file, shared)
      files[#files + 1] = file
    end
  end
  for _, file in ipairs(files) do
    check_lua(file, shared, known, problem)
  end
  for path, text in pairs(c_files) do
    for name in text:gmatch 'build_kstring%([^,]+, "code", "([^"]*)"' do
      problem("%s: write the error code '%s' as err_name(ERR_...)", path, name)
    end
  end
end
