--- reference.lua - writes docs/look-up/reference/ from the LuaLS annotations in lua/dozor/_meta, the comments
--- at the top of behaviors/*.lua, the output of `dozor run --help`, and dozor.h. Each module gets a page, and
--- reference.md.in has the other pages. It fails if the C code has an event type or a field that the
--- annotations leave out, or if a declaration in dozor.h has no comment.
---
---     dozor run scripts/reference.lua            write the pages, and delete any other page in their folder
---     dozor run scripts/reference.lua --check    fail if a page is out of date

local c_reference = require "c_reference"
local dozor = require "dozor"

local ROOT = arg[0]:gsub("[^/]*$", "") .. "../"
local FOLDER = "docs/look-up/reference/"

--- The C files that contain field tables, and the classes that must document all of their fields.
local FIELD_TABLES = {
  ["core/supervisor/machine/spec.c"] = {
    "SupervisorSpec",
    "ChildSpec",
    "RestartIntensity",
    "RestartBackoff",
    "Selector",
  },
  ["core/host/config.c"] = { "ClusterConfig", "TlsFiles" },
  ["core/cli/config_up.c"] = { "UpConfig", "UpNode" },
}

local function fail(text, ...)
  io.stderr:write("reference: ", text:format(...), "\n")
  os.exit(1)
end

local function read(path)
  local file = io.open(ROOT .. path)
  if not file then return nil end
  local text = file:read "*a"
  file:close()
  return text
end

--- Returns the sorted names, without the extension, of the files that have this extension.
local function list_files(folder, extension)
  local names, scan = {}, assert(dozor.uv.fs_scandir(ROOT .. folder))
  for name in dozor.uv.fs_scandir_next, scan do
    names[#names + 1] = name:match("^(.*)%." .. extension .. "$")
  end
  table.sort(names)
  return names
end

-- ------------------------------------------------------------------------------------------------ parsing --

--- Splits "TYPE description". A type has spaces only inside brackets, and after a colon or a comma.
local function split_type(text)
  local depth = 0
  for i = 1, #text do
    local c = text:sub(i, i)
    if c:find "[({<]" then depth = depth + 1 end
    if c:find "[)}>]" then depth = depth - 1 end
    if c == " " and depth == 0 and not text:sub(i - 1, i - 1):find "[:,]" then
      return text:sub(1, i - 1), text:sub(i + 1)
    end
  end
  return text, ""
end

local EXPERIMENTAL = "**[Experimental](../../operate/upgrading.md#stable-and-experimental).**"

--- Adds one comment line, without its three dashes. An indented line continues the tag above it. Other text
--- describes the next field or value if a class or an alias has begun, and otherwise the item.
local function add_line(item, line)
  local tag, rest = line:match "^@(%l+) ?(.*)"
  if line:find "^| " then
    tag, rest = "value", line:sub(3)
  end
  if line == "**Experimental.**" and item.kind == "class" then -- it marks the next field
    item.last, item.above = nil, EXPERIMENTAL
  elseif line == "**Experimental.**" then
    item.is_experimental = true
  elseif tag == "class" or tag == "alias" or tag == "meta" then
    item.kind = tag
    item.name, item.rest = rest:match "^(%S*) ?(.*)"
  elseif tag then
    item.last = { tag = tag, text = rest, above = item.above }
    item.tags[#item.tags + 1], item.above = item.last, nil
  elseif item.last and line:find "^  " then
    item.last.text = item.last.text .. " " .. line:match "^ *(.*)"
  elseif item.kind == "class" or item.kind == "alias" then
    item.last, item.above = nil, (item.above and item.above .. " " or "") .. line:match "^ *(.*)"
  elseif item.last then
    fail("indent this line, or move it above the tags: %s", line)
  else
    item.text[#item.text + 1] = line:gsub("^ ", "")
  end
end

--- The annotated items of a file, in order. A function is also listed in the `functions` of its class.
local function parse(source)
  local items, owners, item = {}, {}, nil
  for line in (source .. "\n"):gmatch "(.-)\n" do
    local owner, call, name, parameters = line:match "^function ([%w_.]+)([.:])([%w_]+)(%b())"
    if line:find "^%-%-%-" then
      item = item or { text = {}, tags = {}, functions = {} }
      add_line(item, line:sub(4))
    elseif item then
      if owner then
        item.kind, item.name, item.call, item.parameters = "function", name, call, parameters
        if owners[owner] then
          table.insert(owners[owner].functions, item)
          item.is_experimental = item.is_experimental or owners[owner].is_experimental
        end
      elseif item.kind == "class" then
        owners[line:match "^local ([%w_]+)" or line:match "^([%w_.]+) =" or ""] = item
      end
      items[#items + 1], item = item, nil
    elseif owner and owners[owner] then
      fail("%s.%s has no annotation", owner, name)
    end
  end
  return items
end

--- Classes with a name in lower case are modules. `types` has the other classes and the aliases. Both are lists
--- that are also indexed by name.
local modules, types = {}, {}
for _, file in ipairs(list_files("lua/dozor/_meta", "lua")) do
  local is_public = file ~= "core"
  local items = is_public and parse(read("lua/dozor/_meta/" .. file .. ".lua")) or {}
  for _, item in ipairs(items) do
    if item.kind == "class" and not item.name:find "%u" then
      if item.name == items[1].name then item.text = { unpack(items[1].text) } end
      modules[#modules + 1], modules[item.name] = item, item
    elseif item.kind == "class" or item.kind == "alias" then
      item.short = item.name:gsub("^dozor%.", "")
      types[#types + 1], types[item.short] = item, item
    end
  end
end

-- ------------------------------------------------------------------------------------------- completeness --

local function require_described(what, name, type_names)
  for _, type_name in ipairs(type_names) do
    for _, tag in ipairs(types[type_name].tags) do
      local declared = tag.tag == "field" and tag.text:match "^%S+ " .. split_type(tag.text:match " (.*)")
      if (declared or split_type(tag.text)):find("%f[%w_]" .. name .. "%f[^%w_]") then return end
    end
  end
  fail("the %s '%s' is missing from %s in lua/dozor/_meta", what, name, table.concat(type_names, " or "))
end

local function matches(what, text, pattern)
  if not text or not text:find(pattern) then fail("found no %s; has the code moved?", what) end
  return text:gmatch(pattern)
end

local host_table = read("core/host/config.c"):match "struct field host_fields%b[] = (%b{})"
local is_host_option = {}
for name in matches("host options", host_table, '{"([%l_]+)", FIELD_') do
  is_host_option[name] = true
end
local event_types = read("core/proc/request.h"):match "#define EVENT_TYPES(.-)\n\n"
for name in matches("event types", event_types, '"([%l_]+)"') do
  require_described("event type", name, { "EventType" })
end
for path, type_names in pairs(FIELD_TABLES) do
  for name in matches("fields in " .. path, read(path), '{"([%l_]+)", [.%l =]*FIELD_') do
    if not is_host_option[name] then require_described("field", name, type_names) end
  end
end

-- ---------------------------------------------------------------------------------------------- rendering --

local function anchor(heading) return "#" .. heading:lower():gsub("[^%w _-]", ""):gsub(" ", "-") end

local function link(text, heading) return ("[`%s`](%s)"):format(text, anchor(heading or text)) end

--- Escapes the characters outside code spans that Markdown would interpret as HTML.
local function prose(text)
  return (text:gsub("([^`]*)(`?[^`]*`?)", function(plain, code) return plain:gsub("<", "&lt;") .. code end))
end

--- The annotations use a generic only so that editors find a reference's class from its supervisor's name.
local GENERICS = { ["`T`"] = "string", T = "dozor.EntityRef" }

--- Formats a type as code, with a link for each of dozor's own types.
local function type_text(text)
  text = GENERICS[text] or text
  local linked = text:gsub("<", "&lt;"):gsub("%[%]", "&#91;]"):gsub("dozor%.([%w.]*%w)", function(short)
    local target = types[short] and short or "dozor." .. short
    return ("[%s](%s)"):format(target, anchor(target))
  end)
  return linked == text and "`" .. text .. "`" or "<code>" .. linked .. "</code>"
end

local function add_table(out, head, rows)
  if #rows == 0 then return end
  local is_last_used = false
  for _, row in ipairs(rows) do
    is_last_used = is_last_used or row[#head] ~= ""
  end
  if not is_last_used then head[#head] = nil end
  local lines = { "| " .. table.concat(head, " | ") .. " |", ("|---"):rep(#head) .. "|" }
  for _, row in ipairs(rows) do
    for i, cell in ipairs(row) do
      row[i] = cell:gsub("|", "\\|")
    end
    lines[#lines + 1] = "| " .. table.concat(row, " | ", 1, #head) .. " |"
  end
  out[#out + 1] = table.concat(lines, "\n")
end

--- A tag's description is either above it or on its line. If it has both, one belongs to the previous tag.
local function description(tag, on_line)
  if tag.above and on_line ~= "" then fail("'%s' has a second description: %s", tag.text, tag.above) end
  return prose(tag.above or on_line)
end

--- Adds an item's description, and its parameters, results, fields and values.
local function add_body(out, item)
  local text = table.concat(item.text, "\n"):match "^%s*(.-)%s*$"
  if item.is_experimental then out[#out + 1] = EXPERIMENTAL end
  if text ~= "" then out[#out + 1] = prose(text) end
  local rows = { param = {}, field = {}, value = {} }
  for _, tag in ipairs(item.tags) do
    if tag.tag == "param" or tag.tag == "field" then
      local name, rest = tag.text:match "^(%S+) (.*)"
      local kind, meaning = split_type(rest)
      table.insert(rows[tag.tag], { "`" .. name .. "`", type_text(kind), description(tag, meaning) })
    elseif tag.tag == "return" then
      local kind, rest = split_type(tag.text)
      local name, meaning = rest:match "^(%S*) ?(.*)"
      if name:find "," then fail("give each result its own @return: %s", tag.text) end
      local label = name == "" and "*returns*" or "*returns* `" .. name .. "`"
      table.insert(rows.param, { label, type_text(kind), prose(meaning) })
    elseif tag.tag == "value" then
      local value, meaning = split_type(tag.text)
      table.insert(rows.value, { type_text(value), description(tag, meaning) })
    elseif tag.tag == "overload" then
      local kind, meaning = split_type(tag.text)
      out[#out + 1] = ("`%s%s` %s"):format(item.name:match "%w+$", kind:sub(4), prose(meaning))
    end
  end
  add_table(out, { "name", "type", "meaning" }, rows.param)
  add_table(out, { "field", "type", "meaning" }, rows.field)
  add_table(out, { "value", "meaning" }, rows.value)
end

local function add_function(out, level, prefix, fn)
  local name = prefix .. fn.call .. fn.name
  out[#out + 1] = ("%s %s\n\n`%s%s`"):format(level, name, name, fn.parameters)
  add_body(out, fn)
end

local function add_type(out, item)
  out[#out + 1] = "## " .. item.short
  if item.kind == "alias" and item.rest ~= "" then out[#out + 1] = type_text(item.rest) end
  local parent = item.kind == "class" and item.rest:match "^: (.+)"
  add_body(out, item)
  if parent then
    out[#out + 1] = "This type also has the fields of "
      .. parent:gsub("[%w.]+", type_text):gsub(", ", " and ")
      .. "."
  end
  for _, fn in ipairs(item.functions) do
    add_function(out, "###", item.short, fn)
  end
  item.is_shown = true
end

--- Each `@@NAME ARGUMENT...` in reference.md.in is replaced with the output of the function with that name.
local SECTIONS = {}

local MAX_ESSENTIALS = 50
local essential_count = 0

--- Takes names without "dozor.", such as "call" or "http.routes".
function SECTIONS.essentials(out, names)
  local links = {}
  for name in names:gmatch "%S+" do
    links[#links + 1] = link(name, "dozor." .. name)
  end
  essential_count = essential_count + #links
  if essential_count > MAX_ESSENTIALS then fail("more than %d functions are essential", MAX_ESSENTIALS) end
  out[#out + 1] = table.concat(links, ", ")
end

local function function_links(module)
  local links = {}
  for i, fn in ipairs(module.functions) do
    local note = fn.is_experimental and not module.is_experimental and " (experimental)" or ""
    links[i] = link(fn.name, module.name .. "." .. fn.name) .. note
  end
  table.sort(links)
  return table.concat(links, ", ")
end

function SECTIONS.modules(out)
  local lines = {}
  table.sort(modules, function(a, b) return a.name < b.name end)
  for i, module in ipairs(modules) do
    local note = module.is_experimental and " (experimental)" or ""
    lines[i] = ("- [%s](%s)%s: %s"):format(module.name, anchor(module.name), note, function_links(module))
  end
  out[#out + 1] = table.concat(lines, "\n")
end

function SECTIONS.types(out, names)
  for name in names:gmatch "%S+" do
    add_type(out, types[name] or fail("there is no type %s", name))
  end
end

function SECTIONS.other_types(out)
  for _, item in ipairs(types) do
    if not item.is_shown then add_type(out, item) end
  end
end

function SECTIONS.options(out)
  local pipe = assert(io.popen(("'%s' run --help"):format(dozor.uv.exepath():gsub("'", "'\\''"))))
  local help, rows = pipe:read("*a"):gsub("\n     +", " "), {}
  pipe:close()
  for name, value, meaning in matches("options of dozor run", help, "\n  %-%-([%l-]+)( ?%S*)  +([^\n]+)") do
    local key = name:gsub("-", "_")
    local option = ("`--%s%s`"):format(name, value:gsub(" $", ""))
    rows[#rows + 1] = { option, is_host_option[key] and "`" .. key .. "`" or "", prose(meaning) }
  end
  add_table(out, { "option", "key in `host`", "meaning" }, rows)
end

function SECTIONS.behaviors(out)
  local names, path_of = { "dataset", "program" }, {
    dataset = "lua/dozor/durable/behaviors/dataset.lua",
    program = "lua/dozor/program/behaviors/program.lua",
  }
  for _, name in ipairs(list_files("behaviors", "lua")) do
    path_of[name] = "behaviors/" .. name .. ".lua"
    table.insert(names, name)
  end
  table.sort(names)

  for _, name in ipairs(names) do
    local path = path_of[name]
    local source = read(path)
    local comment = ("\n" .. source:match "^(.-)\n\n"):gsub("\n%-%-%- ", "\n    "):gsub("\n%-%-%-", "\n")
    out[#out + 1] = ("## %s\n\n[%s](../../../%s)\n%s"):format(name, path, path, comment)
    for _, item in ipairs(parse(source)) do
      if item.kind == "function" and #item.tags > 0 then add_function(out, "###", name, item) end
    end
  end
end

function SECTIONS.c_api(out)
  local is_ok, text = pcall(c_reference.render, read "core/include/dozor.h")
  out[#out + 1] = is_ok and text or fail("%s", text)
end

-- -------------------------------------------------------------------------------------------------- pages --

local NOTICE = "<!-- Generated by scripts/reference.lua. Edit scripts/reference.md.in or lua/dozor/_meta. -->"

--- `pages` has the text of each page by name, and `targets` has the link to each heading by anchor.
local pages, targets = {}, {}

local function add_page(name, text)
  if pages[name] then fail("two pages have the name %s", name) end
  pages[name] = text:gsub("\n", "\n\n" .. NOTICE .. "\n", 1):gsub("\n*$", "\n", 1)
  for level, heading in ("\n" .. text):gmatch "\n(#+) ([^\n]+)" do
    if targets[anchor(heading)] then fail("two headings have the anchor %s", anchor(heading)) end
    targets[anchor(heading)] = name .. ".md" .. (level == "#" and "" or anchor(heading))
  end
end

local function expand(name, arguments)
  local out = {}
  SECTIONS[name](out, arguments)
  return table.concat(out, "\n\n")
end

for name, text in read("scripts/reference.md.in"):gsub("@@page ", "\0"):gmatch "%z(%S+)\n(%Z*)" do
  add_page(name, (text:gsub("@@([%l_]+) ?([^\n]*)", expand)))
end

for _, module in ipairs(modules) do
  local out = { "# " .. module.name }
  add_body(out, module)
  out[#out + 1] = "Functions: " .. function_links(module)
  for _, fn in ipairs(module.functions) do
    add_function(out, "##", module.name, fn)
  end
  add_page(module.name:match "[^.]+$", table.concat(out, "\n\n"))
end

-- A link that is only an anchor leads to whichever page has that heading.
for name, text in pairs(pages) do
  pages[name] = text:gsub(
    "%]%((#.-)%)",
    function(target)
      return "]("
        .. (targets[target] or fail("%s.md links to %s, which is not a heading", name, target))
        .. ")"
    end
  )
end

if arg[1] and arg[1] ~= "--check" then fail("unknown argument '%s'; the only option is --check", arg[1]) end

--- Writes a page, or deletes it if `text` is nil.
local function update(name, text)
  local path = FOLDER .. name .. ".md"
  if read(path) == text then return end
  if arg[1] == "--check" then
    fail("%s is out of date. To update it, run: build/release/dozor run scripts/reference.lua", path)
  elseif text then
    local file = assert(io.open(ROOT .. path, "w"))
    assert(file:write(text))
    assert(file:close())
  else
    assert(os.remove(ROOT .. path))
  end
end

for name, text in pairs(pages) do
  update(name, text)
end
for _, name in ipairs(list_files(FOLDER, "md")) do
  if not pages[name] then update(name, nil) end
end
