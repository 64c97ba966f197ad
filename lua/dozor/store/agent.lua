--- agent.lua - `dozor agent`, the process beside a host that runs the store's engine. The host talks to it
--- through sockets in frames (frame.lua). The first frame has the settings (location.lua), and is answered by
--- true. Each later one is a batch of operations (operations.lua), answered by the list of their results.
---
--- All batches that arrive during a commit are committed together. A frame { message =, fatal = } reports why
--- the store does not work, and an empty list that it works again. Unless the failure is fatal, the agent
--- tries again; a batch is answered only when it is committed. If the agent is killed, the host sends the
--- unanswered batches to the next one.
---
--- A frame { timeline = } on the first socket reports each connection to PostgreSQL.
---
--- With the setting `backup` the agent copies the store, answers and ends. With `only_leases` it makes one
--- attempt at each operation, and ends the host's lease when the host dies.

local ffi = require "ffi"
local buffer = require "string.buffer"
local frame = require "dozor.store.frame"
local posix = require "dozor.store.posix"
local util = require "dozor.runtime.util"

local C = ffi.C
local M = {}

local EINTR, EWOULDBLOCK = posix.EINTR, posix.EWOULDBLOCK
local POLLIN, POLLOUT, POLLHUP = posix.POLLIN, posix.POLLOUT, posix.POLLHUP
local SIGHUP, SIGINT = 1, 2
local READ_BYTES = 65536
local FLUSH_MS = 1000
local STUCK_MS = 10000
local LONGEST_PAUSE_MS = 250 -- between two attempts to commit; it adds to the length of every outage
local DYING_MS = 1000 -- from the moment a dying host closes its sockets until it is dead

--- An engine's error as a frame. An error in our own code is fatal: repeating the batch would repeat it.
local function failure_of(err)
  return type(err) == "table" and err or { message = tostring(err), fatal = true }
end

-- ------------------------------------------------------------------------------------------------ sockets --

--- The first one is of the process that started this one: settings come there, then the other sockets, one
--- for each worker. Batches come on those.
local sockets = { { fd = 3, input = buffer.new() } }
local watched -- the sockets, then host_fd and signal_fd
local reply_sockets = {} -- the socket of each batch that is not answered
local is_failing = false
local host_pid, host_fd, signal_fd
local host_is_gone = false

