--- c_reference.lua - turns dozor.h into the Markdown of the C reference, for reference.lua.
---
--- The header is not parsed as C, but by its layout. A comment that is a rule of dashes begins a section, and
--- one that is followed by an empty line introduces the section. Any other comment describes one declaration
--- or field: the one below it, or the one on its line.

local M = {}

local function fail(text, ...) error("dozor.h: " .. text:format(...), 0) end

-- ------------------------------------------------------------------------------------------------ parsing --

--- The forms of a declaration. Each pattern captures the code to show; `name` finds the name in that code.
local FORMS = {
  { "^(#if defined.-\n#endif)\n", name = "[^\n]*" },
  { "^(#define [^\n]*\\\n.-[^\\])\n", name = "#define ([%w_]+)" },
  { "^(#define [^\n]*)\n", name = "#define ([%w_]+)" },
  { "^(typedef enum [%w_]+ %b{} [%w_]+;)", name = "([%w_]+);$" },
  { "^(typedef struct [%w_]+ %b{} [%w_]+;)", name = "([%w_]+);$", has_fields = true },
  { "^(typedef struct [%w_]+ [%w_]+;)", name = "([%w_]+);$" },
  { "^(typedef [%w_ ]+%(%*[%w_]+%)%b();)", name = "%(%*([%w_]+)" },
  { "^(struct [%w_]+;)", name = "([%w_]+);" },
  { "^(DZ_API [%w_ *]+%b();)", name = "([%w_]+)%(" },
  { "^(static inline [%w_ *]+%b())\n%b{}", name = "([%w_]+)%(" },
}

--- Removes the comment at the start of `source`. Returns its text, or nil if there is none, and the rest.
local function take_comment(source)
  local comment, rest = source:match "^ */%* (.-) %*/(.*)"
  if not comment then return nil, source end
  return comment:gsub("\n +%* ?", "\n"), rest
end

