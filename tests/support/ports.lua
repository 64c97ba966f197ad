--- ports.lua - tests/free_ports for Lua tests.

local dozor = require "dozor"

local M = {}

--- Returns the first of `count` consecutive free ports that no other test will use.
---@param count? integer default 1
---@return integer port
function M.free(count)
  local here = assert(dozor.uv.fs_realpath(debug.getinfo(1, "S").source:match "^@(.*)/"))
  local pipe = assert(io.popen(("'%s/../free_ports' %d"):format(here, count or 1)))
  local port = pipe:read "*n"
  pipe:close()
  return (assert(port, "tests/free_ports has failed"))
end

return M
