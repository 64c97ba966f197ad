--- words.lua - keeps the implementation's terms out of the text that users read: the product's messages, the public
--- annotations and the guides. source.lua calls it. Code, which includes a string without a space, is not checked.

local tokens_of = require "tokens"

--- A pattern for each private term, and what to write instead. "Mark" is fine as a verb.
local INSTEAD = {
  ["units?"] = "shared child or shared tree",
  ["owners?"] = "the node or the process",
  ["activations?"] = "the child's process",
  ["guests?"] = "remote child",
  ["lanes?"] = "retry queue",
  ["hints?"] = "wakeup",
}
for word in ("a the its their no on stopped"):gmatch "%S+" do INSTEAD[word .. " marks?"] = "desired state" end

--- Phrases in which these words have their everyday meaning.
local ALLOWED = { "systemd unit", "unit test", "wrong unit", "file's owner", "by their owner", "owner of the tables", 'mean" hint', "detail, hint" }

local function check_text(path, line, text, problem)
  text = text:lower():gsub("%b``", "")
  for _, phrase in ipairs(ALLOWED) do text = text:gsub(phrase, "") end
  for pattern, instead in pairs(INSTEAD) do
    local term = text:match("%f[%w_$]" .. pattern .. "%f[^%w_]")
    if term then problem("%s:%d: users do not know the term '%s'; write %s", path, line, term, instead) end
  end
end

local function each_line(text, visit)
  local number = 0
  for line in (text .. "\n"):gmatch "([^\n]*)\n" do
    number = number + 1
    visit(line, number)
  end
end

--- The pages of docs/look-up/reference/ contain the public annotations, so those are checked too.
local function check_page(path, text, problem)
  local is_code = false
  each_line(text, function(line, number)
    if line:find "^ *```" or line:find "^~~~" then is_code = not is_code end
    if not is_code and not line:find "^    " then check_text(path, number, line, problem) end
  end)
end

--- Checks the strings of C or JavaScript, except in comments and in the names of CSS classes.
local function check_quoted(path, text, problem)
  each_line(text, function(line, number)
    line = line:gsub("/%* .*", ""):gsub("^ +%* .*", ""):gsub("// .*", ""):gsub("class: %b''", ""):gsub("%$%b{}", "")
    for _, quoted in line:gmatch "([\"'`])(.-)%1" do
      if quoted:find " " then check_text(path, number, quoted, problem) end
    end
  end)
end

---@param path string in the repository
---@param text string
---@param problem fun(format: string, ...)
return function(path, text, problem)
  local is_product = path:find "^core/" or path:find "^lua/" or path:find "^behaviors/"
  if path:find "%.md$" then
    if not is_product and not path:find "^tests/" then check_page(path, text, problem) end
  elseif is_product and path:find "%.lua$" then
    for _, token in ipairs(tokens_of(text)) do
      local is_prose = token.string and token.string:find " " and not token.string:find "SELECT "
      if is_prose then check_text(path, token.line, token.string, problem) end
    end
  elseif is_product and (path:find "%.[ch]$" or path:find "%.js$") then
    check_quoted(path, text, problem)
  end
end
