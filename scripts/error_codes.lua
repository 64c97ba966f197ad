--- error_codes.lua - generates the lists of error codes in dozor.h and _meta/types.lua from the table in
--- core/base/err.h. reference.lua then copies the Lua list into the reference.
---
---     dozor run scripts/error_codes.lua            write the lists
---     dozor run scripts/error_codes.lua --check    fail if a list is out of date

local ROOT = arg[0]:gsub("[^/]*$", "") .. "../"
local WIDTH = 110
local ONLY_IN_C = { application = true }

local function fail(text, ...)
  io.stderr:write("error_codes: ", text:format(...), "\n")
  os.exit(1)
end

local function read(path)
  local file = assert(io.open(ROOT .. path))
  local text = file:read "*a"
  file:close()
  return text
end

--- Returns the rows of the table, in the order of their numbers.
local function read_codes()
  local codes, description = {}, {}
  for line in read("core/base/err.h"):match("#define ERRORS[^\n]*(.-\n)/%* clang"):gmatch "\n([^\n]+)" do
    local number, name, message = line:match '^ *X%(ERR_%u+, (%-%d+), "([%l_]+)", "(.*)"%)'
    if name then
      if not description[1] then fail("the code %s has no description", name) end
      local text = table.concat(description, " ")
      codes[#codes + 1] = { number = number, name = name, message = message, description = text }
      description = {}
    else
      local text = line:match "^ */?%* (.*[^ \\])" or fail("cannot read this line of err.h: %s", line)
      description[#description + 1] = text:gsub(" %*/$", "")
    end
  end
  return codes
end

local function c_list(codes)
  local lines = { "    DZ_ERROR_NONE = 0," }
  for _, code in ipairs(codes) do
    local constant = ("DZ_ERROR_%s = %s,"):format(code.name:upper(), code.number)
    lines[#lines + 1] = ("    %-42s /* %s */"):format(constant, code.message)
  end
  return table.concat(lines, "\n")
end

local function add_wrapped(lines, text)
  local line
  for word in text:gmatch "%S+" do
    if line and #line + 1 + #word > WIDTH then
      lines[#lines + 1] = line
      line = nil
    end
    line = line and line .. " " .. word or "---" .. word
  end
  lines[#lines + 1] = line
end

local function lua_list(codes)
  local sorted, lines = {}, {}
  for _, code in ipairs(codes) do
    if not ONLY_IN_C[code.name] then sorted[#sorted + 1] = code end
  end
  table.sort(sorted, function(a, b) return a.name < b.name end)
  for _, code in ipairs(sorted) do
    local value = ('---| "%s"'):format(code.name)
    if #value + 1 + #code.description <= WIDTH then
      value = value .. " " .. code.description
    else
      add_wrapped(lines, code.description)
    end
    lines[#lines + 1] = value
  end
  return table.concat(lines, "\n")
end

--- Replaces the lines after the line `first` that match `pattern`.
local function update(path, first, pattern, list)
  local text = read(path)
  local _, from = text:find("\n" .. first .. "\n", 1, true)
  if not from then fail("%s has no line '%s'; has the list moved?", path, first) end
  local to = from
  while text:find(pattern, to + 1) do
    to = text:find("\n", to + 1, true)
  end
  local updated = text:sub(1, from) .. list .. text:sub(to)
  if updated == text then return end
  if arg[1] == "--check" then
    fail("%s is out of date. To update it, run: build/release/dozor run scripts/error_codes.lua", path)
  end
  local file = assert(io.open(ROOT .. path, "w"))
  assert(file:write(updated))
  assert(file:close())
end

if arg[1] and arg[1] ~= "--check" then fail("unknown argument '%s'; the only option is --check", arg[1]) end
local codes = read_codes()
update("core/include/dozor.h", "typedef enum dz_error {", "^    DZ_ERROR_", c_list(codes))
update("lua/dozor/_meta/types.lua", "---@alias dozor.ErrorCode", "^%-%-%-", lua_list(codes))
