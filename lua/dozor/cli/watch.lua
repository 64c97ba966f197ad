--- watch.lua - `dozor run --watch`: runs the host as a child process, and restarts it when a Lua file
--- changes. core/cli/run.c has already validated the options.

local ffi = require "ffi"
local luv = require "luv"

ffi.cdef "void (*signal(int, void (*)(int)))(int); int sighold(int);"

local M = {}

local QUIET_MS = 100 -- an editor or a checkout causes several events for one change
local TWIN_MS = 100 -- a signal that follows another one this closely is a duplicate; see core/cli/signals.h
local FAILED, INTERRUPTED, SIGHUP = 1, 130, 1
local SKIPPED = { ["dozor-state"] = true, node_modules = true }

local function report(text, ...) io.stderr:write("dozor: " .. text:format(...) .. "\n") end

-- -------------------------------------------------------------------------------------------------- files --

--- Whether a directory entry is ignored. Hidden files are, because editors use them for locks and backups.
local function is_skipped(name) return SKIPPED[name] or name:find "^%." end

--- The state of a directory tree at one time.
---@class dozor.cli.Snapshot
---@field stamps table<string, string> by the path of a Lua file; a stamp changes whenever the file does
---@field watchers table<string, any> by the path of a directory
---@field problem? string why a directory is not being watched

local function stamp_of(path)
  local stat = luv.fs_stat(path)
  return stat and ("%d %d %d.%d"):format(stat.ino, stat.size, stat.ctime.sec, stat.ctime.nsec)
end

local function is_directory(path) return (luv.fs_lstat(path) or {}).type == "directory" end

--- Adds a directory and its subdirectories to the snapshot, because inotify is not recursive. Each directory
--- is watched before it is listed, so a new file is either listed or causes an event.
---@param snapshot dozor.cli.Snapshot
local function scan(snapshot, directory, on_event)
  local watcher = luv.new_fs_event()
  snapshot.watchers[directory] = watcher
  local ok, why, code = watcher:start(directory, {}, function(_, name)
    if not name or is_skipped(name) then return end
    local path = directory .. "/" .. name
    if name:find "%.lua$" or snapshot.watchers[path] or is_directory(path) then on_event() end
  end)

  if not ok and code ~= "ENOENT" and code ~= "EACCES" then
    local is_limit = code == "ENOSPC" or code == "EMFILE"
    snapshot.problem = ("%s: %s"):format(
      directory,
      is_limit and "a limit in fs.inotify has been reached" or why
    )
  end

  local entries = ok and luv.fs_scandir(directory)
  if not entries then return end
  for name in luv.fs_scandir_next, entries do
    local path = directory .. "/" .. name
    if not is_skipped(name) and is_directory(path) then
      scan(snapshot, path, on_event)
    elseif not is_skipped(name) and name:find "%.lua$" then
      snapshot.stamps[path] = stamp_of(path)
    end
  end
end

--- Returns the path of a file that was changed, added or removed, or nil if there is none.
local function changed_file(old, new)
  for path, stamp in pairs(new.stamps) do
    if old.stamps[path] ~= stamp then return path end
  end
  for path in pairs(old.stamps) do
    if not new.stamps[path] then return path end
  end
end

--- Calls `on_change(path)` after each burst of changes to the Lua files under `root`.
local function watch_files(root, on_change)
  local timer = luv.new_timer()
  local current ---@type dozor.cli.Snapshot?
  local rescan

  local function on_event() timer:start(QUIET_MS, 0, rescan) end

  function rescan()
    local old = current
    current = { stamps = {}, watchers = {} }
    scan(current, root, on_event)
    if current.problem then report("some changes will be missed; cannot watch %s", current.problem) end

    if not old then return end
    for _, watcher in pairs(old.watchers) do
      watcher:close()
    end
    local path = changed_file(old, current)
    if path then on_change(path) end
  end

  rescan()
end

-- ----------------------------------------------------------------------------------------------- the host --

local program, args ---@type string, string[]
local host ---@type { process: any, life: any }? nil while no host is running
local after_exit ---@type "wait"|"restart"|"quit"
local exit_code

local function quit(code)
  exit_code = exit_code or code
  luv.stop()
end

--- Closes the host's `life` pipe, which makes the host stop gracefully, within its shutdown timeout. The pipe
--- also closes if this process is killed. A signal would not do: after Ctrl-C it would be the host's second.
local function request_stop()
  if host and not host.life:is_closing() then host.life:close() end
end

local start

local function on_exit(status, signal)
  request_stop()
  assert(host).process:close()
  host = nil

  if after_exit == "quit" then return quit(signal ~= 0 and 128 + signal or status) end
  if after_exit == "restart" then return start() end
  local how = signal ~= 0 and "was terminated by signal " .. signal or "exited with code " .. status
  report("the program %s; waiting for a change", how)
end

--- Starts the host in this process group, so that it can use the terminal.
function start()
  local life = luv.new_pipe(false)
  local process, why = luv.spawn(program, { args = args, stdio = { 0, 1, 2, life } }, on_exit)
  after_exit = "wait"
  if process then
    host = { process = process, life = life }
  else
    report("cannot start %s: %s", program, why)
    after_exit = "quit"
    quit(FAILED)
  end
end

--- Restarts the host. The new one starts only after the old one has exited and released its ports and store.
local function restart(path)
  if after_exit == "quit" then return end
  report("%s has changed; restarting", (path:gsub("^%./", "")))
  if not host then return start() end
  after_exit = "restart"
  request_stop()
end

--- The first signal stops the host gracefully, and a later one kills it.
local function watch_signals()
  local first_ms

  local function on_signal()
    first_ms = first_ms or luv.now()
    after_exit = "quit"
    if not host then return quit(0) end
    if luv.now() - first_ms < TWIN_MS then return request_stop() end

    exit_code = INTERRUPTED
    host.process:kill "sigkill"
  end

  local ignored = ffi.cast("void (*)(int)", 1)
  local hangs_up = ffi.C.signal(SIGHUP, ignored) ~= ignored -- false under nohup
  for _, name in ipairs { "sigint", "sigterm", hangs_up and "sighup" or nil } do
    luv.new_signal():start(name, on_signal)
  end
end

--- Runs until a signal arrives. Returns the exit code of the host that the signal stopped, or 0 if there was
--- none.
---@param plan { directory: string, command: "run"|"up", args: string[] } what to watch, and what to run
---@return integer exit_code
function M.main(plan)
  program = assert(luv.exepath())
  args = { plan.command, "--watcher-fd", "3", unpack(plan.args) }

  watch_signals()
  watch_files(plan.directory, restart)
  start()
  luv.run()

  -- Closing the event loop restores the default actions, and a late signal would then replace the exit code.
  for _, number in ipairs { SIGHUP, luv.constants.SIGINT, luv.constants.SIGTERM } do
    ffi.C.sighold(number)
  end
  return exit_code
end

return M
