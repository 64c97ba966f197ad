--- planted.lua - shows that each check of source.lua can fail. Every case is a small tree with one planted
--- fault: `dozor run tests/lint/planted.lua SOURCE_DIR`.

local uv = require("dozor").uv

local root = assert(..., "usage: dozor run tests/lint/planted.lua SOURCE_DIR")

local function requiring(module) return ('return require "%s"\n'):format(module) end
local function covering(path) return ("--- a_spec.lua\n--- Covers: %s\n"):format(path) end

local TIMEOUT_ONLY = '#define ERRORS(X) X(ERR_TIMEOUT, -6, "timeout", "timed out")\n'

local CASES = {
  {
    name = "a tree without faults passes, whatever its strings and comments say",
    ["lua/dozor/commands/a.lua"] = requiring "dozor.store.b",
    ["lua/dozor/store/b.lua"] = '-- require "dozor.commands.a"\nreturn [[require "dozor.cli.c"]], "require(x)\\""\n',
    ["behaviors/c.lua"] = 'return require "dozor", require "dozor.check", require "ffi"\n',
    ["behaviors/wide.lua"] = ("-"):rep(110) .. "\n",
  },
  {
    name = "a require cycle",
    finds = "cycle: dozor.store.a -> dozor.store.b -> dozor.store.a (lua/dozor/store/a.lua:1, lua/dozor/store/b.lua:1)",
    ["lua/dozor/store/a.lua"] = requiring "dozor.store.b",
    ["lua/dozor/store/b.lua"] = requiring "dozor.store.a",
  },
  {
    name = "a cycle of lazy requires",
    finds = "cycle: dozor -> dozor.a -> dozor.b -> dozor",
    ["lua/dozor/init.lua"] = "return function() return require('dozor.a').f() end\n",
    ["lua/dozor/a.lua"] = 'return function() return pcall(require, "dozor.b") end\n',
    ["lua/dozor/b.lua"] = "return function()\n  return require(\n    [[dozor]]\n  )\nend\n",
  },
  {
    name = "a lower layer that requires a higher one",
    finds = "store/a.lua:1: the layer store may not require dozor.supervisor, of the layer api",
    ["lua/dozor/store/a.lua"] = requiring "dozor.supervisor",
  },
  {
    name = "a module that requires the composition root",
    finds = "may not require dozor.boot.boot",
    ["lua/dozor/cli/a.lua"] = requiring "dozor.boot.boot",
  },
  {
    name = "a require of a computed name",
    finds = "runtime/a.lua:1: require of a computed name",
    ["lua/dozor/runtime/a.lua"] = 'return require("dozor.cli." .. "main")\n',
  },
  { name = "a private term in a Lua message", finds = "the term 'unit'", ["lua/dozor/a.lua"] = 'error "not a unit"\n' },
  { name = "a private term in a C message", finds = "the term 'owner'", ["core/base/a.h"] = '#define A "no owner"\n' },
  { name = "a private term in a guide", finds = "docs/a.md:2: users do not", ["docs/a.md"] = "A systemd unit.\nIts mark stays.\n" },
  { name = "a folder in no layer", finds = "in no layer", ["lua/dozor/misc/a.lua"] = "return {}\n" },
  {
    name = "a behaviour that uses the core",
    finds = "behaviors/a.lua:1: dozor.core is internal",
    ["behaviors/a.lua"] = requiring "dozor.core",
  },
  {
    name = "an example that uses an internal module",
    finds = "examples/a.lua:1: dozor.runtime.handles is internal",
    ["examples/a.lua"] = requiring "dozor.runtime.handles",
  },
  {
    name = "a pattern that can fail after a leading repeat",
    finds = 'behaviors/a.lua:1: the pattern "%s+$" can take quadratic time',
    ["behaviors/a.lua"] = 'return (...):gsub("%s+$", "")\n',
  },
  {
    name = "the same with a capture and a set",
    finds = "can take quadratic time",
    ["examples/a.lua"] = 'return (...):match "([^]/]*)/"\n',
  },
  {
    name = "patterns that are anchored, cannot fail after their repeat or are plain text pass",
    ["lua/dozor/a.lua"] = 'local s = ...\nreturn s:match "^.*/", s:gmatch "([^&]+)=?(.*)", s:find("a*b", 1, true),\n'
      .. 's:match "%f[%d]%d+$", (s .. ","):gmatch "([^,]*),"\n',
  },
  {
    name = "known error codes and an application's own codes pass",
    ["core/base/err.h"] = TIMEOUT_ONLY,
    ["lua/dozor/a.lua"] = 'local e = ...\nreturn { code = e.kind == "x" and "timeout" or e.code, message = "m" }\n',
    ["examples/a.lua"] = 'error { code = "sold_out" }\n',
  },
  {
    name = "an unknown error code in a table",
    finds = "a.lua:1: the error code 'timout' is not in core/base/err.h",
    ["core/base/err.h"] = TIMEOUT_ONLY,
    ["behaviors/a.lua"] = 'error { code = (...) and "timeout" or "timout" }\n',
  },
  {
    name = "an unknown error code that is passed to another module",
    finds = "b.lua:3: the error code 'timout'",
    ["lua/dozor/a.lua"] = "local M = {}\nfunction M.fail(what, code) error { what, code = code } end\nreturn M\n",
    ["lua/dozor/b.lua"] = 'local a = require "dozor.a"\na.fail({ 1, 2 },\n  "timout")\n',
  },
  {
    name = "a comparison with an unknown error code",
    finds = "the error code 'timout'",
    ["lua/dozor/a.lua"] = 'return (...).code ~= "timout"\n',
  },
  {
    name = "a literal error code in C",
    finds = "write the error code 'timeout' as err_name",
    ["core/base/a.h"] = 'build_kstring(&b, "code", "timeout");\n',
  },
  { name = "a warning of luacheck in lua/", finds = "unused variable 'x'", ["lua/dozor/a.lua"] = "local x\n" },
  { name = "a warning of luacheck in a test", finds = "global variable 'x'", ["tests/a.lua"] = "x = 1\n" },
  { name = "a long line in lua/", finds = "(111 > 110)", ["lua/dozor/a.lua"] = ("-"):rep(111) .. "\n" },
  { name = "a long line in a behaviour", finds = "(111 > 110)", ["behaviors/a.lua"] = ("-"):rep(111) .. "\n" },
  {
    name = "a C layer that includes a higher one",
    finds = "core/base/a.h: base may not include vm",
    ["core/base/a.h"] = '#include "vm/state/state.h"\n',
  },
  {
    name = "a folder of core/vm that includes a higher one",
    finds = "vm/codec may not include vm/process",
    ["core/vm/codec/a.h"] = '#include "vm/process/turn.h"\n',
  },
  { name = "a core file without tests", finds = "has no tests/unit/vm/test_a.c", ["core/vm/a.c"] = "" },
  {
    name = "a file of core/vm that a spec covers passes",
    ["core/vm/a.c"] = "",
    ["tests/spec/a_spec.lua"] = covering "core/vm/a.c",
    ["tests/spec/tests.cmake"] = "foreach(spec a)\n",
  },
  {
    name = "a covering spec that is never run",
    finds = "tests/spec/a_spec.lua is not registered",
    ["core/vm/a.c"] = "",
    ["tests/spec/a_spec.lua"] = covering "core/vm/a.c",
    ["tests/spec/tests.cmake"] = "foreach(spec b)\n",
  },
  {
    name = "a spec that covers a file of another layer",
    finds = "covers core/base/a.c, which is not a C file in core/vm",
    ["core/base/a.c"] = "",
    ["tests/spec/a_spec.lua"] = covering "core/base/a.c",
  },
  {
    name = "a spec that covers a missing file",
    finds = "covers core/vm/a.c, which is not a C file in core/vm",
    ["tests/spec/a_spec.lua"] = covering "core/vm/a.c",
  },
  {
    name = "an include cycle",
    finds = "core/base: a -> b -> a",
    ["core/base/a.h"] = '#include "base/b.h"\n',
    ["core/base/b.h"] = '#include "base/a.h"\n',
  },
}

