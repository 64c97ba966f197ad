--- descriptors.lua - what dozor's own code does when the node has no free file descriptor. A shortage of
--- descriptors is temporary, so it must neither stop the node nor be mistaken for a missing file. Usually the
--- current request fails, and the next request tries again. Only a component whose failure would stop the
--- node waits for a descriptor, with `retry`.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"

local M = {}

local FIRST_PAUSE_MS, LONGEST_PAUSE_MS = 20, 1000

--- Raises `overloaded` if a call has failed because the OS process or the system has no free descriptor.
--- The dynamic loader reports no error number, so this function examines the message.
---@param message string? the error message of `io.open`, of `ffi.load` or of a function of luv
function M.check(message)
  if message and (message:find "[Tt]oo many open files" or message:find "^ENFILE") then
    errors.raise("overloaded", message)
  end
end

--- Like `check`, after a failure to open `path`. The kernel reports a shortage before it looks for the file,
--- so this function ignores the failure if there is no such file.
---@param path string
---@param message string?
function M.check_file(path, message)
  if core.file_size(path) then M.check(message) end
end

--- True for the error that `check` raises, and for the error that results when a worker cannot be created.
local function is_shortage(err) return errors.as_table(err).code == "overloaded" end

--- Calls `start(...)` until it no longer fails for lack of descriptors, and returns its first two results.
--- Raises any other error. Sleeps between attempts, because the kernel has no event for a freed descriptor.
---@param part string what is starting, for the log
---@param start function must release its descriptors when it fails
---@return any, any
function M.retry(part, start, ...)
  local pause_ms = FIRST_PAUSE_MS
  while true do
    local ok, result, second = pcall(start, ...) ---@type boolean, any, any
    if ok then return result, second end
    if not is_shortage(result) then error(result, 0) end

    if pause_ms == FIRST_PAUSE_MS then
      core.log("warn", "waiting for file descriptors", { "part", "cause" }, { part, result.message })
    end
    core.sleep(pause_ms)
    core.result()
    pause_ms = math.min(2 * pause_ms, LONGEST_PAUSE_MS)
  end
end

return M
