--- handles.lua - makes `dozor.uv`: luv in which each callback and handle belongs to a process, and closes
--- with it. Loaded on first use.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"
local util = require "dozor.runtime.util"

local M = {}

local self, own = core.self, core.uv_own

local luv ---@type table luv as it is
-- process -> its handles, which are the keys, each with whether it is a detached program. luv holds those
-- that are open
local owned = {}
local exits = {} -- exit callback -> the handle of its program
local threads = {} -- of new_thread, until they are joined: a thread reads its userdata as long as it runs
-- handles of programs whose process group is killed with their process
local groups = setmetatable({}, { __mode = "k" })
local watcher

-- ------------------------------------------------------------------------------------------------ handles --

--- The handles of the running process, which are the keys, and luv's functions to ask them.
---@return table<userdata, boolean> handles
---@return table luv
function M.of_process() return owned[self()] or {}, luv end

--- A detached program that still runs when its process ends is killed, with its process group.
---@param handle userdata
local function kill_at_end(handle) groups[handle] = true end

--- The handle of a program that runs stays open until that has ended, else it would remain a zombie.
local function close(handle, detached)
  if luv.is_closing(handle) then return end
  if luv.handle_get_type(handle) ~= "process" or not luv.is_active(handle) then
    luv.close(handle)
  elseif groups[handle] then
    luv.kill(-luv.process_get_pid(handle), "sigkill")
  elseif detached then
    luv.unref(handle)
  else
    luv.process_kill(handle, "sigterm")
  end
end

--- The core calls it in the last moment of a process that has handles.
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

--- Calls fn once, after the next callback or call of luv: something may have happened to the handles.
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

--- The core runs each callback by this, as the process that passed it,
local function run(fn, ...) return notify_watcher(fn(...)) end

--- or tells that this process is gone. A program that has ended later than it still has its handle.
local function on_orphan(fn)
  local program = exits[fn]
  exits[fn] = nil
  if program then luv.close(program) end
end

-- ----------------------------------------------------------------------------------------------- wrapping --

local function spawn(path, options, on_exit)
  -- which raises
  if on_exit ~= nil and type(on_exit) ~= "function" then return luv.spawn(path, options, on_exit) end
  local function ended(...)
    exits[ended] = nil
    if on_exit then on_exit(...) end
  end
  local program, pid, name = luv.spawn(path, options, own(ended))
  if program then
    exits[ended] = program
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

--- The C library does not look whether a thread was joined before.
local function mark_joined(thread)
  if type(thread) ~= "userdata" then return end -- luv raises
  if not threads[thread] then
    errors.raise("bad_argument", "only a thread returned by new_thread can be joined, and only once")
  end
  threads[thread] = nil
end

local function is_closed(handle)
  if type(handle) ~= "userdata" then return false end
  local is_handle, closing = pcall(luv.is_closing, handle)
  return is_handle and closing
end

local NEEDS_OPEN = util.set_of { "start", "stop", "oneshot", "connect", "accept", "open", "bind", "send" }

--- Handles close with their process, while others may still have them. libuv refuses a closed timer; for most
--- other kinds it ends the program.
local function unless_closed(verb, fn)
  return function(...)
    local handle, client = ...
    if not (is_closed(handle) or verb == "accept" and is_closed(client)) then return fn(...) end
    if verb == "stop" then return 0 end
    return nil, "EINVAL: the handle is closed", "EINVAL"
  end
end

--- Wraps a function of luv: its callbacks and the handle that it makes belong to the calling process.
local function wrap(name, fn)
  if name == "spawn" then return spawn end
  if name == "new_thread" then
    return function(...) return track_thread(fn(...)) end
  end -- its functions run elsewhere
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
  local verb = name:match "[^_]*$"
  if NEEDS_OPEN[verb] then fn = unless_closed(verb, fn) end
  if name:find "start" or name:find "again" then
    return function(...)
      luv.update_time() -- the loop's time stands still during turns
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

local function refuse(name)
  local text = "uv.%s: remove this call; dozor runs the event loop. "
    .. "A script keeps running while it has active handles. "
    .. "To wait for a callback, use dozor.sleep or dozor.await"
  return function() errors.raise("bad_argument", text:format(name)) end
end

--- No event loop runs in a simulation or under `dozor check`. A file may still require the module at its top,
--- and use luv's constants and its synchronous file functions.
local function without_loop(name, fn)
  local is_file_function = name:find "^fs_" and not name:find "^fs_event" and not name:find "^fs_poll"
  return function(...)
    local has_callback = false
    for i = 1, select("#", ...) do
      if type((select(i, ...))) == "function" then has_callback = true end
    end
    if is_file_function and not has_callback then return fn(...) end
    local message = ("uv.%s needs an event loop"):format(name)
    if not core.simulated then error(message .. ", so it cannot be called without a host", 2) end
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
-- A finalised handle can still be reached, as a weak key or from another finaliser. luv 1.48 would follow its
-- null pointer. Without its metatable, luv refuses it like any other userdata.
for metatable in pairs(debug.getregistry().uv_handle) do
  local finalise = metatable.__gc
  function metatable.__gc(handle)
    finalise(handle)
    debug.setmetatable(handle, nil)
  end
end
local methods = {} -- several kinds of handles may share them
for name, metatable in pairs(debug.getregistry()) do
  local is_luvs = type(name) == "string"
    and (name:find "^uv_" or name:find "^luv_")
    and type(metatable) == "table"
  if is_luvs and type(metatable.__index) == "table" then methods[metatable.__index] = true end
end
for functions in pairs(methods) do
  wrap_all(functions, functions)
end

return M
