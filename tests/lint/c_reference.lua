--- c_reference.lua ROOT - checks that the C reference has every function that this program exports, and that its
--- generator rejects a header that it cannot document completely.

local root = assert(arg[1], "usage: dozor run c_reference.lua ROOT")
local generator = dofile(root .. "/scripts/c_reference.lua")

local function read(path)
  local file = assert(io.open(root .. "/" .. path))
  local text = file:read "*a"
  file:close()
  return text
end

local page, count = read "docs/look-up/reference/c-api.md", 0
local program = require("dozor").uv.exepath():gsub("'", "'\\''")
local symbols = assert(io.popen(("nm -D --defined-only '%s'"):format(program)))
for name in symbols:read("*a"):gmatch " T (dz_[%w_]+)" do
  assert(page:find("\n### " .. name .. "\n\n```c\n[^\n]*" .. name .. "%("), name .. " is not in the C reference")
  count = count + 1
end
symbols:close()
assert(count > 0, "nm has found no dz_ function in " .. program)

--- Each of these is inserted after the declaration of dz_version.
local PLANTED = {
  { "DZ_API int dz_planted(void);", finds = "dz_planted has no comment" },
  { "#define DZ_PLANTED 1", finds = "DZ_PLANTED has no comment" },
  { "/* A struct. */\ntypedef struct dz_p {\n    int a; /* a field */\n    int b;\n} dz_p;", finds = "dz_p.b needs one" },
  { "/* A variable. */\nextern int dz_planted;", finds = "cannot parse this declaration: extern int dz_planted;" },
  { "/* A stray comment. */\n", finds = "describes no declaration: A stray comment." },
}
local header = read "core/include/dozor.h"
for _, planted in ipairs(PLANTED) do
  local is_ok, err = pcall(generator.render, (header:gsub("dz_version%(void%);\n", "%0" .. planted[1] .. "\n")))
  assert(not is_ok and err:find(planted.finds, 1, true), "the generator does not report: " .. planted.finds)
end
print(("%d exported functions are in the C reference"):format(count))
