--- postgres_hosts_spec.lua - the order in which dozor.pg tries the addresses of a URL, and the time that each gets.

local dozor = require "dozor"
local hosts = require "dozor.pg.hosts"
local io = require "dozor.runtime.io"

local ADDRESSES = { a = { "a1", "a2" }, b = { "b1" }, many = { "m1", "m2", "m3", "m4" } }

--- Returns each attempt as "ADDRESS MS [ATTRIBUTES]", and the result. All addresses are silent, except `answering`.
local function attempts(settings, timeout_ms, answering)
  local resolve, log = io.resolve, {}
  io.resolve = function(host) return { unpack(ADDRESSES[host]) } end
  settings.hostaddr, settings.port = "", ""

  local why = hosts.try_each(settings, dozor.now() + timeout_ms, function(target, deadline)
    local ms = 100 * math.floor((deadline - dozor.now()) / 100 + 0.5)
    table.insert(log, table.concat({ target.hostaddr, ms, target.target_session_attrs }, " "))
    if target.hostaddr == answering then return nil end
    dozor.sleep(ms)
    return target.hostaddr .. " is silent"
  end)

  io.resolve = resolve
  return log, why
end

it("hosts share the time, and the addresses of a host share its part", function()
  equal({ attempts({ host = "a,b" }, 20000) }, { { "a1 5000", "a2 5000", "b1 10000" }, "b1 is silent" })
  equal({ attempts({ host = "a,b" }, 20000, "a2") }, { { "a1 5000", "a2 5000" } })
end)

it("an address gets at least 2 s of its host's time", function()
  equal(attempts({ host = "many" }, 5000, "m3"), { "m1 2000", "m2 2000", "m3 1000" })
end)

it("connect_timeout applies to each address", function()
  equal(attempts({ host = "a,b", connect_timeout = "3" }, 60000), { "a1 3000", "a2 3000", "b1 3000" })
end)

it("prefer-standby looks for a standby in half of the time, and then takes any server", function()
  local settings = { host = "a", target_session_attrs = "prefer-standby" }
  equal(attempts(settings, 20000), { "a1 5000 standby", "a2 5000 standby", "a1 5000 any", "a2 5000 any" })
  equal({ attempts(settings, 20000, "a2") }, { { "a1 5000 standby", "a2 5000 standby" } })
end)

it("load_balance_hosts=random shuffles the hosts, and the addresses of each", function()
  local orders = {}
  for _ = 1, 200 do
    orders[table.concat(attempts({ host = "a,b", load_balance_hosts = "random" }, 200), " "):gsub(" %d+", "")] = true
  end
  equal(orders, { ["a1 a2 b1"] = true, ["a2 a1 b1"] = true, ["b1 a1 a2"] = true, ["b1 a2 a1"] = true })
end)
