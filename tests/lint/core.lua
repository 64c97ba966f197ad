--- core.lua - checks that lua/dozor/_meta/core.lua declares exactly the names of `dozor.core`:
--- `dozor run tests/lint/core.lua SOURCE_DIR`.

local core = require "dozor.core"

local root = ...
assert(root, "usage: dozor run tests/lint/core.lua SOURCE_DIR")

local function read(path)
  local file = assert(io.open(root .. "/" .. path))
  local text = file:read "*a"
  file:close()
  return text
end

local real = { prepare = true } -- boot/boot.lua has removed it from the table
for name in pairs(core) do
  real[name] = true
end
-- The table lacks the host options that are not set in this run, so those names are read from the source.
local boot = assert(read("core/vm/vm.c"):match "\n    vm_open_core%(L%);(.-)_LOADED", "has boot() in vm.c moved?")
for name in boot:gmatch 'lua_setfield%(L, %-2, "([%w_]+)"%)' do
  real[name] = true
end

local meta, declared = read "lua/dozor/_meta/core.lua", {}
for _, pattern in ipairs { "\n%-%-%-@field ([%w_]+)", "\nfunction core%.([%w_]+)" } do
  for name in meta:gmatch(pattern) do
    declared[name] = true
  end
end

local problems = {}
for name in pairs(real) do
  if not declared[name] then problems[#problems + 1] = ("core.%s is missing from _meta/core.lua"):format(name) end
end
for name in pairs(declared) do
  if not real[name] then problems[#problems + 1] = ("core.%s is in _meta/core.lua, but does not exist"):format(name) end
end

table.sort(problems)
print(#problems == 0 and "core: no problems found" or table.concat(problems, "\n"))
os.exit(#problems == 0 and 0 or 1)