local crowded = { name = "a folder with too many modules", finds = "lua/dozor/store has 33 modules" }
for i = 1, 33 do crowded["lua/dozor/store/m" .. i .. ".lua"] = "return {}\n" end
table.insert(CASES, crowded)

local function shell(command, ...)
  local pipe = assert(io.popen(command:format(...) .. ' 2>&1; echo "exit $?"'))
  local output = pipe:read "*a"
  pipe:close()
  return output, tonumber(output:match "exit (%d+)\n$")
end

local function lint(case)
  local tree = assert(uv.fs_mkdtemp(uv.os_tmpdir() .. "/dozor-lint-XXXXXX"))
  assert(uv.fs_copyfile(root .. "/.luacheckrc", tree .. "/.luacheckrc"))
  shell("cd '%s' && mkdir core tests lua behaviors examples scripts", tree)
  for path, text in pairs(case) do
    if path:find "/" then
      shell("mkdir -p '%s/%s'", tree, path:match "^(.*)/")
      local file = assert(io.open(tree .. "/" .. path, "w"))
      file:write(text)
      file:close()
    end
  end
  local output, code = shell("'%s' run '%s/tests/lint/source.lua' '%s'", uv.exepath(), root, tree)
  shell("rm -r '%s'", tree)
  return output, code
end

local failed = 0
for _, case in ipairs(CASES) do
  local output, code = lint(case)
  local ok = code == 0
  if case.finds then ok = code == 1 and output:find(case.finds, 1, true) end
  print((ok and "ok      " or "FAILED  ") .. case.name .. (ok and "" or "\n" .. output))
  if not ok then failed = failed + 1 end
end
os.exit(failed == 0 and 0 or 1)
