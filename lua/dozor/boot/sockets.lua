--- sockets.lua - adapts LuaSocket and LuaSec when they are loaded, so that an operation that would block
--- suspends only the calling process. Libraries that are built on them then work unchanged.
---
--- Every socket has a real timeout of 0. This module stores the user's timeouts, and repeats an operation
--- that reports "timeout" once its descriptor is ready. Results and error strings are the same as the
--- libraries'.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"
local ffi = require "ffi"
local gate = require "dozor.runtime.gate"
local io = require "dozor.runtime.io"
local util = require "dozor.runtime.util"

ffi.cdef [[
int dozor_shutdown(int, int) __asm__("shutdown");
int dozor_fcntl(int, int, ...) __asm__("fcntl");
]]

local M = {}

local READ, WRITE = io.READ, io.WRITE
local SHUT_WR, F_SETFD, FD_CLOEXEC = 1, 2, ffi.new("int", 1)
local CHUNK_BYTES = 65536 -- limits one library call, which would not return while the peer keeps up
local CALLS_PER_TURN = 16 -- a process yields after this many library calls without a wait
local OPERATION_COST = 1 / 16 -- counted as a fraction of a call, so that reads from `input` yield too
local MAX_RECEIVE_BYTES = 256 * 1024 * 1024 -- for receive "*l" and "*a", where the peer controls the size
local WANTS = { wantread = READ, wantwrite = WRITE } -- LuaSec reports these instead of "timeout"

local huge, min, now, current = math.huge, math.min, core.now, core.current
local find, sub, concat = string.find, string.sub, table.concat

-- -------------------------------------------------------------------------------------------------- state --

---@class dozor.runtime.SocketState
---@field block number the block timeout of `settimeout`, in seconds; negative for none
---@field total number
---@field input string received data; the part from position `at` has not been returned to the user yet
---@field at integer
---@field failure? string the error to return once `input` is used up
---@field waiter? { pid: dozor.Pid, token?: number } the process that is waiting on the socket
---@field is_watched? boolean a process has waited on the socket, so FD_CLOEXEC has been set

---@type table<userdata, dozor.runtime.SocketState>
local states = setmetatable({}, { __mode = "k" })
local originals = {} -- metatable -> the library's own methods

local function original(sock) return originals[getmetatable(sock)] end

local function close(sock) return sock:close() end

local function new_state(sock)
  local methods = original(sock)
  if not methods then
    core.raise "socket method called on a value that is not a socket; use ':' instead of '.'"
  end

  methods.settimeout(sock, 0)
  states[sock] = { block = -1, total = -1, input = "", at = 1 }
  return states[sock]
end

--- Returns a socket's state before an operation. Raises `socket_busy` if a process is waiting on the socket.
local function idle_state_of(sock)
  local state = states[sock] or new_state(sock)
  if not state.waiter then return state end

  local message = "process %s is already waiting on this socket; give each process its own connection, "
    .. 'or share connections through the "pool" behaviour'
  errors.raise("socket_busy", message:format(state.waiter.pid))
end

--- Makes the running process the owner of a new socket, which is then closed when the process ends.
local function adopt(sock, ...)
  if sock and current() then io.resources()[sock] = close end
  return sock, ...
end

local function constructor(create)
  return function(...)
    if core.simulated then
      local message = "sockets are unavailable in tests and simulations; replace the module that uses them "
        .. "with test.stub, or run dozor test --real-time"
      errors.raise("not_in_simulation", message)
    end
    return adopt(create(...))
  end
end

-- ------------------------------------------------------------------------------------------------ waiting --

--- The milliseconds that are left for an operation that started at `began`. As in LuaSocket's timeout.c, a
--- block timeout limits the whole operation unless there is also a total timeout.
local function time_left(state, began)
  local block, total = state.block, state.total
  if total < 0 then return block < 0 and huge or began + block * 1000 - now() end
  return min(block < 0 and huge or block * 1000, began + total * 1000 - now())
end

local function leave(state, resources, sock, was_owned, ok, ...)
  state.waiter = nil
  if not was_owned then resources[sock] = nil end
  if not ok then error((...), 0) end
  return ...
end

--- Calls a function that waits, and reserves the socket for this process meanwhile. If the process ends
--- during the wait, the socket is closed, because its next user would receive the rest of this process's
--- response.
local function run_as_waiter(sock, state, fn, ...)
  local pid = current()
  if not pid then return fn(...) end

  state.waiter = { pid = pid }
  local resources = io.resources(pid)
  local was_owned = resources[sock]
  resources[sock] = close
  return leave(state, resources, sock, was_owned, pcall(fn, ...))
