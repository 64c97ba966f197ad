--- ended_calls_test.lua - a callee forgets every call that has ended, whatever its destination was.

local command = require "support.command"
local dozor = require "dozor"
local test = require "dozor.test"

local LIMIT = 100 -- the callee's mailbox_limit, which also limits its pending calls
local COUNTS = { 5, 50 }

dozor.behaviors.register("long_poll", {
  init = function() return {} end,
  handle_call = function(msg, _, from)
    if msg == "nap" then
      dozor.sleep(1000)
      return true
    end
    if type(msg) == "table" then dozor.spawn("replier", { from }, { node = msg.replier_node }) end
    return dozor.NOREPLY
  end,
})

--- Precedes the callee, so that its restart leaves the callee's name without an owner for a second.
dozor.behaviors.register("slow_starter", {
  init = function()
    dozor.sleep(1000)
    return {}
  end,
})

local function start_callee(is_pool)
  local callee = { id = "callee", name = "callee", behavior = "long_poll", mailbox_limit = LIMIT }
  if is_pool then callee.behavior, callee.args = "pool", { { behavior = "long_poll", size = 2 } } end
  local children = { { id = "first", behavior = "slow_starter" }, callee }
  dozor.supervisor.start { name = "top", strategy = "rest_for_one", node_selector = "local", children = children }
end

--- Starts processes that each make one call. Returns their pids once the calls have arrived.
local function start_callers(count, node, dest, message, timeout_ms)
  local callers = {}
  for i = 1, count do callers[i] = dozor.spawn("forwarder", {}, { node = node }) end
  for _, caller in ipairs(callers) do
    dozor.cast(caller, { to = dest, message = message, timeout_ms = timeout_ms })
    dozor.sleep(1)
  end
  dozor.sleep(50)
  return callers
end

--- Returns the number of the callee's pending calls. Each takes the place of one of LIMIT further calls.
local function count_pending()
  local pid, refused, probes = dozor.whereis "callee", 0, {}
  for i = 1, LIMIT do
    probes[i] = dozor.spawn(function()
      local _, err = pcall(dozor.call, pid, "poll", "infinity")
      if err.code == "overloaded" then refused = refused + 1 end
    end)
    dozor.sleep(1)
  end

  for _, probe in ipairs(probes) do dozor.kill(probe) end
  dozor.sleep(100)
  return refused
end

local function by_pid() return dozor.whereis "callee" end
local function by_name() return "callee" end
local function by_name_and_node() return { name = "callee", node = dozor.node() } end
local function by_address() return dozor.address("top", "callee") end

local DESTINATIONS = {
  { "a local pid", by_pid },
  { "a local name", by_name },
  { "a local address", by_address },
  { "a remote pid", by_pid, is_remote = true },
  { "a name and a node", by_name_and_node, is_remote = true },
  { "a remote address", by_address, is_remote = true },
  { "a local pool", by_name, is_pool = true },
  { "a pool's remote pid", by_pid, is_remote = true, is_pool = true },
  { "a pool's name and node", by_name_and_node, is_remote = true, is_pool = true },
}

local function time_out(count, node, dest)
  start_callers(count, node, dest, "poll", 200)
end

local function kill_callers(count, node, dest)
  for _, caller in ipairs(start_callers(count, node, dest, "poll", "infinity")) do dozor.kill(caller) end
end

local function reply_beside_callee(count, node, dest)
  start_callers(count, node, dest, { replier_node = dozor.node() }, "infinity")
end

local function reply_beside_caller(count, node, dest)
  start_callers(count, node, dest, { replier_node = node }, "infinity")
end

--- Begins a restart of the callee, which stays busy for a second, and whose successor starts a second later.
local function begin_handover()
  dozor.spawn(dozor.call, { "callee", "nap" })
  dozor.sleep(1)
  dozor.spawn(command, { "restart", "top/first" })
  dozor.sleep(100)
end

local function time_out_in_handover(count, node, dest)
  begin_handover()
  start_callers(count, node, dest, "poll", 200)
end

local function time_out_before_successor(count, node, dest)
  begin_handover()
  start_callers(count, node, dest, "poll", 1300)
end

local function lose_node(count, _, dest)
  local node = test.start_node()
  start_callers(count, node, dest, "poll", "infinity")
  test.equal(count_pending(), count)
  test.crash_node(node)
end

local function lose_node_in_handover(count, _, dest)
  local node = test.start_node()
  begin_handover()
  start_callers(count, node, dest, "poll", "infinity")
  test.crash_node(node)
end

local ENDINGS = {
  { "its timeout", time_out },
  { "the caller's exit", kill_callers },
  { "a reply from the callee's node", reply_beside_callee },
  { "a reply from the caller's node", reply_beside_caller },
  { "a timeout during a handover", time_out_in_handover },
  { "a timeout while the name has no owner", time_out_before_successor },
  { "the loss of its node", lose_node, needs_remote = true },
  { "the loss of its node during a handover", lose_node_in_handover, needs_remote = true },
}

for _, destination in ipairs(DESTINATIONS) do
  test(("a call to %s is forgotten, however it ends"):format(destination[1]), function()
    start_callee(destination.is_pool)
    local node = destination.is_remote and test.start_node() or dozor.node()

    for _, ending in ipairs(ENDINGS) do
      for _, count in ipairs((destination.is_remote or not ending.needs_remote) and COUNTS or {}) do
        ending[2](count, node, destination[2]())
        dozor.sleep(15000) -- longer than a handover may take

        if destination.is_pool then
          local stats = dozor.pool.stats "callee"
          test.equal({ ending[1], stats.free, stats.queued }, { ending[1], 2, 0 })
        end
        test.equal({ ending[1], count, count_pending() }, { ending[1], count, 0 })
      end
    end
  end)
end
