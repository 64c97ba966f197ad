--- output.lua - replaces `print`, `io.write` and `os.exit` with versions that suit concurrent processes.
--- `print` writes whole lines without buffering, and a slow reader delays only the processes that print.
--- `os.exit` stops the host gracefully.

local core = require "dozor.core"

local concat, select = table.concat, select
---@diagnostic disable-next-line: deprecated (LuaJIT has isyieldable)
local isyieldable = coroutine.isyieldable
local write_out = core.print

local CLOSED_PAUSE_MS = 5 -- slows down a process that keeps printing to a closed stdout
local MAX_PAUSE_MS = 32 -- between two checks of a line that waits for the reader
local LINES_IN_A_ROW = 200 -- `print` yields after this many lines, because each is a system call
local SIGPIPE_EXIT = 141

--- Shuts down the host gracefully, as dozor.shutdown does, and ends the calling process immediately.
---@param code? integer|boolean
---@diagnostic disable-next-line: duplicate-set-field
function os.exit(code)
  if code == nil or code == true then
    code = 0
  elseif code == false then
    code = 1
  end
  if type(code) ~= "number" then
    core.raise(("bad argument #1 to 'exit' (number expected, got %s)"):format(type(code)))
  end

  if require("dozor.runtime.release.sources").readings[core.current()] then
    core.raise(("calls os.exit(%d) while a reload checks it"):format(code))
  end

  core.shutdown(code % 256)
  core.exit "shutdown"
end

local function pause(ms)
  core.sleep(ms)
  core.result()
end

--- Shuts down the host because the reader has closed stdout. Output during the shutdown is dropped.
local function reader_gone()
  if not core.is_stopping() and core.shutdown(SIGPIPE_EXIT) then core.exit "shutdown" end
  if isyieldable() then pause(CLOSED_PAUSE_MS) end
end

local function line_of(...)
  local words = { ... }
  local count = select("#", ...)
  for i = 1, count do
    local word = tostring(words[i])
    if type(word) ~= "string" then core.raise "'tostring' must return a string to 'print'" end
    words[i] = word
  end
  return concat(words, "\t", 1, count) .. "\n"
end

--- Waits until the line has been queued and written. Returns the final status.
local function wait_for_reader(line, status, position)
  local pause_ms = 1
  while status == "waiting" or status == "full" do
    pause(pause_ms)
    pause_ms = math.min(2 * pause_ms, MAX_PAUSE_MS)

    if status == "full" then
      status, position = write_out(line, true)
    else
      status = core.print_status(position)
    end
  end
  return status
end

local lines = 0

function print(...)
  local line, can_wait = line_of(...), isyieldable()
  local status, position = write_out(line, can_wait)
  if status ~= "done" and can_wait then status = wait_for_reader(line, status, position) end
  if status == "closed" then return reader_gone() end

  lines = lines + 1
  if lines % LINES_IN_A_ROW == 0 and can_wait then pause(0) end
end

-- -------------------------------------------------------------------------------------- io.write, f:write --

local ffi = require "ffi"
local ferror = ffi.cast("int (*)(void *)", core.ferror_address()) -- ffi.C is empty in a static program

local stdout = io.stdout
local files = getmetatable(stdout).__index
local write, file_write = io.write, files.write

--- Detects a closed stdout after a write. The result of the write is not enough: JIT-compiled code repeats a
--- failed write, and the repetition succeeds because the buffer is then empty.
local function check(file, ok, ...)
  if file == stdout and ferror(stdout) ~= 0 and core.reader_is_gone() then reader_gone() end
  return ok, ...
end

---@diagnostic disable-next-line: duplicate-set-field
function io.write(...) return check(io.output(), write(...)) end

function files.write(file, ...) return check(file, file_write(file, ...)) end