end

local calls = 0 -- the library calls since the last wait or yield

--- Yields periodically, in case the peer is so fast that no operation has to wait. The socket is reserved
--- only if `state` is given, that is, within an operation. Processes can therefore share a socket that never
--- blocks.
local function yield_if_due(sock, state)
  if calls < CALLS_PER_TURN then return end
  calls = 0
  if state then return run_as_waiter(sock, state, io.sleep, 0) end
  io.sleep(0)
end

--- Begins an operation. Returns the socket's state and the start time, which is 0 if there is no timeout.
local function begin(sock)
  core.check_effect "LuaSocket"
  gate.pass()

  calls = calls + OPERATION_COST
  yield_if_due()

  local state = idle_state_of(sock)
  local has_timeout = state.block >= 0 or state.total >= 0
  return state, has_timeout and now() or 0
end

local function wait_for(state, fd, events, ms) return io.wait(fd, events, ms, state.waiter) end

--- Waits for the socket. Returns true if the operation should be retried, and false if it has timed out.
local function wait(sock, state, events, began)
  local timeout_ms, fd = time_left(state, began), sock:getfd()
  if timeout_ms <= 0 then return false end

  if not state.is_watched then -- a child program must not inherit the connection and keep it open
    state.is_watched = ffi.C.dozor_fcntl(fd, F_SETFD, FD_CLOEXEC) == 0
  end

  calls = 0
  return run_as_waiter(sock, state, wait_for, state, fd, events, timeout_ms)
end

local function events_to_await(err, events) return err == "timeout" and events or WANTS[err] end

local function retry(method, events, sock, ...)
  local state, began = begin(sock)
  calls = calls + 1
  while true do
    local result, err, more = method(sock, ...)
    if result and err == nil then return result end
    if result then return result, err, more end -- receivefrom also returns the sender's address and port

    local want = events_to_await(err, events)
    if not (want and wait(sock, state, want, began)) then return result, err end
  end
end

--- Wraps a method that has no partial results, so that it waits and retries instead of blocking.
local function retrying(method, events)
  return function(sock, ...) return retry(method, events, sock, ...) end
end

-- ------------------------------------------------------------------------------------------------ streams --

