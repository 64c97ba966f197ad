--- undefined.lua - makes an undefined variable an error where Lua's nil would silently select a default, as
--- in `user = nobody`.
---
--- A *suspect* is a global that is not defined now, and that a file only puts into tables. A file that tests
--- a name, as in `PORT or 80`, or assigns to it, expects that it may be nil. The file's bytecode shows each
--- use, and core/tools/assumptions.lua checks the facts about bytecode on which this relies. A file without a
--- suspect keeps its environment, and so runs at full speed. A name with a pasted character is a suspect
--- whatever the file does with it.

local jit_util = require "jit.util"
local util = require "dozor.runtime.util"

local M = {}

--- The metatable of an environment that behaves like `_G`. `getfenv` returns `_G` in its place.
M.GLOBALS = { __index = _G, __newindex = _G, is_global_environment = true }

--- The advice for a name with a character beyond ASCII, all of which LuaJIT takes for letters.
M.NOT_ASCII = "put a string in straight quotes, and replace any no-break space or other invisible character"

--- Portable libraries list the globals of other Lua versions in their sandboxes. `arg` exists only on a node
--- that has a script, and never in a check.
M.MAY_BE_ABSENT = util.set_of { "_ENV", "arg", "bit32", "rawlen", "utf8", "warn" }

---@class dozor.runtime.WatchedFile
---@field missed table<string, true> the globals that were undefined when the file read them
---@field result any the value that the file has returned to `require` or `dofile`

--- While a config may be running, an entry for each chunk that `guard` has seen. Otherwise nil.
---@type table<function, dozor.runtime.WatchedFile>?
M.watched = nil

local band, rshift, funck = bit.band, bit.rshift, jit_util.funck
local funcbc = jit_util.funcbc --[[@as fun(fn: any, position: integer): integer]]

-- ----------------------------------------------------------------------------------------------- bytecode --

--- Returns the opcode of an instruction in a sample of code. The numbers differ between LuaJIT's versions.
---@param sample string
---@param position integer from 1
---@return integer
local function opcode_in(sample, position) return band(funcbc(assert(loadstring(sample)), position), 0xff) end

local READ, WRITE = opcode_in("return x", 1), opcode_in("x = ...", 2)

---@alias dozor.runtime.GlobalUse
---| "stored" # the value goes into a table
---| "expected" # the code tests the global or assigns to it, so it may be nil
---| "other"

---@class dozor.runtime.Opcodes
---@field loads_key table<integer, true> may come between a value and its store, to load a constant key
---@field stores table<integer, true> put the register of operand A into a table
---@field compares table<integer, true> compare the register of operand A with a constant
---@field tests table<integer, true> test whether the register of operand D is true

local opcodes ---@type dozor.runtime.Opcodes? found on demand, because most files define all that they read

---@return dozor.runtime.Opcodes
local function find_opcodes()
  local function set_of(position, samples)
    local set = {}
    for _, sample in ipairs(samples) do
      set[opcode_in("local t, k = ...; " .. sample, position)] = true
    end
    return set
  end

  local compares = {}
  for _, constant in ipairs { "nil", "'a'", "1" } do
    util.append(compares, { "t = x == " .. constant, "t = x ~= " .. constant })
  end

  return {
    loads_key = set_of(2, { "t = 'a'", "t = 1", "t = 0.5", "t = true" }),
    stores = set_of(3, { "t.a = x", "t[1] = x", "t[k] = x" }),
    compares = set_of(3, compares),
    tests = set_of(3, { "if x then end", "if not x then end", "t = x or 1", "t = x and 1", "t = not x" }),
  }
end

local function operand_a(instruction) return band(rshift(instruction, 8), 0xff) end
local function operand_d(instruction) return rshift(instruction, 16) end

--- Returns what the function does with the global that it reads at `position`.
---@param ops dozor.runtime.Opcodes
---@param fn any a function or a prototype
---@param position integer
---@return dozor.runtime.GlobalUse
local function use_of_read(ops, fn, position)
  local register, following = operand_a(funcbc(fn, position)), funcbc(fn, position + 1)
  local op = band(following, 0xff)
  if ops.tests[op] and operand_d(following) == register then return "expected" end
  if ops.compares[op] and operand_a(following) == register then return "expected" end

  -- A key needs an instruction of its own once a function has 255 constants, or a list has 255 elements.
  if ops.loads_key[op] then following = funcbc(fn, position + 2) end
  return ops.stores[band(following, 0xff)] and operand_a(following) == register and "stored" or "other"
end

