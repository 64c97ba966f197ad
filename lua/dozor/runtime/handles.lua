--- handles.lua - builds `dozor.uv`, a wrapper around luv in which each callback and handle belongs to a
--- process. A handle is closed when its process ends. Loaded on first use.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"
local ports = require "dozor.runtime.ports"
local util = require "dozor.runtime.util"

local M = {}

local self, own = core.self, core.uv_own

local luv ---@type table the unwrapped module
-- The handles of each process, as `owned[pid][handle]`. The value is true for a detached program, and false
-- for any other handle. The handles are weak keys; luv itself keeps open handles alive.
local owned = {}
-- exit callback -> the handle of its program. The keys are weak, so that the memory limit counts a callback's
-- upvalues against its process, and not against this module.
local program_by_callback = setmetatable({}, { __mode = "k" })
-- Keeps the threads of new_thread alive until they are joined, because a running thread reads its userdata.
local threads = {}
-- The handles of the programs that were passed to kill_at_end.
local is_killed_at_end = setmetatable({}, { __mode = "k" })
local watcher

--- Maps a callback to a function that is called in its place if its process has ended. That function runs
--- outside any process.
---@type table<function, fun()>
M.if_orphaned = setmetatable({}, { __mode = "k" })

-- ------------------------------------------------------------------------------------------------ handles --

--- Returns the running process's handles as the keys of a table, and the unwrapped luv module.
---@return table<userdata, boolean> handles
---@return table luv
function M.of_process() return owned[self()] or {}, luv end

--- Arranges for a detached program's process group to be killed when the process that started it ends.
---@param handle userdata
local function kill_at_end(handle) is_killed_at_end[handle] = true end

--- Closes a handle of an ended process. A running program's handle stays open until the program exits,
--- because the program would otherwise become a zombie.
local function close(handle, detached)
  if luv.is_closing(handle) then return end
  if luv.handle_get_type(handle) ~= "process" or not luv.is_active(handle) then
    luv.close(handle)
  elseif is_killed_at_end[handle] then
    luv.kill(-luv.process_get_pid(handle), "sigkill")
  elseif detached then
    luv.unref(handle)
  else
    luv.process_kill(handle, "sigterm")
  end
end

--- Called by the core when a process that has handles ends.
local function process_ended(pid)
  local handles = owned[pid]
  owned[pid] = nil
  for handle, detached in pairs(handles) do
    pcall(close, handle, detached)
  end
end

local function adopt(handle, detached)
  local pid = self()
  local handles = owned[pid]
  if not handles then
    core.at_end(process_ended)
    handles = setmetatable({}, { __mode = "k" })
    owned[pid] = handles
  end

  handles[handle] = detached or false
end

-- ---------------------------------------------------------------------------------------------- callbacks --

--- Calls `fn` once, after the next luv call or callback, which may have changed the state of a handle.
---@param fn fun()
function M.watch(fn) watcher = fn end

local function notify_watcher(...)
  local fn = watcher
  if fn then
    watcher = nil
    pcall(fn)
  end
  return ...
end

--- The core runs each luv callback through this function, as the process that owns the callback.
local function run(fn, ...)
  local activations = rawget(ports, "activation") -- nil until this worker first uses that port
  if activations then activations.note_callback() end
  return notify_watcher(fn(...))
end

--- The core calls this function instead of `run` if the callback's process has ended. If the callback reports
--- the exit of a program, the program's handle is still open and must be closed here.
local function on_orphan(fn)
  local program = program_by_callback[fn]
  program_by_callback[fn] = nil
  if program then luv.close(program) end
  if M.if_orphaned[fn] then M.if_orphaned[fn]() end
end

-- ----------------------------------------------------------------------------------------------- wrapping --

local function is_closed(handle)
  if type(handle) ~= "userdata" then return false end
  local is_handle, closing = pcall(luv.is_closing, handle)
  return is_handle and closing
end

