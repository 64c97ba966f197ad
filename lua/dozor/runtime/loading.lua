--- loading.lua - a file is loaded once in each Lua state, though its code may wait: one process loads it,
--- others that want it meanwhile wait for that one. If it raises an error or its process ends, the next one
--- loads the file.

local core = require "dozor.core"

local M = {}

local getinfo, running = debug.getinfo, coroutine.running

--- Is the function still on the stack of the coroutine that called it?
local function is_on_stack(fn, co)
  local level = 0
  while true do
    local info
    if co then
      info = getinfo(co, level, "f")
    else
      info = getinfo(level, "f")
    end
    if not info then return false end
    if info.func == fn then return true end
    level = level + 1
  end
end

local function is_loading(load)
  return (load.process == nil or core.alive_local(load.process)) and is_on_stack(load.fn, load.coroutine)
end

--- Makes sure that each name of `loaded` is loaded once. wait(name) returns the value, or nil when the caller
--- is to load it; then load(name, fn) calls fn(name) and returns its result.
---@param loaded table<string, any>
---@return fun(name: string): any wait
---@return fun(name: string, fn: function): any load
function M.once(loaded)
  local loads = {}

  local function wait(name)
    while loaded[name] == nil and loads[name] and is_loading(loads[name]) do
      local loader = loads[name].process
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
      local value = fn(name)
      return value -- no tail call: `call` stays on the stack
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
