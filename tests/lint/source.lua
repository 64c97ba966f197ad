--- source.lua - checks the whole source tree: `dozor run tests/lint/source.lua SOURCE_DIR`. Fails when
---   - a file includes a header from a layer that it may not use, or a third-party header where that is not allowed;
---   - a folder of the product has too many modules;
---   - the includes within a folder form a cycle, or a file is named x_parts.h;
---   - x.h declares a function that is defined outside x.c, which could hide a cycle;
---   - a file of the core has no unit tests: core/LAYER/FILE.c is mirrored by tests/unit/LAYER/test_FILE.c;
---     a file of core/vm or core/serve may instead be named in the `Covers:` line of a spec that ctest runs;
---   - a comment names an identifier that does not exist, usually after a rename;
---   - a file's header comment only refers to another file;
---   - the Lua modules break a rule of requires.lua, or a pattern breaks the rule of patterns.lua;
---   - dozor raises or compares an error code that core/base/err.h lacks (codes.lua);
---   - a message or a guide uses a term of the implementation (words.lua);
---   - luacheck warns; .luacheckrc has its settings, among them the limit of 110 columns.
local check_codes = require "codes"
local check_patterns = require "patterns"
local check_requires = require "requires"
local check_words = require "words"
local graph = require "graph"

local sorted_keys = graph.sorted_keys

local root = ...
assert(root, "usage: dozor run tests/lint/source.lua SOURCE_DIR")

local FOLDERS = { "core", "tests", "lua", "behaviors", "examples", "scripts" }
local GUIDES = { "docs", "README.md", "SECURITY.md" }
local MAX_MODULES = 32
--- External identifiers that comments may mention.
local FOREIGN = {
  acq_rel = true, seq_cst = true, lj_obj = true, LUA_MINSTACK = true, luv_CFpcall = true, close_notify = true, sin6_port = true,
}

local problems = {}

