--- client_names_spec.lua - clients and host names. tests/integration/names.sh runs it in a network of its own,
--- where "alpha" is 127.0.0.9 and ::1, 198.41.0.4 is this machine, and the name server never answers. The
--- resolver gives up after 20 s or more.

local dozor = require "dozor"
local peers = require "peers"
local socket = require "socket"

assert(os.getenv "DOZOR_NAMES_INSIDE", "run it with tests/integration/names.sh")

--- Starts a server that responds to one request.
local function serve(host, response)
  local server = assert(socket.bind(host, 0))
  dozor.spawn(function()
    local client = server:accept()
    while client:receive() ~= "" do
    end
    client:send(response .. "\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
  end, {}, { link = true })
  return (select(2, server:getsockname()))
end

--- Each function takes a timeout in milliseconds, and returns the error.
local lookups = {
  http = function(ms)
    return select(2, pcall(dozor.http.request, { url = "http://beta/", timeout_ms = ms })).code
  end,
  postgres = function(ms)
    local connection = require("dozor.pg").new "postgresql://beta/x"
    return select(2, pcall(connection.query, connection, "SELECT 1", {}, ms)).message:match "'beta': (.*)"
  end,
  socket = function(ms)
    local client = socket.tcp()
    client:settimeout(ms / 1000)
    return (select(2, client:connect("beta", 80)))
  end,
}

describe("a silent name server", function()
  for name, lookup in pairs(lookups) do
    it("delays only the processes that ask it: " .. name, function()
      local began, stuck = dozor.now(), {}
      for i = 1, 20 do -- more than a pool of resolver threads would have
        stuck[i] = dozor.spawn(function() lookup(60000) end)
      end
      equal(lookup(100), "timeout")
      for _, pid in ipairs(stuck) do
        dozor.kill(pid)
      end
      equal(dozor.http.request("http://localhost:" .. serve("127.0.0.1", "HTTP/1.1 200 OK")).status, 200)
      equal(socket.dns.toip "localhost", "127.0.0.1")
      truthy(dozor.now() - began < 4000, "less than one try of the resolver")
    end)
  end
end)

describe("a name with IPv4 and IPv6 addresses", function()
  it("is reachable at either address", function()
    for host, family in pairs { ["127.0.0.9"] = "inet", ["::1"] = "inet6" } do
      local server = assert(socket.bind(host, 0))
      local port, before = tonumber((select(2, server:getsockname()))), peers.sockets()
      local client = assert(socket.connect("alpha", port))
      equal({ client:getpeername() }, { host, port, family })
      client:send "hello\n"
      equal(server:accept():receive(), "hello")
      truthy(peers.sockets() <= before + 2, "no socket of a failed attempt")
    end
  end)
end)

describe("public_only", function()
  it("allows a public address, but not its redirect to a private one", function()
    local function get(response)
      return dozor.http.request {
        url = "http://198.41.0.4:" .. serve("198.41.0.4", response),
        public_only = true,
      }
    end
    equal(get("HTTP/1.1 200 OK").status, 200)
    local err = raises("connect_failed", get, "HTTP/1.1 302 Found\r\nLocation: http://localhost/admin")
    contains(err.message, "is not a public address")
  end)
end)

describe("the system's certificates", function()
  it("are trusted by default, but not when ca_file is set", function()
    local folder = peers.folder()
    local function https_url(cert, key) return "https://localhost:" .. peers.https(cert, key) end
    local function shell(command) peers.program({ "sh", "-c", command .. " && echo done" }, "done") end
    local linked = https_url(peers.certificate("/etc/ssl/certs", "linked")) -- an empty folder in this test's namespace
    local bundled = https_url(peers.certificate(folder, "bundled"))
    local other, other_key = peers.certificate(folder, "other")
    local unknown = https_url(other, other_key)
    local function request_linked()
      if peers.has_ca_directory() then
        equal(dozor.http.request(linked).status, 200)
      else
        raises("tls_failed", dozor.http.request, linked)
      end
    end

    shell "openssl rehash /etc/ssl/certs"
    if not peers.has_libcurl(8, 21) then -- later versions require the bundle
      request_linked()
    end
    shell(("cp %s/bundled.crt /etc/ssl/certs/ca-certificates.crt"):format(folder))
    equal(dozor.http.request(bundled).status, 200)
    request_linked() -- the bundle lacks it
    raises("tls_failed", dozor.http.request, unknown)
    raises("tls_failed", dozor.http.request, { url = linked, ca_file = other })
    raises("tls_failed", dozor.http.request, { url = bundled, ca_file = other })
    shell "rm /etc/ssl/certs/*.0"
    equal(dozor.http.request(bundled).status, 200) -- without links
  end)
end)