--- Calls `visit(name, fn, position, is_write)` for each read or write of a global that is not defined now.
--- Includes the nested functions.
---@param fn any a function or a prototype
---@param visit fun(name: string, fn: any, position: integer, is_write: boolean)
local function each_undefined(fn, visit)
  local info = jit_util.funcinfo(fn)
  for position = 1, info.bytecodes - 1 do
    local instruction = funcbc(fn, position)
    local op = band(instruction, 0xff)
    local name = (op == READ or op == WRITE) and funck(fn, -1 - operand_d(instruction))
    if name and rawget(_G, name) == nil then visit(name, fn, position, op == WRITE) end
  end

  for index = 1, info.children and info.gcconsts or 0 do
    local constant = funck(fn, -index)
    if type(constant) == "proto" then each_undefined(constant, visit) end
  end
end
jit.off(each_undefined) -- LuaJIT cannot compile jit.util, and each attempt costs time

-- ----------------------------------------------------------------------------------------------- suspects --

--- True if the name has a no-break or zero-width space, a byte order mark or a curly quote.
local function is_pasted(name)
  return name:find "\u{a0}" or name:find "\u{feff}" or name:find "\226\128[\139\152-\159]"
end

--- Returns the first line of each suspect, by name.
---@param chunk function
---@param is_data? boolean the chunk is a config or a value, in which any use but a test makes a suspect
---@return table<string, integer>
function M.suspects(chunk, is_data)
  local lines, exempt = {}, {}

  each_undefined(chunk, function(name, fn, position, is_write)
    local use = "expected" ---@type dozor.runtime.GlobalUse
    if not is_write then
      opcodes = opcodes or find_opcodes()
      use = use_of_read(opcodes, fn, position)
    end

    local may_be_nil = use == "expected" or not is_data and (use == "other" or M.MAY_BE_ABSENT[name])
    if may_be_nil and not is_pasted(name) then
      exempt[name] = true
    else
      lines[name] = math.min(lines[name] or math.huge, jit_util.funcinfo(fn, position).currentline)
    end
  end)

  for name in pairs(exempt) do
    lines[name] = nil
  end
  return lines
end

--- Returns the message about a suspect, without its file and line.
---@param name string
---@return string
function M.message(name)
  if name:find "[\128-\255]" then return ("'%s' is not defined; %s"):format(name, M.NOT_ASCII) end

  local word = name:lower()
  if word == "true" or word == "false" or word == "nil" then
    return ("'%s' is not defined; did you mean %s?"):format(name, word)
  end

  local text = "'%s' is not defined; put a string in quotes, or write _G.%s if it may be nil"
  local is_like_variable = name:find "^%u[%u%d_]+$"
  return text:format(name, name) .. (is_like_variable and "; os.getenv reads the environment" or "")
end

--- Returns a `__newindex` that refuses a name with a pasted character, and otherwise acts like `assign`.
---@param assign table|function
local function refusing_pasted(assign)
  return function(environment, name, value)
    if type(name) == "string" and is_pasted(name) then error(M.message(name), 2) end
    if type(assign) == "function" then return assign(environment, name, value) end
    assign[name] = value
  end
end

--- Makes the chunk raise an error when it uses a suspect that is still undefined. Call it after the chunk
--- has got its environment, which must be `_G` or a table of its own. Returns the chunk.
---@param chunk function
---@param is_data? boolean as for `suspects`
---@return function
function M.guard(chunk, is_data)
  local environment = debug.getfenv(chunk) -- `getfenv` hides that of a module
  if environment ~= _G and getmetatable(environment).guarded == chunk then return chunk end

  local suspects, missed = M.suspects(chunk, is_data), {}
  if not (next(suspects) or M.watched) then return chunk end
  if M.watched then M.watched[chunk] = { missed = missed } end
  if environment == _G then environment = setmetatable({}, M.GLOBALS) end

  -- Other files may share the metatable, so this one gets a copy.
  local shared = getmetatable(environment)
  local metatable, globals = util.merge({}, shared), setmetatable({}, shared)
  metatable.guarded = chunk
  function metatable.__index(_, name)
    local value = globals[name]
    if value ~= nil then return value end
    if suspects[name] then error(M.message(name), 2) end
    missed[name] = true
  end

  for name in pairs(suspects) do
    if is_pasted(name) then metatable.__newindex = refusing_pasted(shared.__newindex) end
  end
  return setfenv(chunk, setmetatable(environment, metatable))
end

--- Records the first result of a chunk in `watched`. Returns the results.
---@param chunk function
---@return any ...
function M.note_result(chunk, ...)
  local file = M.watched and M.watched[chunk]
  if file then file.result = ... end
  return ...
end

return M