local function watch()
  watched = ffi.new("struct pollfd[?]", #sockets + 2)
  for i = 1, #sockets + 2 do
    watched[i - 1].fd = sockets[i] and sockets[i].fd or i == #sockets + 1 and host_fd or signal_fd
    watched[i - 1].events = POLLIN
  end
end

--- Waits for the sockets, and notes the host's end. The end of its socket is not the only sign, because a
--- forked child of the host may have a copy: the host may also have died, or have sent SIGTERM. A SIGTERM
--- from anybody else is meant for the whole service, and the host still has to save.
local function poll(timeout_ms)
  local count = #sockets
  local ready = C.poll(watched, count + 2, timeout_ms)
  if ready <= 0 then return false end
  if watched[count + 1].revents ~= 0 then
    host_is_gone, ready = posix.signal_sender(signal_fd) == host_pid or host_is_gone, ready - 1
  end
  host_is_gone = host_is_gone or watched[count].revents ~= 0 or bit.band(watched[0].revents, POLLHUP) ~= 0
  return ready > 0 or host_is_gone
end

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

local AVAILABLE = frame.wrap(buffer.encode {})

--- The first socket comes last: its process has pending children started, whose workers must know by then
--- that the store works.
local function notify_all(bytes)
  for i = #sockets, 1, -1 do
    write_to(sockets[i], bytes)
  end
end

--- Sends a batch's results to its socket, and the store's failures and recoveries to all sockets. False: the
--- host has gone, the batch was never acknowledged, and another agent may be at work.
local function write(value)
  local bytes = frame.wrap(buffer.encode(value))
  if value.message then
    notify_all(bytes)
    poll(0) -- while the agent waits for the store it does not read, and would miss the host's end
  else
    if is_failing then notify_all(AVAILABLE) end
    write_to(table.remove(reply_sockets, 1), bytes)
  end
  is_failing = value.message ~= nil
  return not host_is_gone
end

--- Reads once. False: the other end has gone.
local function read_some(socket)
  local room = socket.input:reserve(READ_BYTES)
  local n = tonumber(C.read(socket.fd, room, READ_BYTES))
  if n > 0 then socket.input:commit(n) end
  return n > 0 or n < 0 and (ffi.errno() == EINTR or ffi.errno() == EWOULDBLOCK)
end

--- A socket comes with a byte; a byte alone asks whether the store works.
--- The kernel writes to these buffers. A C pointer does not keep them alive, so take_socket names each one.
local byte, control = ffi.new "char[1]", ffi.new "struct control"
local parts = ffi.new "struct iovec[1]"
local message = ffi.new "struct msghdr"

local function take_socket()
  parts[0].bytes, parts[0].size = byte, 1
  message.parts, message.part_count, message.control, message.control_size =
    parts, 1, control, ffi.sizeof(control)
  local n = tonumber(C.recvmsg(sockets[1].fd, message, 0))
  if n > 0 and message.control_size > 0 then
    local socket = { fd = control.fd, input = buffer.new() }
    sockets[#sockets + 1] = socket
    watch()
    write_to(socket, AVAILABLE)
  elseif n > 0 and not is_failing then
    notify_all(AVAILABLE)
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
      reply_sockets[#reply_sockets + 1] = socket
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
  poll(host_is_gone and 0 or -1)
  gather(input)
  if not host_is_gone and (not sockets[1].is_ready or take_socket()) then return true end
  host_is_gone = true
  while #sockets > 1 and C.poll(watched + 1, #sockets - 1, 0) > 0 do
    gather(input)
  end
  return false
end

-- ------------------------------------------------------------------------------------------------ commits --

--- The operations of all batches that are complete, and how many there are in each.
local function take_batches(input)
  local all, sizes = {}, {}
  for bytes in frame.next, input do
    local batch = frame.values(bytes)
    util.append(all, batch)
    sizes[#sizes + 1] = #batch
  end
  return all, sizes
end

--- Answers each batch with its part of the results.
local function send_results(host, sizes, results)
  local at = 0
  for _, size in ipairs(sizes) do
    local part = table.move(results, at + 1, at + size, 1, {})
    at = at + size
    if not host.write(part) then return false end
  end
  return true
end

--- Commits the batches, however long it takes. False: the host has gone, and they were never acknowledged.
local function commit(engine, host, all, sizes)
  local pause_ms = 50
  while true do
    local ok, results = pcall(engine.commit, engine, all)
    if ok then return send_results(host, sizes, results) end
    local failure = failure_of(results)
    if not host.write(failure) or failure.fatal then return false end
    host.pause(pause_ms)
    pause_ms = math.min(pause_ms * 2, LONGEST_PAUSE_MS)
  end
end

--- Runs the engine's periodic work. False: the store is lost, or the host has gone.
local function maintain(engine, host)
  if not engine.maintain then return true end
  local ok, err = pcall(engine.maintain)
  return ok or host.write(err) and not err.fatal
end

--- Serves until the host has gone, then commits its last batches.
---@param engine table has commit(engine, batch), and optionally maintain(), called a second after a commit
---@param host table the functions of `host` below, or what a simulator has instead
---@param input string.buffer what has come already
function M.serve(engine, host, input)
  local has_host, maintain_at = true, nil
  while has_host do
    local left = maintain_at and maintain_at - host.now_ms()
    if left and (left <= 0 or not host.wait_readable(left)) then
      if not maintain(engine, host) then break end
      maintain_at = nil
    end
    has_host = host.read(input)
    while has_host and host.wait_readable(0) do
      has_host = host.read(input)
    end
    local all, sizes = take_batches(input)
    if #sizes > 0 then
      has_host = commit(engine, host, all, sizes) and has_host
      maintain_at = maintain_at or host.now_ms() + FLUSH_MS
    end
  end
end

local host = {
  read = read,
  write = write,
  wait_readable = poll,
  now_ms = posix.now_ms,
  pause = posix.sleep,
}

-- ------------------------------------------------------------------------------------------------- leases --

--- Answers each lease operation with { result } or a failure, until the host closes the socket or dies. Only
--- the pidfd proves death: a host that has closed the socket may still be running its owners.
local function serve_leases(engine, lease)
  local socket = sockets[1]
  while true do
    for bytes in frame.next, socket.input do
      local operation = buffer.decode(bytes)
      if operation[1] == "enter" then lease = operation[2] end
      local ok, results = pcall(engine.commit, engine, { operation })
      if ok and operation[1] == "leave" and operation[2] == lease then lease = nil end
      write_to(socket, frame.wrap(buffer.encode(ok and results or failure_of(results))))
    end
    if poll(-1) and (host_is_gone or not read_some(socket)) then break end
  end
  local has_died = lease and C.poll(watched + #sockets, 1, DYING_MS) > 0
  if has_died then pcall(engine.commit, engine, { { "leave", lease } }) end
end

-- ------------------------------------------------------------------------------------------------ process --

local function open(settings)
  if settings.url then return require("dozor.store.postgres").open(settings) end
  return require("dozor.store.files").open(settings)
end

local function back_up(settings)
  require("dozor.store.files").back_up(settings, function()
    poll(0)
    return host_is_gone
  end)
end

--- The agent ignores the terminal's Ctrl-C, because the host saves until its own end.
function M.main()
  for _, number in ipairs { SIGHUP, SIGINT } do
    C.signal(number, ffi.cast("void (*)(int)", 1))
  end
  signal_fd = posix.catch_sigterm()
  C.umask(63) -- the store's files are for their owner only
  local settings
  repeat
    if not read_some(sockets[1]) then return end
    settings = frame.next(sockets[1].input)
  until settings
  settings = buffer.decode(settings)
  host_pid, host_fd = settings.host_pid, posix.watch_parent(settings.host_pid)
  watch()
  local ok, engine = pcall(settings.backup and back_up or open, settings)
  write_to(sockets[1], frame.wrap(buffer.encode(ok or failure_of(engine))))
  if not ok or settings.backup then return end
  if settings.only_leases then
    serve_leases(engine, settings.lease)
  else
    function engine.on_connect()
      write_to(sockets[1], frame.wrap(buffer.encode { timeline = engine.timeline }))
    end
    if engine.is_ready and engine.timeline then engine.on_connect() end
    M.serve(engine, host, buffer.new())
  end
  engine:close()
end

return M
