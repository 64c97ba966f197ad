-- embed.lua OUT.c ROOT FILE...: writes files into the tables of embed.h. Modules are written twice, as text and as LuaJIT compiles
-- them, line numbers included: a starting node need not compile them for each of its workers.

local out_path, root = ...

--- The name in the table, the path for tracebacks, and whether it is a module.
local function describe(file)
  local text = file:match "^lua/dozor/cli/(new/.+)" or file:match "^lua/dozor/operate/(dashboard/assets/.+)"
  if text then return text, text, false end
  local behavior = file:match "^behaviors/(.+)%.lua$" or file:match "^lua/dozor/operate/behaviors/(.+)%.lua$"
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

local function put(list, name, path, data)
  local entry = #entries[list] + 1
  out:write(("static const unsigned char %s_%d[] = {\n"):format(list, entry))
  for at = 1, #data, 32 do
    out:write(table.concat({ data:byte(at, at + 31) }, ","), ",\n")
  end
  out:write "0};\n"
  entries[list][entry] = ('    {"%s", "%s", %s_%d, %d},\n'):format(name, path, list, entry, #data)
end

out:write '#include "vm/embed.h"\n\n'
-- Code and sources lie apart: the kernel maps the pages around each one that is read, and most sources are never read.
local files = { select(3, ...) }
-- For the same reason the modules that every host loads come first.
local function is_common(file) return file:find "^lua/dozor/[^/]+$" or file:find "^lua/dozor/runtime/" end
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
