--- io.lua - lets a process wait for a descriptor, a name lookup or an HTTP request, and releases the
--- process's resources when it ends. The HTTP client, the LuaSocket adapter and dozor.pg use this module.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"
local ffi = require "ffi"

ffi.cdef [[
typedef struct { int fd; short events, revents; } dozor_pollfd;
int dozor_poll(dozor_pollfd *, unsigned long, int) __asm__("poll");
int dozor_close(int) __asm__("close");
int dozor_io_getsockopt(int, int, int, void *, unsigned *) __asm__("getsockopt");
int dozor_io_setsockopt(int, int, int, const void *, unsigned) __asm__("setsockopt");
typedef struct { uint8_t earlier[128]; uint64_t bytes_received; } dozor_tcp_info;
int dozor_io_ioctl(int, unsigned long, ...) __asm__("ioctl");
int dozor_inet_pton(int, const char *, void *) __asm__("inet_pton");
]]

local M = {}

--- The events of poll(2).
M.READ = 1
M.WRITE = 4

local AF_INET, AF_INET6 = 2, 10
local EINTR = 4
local SOL_SOCKET, SO_PEEK_OFF, IPPROTO_TCP, TCP_INFO = 1, 42, 6, 11
local FIONREAD = 0x541B
local BUFFERED_BYTES = 32768 -- more than a library and its TLS layer read ahead
local WEAK_KEYS = { __mode = "k" }

local C, huge = ffi.C, math.huge
local await_token, await_park, result, watch = core.await_token, core.await_park, core.result, core.io_watch
local describe_wait = core.describe_wait

-- ---------------------------------------------------------------------------------------------- ownership --

local owned = {} -- pid -> resource -> the function that releases it

local function process_ended(pid)
  local resources = owned[pid]
  owned[pid] = nil
  for resource, release in pairs(resources) do
    pcall(release, resource)
  end
end

--- Returns the table of the running process's resources. When the process ends, `release(resource)` is called
--- for each remaining entry, and must not wait. The keys are weak, so an unreferenced resource can be
--- collected earlier.
---@param pid? dozor.Pid the running process, if the caller knows it already
---@return table<any, fun(resource: any)> resources
function M.resources(pid)
  pid = pid or core.self()
  local resources = owned[pid]
  if not resources then
    resources = setmetatable({}, WEAK_KEYS)
    core.at_end(process_ended)
    owned[pid] = resources
  end
  return resources
end

--- Closes a descriptor. It needs no running process, so a `release` function can use it.
---@param fd integer
function M.close(fd) C.dozor_close(fd) end

--- Returns the number of bytes in a pipe. Either end will do, even after the other has been closed.
---@param fd integer
---@return integer
function M.unread_bytes(fd)
  local count = ffi.new "int[1]"
  C.dozor_io_ioctl(fd, FIONREAD, count)
  return count[0]
end

-- ------------------------------------------------------------------------------------------------ sockets --

local function socket_option(fd, level, name, ctype)
  local value = ffi.new(ctype)
  local size = ffi.new("unsigned[1]", ffi.sizeof(value))
  if C.dozor_io_getsockopt(fd, level, name, value, size) == 0 then return value end
end

--- Returns a function that counts the bytes received on a socket that a C library reads. For TCP, the kernel
--- has a counter. A Unix socket has none, so this function sets the socket's peek offset to the maximum. Each
--- read lowers that offset by the number of bytes read (socket(7)).
---@param fd integer
---@return fun(): number count the bytes received since this call, up to 2 GB; 0 if the kernel does not report
---   them
function M.input_meter(fd)
  local function tcp_bytes()
    local info = socket_option(fd, IPPROTO_TCP, TCP_INFO, "dozor_tcp_info[1]")
    return info and tonumber(info[0].bytes_received)
  end

  local before = tcp_bytes()
  if before then
    return function() return (tcp_bytes() or before) - before end
  end

  local offset = 2 ^ 31 - 1
  C.dozor_io_setsockopt(fd, SOL_SOCKET, SO_PEEK_OFF, ffi.new("int[1]", offset), ffi.sizeof "int")
  return function()
    local left = socket_option(fd, SOL_SOCKET, SO_PEEK_OFF, "int[1]")
    return left and offset - left[0] or 0
  end
end

--- True if an operation whose deadline has passed may read once more. The input may have arrived in time,
--- while a long turn of another process blocked the worker. At the first call for an operation, this function
--- measures the waiting input, and allows enough reads to consume it. Later input adds no reads, so a peer
--- that keeps sending cannot prolong the operation.
---@param reader table the socket's state, in which this function stores the fields `late_*`
---@param operation number identifies the operation, such as its deadline
---@param fd integer
---@param read_bytes integer the minimum number of bytes that one read consumes, if enough input is waiting
function M.may_read_late(reader, operation, fd, read_bytes)
  if reader.late_operation ~= operation then
    local waiting = ffi.new "int[1]"
    C.dozor_io_ioctl(fd, FIONREAD, waiting)
    reader.late_operation = operation
    reader.late_reads = math.ceil((waiting[0] + BUFFERED_BYTES) / read_bytes)
  end

  reader.late_reads = reader.late_reads - 1
  return reader.late_reads >= 0
end

-- ------------------------------------------------------------------------------------------------ waiting --