local function spawn(path, options, on_exit)
  local stdio = type(options) == "table" and options.stdio
  if type(stdio) == "table" then
    for _, stream in pairs(stdio) do
      if is_closed(stream) then return nil, "EINVAL: a handle in stdio is closed", "EINVAL" end
    end
  end

  -- Let luv raise the error for an invalid callback.
  if on_exit ~= nil and type(on_exit) ~= "function" then return luv.spawn(path, options, on_exit) end

  local function ended(...)
    program_by_callback[ended] = nil
    if on_exit then on_exit(...) end
  end

  local program, pid, name = luv.spawn(path, options, own(ended))
  if program then
    program_by_callback[ended] = program
    adopt(program, options and options.detached)
  end
  return notify_watcher(program, pid, name)
end

local function track_thread(thread, ...)
  if thread then threads[thread] = true end
  return notify_watcher(thread, ...)
end

local function track_handle(handle, ...)
  if type(handle) == "userdata" then adopt(handle) end
  return notify_watcher(handle, ...)
end

--- Raises an error if the thread has already been joined, which pthread_join does not detect.
local function mark_joined(thread)
  if type(thread) ~= "userdata" then return end -- let luv raise the error
  local text = "only a thread returned by new_thread can be joined, and only once"
  if not threads[thread] then errors.raise("bad_argument", text) end
  threads[thread] = nil
end

local NEEDS_OPEN = util.set_of {
  "start",
  "stop",
  "oneshot",
  "connect",
  "listen",
  "accept",
  "open",
  "bind",
  "send",
  "membership",
}

--- Guards a luv function against closed handles. A handle is closed when its process ends, but other
--- processes may still refer to it. For most kinds of handle, libuv would abort the program.
local function guard_closed(verb, fn)
  return function(...)
    local handle, client = ...
    if not (is_closed(handle) or verb == "accept" and is_closed(client)) then return fn(...) end
    if verb == "stop" then return 0 end
    return nil, "EINVAL: the handle is closed", "EINVAL"
  end
end

local TAKES_DATA = util.set_of { "write", "write2", "send" }

--- Guards a luv function against an empty list of strings, for which libuv would abort the program.
local function guard_empty_data(name, fn)
  return function(...)
    local handle, data = ...
    if type(data) ~= "table" or #data > 0 then return fn(...) end
    -- The `send` of an async handle takes arbitrary values, so an empty table is valid there.
    if name:find "send" and luv.handle_get_type(handle) == "async" then return fn(...) end

    if next(data) ~= nil then
      errors.raise("bad_argument", ("uv.%s: data must be a string or a list of strings"):format(name))
    end
    return fn(handle, "", select(3, ...))
  end
end

-- stream -> operation -> the reason to refuse it. libuv would abort the program if the operation were
-- allowed.
local refusals = setmetatable({}, { __mode = "k" })
local FOR_FILE = { read_start = "a file cannot be read as a stream; use fs_read" }
local FOR_LISTENER = { listen = "the handle is already listening", connect = "the handle is listening" }
local IS_GUARDED = util.set_of { "open", "read_start", "listen", "connect" }

--- Guards a stream operation that an earlier operation may have made invalid, such as `connect` after
--- `listen`. An invalid operation returns EINVAL.
local function guard_stream_state(operation, fn)
  local function note(stream, fd, ok, ...)
    if ok and operation == "listen" then refusals[stream] = FOR_LISTENER end
    if ok and operation == "open" and not core.can_poll(fd) then refusals[stream] = FOR_FILE end
    return ok, ...
  end

  return function(stream, ...)
    local why = refusals[stream] and refusals[stream][operation]
    if why then return nil, "EINVAL: " .. why, "EINVAL" end
    return note(stream, (...), fn(stream, ...))
  end
end

-- These functions of luv change or identify the calling OS thread. `getrusage_thread` exists only in versions
-- of libuv after 1.44.
local CONCERNS_THREAD = util.set_of { "os_setpriority", "thread_self", "getrusage_thread" }

