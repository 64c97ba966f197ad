--- file_lock.lua - a binding of flock(2), and the constants for its `operation` argument. Both the store's
--- agent process (store/agent.lua) and the host's workers load this module.

local ffi = require "ffi"

-- flock is declared under another name, because users' code in the same Lua state may declare flock too.
ffi.cdef 'int dozor_flock(int fd, int operation) __asm__("flock");'

local M = { SH = 1, EX = 2, NB = 4, UN = 8 } -- LOCK_SH and so on

--- Calls flock(2). Returns 0, or -1 with the cause in `ffi.errno()`. Unless `operation` includes the flag NB
--- (non-blocking), the call may block the whole thread.
---@param fd integer
---@param operation integer
---@return integer
function M.flock(fd, operation) return ffi.C.dozor_flock(fd, operation) end

return M
