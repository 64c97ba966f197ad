--- listener.lua - `dozor.listener`, which tcp_server and http_server share. It validates their options, and
--- starts the C listener (core/serve), which spawns a process for each connection.

local core = require "dozor.core"
local check = require "dozor.check"
local process = require "dozor.process"
local behaviors = require "dozor.runtime.behaviors"
local project_path = require "dozor.runtime.project_path"
local spawn = require "dozor.runtime.spawn"
local util = require "dozor.runtime.util"

local M = {}

local FRAMINGS = { lines = true, json = true, length = true, raw = true, http = true }

--- The limits, with their defaults.
local LIMITS = {
  max_connections = 10000,
  max_pending = 64,
  max_message_bytes = 2 ^ 20,
  max_input_total_bytes = 128 * 2 ^ 20,
  max_unsent_bytes = 16 * 2 ^ 20,
  max_unsent_total_bytes = 256 * 2 ^ 20,
  idle_timeout_ms = 600000,
  message_timeout_ms = 30000,
  write_timeout_ms = 30000,
}
local KNOWN = { "host", "port", "framing", "behavior", "args", "tls", "trust_trace_context" }
util.append(KNOWN, util.sorted_keys(LIMITS))

local MAXIMUMS = {
  max_message_bytes = 15 * 2 ^ 20, -- a message between processes may have 16 MiB
  max_input_total_bytes = 2 ^ 50,
  max_unsent_total_bytes = 2 ^ 50,
}

local function check_limit(name, value)
  if not name:find "_ms$" then
    local max = MAXIMUMS[name] or (2 ^ 31)
    if not util.is_integer(value, 1, max) then
      check.fail(name, ("an integer from 1 to %d"):format(max), value)
    end
    return value
  end

  check.time(name, value)
  if value ~= "infinity" and value < 2 ^ 40 then return math.ceil(value) end
end

--- Validates the behaviour, and returns the worker on which its processes must run, or 0 for any worker.
local function thread_of(behavior)
  local kind, thread = core.behavior_find(behavior)
  if kind == "table" then return thread end

  if not behaviors.has(behavior) then behaviors.not_found(behavior) end
  local value = behaviors.get(behavior)
  if type(value) == "table" and not value.handle_call then
    check.fail("behavior", "a behaviour that defines handle_call", behavior)
  end
  return 0
end

local function check_args(args)
  if type(args) ~= "table" then check.fail("args", "a list of arguments for init", args) end
  for key in pairs(args) do
    if type(key) ~= "number" or key ~= 1 and args[key - 1] == nil then
      check.fail("args", "a list without gaps or named keys", key)
    end
  end
end

--- No error quotes a value, which may be a private key instead of its path.
local function check_path(field, path)
  local is_path = type(path) == "string" and path:find "^%C+$" and not path:find "%-%-%-%-%-BEGIN"
  if not is_path then check.fail_secret(field, "the path of a PEM file", path) end
end

local function check_pair(field, pair, known)
  if type(pair) ~= "table" then check.fail_secret(field, "a table with cert and key", pair) end
  check.options(field, pair, known)
  check_path(field .. ".cert", pair.cert)
  check_path(field .. ".key", pair.key)
end

local function check_tls(tls)
  check_pair("tls", tls, { "cert", "key", "client_ca", "sni" })
  if tls.client_ca ~= nil then check_path("tls.client_ca", tls.client_ca) end
  if tls.sni == nil then return end

  local expected = "a list of tables with cert and key"
  if type(tls.sni) ~= "table" then check.fail_secret("tls.sni", expected, tls.sni) end
  check.list("tls.sni", tls.sni, expected)
  for i, pair in ipairs(tls.sni) do
    check_pair(("tls.sni[%d]"):format(i), pair, { "cert", "key" })
  end
end

--- Adds the absolute paths of `o.tls` to the options, as the C strings that core/serve/options.c reads.
local function add_tls_paths(o)
  local function c_path(path) return path and project_path.resolve(path) .. "\0" end
  o.tls_cert, o.tls_key, o.tls_client_ca = c_path(o.tls.cert), c_path(o.tls.key), c_path(o.tls.client_ca)

  local pairs_of_paths = {}
  for i, pair in ipairs(o.tls.sni or {}) do
    pairs_of_paths[i] = c_path(pair.cert) .. c_path(pair.key)
  end
  o.tls_sni = table.concat(pairs_of_paths)
end

--- The listener of a simulated host. The simulator has no sockets, so no client ever connects.
local simulated = {}

function simulated.init(host, port)
  if host:find ":" then host = "[" .. host .. "]" end
  return { address = ("%s:%d"):format(host, port), connections = 0, accepted = 0 }
end

function simulated.handle_call(_, stats) return stats end

--- Runs the checks that do not depend on the machine. Returns the options with their defaults filled in.
local function complete(options, defaults)
  check.options("options", options, KNOWN)
  local o = util.merge({ host = "127.0.0.1", framing = "lines", args = {} }, LIMITS)
  util.merge(o, defaults)
  util.merge(o, options)
  if o.host == "localhost" then o.host = "127.0.0.1" end

  if o.tls ~= nil then check_tls(o.tls) end -- first, or an absent port would hide a misspelt key
  if type(o.host) ~= "string" or not o.host:find "^[%x.:]+$" then
    check.fail("host", "an IP address of this machine", o.host)
  end
  if not util.is_integer(o.port, 0, 65535) then
    check.fail("port", "an integer from 0 (any free port) to 65535", o.port)
  end
  if not FRAMINGS[o.framing] then check.fail("framing", '"lines", "json", "length" or "raw"', o.framing) end
  check_args(o.args)
  if o.trust_trace_context ~= nil and (o.framing ~= "http" or type(o.trust_trace_context) ~= "boolean") then
    check.fail("trust_trace_context", "true or false, for an HTTP server", o.trust_trace_context)
  end
  for name in pairs(LIMITS) do
    o[name] = check_limit(name, o[name])
  end
  if type(o.behavior) ~= "string" then check.fail("behavior", "a behaviour name", o.behavior) end
  return o
end

--- Raises the `bad_argument` of `start`, as far as that needs no file, socket or behaviour.
---@param options dozor.TcpServerOptions
---@param defaults table?
function M.check(options, defaults) complete(options, defaults) end

--- Starts a listener that is linked to the calling process. If the socket cannot be opened, raises the
--- operating system's error, such as `address_in_use`. An unusable file of `tls` raises `invalid_config`.
---@param options dozor.TcpServerOptions
---@param defaults table?
---@return dozor.Pid
function M.start(options, defaults)
  local o = complete(options, defaults)
  if o.tls then add_tls_paths(o) end

  local thread = thread_of(o.behavior)
  o.thread = defaults and defaults.thread or thread
  if core.simulated then return assert(spawn.hidden(simulated, { o.host, o.port }, { link = true })) end
  return assert(spawn.hidden("@listener", { o }, { link = true }), "the listener did not start in time")
end

--- Stops accepting connections, and waits until the requests in progress have been answered. If the caller is
--- killed meanwhile, for example after its `shutdown_timeout_ms`, the remaining connections are closed.
---@param listener dozor.Pid
function M.stop(listener) process.stop(listener, "shutdown", "infinity") end

return M
