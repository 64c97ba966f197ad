--- Locks a file, and leaves the unlocking to the file's finaliser.
local dozor = require "dozor"
local ffi = require "ffi"

ffi.cdef "int flock(int, int); int fileno(void *);"
local EXCLUSIVE_WITHOUT_WAITING = 6

return {
  init = function(path, observer)
    local file = assert(io.open(path, "w"))
    dozor.send(observer, { pid = dozor.self(), has_lock = ffi.C.flock(ffi.C.fileno(file), EXCLUSIVE_WITHOUT_WAITING) == 0 })
    return { file = file }
  end,
  handle_cast = function() error "crash" end,
}