local function problem(text, ...)
  problems[#problems + 1] = text:format(...)
end

local function read(path)
  local file = assert(io.open(path, "rb"))
  local text = file:read("*a")
  file:close()
  return text
end

local function list_files(folders)
  local paths = {}
  local pipe = assert(io.popen(("cd '%s' && find %s -type f -name '*.*' 2>/dev/null"):format(root, table.concat(folders, " "))))
  for path in pipe:lines() do paths[#paths + 1] = path end
  pipe:close()
  table.sort(paths)
  return paths
end

--- Returns the text without its comments, and a list of the comments.
local function split_comments(text)
  local comments = {}
  local code = text:gsub("/%*%s.-%*/", function(comment) -- %s keeps "tests/*.lua" from starting a comment
    comments[#comments + 1] = comment
    return " "
  end)
  return code, comments
end

--- The folders on which each folder builds. It may include their headers, and whatever they may include.
local LAYERS = {
  include = "",
  base = "",
  term = "base",
  proc = "term",
  ["proc/groups"] = "proc",
  sched = "proc",
  net = "proc",
  ["supervisor/machine"] = "proc",
  supervisor = "supervisor/machine",
  cluster = "sched supervisor net proc/groups",
  sim = "sched net",
  serve = "sched net",
  ["vm/state"] = "cluster serve",
  ["vm/codec"] = "vm/state",
  ["vm/hooks"] = "vm/codec",
  ["vm/process"] = "vm/hooks",
  ["vm/lib"] = "vm/process",
  vm = "vm/lib",
  tools = "vm",
  host = "vm",
  api = "host",
  cli = "api sim",
}
--- Third-party headers, and the only files that may include them.
local THIRD_PARTY = {
  { "^lua", "^vm/", "^tools/" }, { "^lauxlib", "^vm/", "^tools/" }, { "^luv", "^vm/" },
  { "^uv%.h", "^base/wakeup", "^sched/", "^net/transport_uv", "^vm/lib/uv%.", "^serve/", "^host/", "^api/", "^cli/" },
  { "^openssl", "^net/tls", "^serve/websocket%.", "^vm/state/behavior", "^vm/lib/crypto%.", "^vm/lib/encoding%." },
}

local function may_include(folder, other)
  if folder == other then return true end
  for lower in LAYERS[folder]:gmatch("%S+") do
    if may_include(lower, other) then return true end
  end
  return false
end

local function check_includes(path, code)
  local folder = path:match("^core/(.*)/")
  if not LAYERS[folder] then return problem("core/%s is in no layer; add it to tests/lint/source.lua", folder) end
  for other in code:gmatch('#include "([%w_/]+)/') do
    if not may_include(folder, other) then problem("%s: %s may not include %s", path, folder, other) end
  end
  for header in code:gmatch("#include <([^>]+)>") do
    for _, rule in ipairs(THIRD_PARTY) do
      local is_allowed = not header:find(rule[1])
      for i = 2, #rule do is_allowed = is_allowed or path:sub(6):find(rule[i]) ~= nil end
      if not is_allowed then problem("%s: <%s> is not allowed here", path, header) end
    end
  end
end

--- A module is x.c and x.h. Returns edges[module][other] = "FILE:LINE" for the modules of one folder.
local function module_includes(folder, files)
  local edges, names = {}, {}
  for path in pairs(files) do
    local name = path:match("^core/" .. folder .. "/([%w_]+)%.[ch]$")
    if name then
      edges[name] = edges[name] or {}
      names[#names + 1] = path
    end
  end
  table.sort(names)
  for _, path in ipairs(names) do
    local name, number = path:match("([%w_]+)%.[ch]$"), 0
    for line in io.lines(root .. "/" .. path) do
      number = number + 1
      local other = line:match('^#include "' .. folder .. '/([%w_]+)%.h"')
      if other and other ~= name and edges[other] then
        edges[name][other] = edges[name][other] or ("%s:%d"):format(path, number)
      end
    end
  end
  return edges
end

--- A private header that several files share indicates that a module was split by length instead of by concept.
local function find_parts(folder, files)
  local found = {}
  for _, path in ipairs(sorted_keys(files)) do
    if path:find("^core/" .. folder .. "/[%w_]+_parts%.h$") then
      found[#found + 1] = path .. ": merge the files that share it, or give each a header of its own"
    end
  end
  return found
end

local function check_circles(files)
  for _, folder in ipairs(sorted_keys(LAYERS)) do
    for _, text in ipairs(graph.cycles(module_includes(folder, files))) do problem("core/%s: %s", folder, text) end
    for _, text in ipairs(find_parts(folder, files)) do problem("%s", text) end
  end
end

--- Returns the names of the non-static functions whose parameter list is followed by `ending`.
local function functions_of(code, ending)
  local names = {}
  for head, name in ("\n" .. code):gmatch("\n(%l[%w_ %*]-)([%w_]+)%b()" .. ending) do
    if not head:find("^static") and not head:find("^typedef") and not head:find("^return") then names[#names + 1] = name end
  end
  return names
end

local function check_declarations(files)
  local declared_in = {}
  for _, path in ipairs(sorted_keys(files)) do
    if path:find("%.h$") then
      for _, name in ipairs(functions_of(files[path], "%s*;")) do declared_in[name] = path end
    end
  end
  for _, path in ipairs(sorted_keys(files)) do
    local folder = path:match("^core/([%w_]+)/.*%.c$")
    for _, name in ipairs(folder and functions_of(files[path], "%s*{") or {}) do
      local header = declared_in[name]
      if header and header:find("^core/" .. folder .. "/") and header ~= path:gsub("c$", "h") then
        problem("%s declares %s, which %s defines", header, name, path)
      end
    end
  end
end

--- main.c contains only main(), and test_vm.c checks the output of the build tool embed.c. assumptions.c is
--- itself a test, which every build runs. coverage.c, profile.c and tap.c serve only a command each, which the
--- script of the same name in tests/integration runs.
local UNTESTED = {
  ["cli/main"] = true, ["tools/embed"] = true, ["tools/assumptions"] = true, ["vm/hooks/coverage"] = true, ["vm/hooks/profile"] = true,
  ["proc/tap"] = true, ["vm/lib/tap"] = true,
}

--- True if `word` occurs in the tests.cmake of a folder below tests/.
local function is_registered(folder, word)
  return read(("%s/tests/%s/tests.cmake"):format(root, folder)):find("%f[%w_]" .. word .. "%f[^%w_]") ~= nil
end

--- Returns the set of files that specs name in their `Covers:` lines. Lua calls core/vm directly, and is a client
--- of core/serve.
local function covered_by_specs(sources, exists)
  local covered = {}
  for spec, text in pairs(sources) do
    local name = spec:match("^tests/spec/([%w_]+)_spec%.lua$")
    local paths = name and text:match("\n%-%-%- Covers: ([^\n]+)")
    for path in (paths or ""):gmatch("%S+") do
      if not ((path:find("^core/vm/.*%.c$") or path:find("^core/serve/.*%.c$")) and exists[path]) then
        problem("%s covers %s, which is not a C file in core/vm or core/serve", spec, path)
      elseif not is_registered("spec", name) then
        problem("%s is not registered in tests.cmake beside it", spec)
      else
        covered[path] = true
      end
    end
  end
  return covered
end

local function check_tests(path, exists, covered)
  local folder, name = path:match("^core/(.*)/([%w_]+)%.c$")
  if not folder or UNTESTED[folder .. "/" .. name] then return end
  local test = ("tests/unit/%s/test_%s.c"):format(folder, name)
  if not exists[test] then
    if not covered[path] then problem("%s has no %s", path, test) end
  elseif not is_registered("unit/" .. folder:match("^[^/]+"), name) then
    problem("%s is not registered in its layer's tests.cmake", test)
  end
end

--- A name is known if it occurs in the code, either alone or after a prefix: CHILD_EXIT matches MSG_CHILD_EXIT.
local function is_known(name, known)
  if known[name] or FOREIGN[name] then return true end
  for other in pairs(known) do
    if #other > #name and other:sub(-#name - 1) == "_" .. name then return true end
  end
  return false
end

local function check_comments(comments, known)
  for path, list in pairs(comments) do
    for _, comment in ipairs(list) do
      for name in comment:gmatch("%f[%w_]%a[%w]*_[%w_]+") do
        if name:sub(-1) ~= "_" and not is_known(name, known) then problem("%s: a comment names %s, which does not exist", path, name) end
      end
    end
  end
end

local function check_heads(comments)
  for path, list in pairs(comments) do
    local head = list[1] or ""
    if head:find("%.[ch] %- see [%w_]+%.h") or head:find("%u%l+:%s+see [%w_]+%.h") then
      problem("%s: its first comment only names another file: say something there, or nothing", path)
    end
  end
end

--- x.c and x.h count as one module.
local function check_folder_sizes(exists)
  local modules = {}
  for path in pairs(exists) do
    local folder, name = path:match("^(core/.*)/(.*)%.[ch]$")
    if not folder then folder, name = path:match("^(lua/.*)/(.*)%.lua$") end
    if folder then
      modules[folder] = modules[folder] or {}
      modules[folder][name] = true
    end
  end
  for folder, names in pairs(modules) do
    local count = #sorted_keys(names)
    if count > MAX_MODULES then problem("%s has %d modules; split a folder that has over %d", folder, count, MAX_MODULES) end
  end
end

local function run_luacheck()
  local command = "cd '%s' && luacheck --formatter plain --codes lua behaviors examples tests 2>&1; echo $?"
  local pipe = assert(io.popen(command:format(root)))
  local output, code = pipe:read("*a"):match("^(.-)(%d+)\n$")
  pipe:close()
  for line in output:gmatch("[^\n]+") do problem("%s", line) end
  if code ~= "0" and output == "" then problem("luacheck failed with exit code %s", code) end
end

local files, sources, comments, known, exists = {}, {}, {}, {}, {}
for _, path in ipairs(list_files(FOLDERS)) do
  local text = read(root .. "/" .. path)
  local code, list = text, nil
  if path:find("%.[ch]$") then code, list = split_comments(text) end
  if path:find("^core/") and list then files[path], comments[path] = code, list end
  if path:find("%.lua$") then sources[path] = text end
  for name in code:gmatch("[%a_][%w_]*") do known[name] = true end
  known[path:match("([^/]+)%.%w+$") or path] = true
  exists[path] = true
  check_words(path, text, problem)
end
for _, path in ipairs(list_files(GUIDES)) do check_words(path, read(root .. "/" .. path), problem) end
local covered = covered_by_specs(sources, exists)
for path, code in pairs(files) do
  check_includes(path, code)
  check_tests(path, exists, covered)
end
check_folder_sizes(exists)
check_circles(files)
check_declarations(files)
check_comments(comments, known)
check_heads(comments)
check_requires(sources, problem)
check_patterns(sources, problem)
check_codes(sources, files, problem)
run_luacheck()

table.sort(problems)
for _, text in ipairs(problems) do print(text) end
if #problems == 0 then print("source: no problems found") end
os.exit(#problems == 0 and 0 or 1)
