--- globals.lua - gives dozor's modules their own copies of the standard functions, so that a user's
--- assignment to `type` or `string.format` cannot break them.

local util = require "dozor.runtime.util"

local M = {}

--- The environment of every embedded module (core/vm/vm.c). A name that it lacks is looked up in `_G`.
M.own = getfenv(1)

local LIBRARIES = { "bit", "coroutine", "debug", "io", "math", "os", "string", "table" }

--- Copies the standard globals and libraries into `M.own`. Call it after dozor has installed its own versions
--- of standard functions, so that the copies include them.
function M.capture()
  for name, value in pairs(_G) do
    if name ~= "require" then rawset(M.own, name, value) end -- see `install` in release/modules.lua
  end
  for _, name in ipairs(LIBRARIES) do
    M.own[name] = util.merge({}, _G[name])
  end

  -- A function that a user adds to `string` still becomes a method of strings.
  getmetatable("").__index = setmetatable(M.own.string, { __index = _G.string, __newindex = _G.string })
end

--- Makes strings call `fallback(name)` to look up a method that the library `string` lacks. Without an
--- argument, removes the fallback.
---@param fallback? fun(name: any): any
function M.set_string_fallback(fallback)
  local metatable = getmetatable(M.own.string)
  local library = metatable.__newindex
  if fallback then
    function metatable.__index(_, name) return library[name] or fallback(name) end
  else
    metatable.__index = library
  end
end

return M