--- Returns a token for `park`, or nil where Lua cannot wait: in a sort, a finaliser or a luv callback.
local function try_token()
  local ok, token = pcall(await_token)
  if ok then return token end
  local err = token --[[@as dozor.Error]]
  if err.code ~= "cannot_wait" then error(err, 0) end
end

--- Returns true if the process was woken, and false after the timeout. Returns nil if the process cannot wait
--- after all, because its coroutine was resumed from a place that cannot yield.
local function park(token, timeout_ms, about)
  describe_wait(about)
  await_park(token, timeout_ms < huge and timeout_ms or "infinity")

  local ok, err = pcall(result)
  if ok then return true end
  if err.code == "timeout" then return false end
  if err.code ~= "cannot_wait" then error(err, 0) end
end

--- poll(2), which blocks the worker unless the timeout is 0.
---@param wanted table<integer, integer> descriptor -> events
---@param timeout_ms number
---@return table<integer, integer> ready descriptor -> events
function M.poll(wanted, timeout_ms)
  local count = 0
  for _ in pairs(wanted) do
    count = count + 1
  end

  local fds, i = ffi.new("dozor_pollfd[?]", count), 0
  for fd, events in pairs(wanted) do
    fds[i].fd = fd
    fds[i].events = events
    i = i + 1
  end

  local deadline = core.now() + timeout_ms
  while C.dozor_poll(fds, count, timeout_ms < 2 ^ 31 and math.ceil(timeout_ms) or -1) < 0 do
    if ffi.errno() ~= EINTR then errors.raise("io", "poll failed with errno " .. ffi.errno()) end
    timeout_ms = math.max(0, deadline - core.now())
  end

  local ready = {}
  for j = 0, count - 1 do
    if fds[j].revents ~= 0 then ready[fds[j].fd] = fds[j].revents end
  end
  return ready
end

---@class dozor.runtime.Waiter
---@field token? number set during a wait, so that `core.await_wake(pid, token)` can end the wait early

--- Waits until the descriptor is probably ready. The caller must retry its operation, and may have to wait
--- again. Only one process at a time may wait for a descriptor. Where Lua cannot wait, the call blocks the
--- worker.
---@param fd integer
---@param events integer READ, WRITE or their sum
---@param timeout_ms number math.huge for none
---@param waiter? dozor.runtime.Waiter
---@return boolean woken false after the timeout
function M.wait(fd, events, timeout_ms, waiter)
  local token, woken = try_token(), nil
  if token then
    if waiter then waiter.token = token end
    watch(token, fd, events)
    woken = park(token, timeout_ms, "socket")
  end

  if woken == nil then return next(M.poll({ [fd] = events }, timeout_ms)) ~= nil end
  return woken
end

--- Like `wait`, but returns when any of several descriptors is probably ready.
---@param wanted table<integer, integer> descriptor -> events
---@param timeout_ms number
---@param waiter dozor.runtime.Waiter
---@return boolean woken
function M.wait_any(wanted, timeout_ms, waiter)
  local token, woken = try_token(), nil
  if token then
    waiter.token = token
    for fd, events in pairs(wanted) do
      watch(token, fd, events)
    end
    woken = park(token, timeout_ms, "socket")
  end

  if woken == nil then return next(M.poll(wanted, timeout_ms)) ~= nil end
  return woken
end

--- Suspends the process. Sleeping for 0 ms lets the worker's other processes run.
---@param ms number
---@return boolean slept false where Lua cannot wait
function M.sleep(ms)
  local token = try_token()
  if not token then return false end
  core.sleep(ms < huge and ms or "infinity")
  return (pcall(result))
end

-- ----------------------------------------------------------------------------------------------- requests --

local function finish(resources, request, ...)
  resources[request] = nil
  core.io_request_delete(request)
  return ...
end

--- Runs a request of core/vm/lib/io.c and waits for it. Returns "done" followed by the request's results, or
--- "timeout", or "cannot_wait". The request is cancelled if the process ends.
---@param start function core.lookup_start or core.http_start, which gets the remaining arguments
---@param read function core.lookup_result or core.http_result
---@param timeout_ms number
---@return "done"|"timeout"|"cannot_wait"
function M.run(start, read, timeout_ms, ...)
  local token = try_token()
  if not token then return "cannot_wait" end

  local resources = M.resources()
  local request = start(token, ...)
  resources[request] = core.io_request_delete

  local woken = park(token, timeout_ms, "network")
  if woken then return finish(resources, request, "done", read(request)) end
  return finish(resources, request, woken == false and "timeout" or "cannot_wait")
end

local address_bytes = ffi.new "uint8_t[16]"

--- True for an IPv4 or IPv6 address, which needs no lookup.
---@param host string
function M.is_address(host)
  return C.dozor_inet_pton(host:find(":", 1, true) and AF_INET6 or AF_INET, host, address_bytes) == 1
end

--- Resolves a host name with getaddrinfo(3), on a separate thread.
---@param host string
---@param timeout_ms number
---@param with_name? boolean also find the canonical name; for an address, by a reverse lookup
---@return string[]? addresses
---@return string? name_or_reason the canonical name, if requested. If `addresses` is nil, this is the reason
---   instead: "timeout", "cannot_wait" or the system's message.
function M.resolve(host, timeout_ms, with_name)
  if not with_name and M.is_address(host) then return { host } end
  local outcome, addresses, detail = M.run(core.lookup_start, core.lookup_result, timeout_ms, host, with_name)
  if outcome ~= "done" then return nil, outcome end
  return addresses, detail
end

return M
