--- agent.lua - `dozor agent`, the process beside a host that keeps its records on the disk or in a database.
--- The host talks to it through sockets in frames (frame.lua). The first frame has the settings (see open),
--- and is answered by true. Each later one is a batch with four values for each operation, answered by the
--- list of their results, in the same order:
---
---   "save",  key, owner, value    true; false when another owner has claimed the record, or it is gone
---   "claim", key, owner, false    from now on only this owner saves it; the value, or false
---   "owner", key, false, false    who has claimed it last, or false
---   "put",   key, false, value    true; for records without an owner
---   "add",   key, false, value    the same, unless there is such a record: false
---   "get",   key, false, false    the value, or false
---   "drop",  key, false, value    was there one? With a value: only while the record has it
---   "clear", after, before, false how many there were between the two keys, now gone
---   "list",  after, before, false up to 1,000 keys between the two, each with its value behind it
---
--- All batches that have come while others were committed are committed together. A frame { message =, fatal
--- = } says why the store does not work, an empty list that it works again. If it is not fatal the agent
--- tries again; a batch is answered only when it is safe. Each operation can be repeated without harm: a host
--- whose agent was killed sends what was not answered to the next one. With the setting `backup` the agent
--- copies the store to that file instead, answers, and ends.

local ffi = require "ffi"
local buffer = require "string.buffer"
local frame = require "dozor.store.frame"

ffi.cdef [[
struct timespec { long seconds; long nanoseconds; };
struct pollfd { int fd; short events; short revents; };
struct iovec { void *bytes; size_t size; };
struct control { size_t size; int level; int kind; int fd; };
struct msghdr {
  void *name; unsigned name_size; struct iovec *parts; size_t part_count; void *control; size_t control_size; int flags;
};
intptr_t recvmsg(int, struct msghdr *, int);
int shutdown(int, int);
int close(int);
int poll(struct pollfd *, unsigned long, int);
intptr_t read(int, void *, size_t);
intptr_t write(int, const void *, size_t);
int open(const char *, int, ...);
int mkstemp(char *);
int flock(int, int);
int fdatasync(int);
int access(const char *, int);
int clock_gettime(int, struct timespec *);
char *strerror(int);
void (*signal(int, void (*)(int)))(int);
]]

local C = ffi.C
local M = {}

local EINTR, EWOULDBLOCK = 4, 11
local POLLIN, POLLOUT, POLLHUP = 1, 4, 16
local O_RDWR, O_CREAT, O_CLOEXEC = 2, 64, 524288
local LOCK_SH, LOCK_EX, LOCK_NB, LOCK_UN = 1, 2, 4, 8
local SIGHUP, SIGINT, SIGTERM = 1, 2, 15
local PART = 65536
local FLUSH_MS = 1000
local STUCK_MS = 10000
local LOCK_MS = 2000 -- how long the agent of a host that was killed may still be at work

---@param errno integer
---@return string
function M.error_text(errno) return ffi.string(C.strerror(errno)) end

local clock = ffi.new "struct timespec"

local function now_ms()
  C.clock_gettime(1, clock)
  return tonumber(clock.seconds) * 1000 + tonumber(clock.nanoseconds) / 1e6
end

local function fail(message, fatal) error({ message = message, fatal = fatal }, 0) end

-- ------------------------------------------------------------------------------------------------ sockets --

--- The first one is of the process that started this one: settings come there, then the other sockets, one
--- for each worker. Batches come on those.
local sockets = { { fd = 3, input = buffer.new() } }
local watched = ffi.new("struct pollfd[1]", { { 3, POLLIN, 0 } })
local askers = {} -- the socket of each batch that is not answered
local is_in_trouble = false
local host_is_gone = false

