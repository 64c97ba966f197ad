--- dns_discovery.lua - connects this node to every node that one DNS name leads to, such as a headless
--- Service of Kubernetes. `dozor.DnsDiscoveryOptions` in _meta/types.lua documents its options.
---
--- DNS has no notifications, so the name is resolved again and again. The behaviour only adds nodes. An
--- address that has left DNS changes nothing, because the cluster itself notices a node that has gone.

local core = require "dozor.core"
local dozor = require "dozor"
local errors = require "dozor.runtime.errors"
local io = require "dozor.runtime.io"
local outsiders = require "dozor.cluster.outsiders"
local util = require "dozor.runtime.util"

local check = dozor.check

local M = { version = 1 }

local KNOWN = { "name", "every_ms" }
local DEFAULT_EVERY_MS = 5000

local function check_options(options)
  check.options("options", options or false, KNOWN)
  if type(options.name) ~= "string" or not options.name:find "^[%w._-]+$" then
    check.fail("name", "a DNS name without a port, such as shop-nodes.default.svc", options.name)
  end
  if options.every_ms ~= nil and not util.is_integer(options.every_ms, 1, 2 ^ 31) then
    check.fail("every_ms", "an integer greater than 0, such as 5000", options.every_ms)
  end
end

local function format_address(ip, port) return (ip:find ":" and "[%s]:%d" or "%s:%d"):format(ip, port) end

--- Returns the set of the nodes' addresses. An id may contain a host name, which is resolved once for each
--- incarnation. `cache.ips` holds the results for the nodes of the previous call.
local function addresses_of(nodes, cache)
  local addresses, ips = {}, {}
  for _, node in ipairs(nodes) do
    local key = ("%s %.0f"):format(node.id, node.incarnation)
    ips[key] = cache.ips[key] or io.resolve(node.host:match "^%[(.*)%]$" or node.host, math.huge) or {}
    for _, ip in ipairs(ips[key]) do
      addresses[format_address(ip, node.port)] = true
    end
  end

  cache.ips = ips
  return addresses
end

--- Dials each address at this node's port, unless a node is connected there already.
local function connect_to(addresses, cache)
  local nodes = dozor.cluster.nodes()
  local is_connected = addresses_of(nodes, cache)

  for _, ip in ipairs(addresses) do
    local address = format_address(ip, nodes[1].port)
    if not is_connected[address] then dozor.cluster.connect(address) end
  end
end

--- Resolves the name once, and connects. Returns what has gone wrong, if anything. A lookup has no time limit
--- besides the resolver's own, so that silent name servers cannot make lookups pile up.
local function discover(name, cache)
  local addresses, why = io.resolve(name, math.huge)
  if not addresses then return "cannot resolve the name: " .. why end

  -- This fails if too many addresses are silent, or if the node has left the cluster.
  local ok, err = pcall(connect_to, addresses, cache)
  if not ok and dozor.cluster.status() == "running" then
    return "cannot dial all addresses: " .. errors.reason_text(err)
  end
end

--- Logs only when the outcome changes.
local function keep_discovering(name, every_ms)
  local cache = { ips = {} }
  local last_failure
  while true do
    local failure = discover(name, cache)
    if failure and failure ~= last_failure then
      dozor.log.warn("discovery by DNS has failed; still trying", { name = name, reason = failure })
    elseif last_failure and not failure then
      dozor.log.info("discovery by DNS works again", { name = name })
    end

    last_failure = failure
    dozor.sleep(every_ms)
  end
end

--- The lookups run in a linked process, so that a stop never waits for a name server.
M.init = dozor.behaviors.checked(check_options, function(options)
  if core.simulated then return {} end

  if dozor.cluster.status() == "stopped" then
    local message = "this host is not in a cluster; give it a node id, or call dozor.cluster.start first"
    error({ code = "invalid_config", message = message }, 0)
  end
  outsiders.note_search(outsiders.DISCOVERY)

  local every_ms = options.every_ms or DEFAULT_EVERY_MS
  return { resolver = dozor.spawn(keep_discovering, { options.name, every_ms }, { link = true }) }
end)

function M.terminate(_, state)
  if state.resolver then dozor.stop(state.resolver) end
end

return M
