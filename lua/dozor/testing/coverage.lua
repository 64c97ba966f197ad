--- coverage.lua - `dozor test --coverage`: writes the counts of core/vm/hooks/coverage.c in LCOV's tracefile
--- format, as geninfo(1) describes it.

local core = require "dozor.core"
local jit_util = require "jit.util"
local util = require "dozor.runtime.util"
local uv = require "dozor.uv"

local M = {}

local OUTPUT = "lcov.info"
local IS_FOREIGN = util.set_of { "tests", "lua_modules", "node_modules" }

--- Adds the real paths of a project's Lua files to the set, except for tests and installed packages.
local function add_files(paths, directory)
  local entries = uv.fs_scandir(directory)
  for name in uv.fs_scandir_next, entries do
    local path = directory .. "/" .. name
    local kind = not name:find "^%." and (uv.fs_lstat(path) or {}).type
    if kind == "directory" and not IS_FOREIGN[name] and uv.fs_access(path, "RX") then
      add_files(paths, path)
    elseif kind and name:find "%.lua$" and not name:find "_test%.lua$" then
      paths[uv.fs_realpath(path) or path] = true
    end
  end
end

--- Like `add_file` in core/cli/test.c.
local function project_of(test_file)
  local directory = test_file:match "^(.*)/" or "."
  if directory == "." then directory = assert(uv.fs_realpath ".") end
  return uv.fs_realpath(("/" .. directory):find "/tests$" and directory .. "/.." or directory)
end

--- Adds the lines of a function's instructions to the set, and those of the functions inside it.
local function add_lines(lines, fn)
  local info = jit_util.funcinfo(fn)
  for position = 1, info.bytecodes - 1 do
    lines[jit_util.funcinfo(fn, position).currentline] = true
  end

  for index = 1, info.gcconsts do
    local constant = jit_util.funck(fn, -index)
    if type(constant) == "proto" then add_lines(lines, constant) end
  end
end

--- Returns the numbers of a file's executable lines, or nil if it is not valid Lua. A line with only `end` or
--- `else` does not count, because the compiler puts unreachable instructions there.
local function executable_lines(path)
  local chunk, has_code, numbers, number = loadfile(path), {}, {}, 0
  if not chunk then return nil end
  add_lines(has_code, chunk)

  for line in io.lines(path) do
    number = number + 1
    if number == 1 and line:find "^%-%-%-@meta" then return nil end
    local word, rest = line:match "^%s*(%a*)[%s,;)}]*(.?.?)"
    local is_bare = (word == "end" or word == "else") and (rest == "" or rest == "--")
    if has_code[number] and not is_bare then numbers[#numbers + 1] = number end
  end
  return numbers
end

--- Returns the counts by real path, because a file may have been loaded under several names.
local function read_counts()
  local by_path = {}
  for name, counts in pairs(core.unpack(assert(core.coverage()))) do
    local path = uv.fs_realpath(name) or name
    by_path[path] = by_path[path] or {}
    util.add_counts(by_path[path], counts)
  end
  return by_path
end

local function record_of(path, lines, counts)
  local parts, hit = { "SF:" .. path }, 0
  for _, line in ipairs(lines) do
    parts[#parts + 1] = ("DA:%d,%d"):format(line, counts[line] or 0)
    if counts[line] then hit = hit + 1 end
  end
  parts[#parts + 1] = ("LF:%d\nLH:%d\nend_of_record\n"):format(#lines, hit)
  return table.concat(parts, "\n"), hit
end

local function write_file(text)
  local file, why = io.open(OUTPUT, "w")
  if not file then return why end

  local _, write_error = file:write(text)
  local _, close_error = file:close()
  return write_error or close_error
end

--- Writes lcov.info for the projects of these test files, and prints a summary. Returns false on failure.
---@param test_files string[]
---@return boolean
function M.write(test_files)
  local counts, projects, paths = read_counts(), {}, {}
  for _, file in ipairs(test_files) do
    projects[project_of(file)] = true
  end
  for directory in pairs(projects) do
    add_files(paths, directory)
  end
  for _, file in ipairs(test_files) do
    paths[uv.fs_realpath(file)] = nil
  end

  local records, found, hit = {}, 0, 0
  for _, path in ipairs(util.sorted_keys(paths)) do
    local lines = not path:find "\n" and executable_lines(path)
    if lines then
      local record, its_hit = record_of(path, lines, counts[path] or {})
      records[#records + 1] = record
      found = found + #lines
      hit = hit + its_hit
    end
  end

  local why = write_file(table.concat(records))
  if why then
    print(("cannot write %s: %s"):format(OUTPUT, why))
    return false
  end

  local percent = math.floor(1000 * hit / math.max(found, 1)) / 10
  print(("coverage: %d of %d lines (%.1f %%), written to %s"):format(hit, found, percent, OUTPUT))
  return true
end

return M