local function parse_fields(struct, body)
  local fields = {}
  while body:find "%S" do
    local above, rest = take_comment(body:match "^%s*(.*)")
    local code, after = rest:match "^%s*([^;/]+);(.*)"
    if not code then fail("cannot parse this field of %s: %s", struct, rest:match "%S[^\n]*" or above) end

    local name = code:match "%(%*([%w_]+)%)" or code:gsub("%b[]", ""):match "([%w_]+)$"
    local beside
    beside, body = take_comment(after)
    if not above == not beside then fail("%s.%s needs one comment, above it or on its line", struct, name) end
    fields[#fields + 1] = { name = name, code = code, comment = above or beside }
  end
  return fields
end

--- Removes the declaration at the start of `source`. Returns it and the rest.
local function take_declaration(source, above)
  for _, form in ipairs(FORMS) do
    local _, last, code = source:find(form[1])
    if code then
      local item = { name = code:match(form.name), code = code }
      -- Conditional code may declare several names, so its comment begins with the main one.
      if above and code:find "^#if" then item.name = above:match "^[%w_]+" end

      local rest = source:sub(last + 1)
      item.comment = above
      if not item.comment and rest:find "^ " then
        item.comment, rest = take_comment(rest)
      end
      if not item.comment then fail("%s has no comment", item.name) end

      if form.has_fields then item.fields = parse_fields(item.name, code:match "{(.*)}") end
      return item, rest
    end
  end
  fail("cannot parse this declaration: %s", source:match "[^\n]*")
end

--- Returns the header's introduction, and its sections. A section is a list of declarations.
local function parse(header)
  local introduction, source = take_comment(header)
  source = source:match '\nextern "C" {\n#endif\n(.*\n)#ifdef __cplusplus\n}'
  if not source then fail 'found no extern "C" block' end

  local sections = {}
  while source:find "%S" do
    local comment, rest = take_comment(source:match "^%s*(.*)")
    local title, section = comment and comment:match "^%-%-%-+ (.*) %-%-%-$", sections[#sections]
    if title then
      sections[#sections + 1], source = { title = title:gsub("^%l", string.upper) }, rest
    elseif not section then
      fail("this is not in a section: %s", source:match "%S[^\n]*")
    elseif comment and rest:find "^\n\n" then
      if #section > 0 or section.comment then fail("this comment describes no declaration: %s", comment) end
      section.comment, source = comment, rest
    else
      section[#section + 1], source = take_declaration(rest:match "^%s*(.*)", comment)
    end
  end
  return introduction:match "\n\n(.*)", sections
end

-- ---------------------------------------------------------------------------------------------- rendering --

--- Anchors are in lower case, so a macro's heading needs a suffix to distinguish DZ_VERSION from dz_version.
local function heading(name) return name:find "^DZ_" and name .. " (macro)" or name end

local function link(name)
  return ("[`%s`](#%s)"):format(name, heading(name):lower():gsub(" %(macro%)", "-macro"))
end

local BEFORE_ERROR = { with = true, ["or"] = true, returns = true }

--- Formats a word of a comment: a declared name or a page becomes a link, and another identifier becomes code.
--- `kinds` has "declared" or "error" for each name of the header, and `before` is the text before the word.
local function word(text, before, kinds)
  local name, stop = text:match "^(.-)(%.*)$"
  if kinds[name] == "declared" then return link(name) .. stop end
  if name:find "^docs/.*%.md$" then return ("[%s](../../%s)%s"):format(name, name:sub(6), stop) end

  -- Some error codes, such as `timeout`, are also ordinary words, so the word before them decides.
  local is_error = kinds[name] == "error" and (before:find "[:,] $" or BEFORE_ERROR[before:match "(%l+) $"])
  local is_code = is_error or name:find "_" or name:find "^%l+%.%l%l" or name == "NULL"
  return is_code and "`" .. name .. "`" .. stop or text
end

--- Formats running text. Code spans stay as they are, and strings, Lua tables and <files> become code spans.
local function prose(text, kinds)
  local out = {}
  text = text:gsub("\n", " ")
  while text ~= "" do
    local code = text:match "^%b``" or text:match '^%b""' or text:match "^%b{}" or text:match "^%b<>"
    local token = code or text:match "^[%w_][%w_./-]*" or text:sub(1, 1)
    out[#out + 1] = code and "`" .. code:gsub("`", "") .. "`" or word(token, table.concat(out), kinds)
    text = text:sub(#token + 1)
  end
  return table.concat(out)
end

local function add_code(out, language, code) out[#out + 1] = ("```%s\n%s\n```"):format(language, code) end

local function add_comment(out, comment, kinds)
  for paragraph in (comment .. "\n\n"):gmatch "(.-)\n\n" do
    if paragraph:find "^    " then
      local code = paragraph:sub(5):gsub("\n    ", "\n")
      add_code(out, code:find ";" and "c" or code:find "^cc " and "sh" or "lua", code)
    else
      -- A first sentence of one word is the paragraph's title.
      local text = prose(paragraph, kinds):gsub("^(%u%l+%.) ", "**%1** ")
      out[#out + 1] = text:gsub(" Errors: ", "\n\n**Errors:** ")
    end
  end
end

local function add_declaration(out, item, kinds)
  local code, fields = item.code, {}
  if item.fields then
    local lines = { code:match "^[^\n]*" }
    for i, field in ipairs(item.fields) do
      lines[i + 1] = "    " .. field.code .. ";"
      fields[i] = ("- **`%s`**: %s"):format(field.name, prose(field.comment, kinds))
    end
    code = table.concat(lines, "\n") .. code:match "\n[^\n]*$"
  elseif code:find "^DZ_API " then
    code = code:gsub("^DZ_API ", ""):gsub("\n       ", "\n") -- continuation lines stay aligned
  end

  out[#out + 1] = "### " .. heading(item.name)
  add_code(out, "c", (code:gsub(" +\\\n *", " ")))
  add_comment(out, item.comment, kinds)
  if item.fields then out[#out + 1] = table.concat(fields, "\n") end
end

--- Returns the body of the page: the header's introduction, an index, and the sections. Raises an error if a
--- declaration cannot be parsed, or if a declaration or a field has no comment.
---@param header string the text of dozor.h
---@return string
function M.render(header)
  local introduction, sections = parse(header)

  local kinds, index = {}, {}
  for code in header:gmatch "DZ_ERROR_([%u_]+) =" do
    kinds[code:lower()] = "error"
  end
  for i, section in ipairs(sections) do
    local links = {}
    for j, item in ipairs(section) do
      kinds[item.name], links[j] = "declared", link(item.name)
    end
    index[i] = ("- **%s:** %s"):format(section.title, table.concat(links, ", "))
  end

  local out = { "## Conventions" }
  add_comment(out, introduction, kinds)
  out[#out + 1] = "## Index\n\n" .. table.concat(index, "\n")
  for _, section in ipairs(sections) do
    out[#out + 1] = "## " .. section.title
    if section.comment then add_comment(out, section.comment, kinds) end
    for _, item in ipairs(section) do
      add_declaration(out, item, kinds)
    end
  end
  return table.concat(out, "\n\n")
end

return M
