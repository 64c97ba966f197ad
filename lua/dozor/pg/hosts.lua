--- hosts.lua - the order in which a connection tries the addresses of its URL, and the time for each. libpq
--- gets one address at a time, because its lookups block, and its asynchronous interface has no timeout. The
--- options that concern several addresses are therefore applied here, with the meaning that libpq gives them.

local core = require "dozor.core"
local io = require "dozor.runtime.io"
local libpq = require "dozor.store.postgres.libpq"

local M = {}

local LEAST_ADDRESS_MS = 2000 -- many addresses must not leave each too little time for a handshake

--- Connects to one address, with `target` in place of those settings, until `deadline` on `core.now`. Returns
--- nil on success, or else the reason for the failure.
---@alias dozor.pg.Attempt fun(target: table<string, string>, deadline: number): string?

--- Shuffles a list of hosts or addresses in place, if the settings ask for that, and returns it.
local function balance(settings, list)
  if (settings.load_balance_hosts or os.getenv "PGLOADBALANCEHOSTS") ~= "random" then return list end

  for i = #list, 2, -1 do
    local other = core.random_id() % i + 1
    list[i], list[other] = list[other], list[i]
  end
  return list
end

--- Tries the addresses of one server, which share the time until `deadline`.
local function try_server(settings, server, session_attrs, deadline, attempt)
  local timeout_s = tonumber(settings.connect_timeout) or 0
  local longest_ms = timeout_s > 0 and 1000 * timeout_s or math.huge
  local host, addresses, why = server.host, { server.hostaddr }, nil

  if server.hostaddr == "" and host:find "^[^/@]" then -- not a Unix socket
    local found, reason = io.resolve(host, math.min(math.max(0, deadline - core.now()), longest_ms))
    if not found then return ("cannot resolve '%s': %s"):format(host, reason) end
    addresses = balance(settings, found)
  end

  for i, address in ipairs(addresses) do
    local target =
      { host = host, hostaddr = address, port = server.port, target_session_attrs = session_attrs }
    local share_ms = math.max((deadline - core.now()) / (#addresses - i + 1), LEAST_ADDRESS_MS)
    why = attempt(target, math.min(deadline, core.now() + math.min(share_ms, longest_ms)))
    if not why then break end
  end
  return why
end

--- Tries each server in turn, with an equal share of the remaining time.
local function try_servers(settings, session_attrs, deadline, attempt)
  local servers, why = balance(settings, libpq.servers(settings)), nil
  for i, server in ipairs(servers) do
    local share_ms = math.max(0, deadline - core.now()) / (#servers - i + 1)
    why = try_server(settings, server, session_attrs, core.now() + share_ms, attempt)
    if not why then break end
  end
  return why
end

--- Calls `attempt` for one address after another, until it succeeds. Waits.
---@param settings table<string, string> libpq's; `host`, `hostaddr` and `port` must be present, and may be ""
---@param deadline number on `core.now`
---@param attempt dozor.pg.Attempt
---@return string? why nil on success, or else the reason for the last failure
function M.try_each(settings, deadline, attempt)
  if settings.target_session_attrs ~= "prefer-standby" then
    return try_servers(settings, nil, deadline, attempt)
  end

  local has_no_standby = try_servers(settings, "standby", (core.now() + deadline) / 2, attempt)
  return has_no_standby and try_servers(settings, "any", deadline, attempt)
end

return M
