--- public_names.lua ROOT [--write] - checks that the public names are exactly those in public_names.txt, so that the API never
--- changes by accident. With --write, updates that file instead.
---
--- The Lua names come from the annotations, which tests/spec/meta_spec.lua compares with the real API. The options of the built-in
--- behaviours are listed only as far as they have an annotated type.

local uv = require("dozor").uv

local ROOT = assert(arg[1], "usage: public_names.lua ROOT [--write]") .. "/"
local LIST = "tests/lint/public_names.txt"

local function read(path)
  local file = assert(io.open(ROOT .. path))
  local text = file:read "*a"
  file:close()
  return text
end

--- The names of a folder's Lua files, without the extension.
local function lua_files(folder)
  local names = {}
  for name in uv.fs_scandir_next, assert(uv.fs_scandir(ROOT .. folder)) do names[#names + 1] = name:match "^(.*)%.lua$" end
  return names
end

local found = {}

local function add(...) found[table.concat({ ... }, " ")] = true end

-- ---------------------------------------------------------------------------------------------------- Lua --

--- Adds the keys of the tables, and the strings, that are written in the type at the start of `text`.
local function add_type(subject, text)
  local type_ = text:gsub("%b{}", function(fields) return (fields:gsub(" ", "")) end):match "^%S*"
  for key in type_:gmatch "[{,]([%a_][%w_]*)%??:" do add("lua", subject, key) end
  for value in type_:gmatch '%b""' do add("lua", subject, value) end
end

local function add_annotations(source)
  local class_of, type_name, parameters = {}, nil, {} -- `class_of` is indexed by variable
  for line in source:gmatch "[^\n]+" do
    local tag, name, rest = line:match "^%-%-%-@(%l+) ([^%s:?]+)[:?]? ?(.*)"
    local variable = line:match "^local ([%w_]+) = " or line:match "^([%w_.]+) = {}"
    local owner, member = line:match "^function ([%w_.]+)([.:][%w_]+)"
    if tag == "class" or tag == "alias" then
      type_name = name == "(exact)" and rest:match "^[^%s:]+" or name
      add("lua", type_name)
      if tag == "alias" then add_type(type_name, rest) end
    elseif tag == "field" then
      add("lua", type_name .. "." .. name)
      add_type(type_name .. "." .. name, rest)
    elseif tag == "param" then
      parameters[#parameters + 1] = rest
    elseif line:find "^%-%-%-| " then
      add_type(type_name, line:sub(6))
    elseif variable then
      class_of[variable] = type_name
    elseif owner then
      local subject = assert(class_of[owner], line) .. member .. "()"
      add("lua", subject)
      for _, parameter in ipairs(parameters) do add_type(subject, parameter) end
      parameters = {}
    end
  end
end

for _, name in ipairs(lua_files "lua/dozor/_meta") do
  if name ~= "core" then add_annotations(read("lua/dozor/_meta/" .. name .. ".lua")) end
end

for _, name in ipairs(lua_files "lua/dozor") do
  if name ~= "init" then add("module", "dozor." .. name) end
end

for _, name in ipairs(lua_files "behaviors") do
  add("behavior", name)
  for member, value in pairs(require("dozor").behaviors.get(name)) do
    local is_callback = require("dozor.runtime.behaviors").FIELDS[member]
    if type(value) == "function" and not is_callback then add("behavior", name .. "." .. member .. "()") end
  end
end

-- ----------------------------------------------------------------------------------------------- commands --

local function help_of(command)
  local pipe = assert(io.popen(("'%s' %s --help"):format(uv.exepath():gsub("'", "'\\''"), command)))
  local text = pipe:read "*a"
  pipe:close()
  return text
end

for command in help_of(""):gmatch "\n  dozor (%l+)" do
  local help = help_of(command)
  add("command", command)
  for subcommand in help:gmatch("\n  " .. command .. " (%l+)") do add("command", command, subcommand) end
  for option in help:gmatch "\n  (%-[%w-]+)" do
    if option ~= "--help" then add("command", command, option) end
  end
end

-- ------------------------------------------------------------------------------------------------------ C --

local header = read("core/include/dozor.h"):gsub("/%*.-%*/", "")
for name in header:gmatch "%f[%w_][dD][zZ]_[%w_]+" do add("c", name) end
for struct, body in header:gmatch "struct (dz_[%w_]+) (%b{})" do
  for member in body:gmatch "([^;]+);" do
    add("c", struct .. "." .. (member:match "%(%*([%w_]+)%)" or member:gsub("%b[]", ""):match "([%w_]+)%s*$"))
  end
end

-- --------------------------------------------------------------------------------------------- comparison --

local sorted_keys = require("dozor.runtime.util").sorted_keys

if arg[2] == "--write" then
  local file = assert(io.open(ROOT .. LIST, "w"))
  assert(file:write(table.concat(sorted_keys(found), "\n"), "\n"))
  assert(file:close())
  return
end

local changes, listed = {}, {}
for name in read(LIST):gmatch "[^\n]+" do
  listed[name] = true
  if not found[name] then changes[#changes + 1] = "removed: " .. name end
end
for _, name in ipairs(sorted_keys(found)) do
  if not listed[name] then changes[#changes + 1] = "added:   " .. name end
end
if #changes > 0 then
  io.stderr:write(table.concat(changes, "\n"), "\n", ([[
The public names differ from %s. If that is intended, describe the change in CHANGELOG.md, and a removal also in
docs/upgrading.md. Then rebuild, and run: build/release/dozor run tests/lint/public_names.lua . --write
]]):format(LIST))
  os.exit(1)
end
