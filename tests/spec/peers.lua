--- peers.lua - servers for the client specs: scripted TCP peers, certificates and real servers.
--- All of them listen on 127.0.0.1, on a port that the kernel picks, and end with the process that started them.

local dozor = require "dozor"
local expect = require "expect"
local uv = dozor.uv

local M = {}

--- Starts a server that calls `on_data(connection, bytes)` for all data from a client; `bytes` is nil at EOF. If `on_open` is
--- given, it is called for each new connection.
---@return integer port
---@return { opened: integer, closed: integer } counts of connections
function M.tcp(on_data, on_open)
  local server, counts = uv.new_tcp(), { opened = 0, closed = 0 }
  assert(server:bind("127.0.0.1", 0))
  assert(server:listen(1024, function()
    local connection = uv.new_tcp()
    server:accept(connection)
    counts.opened = counts.opened + 1
    connection:read_start(function(_, bytes)
      on_data(connection, bytes)
      if bytes then return end
      counts.closed = counts.closed + 1
      if not connection:is_closing() then connection:close() end
    end)
    if on_open then on_open(connection) end
  end))
  return server:getsockname().port, counts
end

function M.silent()
  return M.tcp(function() end)
end

function M.resetting()
  return M.tcp(function(connection, bytes)
    if bytes then connection:close_reset() end
  end)
end

--- Responds with `first`, and then repeats `piece` forever, every `pause_ms` or as fast as possible.
function M.endless(first, piece, pause_ms)
  local function go_on(connection)
    if connection:is_closing() then return end
    connection:write(piece, function(err)
      if err then return end
      local timer = uv.new_timer()
      timer:start(pause_ms or 0, 0, function()
        timer:close()
        go_on(connection)
      end)
    end)
  end
  return M.tcp(function(connection, bytes)
    if not bytes then return end
    connection:write(first)
    go_on(connection)
  end)
end

--- Returns a port on which nothing listens. It stays bound, so that no other program gets it.
function M.closed_port()
  local holder = uv.new_tcp()
  assert(holder:bind("127.0.0.1", 0))
  return holder:getsockname().port
end

--- Returns the number of sockets that this program has open.
function M.sockets()
  local count, entries = 0, uv.fs_scandir "/proc/self/fd"
  for name in uv.fs_scandir_next, entries do
    if (uv.fs_readlink("/proc/self/fd/" .. name) or ""):find "^socket:" then count = count + 1 end
  end
  return count
end

--- Creates a temporary folder. A shell removes it when the calling process ends, which closes the shell's input.
function M.folder()
  local path = assert(uv.fs_mkdtemp(uv.os_tmpdir() .. "/dozor-spec-XXXXXX"))
  local args = { "-c", 'trap "" TERM; read _; rm -rf "$0"', path }
  assert(uv.spawn("sh", { args = args, stdio = { uv.new_pipe() } }))
  return path
end

--- Starts a program, and waits until its output matches the pattern. Returns the capture.
function M.program(command, pattern)
  local output, seen = uv.new_pipe(), ""
  local options = { args = { unpack(command, 2) }, stdio = { uv.new_pipe(), output } }
  assert(uv.spawn(command[1], options))
  output:read_start(function(_, bytes) seen = seen .. (bytes or "") end)
  return expect.wait_until(function() return seen:match(pattern) end)
end

--- Creates a self-signed certificate for "localhost". Returns the paths of the certificate and its key.
function M.certificate(folder, name)
  local cert, key = ("%s/%s.crt"):format(folder, name), ("%s/%s.key"):format(folder, name)
  local make = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=%s"
    .. " -addext subjectAltName=DNS:localhost -out %s -keyout %s 2>&1 && echo made"
  M.program({ "sh", "-c", make:format(name, cert, key) }, "made")
  return cert, key
end

--- Starts OpenSSL's HTTPS server, whose page describes the connection. Further arguments are its options.
---@return integer port
function M.https(cert, key, ...)
  local command = { "openssl", "s_server", "-www", "-accept", "127.0.0.1:0", "-cert", cert, "-key", key, ... }
  return tonumber(M.program(command, "ACCEPT 127.0.0.1:(%d+)\n"))
end

--- True if the installed libcurl has at least this version. Loads the library.
function M.has_libcurl(major, minor)
  local ffi = require "ffi"
  ffi.cdef "const char *curl_version(void);"
  local libcurl = ffi.load "libcurl.so.4"
  local its_major, its_minor = ffi.string(libcurl.curl_version()):match "^libcurl/(%d+)%.(%d+)"
  return its_major * 1000 + its_minor >= major * 1000 + minor
end

--- True if libcurl was built with a directory of CA certificates. The release archive's was not.
function M.has_ca_directory()
  local ffi = require "ffi"
  ffi.cdef "void *curl_easy_init(void); int curl_easy_getinfo(void *, int, ...); void curl_easy_cleanup(void *);"
  local libcurl, CURLINFO_CAPATH = ffi.load "libcurl.so.4", 0x100000 + 62
  local easy, path = libcurl.curl_easy_init(), ffi.new "const char *[1]"
  libcurl.curl_easy_getinfo(easy, CURLINFO_CAPATH, path)
  libcurl.curl_easy_cleanup(easy)
  return path[0] ~= nil
end

--- Starts a Redis server. Redis cannot let the kernel pick a port, so it gets a port that is bound here but not listening.
---@return integer port
function M.redis()
  local port = M.closed_port()
  M.program({ "redis-server", "--bind", "127.0.0.1", "--port", port, "--save", "" }, "Ready to accept")
  return port
end

--- Runs each function in a process of its own on this worker, and returns their first results when all are done.
function M.together(functions)
  local results, left = {}, #functions
  for i, fn in ipairs(functions) do
    dozor.spawn(function()
      results[i] = fn()
      left = left - 1
    end, {}, { link = true })
  end
  expect.wait_until(function() return left == 0 end)
  return results
end

return M