local function sending(send)
  return function(sock, data, first, last)
    local state, began = begin(sock)

    if type(data) ~= "string" then data = type(data) == "number" and tostring(data) or send(sock, data) end
    first, last = tonumber(first) or 1, tonumber(last) or -1
    first = math.max(first < 0 and #data + first + 1 or first, 1)
    last = min(last < 0 and #data + last + 1 or last, #data)

    while true do
      calls = calls + 1
      local sent, err, partial = send(sock, data, first, math.max(min(last, first + CHUNK_BYTES - 1), 0))
      if sent and sent >= last then return sent, nil, nil end

      first = (sent or partial) + 1
      local want = events_to_await(err, WRITE)
      if err and not (want and wait(sock, state, want, began)) then return nil, err, partial end
      yield_if_due(sock, state)
    end
  end
end

--- Refills the empty `input`, or returns an error. It reads fixed-size chunks, because the library's "*l" and
--- "*a" would never return while a fast peer keeps sending.
local function fill(receive, sock, state, began, is_first)
  local is_late = not is_first and state.block ~= 0 and time_left(state, began) <= 0
  if is_late and not io.may_read_late(state, began, sock:getfd(), CHUNK_BYTES) then return "timeout" end

  if not is_first then yield_if_due(sock, state) end
  calls = calls + 1
  while not state.failure do
    local data, err, partial = receive(sock, CHUNK_BYTES)
    local want = events_to_await(err, READ)
    data = data or partial
    state.failure = not want and err or nil
    if data ~= "" then
      state.input = data
      state.at = 1
      return nil
    end
    if want and not wait(sock, state, want, began) then return err end
  end

  local failure = state.failure
  state.failure = nil
  return failure
end

--- Removes and returns up to `bytes` bytes of `input`. With `to_newline`, it stops at a newline and strips
--- the line ending. The second result is truthy if a newline was found.
local function take(state, bytes, to_newline)
  local input, at = state.input, state.at
  local newline = to_newline and find(input, "\n", at, true)
  local last = newline or min(#input, at + bytes - 1)

  state.at = last + 1
  if last == #input then
    state.input = ""
    state.at = 1
  end

  local piece = sub(input, at, newline and last - 1 or last)
  if to_newline and find(piece, "\r", 1, true) then piece = piece:gsub("\r", "") end
  return piece, newline
end

--- Parses a receive pattern. Returns the number of bytes to read, including the prefix, and whether to stop
--- at a newline.
local function read_pattern(pattern)
  if pattern == nil then return huge, true end
  local count = tonumber(pattern)
  if count and count >= 0 then return math.floor(count), false end

  local kind = type(pattern) == "string" and sub(pattern, 1, 2)
  if kind ~= "*l" and kind ~= "*a" then
    core.raise "bad argument #1 to 'receive' (invalid receive pattern)"
  end
  return huge, kind == "*l"
end

local function receiving(receive)
  return function(sock, pattern, prefix)
    local state, began = begin(sock)
    local size, is_line = read_pattern(pattern)
    local reads_to_end = size == huge and not is_line
    local got, is_first = prefix and #tostring(prefix) or 0, true
    local pieces = got > 0 and { prefix } or nil -- most results are a single piece, and need no table

    -- As in LuaSocket, receive(0) waits for input without consuming it, and so detects a closed connection.
    while got < size or got == 0 do
      local err = state.input == "" and fill(receive, sock, state, began, is_first)
      if err == "closed" and reads_to_end and not is_first then break end
      if err then return nil, err, concat(pieces or {}) end

      local piece, is_complete = take(state, size - got, is_line)
      got, is_first = got + #piece, false
      if not pieces and (is_complete or got == size) then return piece, nil, nil end

      pieces = pieces or {}
      pieces[#pieces + 1] = piece
      if is_complete then break end
      if size == huge and got > MAX_RECEIVE_BYTES then
        return nil, "received more than 256 MB without a terminator", ""
      end
    end

    return concat(pieces or {}), nil, nil
  end
end

local function unread_bytes(sock)
  local state = states[sock]
  return state and #state.input - state.at + 1 or 0
end

-- ------------------------------------------------------------------------------------------------- names --

local LOOKUP_ERRORS = { ["Name or service not known"] = "host or service not provided, or not known" }

local function family_of(address) return find(address, ":", 1, true) and "inet6" or "inet" end

--- Returns the addresses of a host, or nil and LuaSocket's error. Where Lua cannot wait, it returns the name
--- unresolved, and the library resolves it with a blocking call.
local function resolve(host, timeout_ms)
  if type(host) ~= "string" or host == "*" then return { host } end
  local addresses, why = io.resolve(host, timeout_ms)
  if why == "cannot_wait" then return { host } end
  return addresses, why and (LOOKUP_ERRORS[why] or why:lower())
end

--- Resolves a host, and prefers the addresses of the socket's family. The socket's timeout applies unless it
--- is 0, because a lookup that has timed out cannot be resumed.
local function resolve_for(sock, state, host, began)
  local timeout_ms = state.block == 0 and huge or math.max(0, time_left(state, began))
  local addresses, err = run_as_waiter(sock, state, resolve, host, timeout_ms)
  if not addresses or #addresses < 2 or sock:getfd() < 0 then return addresses, err end

  local usable, family = {}, sock:getfamily() == "inet6" and "inet6" or "inet"
  for _, address in ipairs(addresses) do
    if family_of(address) == family then usable[#usable + 1] = address end
  end
  return usable[1] and usable or addresses
end

--- Wraps a method whose only blocking step is a name lookup: bind, and UDP's setpeername.
local function resolving(method)
  return function(sock, host, port)
    local addresses, err = resolve_for(sock, idle_state_of(sock), host, now())
    if not addresses then return nil, err end

    local ok
    for i = 1, math.max(#addresses, 1) do
      ok, err = method(sock, addresses[i], port)
      if ok then return ok end
    end
    return nil, err
  end
end

local function adapt_dns(dns)
  local blocking = { toip = dns.toip, tohostname = dns.tohostname }
  local getaddrinfo, getnameinfo = dns.getaddrinfo, dns.getnameinfo

  function dns.getaddrinfo(host)
    local addresses, err = resolve(host, huge)
    if not addresses then return nil, err end

    local found = {}
    for i = 1, math.max(#addresses, 1) do
      local entries, why = getaddrinfo(addresses[i])
      if not entries then return nil, why end
      util.append(found, entries)
    end
    return found
  end

  for name, fallback in pairs(blocking) do
    dns[name] = function(host)
      if type(host) ~= "string" then return fallback(host) end
      local addresses, canonical = io.resolve(host, huge, true)
      if not addresses and canonical == "cannot_wait" then return fallback(host) end

      local info = { name = canonical, ip = {}, alias = {} }
      for _, address in ipairs(addresses or {}) do
        if family_of(address) == "inet" then table.insert(info.ip, address) end
      end
      if not (info.ip[1] and canonical) then return nil, "host not found" end

      if canonical ~= host and not io.is_address(host) then info.alias[1] = host end
      return name == "toip" and info.ip[1] or canonical, info
    end
  end

  function dns.getnameinfo(host, service)
    if host == nil then return getnameinfo(host, service) end
    local names, err = resolve(host, huge)
    if not names then return nil, err end

    for i, address in ipairs(names) do
      local found, name = io.resolve(address, huge, true)
      if name == "cannot_wait" then return getnameinfo(host, service) end
      names[i] = found and name or address
    end

    if service == nil then return names end
    local ok, service_name = getnameinfo(nil, service)
    return ok and names, service_name
  end
end

-- --------------------------------------------------------------------------------------------- connecting --

local new_tcp ---@type function the library's socket.tcp

--- Connects to one address. After the wait, calling connect again returns the result of the first attempt.
local function connect_to(sock, state, address, port, began)
  local connect = original(sock).connect
  local ok, err = connect(sock, address, port)
  if err ~= "timeout" then return ok, err end

  repeat
    if not wait(sock, state, WRITE, began) then return nil, "timeout" end
    if sock:getfd() < 0 then return nil, "closed" end
    ok, err = connect(sock, address, port)
  until err ~= "Operation already in progress"

  if err == "already connected" then return 1 end
  return ok, err
end

--- Connects through a temporary socket, and moves its descriptor to `sock` on success. The first attempt
--- fixes a socket's address family, but a name such as "localhost" has addresses of both families.
local function connect_by_trial(sock, state, address, port, began)
  local trial = adopt(new_tcp())
  local trial_state = idle_state_of(trial)
  trial_state.block = state.block
  trial_state.total = state.total
  local ok, err = run_as_waiter(sock, state, connect_to, trial, trial_state, address, port, began)

  local methods = original(sock)
  if ok then
    ok, err = methods.bind(sock, family_of(address) == "inet" and "0.0.0.0" or "::", 0)
  end
  if ok then
    methods.close(sock)
    sock:setfd(trial:getfd())
    trial:setfd(-1)
    methods.connect(sock, address, port) -- fails with "already connected", but makes it a client object
  end

  trial:close()
  return ok, err
end

local function connect(sock, host, port)
  local state, began = begin(sock)
  local addresses, err = resolve_for(sock, state, host, began)
  if not addresses then return nil, err end

  local count = math.max(#addresses, 1)
  local ok
  for i = 1, count do
    local is_trial = i < count and state.block ~= 0 and sock:getfd() < 0
    ok, err = (is_trial and connect_by_trial or connect_to)(sock, state, addresses[i], port, began)
    if ok then return ok end
    if err == "closed" or err == "timeout" and not is_trial then break end
    began = now() -- as in LuaSocket, each address gets the whole timeout
  end
  return nil, err
end

-- ------------------------------------------------------------------------------------------------ classes --

local function settimeout(sock, seconds, mode)
  local state = states[sock] or new_state(sock)
  local kind = mode == nil and "b" or sub(mode, 1, 1)
  if seconds ~= nil and not tonumber(seconds) or not find(kind, "^[brt]") then
    return original(sock).settimeout(sock, seconds, mode) -- let the library raise the error
  end

  local field = kind == "b" and "block" or "total"
  state[field] = tonumber(seconds) or -1
  return 1
end

local function gettimeout(sock)
  local state = states[sock] or new_state(sock)
  return state.block, state.total
end

--- Wraps `close`, so that it wakes the process that is waiting on the socket. That process gets "closed".
local function closing(method)
  return function(sock)
    local state = states[sock]
    if state then
      local waiter = state.waiter
      state.input = ""
      state.at = 1
      state.waiter = nil
      if waiter and waiter.token then core.await_wake(waiter.pid, waiter.token) end
    end
    return method(sock)
  end
end

--- Replaces the methods of LuaSocket's classes. `adapt(methods, own, meta)` replaces those that depend on the
--- kind of socket; `own` has the original methods.
local function adapt_classes(names, adapt)
  for _, name in ipairs(names) do
    local meta = debug.getregistry()[name]
    if meta and meta.__index.settimeout ~= settimeout then
      local own = util.merge({}, meta.__index)
      local methods = util.merge({}, own)
      originals[meta] = own

      methods.settimeout = settimeout
      methods.gettimeout = own.gettimeout and gettimeout
      methods.close = closing(own.close)
      adapt(methods, own, meta)
      meta.__index = methods
    end
  end
end

local function adapt_stream(methods, own)
  methods.send = sending(own.send)
  methods.receive = receiving(own.receive)
  function methods.dirty(sock) return unread_bytes(sock) > 0 or own.dirty(sock) end

  function methods.getstats(sock)
    local received, sent, age = own.getstats(sock)
    return received - unread_bytes(sock), sent, age
  end

  if own.accept then
    function methods.accept(sock) return adopt(retry(own.accept, READ, sock)) end
  end
end

local function adapt_datagram(methods, own)
  methods.send = retrying(own.send, WRITE)
  methods.sendto = retrying(own.sendto, WRITE)
  methods.receive = retrying(own.receive, READ)
  methods.receivefrom = retrying(own.receivefrom, READ)
end

-- ------------------------------------------------------------------------------------------------- select --

local function descriptor_of(object) return object.getfd and tonumber(object:getfd()) or -1 end

local function is_ready(object, events, ready)
  local fd = descriptor_of(object)
  if fd < 0 then return false end
  if events == READ and object.dirty and object:dirty() then return true end
  local opposite = READ + WRITE - events
  return bit.band(ready[fd] or 0, bit.bnot(opposite)) ~= 0 -- errors and hang-ups count as ready
end

--- A result of socket.select: a list of the ready objects, which also maps each of them to its index.
local function ready_list(objects, events, ready)
  local list = {}
  for _, object in ipairs(objects) do
    if is_ready(object, events, ready) and not list[object] then
      list[#list + 1] = object
      list[object] = #list
    end
  end
  return list
end

--- Waits for several sockets, and reserves all of them meanwhile, as `run_as_waiter` does for one.
local function wait_any(sockets, wanted_events, timeout_ms)
  local waiter = { pid = current() }
  local resources, owned = waiter.pid and io.resources() or {}, {}
  for sock, state in pairs(sockets) do
    state.waiter = waiter
    owned[sock] = resources[sock]
    resources[sock] = close
  end

  local ok, err = pcall(io.wait_any, wanted_events, timeout_ms, waiter)

  for sock, state in pairs(sockets) do
    state.waiter = nil
    resources[sock] = owned[sock]
  end
  if not ok then error(err, 0) end
end

--- Replaces socket.select, and also supports descriptors above 1023.
local function select_sockets(readers, writers, seconds)
  gate.pass()
  local lists = { [READ] = readers or {}, [WRITE] = writers or {} }
  local deadline = huge
  if seconds and seconds >= 0 then deadline = now() + seconds * 1000 end

  io.sleep(0)
  while true do
    local wanted_events, sockets = {}, {}
    for events, objects in pairs(lists) do
      for _, object in ipairs(objects) do
        local fd = descriptor_of(object)
        if fd >= 0 then wanted_events[fd] = bit.bor(wanted_events[fd] or 0, events) end
        if fd >= 0 and original(object) then sockets[object] = idle_state_of(object) end
      end
    end

    local ready = io.poll(wanted_events, 0)
    local readable = ready_list(lists[READ], READ, ready)
    local writable = ready_list(lists[WRITE], WRITE, ready)
    if readable[1] or writable[1] then return readable, writable end
    if now() >= deadline then return readable, writable, "timeout" end

    wait_any(sockets, wanted_events, math.max(0, deadline - now()))
  end
end

-- --------------------------------------------------------------------------------------------- exceptions --

local EXCEPTION = {}

--- LuaSocket's own `protect` and `newtry` call Lua from C, where a process cannot wait, so we replace them.
local function newtry(finalizer)
  return function(...)
    local ok, err = ...
    if ok then return ... end
    if finalizer then finalizer() end
    error(setmetatable({ err }, EXCEPTION), 0)
  end
end

local function unwrap(ok, ...)
  if ok then return ... end
  local err = ...
  if getmetatable(err) == EXCEPTION then return nil, err[1] end
  error(err, 0)
end

local function protect(fn)
  return function(...) return unwrap(pcall(fn, ...)) end
end

-- ------------------------------------------------------------------------------------------------ modules --

M["socket.core"] = function(socket)
  new_tcp = new_tcp or socket.tcp
  adapt_classes({ "tcp{master}", "tcp{client}", "tcp{server}" }, function(methods, own)
    adapt_stream(methods, own)
    methods.connect = connect
    methods.bind = resolving(own.bind)
    methods.setpeername = methods.connect
    methods.setsockname = methods.bind
  end)

  adapt_classes({ "udp{connected}", "udp{unconnected}" }, function(methods, own)
    adapt_datagram(methods, own)
    methods.setpeername = resolving(own.setpeername)
    methods.setsockname = resolving(own.setsockname)
  end)

  for _, name in ipairs { "tcp", "tcp4", "tcp6", "udp", "udp4", "udp6" } do
    socket[name] = constructor(socket[name])
  end
  adapt_dns(socket.dns)
  socket.select = select_sockets
  socket.newtry = newtry
  socket.protect = protect

  local sleep = socket.sleep
  function socket.sleep(seconds)
    if not (tonumber(seconds) and io.sleep(math.max(0, seconds * 1000))) then sleep(seconds) end
  end

  if core.simulated then
    function socket.gettime() return core.wall_ms() / 1000 end
  end

  local by_family = { unspec = socket.tcp, inet = socket.tcp4, inet6 = socket.tcp6 }
  function socket.connect(host, port, local_host, local_port, family)
    local create = by_family[family or "unspec"]
    if not create then core.raise "bad argument #5 to 'connect' (invalid option)" end

    local sock, err = create()
    local ok = sock
    if ok and local_host then
      ok, err = sock:bind(local_host, local_port or 0)
    end
    if ok then
      ok, err = sock:connect(host, port)
    end
    if ok then return sock end

    if sock then sock:close() end
    return nil, err
  end
end

--- `connect` is not adapted, because connecting to a Unix socket never waits.
M["socket.unix"] = function(unix)
  adapt_classes({ "unixstream{master}", "unixstream{client}", "unixstream{server}" }, adapt_stream)
  adapt_classes({ "unixdgram{connected}", "unixdgram{unconnected}" }, adapt_datagram)
  for _, name in ipairs { "stream", "dgram", "tcp", "udp" } do
    unix[name] = unix[name] and constructor(unix[name])
  end
end

--- LuaSec makes the socket blocking to send its closing alert, and would hang if the peer is not reading. So
--- if the socket is not writable, it is shut down first.
local function without_blocking(close_tls, getfd)
  return function(sock)
    local fd = getfd(sock)
    if fd >= 0 and not io.poll({ [fd] = WRITE }, 0)[fd] then ffi.C.dozor_shutdown(fd, SHUT_WR) end
    return close_tls(sock)
  end
end

local is_broken = setmetatable({}, { __mode = "k" }) -- by TLS socket

local function note_failure(sock, result, err, partial)
  if not (result or WANTS[err] or err == "timeout" or err == "closed") then is_broken[sock] = true end
  return result, err, partial
end

--- After a fatal error, such as the end of the input without a closing alert, OpenSSL fails each read and
--- write with an errno of 0. LuaSec takes that for success, and would repeat the operation for ever.
local function stop_after_fatal_error(own)
  local send, receive = own.send, own.receive

  function own.send(sock, data, first, last)
    if is_broken[sock] then return nil, "closed", (first or 1) - 1 end
    return note_failure(sock, send(sock, data, first, last))
  end

  function own.receive(sock, bytes)
    if is_broken[sock] then return nil, "closed", "" end
    return note_failure(sock, receive(sock, bytes))
  end
end

M["ssl.core"] = function(ssl)
  adapt_classes({ "SSL:Connection" }, function(methods, own, meta)
    stop_after_fatal_error(own)
    adapt_stream(methods, own)
    methods.dohandshake = retrying(own.dohandshake, READ)
    methods.close = closing(without_blocking(own.close, own.getfd))
    meta.__gc = without_blocking(meta.__gc, own.getfd)
  end)
  ssl.create = constructor(ssl.create)
end

return M
