--- evaluator.lua - how to run the OS process that evaluates a config again (core/cli/launcher.h). `dozor up`
--- runs it before it restarts a node, and a node runs it for a reload.

local ffi = require "ffi"
local luv = require "luv"

ffi.cdef 'int dozor_memfd_create(const char *, unsigned) __asm__("memfd_create");'

local M = {}

local MFD_CLOEXEC = 1

M.TIMEOUT_MS = 10000

--- Returns the descriptor of a new anonymous file with these contents, positioned at its start.
---@param bytes string
---@return integer
function M.anonymous_file(bytes)
  local fd = ffi.C.dozor_memfd_create("config", MFD_CLOEXEC)
  if fd >= 0 and luv.fs_write(fd, bytes, 0) == #bytes then return fd end
  error("cannot create a temporary file for the config", 0)
end

--- Returns the options with which `uv.spawn` makes dozor's program an evaluator.
---@param path string of the config
---@param exchange_fd integer a file that contains the request, if any, and to which the value is appended
---@param errors any the descriptor or the pipe for its standard error
---@return table
function M.spawn_options(path, exchange_fd, errors)
  local args = { "up", "--evaluate-fd", "3", "--", path }

  -- A working directory does not follow a link to the next release, and the old release may be deleted.
  local folder = path:match "^(/.*)/"
  local cwd = folder and luv.fs_realpath(folder) ~= folder and folder or nil
  return { args = args, cwd = cwd, stdio = { nil, nil, errors, exchange_fd }, detached = true }
end

return M
