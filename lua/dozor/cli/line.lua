--- line.lua - reads lines of input. On a terminal it uses libedit, if installed, for history and completion.

local ffi = require "ffi"
local luv = require "luv"

-- The declarations of libedit's histedit.h that are used here.
ffi.cdef [[
typedef struct { const char *buffer, *cursor, *lastchar; } edit_line;
typedef struct { int number; const char *text; } history_event;
void *el_init(const char *, void *, void *, void *);
const char *el_gets(void *, int *);
int el_set(void *, int, ...);
const edit_line *el_line(void *);
int el_insertstr(void *, const char *);
void *history_init(void);
int history(void *, history_event *, int, ...);
extern void *stdin, *stdout, *stderr;
]]

local EL_PROMPT, EL_EDITOR, EL_SIGNAL, EL_BIND, EL_SETTY, EL_ADDFN, EL_HIST = 0, 2, 3, 4, 8, 9, 10
local H_SETSIZE, H_ENTER, H_LOAD, H_SAVE, H_SETUNIQUE = 1, 10, 17, 18, 20
local CC_NEWLINE, CC_REFRESH, CC_ERROR, CC_REDISPLAY = 1, 4, 6, 8
local HISTORY_LINES = 1000

-- Casts a variadic argument to int. The FFI would otherwise pass a Lua number as a double.
local function int(n) return ffi.cast("int", n) end

local function read_plainly(prompt)
  if luv.guess_handle(0) == "tty" then
    io.write(prompt)
    io.flush()
  end
  return io.read "*l"
end

--- Anchors libedit's callbacks. They must live as long as the editor, which lasts until the program exits.
local kept = {}

local function anchored_cast(type, value)
  kept[#kept + 1] = ffi.cast(type, value)
  return kept[#kept]
end

--- Loads the history from ~/.dozor_history. Returns a function that adds a line to the history.
local function open_history(lib, editor)
  local history, event, home = lib.history_init(), ffi.new "history_event", os.getenv "HOME"
  local file = home and home .. "/.dozor_history"

  lib.history(history, event, H_SETSIZE, int(HISTORY_LINES))
  lib.history(history, event, H_SETUNIQUE, int(1))
  lib.el_set(editor, EL_HIST, lib.history, history)
  if file then lib.history(history, event, H_LOAD, file) end

  return function(line)
    lib.history(history, event, H_ENTER, line)
    if file then lib.history(history, event, H_SAVE, file) end -- save now: the program may be killed
  end
end

--- Handles the tab key: inserts the candidates' common prefix, or lists the candidates.
local function on_tab(lib, editor, complete)
  local line = lib.el_line(editor)
  local insert, candidates = complete(ffi.string(line.buffer, line.cursor - line.buffer))
  if insert ~= "" then
    lib.el_insertstr(editor, insert)
    return CC_REFRESH
  end

  if candidates == "" then return CC_ERROR end
  io.write("\n", candidates, "\n")
  io.flush()
  return CC_REDISPLAY
end

--- Returns a function that shows a prompt and reads a line. That function returns nil at the end of the
--- input, and "" after Ctrl-C.
---@param complete fun(before: string): string, string takes the text before the cursor, and returns the text
---   to insert and the candidates
---@return fun(prompt: string): string?
return function(complete)
  local found, lib = pcall(ffi.load, "libedit.so.2")
  if not found or luv.guess_handle(0) ~= "tty" or luv.guess_handle(1) ~= "tty" then return read_plainly end

  local editor = lib.el_init("dozor", ffi.C.stdin, ffi.C.stdout, ffi.C.stderr)
  if editor == nil then return read_plainly end

  local shown, length = nil, ffi.new "int[1]"
  lib.el_set(editor, EL_PROMPT, anchored_cast("const char *(*)(void *)", function() return shown end))
  lib.el_set(editor, EL_EDITOR, "emacs")
  lib.el_set(editor, EL_SIGNAL, int(1))

  local function bind(key, name, help, handler)
    lib.el_set(editor, EL_ADDFN, name, help, anchored_cast("unsigned char (*)(void *, int)", handler))
    lib.el_set(editor, EL_BIND, key, name, nil)
  end

  bind("^I", "dozor-complete", "complete a name", function()
    local ok, result = pcall(on_tab, lib, editor, complete)
    return ok and result or CC_ERROR
  end)

  local dropped = false -- during editing, Ctrl-C discards the line instead of sending SIGINT
  lib.el_set(editor, EL_SETTY, "-d", "-isig", nil)
  bind("^C", "dozor-drop", "give up the line", function()
    dropped = true
    io.write "^C\n"
    io.flush()
    return CC_NEWLINE
  end)

  local remember = open_history(lib, editor)

  local function read(prompt)
    shown = ffi.new("char[?]", #prompt + 1, prompt)
    dropped = false
    local line = lib.el_gets(editor, length)
    if dropped then return "" end
    if line == nil or length[0] <= 0 then return nil end

    line = ffi.string(line, length[0])
    if line ~= "\n" then remember(line) end
    return (line:gsub("\n$", ""))
  end

  jit.off(read) -- a C function that calls back into Lua must not be called from compiled code
  return read
end