--- Wraps a luv function, so that its callbacks and the handle that it creates belong to the calling process.
local function wrap(name, fn)
  if name == "spawn" then return spawn end
  if CONCERNS_THREAD[name] then
    return function(...)
      core.pin_worker()
      return fn(...)
    end
  end
  if name == "new_thread" then
    return function(...) return track_thread(fn(...)) end -- its function runs in another Lua state
  end
  if name == "new_work" then
    return function(work, ...) return track_handle(fn(work, own(...))) end
  end
  if name:find "^new_" then
    return function(...) return track_handle(fn(own(...))) end
  end

  if name == "thread_join" or name == "join" then
    return function(thread, ...)
      mark_joined(thread)
      return notify_watcher(fn(thread, ...))
    end
  end

  local verb = name:match "^.*_(.*)" or name
  if TAKES_DATA[verb] then fn = guard_empty_data(name, fn) end
  local operation = name:match "^tcp_(.*)" or name:match "^pipe_(.*)" or name
  if IS_GUARDED[operation] then fn = guard_stream_state(operation, fn) end
  if NEEDS_OPEN[verb] then fn = guard_closed(verb, fn) end

  local reads_clock = name:find "start" or name:find "again" or name:find "due_in" or name == "now"
  if reads_clock then
    return function(...)
      luv.update_time() -- libuv's cached time does not advance during a turn, and is reset after a callback
      return notify_watcher(fn(own(...)))
    end
  end
  return function(...) return notify_watcher(fn(own(...))) end
end

local function wrap_all(functions, into)
  for name, fn in pairs(functions) do
    local is_public = type(name) == "string" and name:find "^[^_]"
    if is_public and type(fn) == "function" then fn = wrap(name, fn) end
    into[name] = fn
  end
  return into
end
jit.off(wrap_all) -- compiling it would take longer than running it
jit.off(wrap) -- but not the functions that it creates

local function refuse(name)
  local text = "uv.%s: remove this call; dozor runs the event loop. "
    .. "A script keeps running while it has active handles. "
    .. "To wait for a callback, use dozor.sleep or dozor.await"
  return function() errors.raise("bad_argument", text:format(name)) end
end

local IS_ENV_FUNCTION = { os_environ = true, os_getenv = true, os_setenv = true, os_unsetenv = true }

--- Wraps a luv function for simulations and `dozor check`, which have no event loop. A file can still require
--- the module, and use luv's constants, synchronous file functions and environment variables.
local function without_loop(name, fn)
  if IS_ENV_FUNCTION[name] then return fn end

  local is_file_function = name:find "^fs_" and not name:find "^fs_event" and not name:find "^fs_poll"
  return function(...)
    local has_callback = false
    for i = 1, select("#", ...) do
      if type((select(i, ...))) == "function" then has_callback = true end
    end
    if is_file_function and not has_callback then return fn(...) end

    local message = ("uv.%s needs an event loop"):format(name)
    if not core.simulated then
      debug.getregistry().needs_host = true -- see vm_note_needs_host
      error(message .. ", so it cannot be called without a host", 2)
    end
    errors.raise("not_in_simulation", message .. "; use dozor test --real-time")
  end
end

local has_loop
luv, has_loop = core.open_uv(run, on_orphan, threads)
if not has_loop then
  M.uv = { kill_at_end = kill_at_end }
  for name, value in pairs(luv) do
    M.uv[name] = type(value) == "function" and without_loop(name, value) or value
  end
  return M
end

M.uv = wrap_all(luv, {})
M.uv.kill_at_end = kill_at_end
for _, name in ipairs { "run", "stop", "walk", "loop_close", "loop_configure" } do
  M.uv[name] = refuse(name)
end

-- A finalised handle can still be reached, as a weak key or from another finaliser, and luv 1.48 would
-- dereference its null pointer. Once the metatable is removed, luv rejects the handle like any other
-- userdata.
for metatable in pairs(debug.getregistry().uv_handle) do
  local finalise = metatable.__gc
  function metatable.__gc(handle)
    finalise(handle)
    debug.setmetatable(handle, nil)
  end
end

-- Wrap the methods too, so that `timer:start(...)` behaves like `uv.timer_start(timer, ...)`.
local methods = {} -- a set, because several kinds of handle may share one method table
for name, metatable in pairs(debug.getregistry()) do
  local is_luv_type = type(name) == "string"
    and (name:find "^uv_" or name:find "^luv_")
    and type(metatable) == "table"
  if is_luv_type and type(metatable.__index) == "table" then methods[metatable.__index] = true end
end
for functions in pairs(methods) do
  wrap_all(functions, functions)
end

return M
