--- loading.lua - ensures that a file is loaded only once in each Lua state, even if its code waits. One
--- process loads the file, and other processes that need it wait. If the file raises an error or the loading
--- process ends, the next process loads the file.

local core = require "dozor.core"

local M = {}

local getinfo, running = debug.getinfo, coroutine.running

--- Returns the line at which `fn` is running, or nil if it is not on the stack.
---@param fn function
---@param co? thread default: the running coroutine
---@return integer?
function M.line_in(fn, co)
  local level = 0
  while true do
    local info
    if co then
      info = getinfo(co, level, "fl")
    else
      info = getinfo(level, "fl")
    end
    if not info then return nil end
    if info.func == fn then return info.currentline end
    level = level + 1
  end
end

--- The coroutines that may be loading a file. An entry remains after the load has ended or failed, so
--- `innermost` confirms it by searching the stack.
local may_be_loading = setmetatable({}, { __mode = "k" })
-- The number of loads that are running or have failed. While this number is 0, no file is being loaded, so
-- `innermost` returns nil without searching the stack.
local unfinished = 0

local function run_file(fn, name)
  may_be_loading[running() or M] = true
  unfinished = unfinished + 1
  local value = fn(name)
  unfinished = unfinished - 1
  return value -- not a tail call, so that is_in_file finds this function on the stack
end

M.run = run_file

--- Returns the function of the innermost file that the running coroutine is loading, or nil.
---@return function?
function M.innermost()
  if unfinished == 0 then return nil end
  local co = running() or M
  if not may_be_loading[co] then return nil end

  for level = 2, math.huge do
    local info = getinfo(level, "f")
    if not info then break end
    if info.func == run_file then return (select(2, debug.getlocal(level, 1))) end
  end
  may_be_loading[co] = nil
end

--- Whether the running coroutine is loading a module or a behaviour.
---@return boolean
function M.is_in_file() return M.innermost() ~= nil end

local function is_loading(load)
  return (load.process == nil or core.alive_local(load.process)) and M.line_in(load.fn, load.coroutine)
end

--- Returns two functions with which processes fill the cache `loaded` without loading a name twice.
--- `wait(name)` waits for any load of that name in progress, and returns `loaded[name]`. If the result is
--- nil, the caller must call `load(name, fn)`, which returns `fn(name)`, and must store that value in
--- `loaded`.
---@param loaded table<string, any>
---@return fun(name: string): any wait
---@return fun(name: string, fn: function): any load
function M.once(loaded)
  local loads = {}

  local function wait(name)
    while loaded[name] == nil and loads[name] and is_loading(loads[name]) do
      local loader = loads[name].process
      -- Waiting would deadlock if this process is the loader, or if the loader is waiting for this process to
      -- start.
      if loader == core.current() or core.awaits_start(loader) then
        core.raise(("loop or previous error loading module '%s'"):format(name))
      end
      core.sleep(1)
      core.result()
    end
    return loaded[name]
  end

  local function load(name, fn)
    local function call()
      local value = run_file(fn, name)
      return value -- not a tail call, so that is_loading finds `call` on the stack
    end

    loads[name] = { process = core.current(), coroutine = running(), fn = call }
    local value = call()
    loads[name] = nil
    return value
  end

  return wait, load
end

--- The name under which a table is in `package.loaded`, if it is there.
---@param value table
---@return string?
function M.module_name(value)
  for name, module in pairs(package.loaded) do
    if module == value and type(name) == "string" then return name end
  end
end

return M