local function watch()
  watched = ffi.new("struct pollfd[?]", #sockets)
  for i, socket in ipairs(sockets) do
    watched[i - 1].fd, watched[i - 1].events = socket.fd, POLLIN
  end
end

--- Is there something to read (or the end of it) within the time? -1: however long it takes.
local function wait_readable(timeout_ms) return C.poll(watched, #sockets, timeout_ms) > 0 end

--- A worker that does not read for so long is stuck: its answers are lost, as with a killed agent.
local function write_to(socket, bytes)
  local at, left = ffi.cast("const char *", bytes), #bytes
  local writable = ffi.new("struct pollfd[1]", { { socket.fd, POLLOUT, 0 } })
  while left > 0 do
    local n = tonumber(C.write(socket.fd, at, left))
    if n > 0 then
      at, left = at + n, left - n
    elseif ffi.errno() == EWOULDBLOCK then
      if C.poll(writable, 1, STUCK_MS) == 0 then return C.shutdown(socket.fd, 2) end
    elseif ffi.errno() ~= EINTR then
      return
    end
  end
end

local WORKS = frame.wrap(buffer.encode {})

--- The first socket comes last: its process has pending children started, whose workers must know by then
--- that the store works.
local function tell_all(bytes)
  for i = #sockets, 1, -1 do
    write_to(sockets[i], bytes)
  end
end

--- Checks that the host lives: while the agent waits for the store it does not read, and would miss the
--- socket's end.
local function look_for_host()
  C.poll(watched, 1, 0)
  host_is_gone = host_is_gone or bit.band(watched[0].revents, POLLHUP) ~= 0
end

--- Sends a batch's results to its socket, and the store's failures and recoveries to all sockets. False: the
--- host has gone, the batch was never acknowledged, and another agent may be at work.
local function write(value)
  local bytes = frame.wrap(buffer.encode(value))
  if value.message then
    tell_all(bytes)
    look_for_host()
  else
    if is_in_trouble then tell_all(WORKS) end
    write_to(table.remove(askers, 1), bytes)
  end
  is_in_trouble = value.message ~= nil
  return not host_is_gone
end

--- Reads once. False: the other end has gone.
local function read_some(socket)
  local room = socket.input:reserve(PART)
  local n = tonumber(C.read(socket.fd, room, PART))
  if n > 0 then socket.input:commit(n) end
  return n > 0 or n < 0 and (ffi.errno() == EINTR or ffi.errno() == EWOULDBLOCK)
end

--- A socket comes with a byte; a byte alone asks whether the store works.
--- All of this is filled in by the kernel, so it stays in one place.
local byte, control = ffi.new "char[1]", ffi.new "struct control"
local parts = ffi.new("struct iovec[1]", { { byte, 1 } })
local message = ffi.new "struct msghdr"

local function take_socket()
  message.parts, message.part_count, message.control, message.control_size =
    parts, 1, control, ffi.sizeof(control)
  local n = tonumber(C.recvmsg(sockets[1].fd, message, 0))
  if n > 0 and message.control_size > 0 then
    local socket = { fd = control.fd, input = buffer.new() }
    sockets[#sockets + 1] = socket
    watch()
    write_to(socket, WORKS)
  elseif n > 0 and not is_in_trouble then
    tell_all(WORKS)
  end
  return n > 0 or n < 0 and ffi.errno() == EINTR
end

--- Closes a socket. Its descriptor is forgotten, so that no answer goes to a later socket with the same
--- number.
local function drop(i)
  C.close(sockets[i].fd)
  sockets[i].fd = -1
  table.remove(sockets, i)
  watch()
end

--- Puts complete batches into `input`, older sockets first, so that a repeated request follows the original.
local function gather(input)
  for i, socket in ipairs(sockets) do
    socket.is_ready = watched[i - 1].revents ~= 0
  end
  local i = 2
  while sockets[i] do
    local socket = sockets[i]
    local is_open = not socket.is_ready or read_some(socket)
    for bytes in frame.next, socket.input do
      askers[#askers + 1] = socket
      input:put(frame.wrap(bytes))
    end
    if is_open then
      i = i + 1
    else
      drop(i)
    end
  end
end

--- False: the host has gone; its last batches are in `input`.
local function read(input)
  C.poll(watched, #sockets, -1)
  gather(input)
  if not sockets[1].is_ready or take_socket() then return true end
  host_is_gone = true
  while #sockets > 1 and C.poll(watched + 1, #sockets - 1, 0) > 0 do
    gather(input)
  end
  return false
end

-- ---------------------------------------------------------------------------------------------- directory --

--- A store belongs to one host at a time, or to nodes that all share it.
local function open_lock(path)
  local fd = C.open(path, bit.bor(O_RDWR, O_CREAT, O_CLOEXEC), ffi.cast("int", 384)) -- for its owner only
  if fd < 0 then fail(path .. ": " .. M.error_text(ffi.errno()), true) end
  return fd
end

---@return integer fd
local function lock(path, shared)
  local fd = open_lock(path)
  local deadline = now_ms() + LOCK_MS
  while C.flock(fd, (shared and LOCK_SH or LOCK_EX) + LOCK_NB) ~= 0 do
    if ffi.errno() ~= EWOULDBLOCK then fail(path .. ": " .. M.error_text(ffi.errno()), true) end
    if now_ms() > deadline then fail(path .. ": another host uses this store", true) end
    C.poll(nil, 0, 20)
  end
  return fd
end

local function size_of(path)
  local file = io.open(path)
  if not file then return end
  local size = file:seek "end"
  file:close()
  return size
end

--- To SQLite an empty file is a new one. The lock's file is empty, too, until the store has been opened once.
local function refuse_cut(path)
  if size_of(path) == 0 and size_of(path .. ".lock") > 0 then
    fail(
      path .. ": is empty, and had records before. Put a backup in its place, or delete it to begin anew",
      true
    )
  end
end

local function refuse_deleted(path)
  if C.access(path, 0) ~= 0 then fail(path .. ": has been deleted while the host used it", true) end
end

--- Agents that share a store write in turn. SQLite itself would let them sleep and try again.
local function take_turn(engine)
  while engine.turn and C.flock(engine.turn, LOCK_EX) ~= 0 do
    if ffi.errno() ~= EINTR then fail(engine.path .. ": " .. M.error_text(ffi.errno()), false) end
  end
end

local function end_turn(engine)
  if engine.turn then C.flock(engine.turn, LOCK_UN) end
end

--- Makes the function that runs every second. It flushes SQLite's log of commits, unless each commit does. It
--- also checks that the file is still there: writes to a deleted file succeed, and are lost.
local function looks_after(path, flushes)
  local log = -1
  return function()
    refuse_deleted(path)
    if not flushes then return end
    if log < 0 then log = C.open(path .. "-wal", bit.bor(O_RDWR, O_CLOEXEC)) end
    if log < 0 then fail(path .. "-wal: " .. M.error_text(ffi.errno()), true) end
    if C.fdatasync(log) ~= 0 then fail(path .. ": " .. M.error_text(ffi.errno()), false) end
  end
end

--- Opens the store: { url = "postgresql://...", host = ID } or { path = FILE }, with `flush` and `shared`.
--- `again` says that this agent replaces another one; it then waits for a store that does not work.
local function open(settings)
  if settings.url then
    return require("dozor.store.postgres").open(settings.url, settings.host, settings.again)
  end
  local held = lock(settings.path .. ".lock", settings.shared)
  if settings.again then refuse_deleted(settings.path) end
  local turn = settings.shared and open_lock(settings.path .. ".turn") or nil
  take_turn { turn = turn, path = settings.path } -- a file that another node is making is empty, too
  refuse_cut(settings.path)
  local engine = require("dozor.store.sqlite").open(settings.path, settings.flush, settings.again)
  C.write(held, "opened\n", 7)
  engine.turn = turn
  end_turn(engine)
  engine.look_after = looks_after(settings.path, not settings.flush)
  return engine
end

--- The copy gets its name when it is whole and on the disk. Like the store, it is for its owner only.
local function back_up(settings)
  local file = settings.backup
  refuse_deleted(settings.path)
  local engine = require("dozor.store.sqlite").open(settings.path, false, true)
  local template = file .. ".partial-XXXXXX"
  local name = ffi.new("char[?]", #template + 1, template)
  local fd = C.mkstemp(name)
  if fd < 0 then fail(file .. ": " .. M.error_text(ffi.errno()), true) end
  local partial = ffi.string(name)
  local ok, err = pcall(function()
    engine:copy_to(partial)
    if C.fdatasync(fd) ~= 0 then fail(file .. ": " .. M.error_text(ffi.errno()), true) end
    look_for_host()
    if host_is_gone then fail("the backup was cancelled", true) end
    if (size_of(file) or 0) > 0 then fail(file .. ": has been made by somebody else meanwhile", true) end
    assert(os.rename(partial, file))
  end)
  if ok then return engine end
  os.remove(partial)
  os.remove(partial .. "-journal")
  error(err, 0)
end

-- ------------------------------------------------------------------------------------------------ commits --

--- The operations of all batches that are complete, and how many there are in each.
local function take_batches(input)
  local all, sizes = {}, {}
  for bytes in frame.next, input do
    local batch = frame.values(bytes)
    local n = #all
    for i = 1, #batch do
      all[n + i] = batch[i]
    end
    sizes[#sizes + 1] = #batch / 4
  end
  return all, sizes
end

--- Answers each batch with its part of the results.
local function answer(host, sizes, results)
  local at = 0
  for _, size in ipairs(sizes) do
    local part = {}
    for i = 1, size do
      part[i] = results[at + i]
    end
    at = at + size
    if not host.write(part) then return false end
  end
  return true
end

--- Commits the batches, however long it takes. False: the host has gone, and they were never acknowledged.
local function commit(engine, host, all, sizes)
  local pause_ms = 50
  while true do
    take_turn(engine)
    local ok, results = pcall(engine.commit, engine, all)
    end_turn(engine)
    if ok then return answer(host, sizes, results) end
    if type(results) ~= "table" then error(results, 0) end
    if not host.write(results) or results.fatal then return false end
    host.pause(pause_ms)
    pause_ms = math.min(pause_ms * 2, 1000)
  end
end

--- Runs the engine's periodic work. False: the store is lost, or the host has gone.
local function look_after(engine, host)
  if not engine.look_after then return true end
  local ok, why = pcall(engine.look_after)
  return ok or host.write(why) and not why.fatal
end

--- Serves until the host has gone, then commits its last batches.
---@param engine table commit(engine, batch) as sqlite.lua has it; look_after(), if there is one, is called a second after commits
---@param host table the functions of `host` below, or what a simulator has instead
---@param input string.buffer what has come already
function M.serve(engine, host, input)
  local here, look_at = true, nil
  while here do
    local left = look_at and look_at - host.now_ms()
    if left and (left <= 0 or not host.wait_readable(left)) then
      if not look_after(engine, host) then break end
      look_at = nil
    end
    here = host.read(input)
    while here and host.wait_readable(0) do
      here = host.read(input)
    end
    local all, sizes = take_batches(input)
    if #sizes > 0 then
      here = commit(engine, host, all, sizes) and here
      look_at = look_at or host.now_ms() + FLUSH_MS
    end
  end
end

local host = {
  read = read,
  write = write,
  wait_readable = wait_readable,
  now_ms = now_ms,
  pause = function(ms) C.poll(nil, 0, ms) end,
}

--- The process. It goes on when the terminal's Ctrl-C reaches it: the host has something to save until its
--- own end.
function M.main()
  for _, number in ipairs { SIGHUP, SIGINT, SIGTERM } do
    C.signal(number, ffi.cast("void (*)(int)", 1))
  end
  local settings
  repeat
    if not read_some(sockets[1]) then return end
    settings = frame.next(sockets[1].input)
  until settings
  settings = buffer.decode(settings)
  local ok, engine = pcall(settings.backup and back_up or open, settings)
  if not ok then
    write(type(engine) == "table" and engine or { message = tostring(engine), fatal = true })
    return
  end
  write_to(sockets[1], frame.wrap(buffer.encode(true)))
  if not settings.backup then M.serve(engine, host, buffer.new()) end
  engine:close()
end

return M
