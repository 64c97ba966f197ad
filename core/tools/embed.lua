-- embed.lua OUT.c ROOT FILE...: generates the tables declared in embed.h. Each module is embedded both as
-- source and as bytecode with line numbers, so that a node need not compile the module for every worker.

local out_path, root = ...

--- Returns the file's name in the table, its path for tracebacks, and whether the file is a module.
local function describe(file)
  local text = file:match "^lua/dozor/cli/(new/.+)"
    or file:match "^lua/dozor/(_meta/.+)"
    or file:match "^lua/dozor/(dashboard/assets/.+)"
  if text then return text, text, false end
  local behavior = file:match "^behaviors/(.+)%.lua$" or file:match "^lua/dozor/%l+/behaviors/(.+)%.lua$"
  if behavior then return "behaviors/" .. behavior, "[builtin]/" .. behavior .. ".lua", false end
  local module = file:match "^lua/(.+)%.lua$"
  return (module:gsub("/init$", ""):gsub("/", ".")), "[dozor]/" .. file:match "^lua/dozor/(.+)", true
end

local function read(path)
  local handle = assert(io.open(path, "rb"))
  local data = handle:read "*a"
  handle:close()
  return data
end

local out = assert(io.open(out_path, "wb"))
local entries = { sources = {}, code = {} }

local ESCAPES = {}
for byte = 0, 255 do
  ESCAPES[string.char(byte)] = ("\\%03o"):format(byte)
end

--- A string literal compiles many times faster than a list of numbers.
local function put(list, name, path, data)
  local entry = #entries[list] + 1
  out:write(('static const unsigned char %s_%d[] = ""'):format(list, entry))
  for at = 1, #data, 1024 do
    out:write('\n"', data:sub(at, at + 1023):gsub("[^%w ]", ESCAPES) .. '"')
  end
  out:write ";\n"
  entries[list][entry] = ('    {"%s", "%s", %s_%d, %d},\n'):format(name, path, list, entry, #data)
end

out:write '#include "vm/state/embed.h"\n\n'
local files = { select(3, ...) }
-- The kernel also maps the neighbours of each page that is read. To save memory, the data that every host
-- reads is kept together: the common modules come first, and all bytecode precedes the rarely read sources.
local function is_common(file)
  return file:find "^lua/dozor/[^/]+$" or file:find "^lua/dozor/runtime/" or file:find "^lua/dozor/boot/"
end
table.sort(files, function(a, b)
  if not is_common(a) ~= not is_common(b) then return not is_common(b) end
  return a < b
end)
for _, file in ipairs(files) do
  local name, path, is_module = describe(file)
  if is_module then put("code", name, path, string.dump(assert(loadstring(read(root .. "/" .. file), "=" .. path)))) end
end
for _, file in ipairs(files) do
  local name, path = describe(file)
  put("sources", name, path, read(root .. "/" .. file))
end
for _, list in ipairs { "sources", "code" } do
  out:write(("\nconst struct embedded embedded_%s[] = {\n%s    {0, 0, 0, 0},\n};\n"):format(list, table.concat(entries[list])))
end
assert(out:close())
