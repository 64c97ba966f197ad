--- claim_test.lua - a wake that claims its record without a look-up, and what happens when that claim is refused.

local client = require "dozor.store.client"
local coordinator = require "dozor.routing.coordinator"
local dozor = require "dozor"
local test = require "dozor.test"

local S = dozor.supervisor
local call = client.call

dozor.behaviors.register("napper", {
  durable = true,
  init = function() return { calls = 0 } end,
  handle_call = function(message, state)
    state.calls = state.calls + 1
    if message.alarm then dozor.set_alarm("ring", message.alarm) end
    return state.calls
  end,
  handle_info = function(_, state) state.has_rung = true end,
})

local function napper(id) return dozor.address("nappers", id) end

--- The first wake has a look-up, after which claims are blind.
local function start_shared(max_children, idle_timeout_ms)
  S.start_shared { name = "nappers", child_template = { behavior = "napper" }, max_children = max_children, idle_timeout_ms = idle_timeout_ms }
  dozor.call(napper "first", {})
end

test("a record that a blind claim cannot take is claimed, although each operation takes over a second", function()
  start_shared()
  call("claim", "nappers/a", 77, 0) -- a lease that does not exist
  local blind_claims = 0
  function client.call(name, ...)
    if name == "claim" and select(4, ...) then blind_claims = blind_claims + 1 end
    dozor.sleep(1100)
    return call(name, ...)
  end
  local _, reply = pcall(dozor.call, napper "a", {}, 10000)
  client.call = call
  test.equal({ reply, blind_claims }, { 1, 1 })
end)

test("the look-up that follows a refused blind claim is not repeated", function()
  start_shared()
  call("claim", "nappers/a", 77, 0)
  local names = {}
  function client.call(name, key, ...)
    if key == "nappers/a" then table.insert(names, name) end
    return call(name, key, ...)
  end
  dozor.call(napper "a", {})
  client.call = call
  test.equal(names, { "claim", "look_up", "claim" })
end)

test("a claim is refused if another lease has claimed the record since the look-up", function()
  start_shared()
  call("claim", "nappers/a", 77, 0)
  local has_rival, claims = false, {}
  function client.call(name, key, ...)
    local result = call(name, key, ...)
    if key == "nappers/a" and name == "claim" and has_rival then table.insert(claims, result and "taken" or "refused") end
    if key == "nappers/a" and name == "look_up" and not has_rival then has_rival = assert(call("claim", key, 78, result.token)) end
    return result
  end
  dozor.call(napper "a", {})
  client.call = call
  test.equal(claims, { "refused", "taken" }) -- the rival's lease does not exist, so the second look-up finds the record free
end)

test("after a look-up has found a lease that has ended, the next wake looks its record up first", function()
  start_shared()
  for _, id in ipairs { "a", "b" } do call("claim", "nappers/" .. id, 77, 0) end
  dozor.call(napper "a", {})
  local names = {}
  function client.call(name, key, ...)
    if key == "nappers/b" then table.insert(names, name) end
    return call(name, key, ...)
  end
  dozor.call(napper "b", {})
  client.call = call
  test.equal(names, { "look_up", "claim" })
end)

test("a call does not pause if the owner's lease has ended during the look-up", function()
  S.start_shared { name = "wallets", children = { { id = "a", behavior = "wallet" } } }
  local node = test.start_node()
  S.restart_child("wallets", "a", node)
  local replied_at
  function client.call(name, key, ...)
    local result = call(name, key, ...)
    if name == "look_up" and key == "wallets/a" and result.lease then
      client.call = call
      test.crash_node(node)
      test.eventually(function() return not call("look_up", key).lease end)
      dozor.sleep(100) -- the reply is slow, so this node notices the end of the lease first
      replied_at = dozor.now()
    end
    return result
  end
  dozor.call(dozor.address("wallets", "a"), "get", 60000)
  test.equal(dozor.now() - replied_at < 50, true)
end)

test("an alarm fires although the reply to a blind claim was lost and the caller has given up", function()
  start_shared(nil, 100)
  dozor.call(napper "a", { alarm = 60000 })
  dozor.sleep(5000)
  function client.call(name, ...)
    if name == "claim" then
      client.call = call
      call(name, ...)
      dozor.sleep(2000)
    end
    return call(name, ...)
  end
  test.raises("timeout", dozor.call, napper "a", {}, 1000)
  dozor.sleep(120000)
  test.equal(dozor.count("nappers", { { "has_rung", "=", true } }), 1)
end)

test("a full node puts no child to sleep for one that it cannot start", function()
  start_shared(3, 3600000)
  coordinator.call("unit", { "change", { name = "nappers", id = "first", change = "stop" } })
  for i = 1, 3 do dozor.call(napper("k" .. i), {}) end
  dozor.sleep(3000)
  test.raises("is stopped", dozor.call, napper "first", {})
  dozor.sleep(500)
  test.equal(S.count_children("nappers").active, 3)
end)

test("the coordinator's tasks finish although their list grows", function()
  local list = { 1 }
  test.equal(require("dozor.runtime.tasks").each(list, function() list[2] = 2 end, nil, 500), true)
end)
