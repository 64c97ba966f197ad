--- pressure_spec.lua - when a sender pauses for a receiver on its own node. Times are checked only on the simulated clock.
--- Covers: core/vm/process/pressure.c

local dozor = require "dozor"
local is_simulated = require("dozor.core").simulated

local LIMIT, CASTS, WAIT_MS = 8000, 30000, 60000
local NEARLY_FULL = LIMIT * 3 / 4

local function consumer(options, name)
  return dozor.spawn("consumer", { options }, { own_worker = true, mailbox_limit = LIMIT, name = name })
end

--- Returns how long the casts have taken.
local function flood(dest, count, message)
  local began = dozor.now()
  for _ = 1, count or CASTS do dozor.cast(dest, message or "work") end
  return dozor.now() - began
end

--- Returns how many casts a consumer has handled, once its mailbox has room for the call, and stops it.
local function finish(pid)
  local count = wait_until(function()
    local ok, reply = pcall(dozor.call, pid, "count", WAIT_MS)
    return ok and reply
  end, WAIT_MS)
  dozor.stop(pid)
  return count
end

it("a receiver on the sender's worker runs once 1 MiB is waiting for it, and not before", function()
  local handled, text = 0, ("x"):rep(100000)
  dozor.behaviors.register("spec_sink", { init = function() return {} end, handle_cast = function() handled = handled + 1 end })
  local pid = dozor.spawn "spec_sink"

  flood(pid, 10, text)
  equal(handled, 0)
  flood(pid, 1, text)
  truthy(handled > 0)
  dozor.stop(pid)
end)

it("a single long message does not make its sender yield", function()
  local pid = dozor.spawn(function() dozor.receive() end)
  dozor.send(pid, ("x"):rep(2 ^ 21))
  local ref = dozor.monitor(pid)
  equal(expect_message(function(msg) return msg.ref == ref end).reason, "normal")
end)

describe("a slow receiver loses nothing", function()
  for _, start in ipairs { "start", "start_shared" } do
    it("by pid, name or address, under supervisor." .. start, function()
      local child = { id = "c", name = "slow", behavior = "consumer", args = { { per_ms = 100 } }, own_worker = true, mailbox_limit = LIMIT }
      dozor.supervisor[start] { name = start, children = { child } }
      local address = dozor.address(start, "c")
      equal(dozor.call(address, "count"), 0)
      for i, dest in ipairs { dozor.whereis "slow", "slow", address } do
        flood(dest)
        equal(dozor.call(dest, "count", WAIT_MS), i * CASTS)
      end
      dozor.supervisor.stop(start)
    end, WAIT_MS)
  end

  it("from many senders", function()
    local pid = consumer { per_ms = 100 }
    for _ = 1, 300 do dozor.spawn(function() flood(pid, CASTS / 300) end, {}, { monitor = true }) end
    for _ = 1, 300 do equal(dozor.receive(WAIT_MS).reason, "normal") end
    equal(finish(pid), CASTS)
  end, WAIT_MS)

  it("of large messages", function()
    local pid = consumer { per_ms = 1 }
    flood(pid, 400, ("x"):rep(2 ^ 20))
    equal(finish(pid), 400)
  end, WAIT_MS)

  it("on the sender's worker, if it waits in its handler", function()
    local pid = dozor.spawn("consumer", { { per_ms = 100 } }, { mailbox_limit = LIMIT })
    flood(pid)
    equal(finish(pid), CASTS)
  end, WAIT_MS)

  for _, place in ipairs { "handle_cast", "terminate" } do
    it(("from %s on its own worker, if each message takes a whole time slice"):format(place), function()
      local SENDERS, EACH, count, file = 3, 25, 0, ("x"):rep(2 ^ 22)
      local computer = {
        init = function() return {} end,
        handle_call = function() return count end,
        handle_cast = function()
          local began = os.clock()
          repeat until is_simulated or os.clock() - began > 0.012
          count = count + 1
        end,
      }
      local pid = dozor.spawn(computer, {}, { mailbox_limit = { bytes = 130 * 2 ^ 20 } })
      local function send_from(callback) return callback == place and flood(pid, EACH, file) end
      local sender = {
        init = function() return {} end,
        handle_cast = function()
          send_from "handle_cast"
          dozor.exit "normal"
        end,
        terminate = function() send_from "terminate" end,
      }

      for _ = 1, SENDERS do dozor.cast(dozor.spawn(sender, {}, { monitor = true }), "go") end
      for _ = 1, SENDERS do equal(dozor.receive(WAIT_MS).reason, "normal") end
      equal(finish(pid), SENDERS * EACH)
    end, WAIT_MS)
  end

  it("after one slow message", function()
    local pid = consumer { wait_ms = is_simulated and 3000 or 700, waits = 1 }
    flood(pid)
    equal(finish(pid), CASTS)
  end, WAIT_MS)

  it("with a limit in bytes", function()
    local pid = dozor.spawn("consumer", { { per_ms = 100 } }, { own_worker = true, mailbox_limit = { bytes = 2 ^ 22 } })
    flood(pid, CASTS, ("x"):rep(1000))
    equal(finish(pid), CASTS)
  end, WAIT_MS)

  it("at the end of a pipeline that begins on the sender's worker", function()
    local last = consumer { per_ms = 100 }
    local middle = consumer { next = last }
    local first = dozor.spawn("consumer", { { next = middle } }, { mailbox_limit = LIMIT })
    flood(first)
    equal({ finish(first), finish(middle), finish(last) }, { CASTS, CASTS, CASTS })
  end, WAIT_MS)
end)

it("a stuck receiver causes one pause while its mailbox has room, and is protected again when it works", function()
  local me = dozor.self()
  local gate = dozor.spawn(function()
    local call = dozor.receive()
    dozor.send(me, "stuck")
    dozor.reply(call.from, dozor.receive())
  end)
  local pid = consumer { gate = gate, per_ms = 100 }
  flood(pid, 1)
  equal(dozor.receive(WAIT_MS), "stuck")
  local took_ms = flood(pid, NEARLY_FULL)
  truthy(took_ms >= 3990 and (took_ms < 4200 or not is_simulated), took_ms .. " ms")

  dozor.send(gate, "open")
  equal(dozor.call(pid, "count", WAIT_MS), 1 + NEARLY_FULL)
  flood(pid)
  equal(finish(pid), 1 + NEARLY_FULL + CASTS)
end, WAIT_MS)

describe("a slow receiver", function()
  if not is_simulated then return end

  it("does not set its sender's pace until its mailbox is nearly full", function()
    local pid = consumer { wait_ms = 1000 }
    truthy(flood(pid, NEARLY_FULL) < 6000)
    truthy(flood(pid, 20) > 10000)
    dozor.kill(pid)
  end, WAIT_MS)

  for _, wait_ms in ipairs { 5000, 14000 } do
    it(("that needs %d ms for each large message loses none"):format(wait_ms), function()
      local pid = consumer { wait_ms = wait_ms, waits = 25 }
      flood(pid, 75, ("x"):rep(2 ^ 22))
      equal(finish(pid), 75)
    end, 60 * WAIT_MS)
  end
end)

describe("a stuck receiver", function()
  if not is_simulated then return end

  it("holds up its sender for 15 s in all, and then loses what exceeds its limit", function()
    local pid = consumer { wait_ms = 30000, waits = 1 }
    local took_ms = flood(pid, 2 * LIMIT)
    truthy(took_ms >= 15000 and took_ms < 15200, took_ms .. " ms")
    equal(finish(pid), 1 + LIMIT)
  end, WAIT_MS)

  it("is protected again once it has taken the few large messages that were waiting", function()
    local pid, file = consumer { wait_ms = 5000, waits = 1, per_ms = 1 }, ("x"):rep(2 ^ 20)
    truthy(flood(pid, 140, file) >= 4000)
    equal(dozor.call(pid, "count", WAIT_MS), 140)

    flood(pid, 400, file)
    equal(finish(pid), 540)
  end, WAIT_MS)
end)

describe("a pause ends", function()
  if not is_simulated then return end

  --- Returns a stuck receiver, and a monitored sender that has filled over half of its mailbox.
  local function start_pause()
    local receiver, sent = consumer { gate = dozor.spawn(function() dozor.sleep "infinity" end, {}, { name = "gate" }) }, 0
    local sender = dozor.spawn(function()
      while sent < LIMIT do
        sent = sent + 1
        dozor.cast(receiver, "work")
      end
    end, {}, { monitor = true })
    dozor.sleep(100)
    truthy(sent >= LIMIT / 2 and sent < LIMIT, "the sender has not paused")
    return receiver, sender
  end

  local function expect_exit_after_kill(pid, reason)
    dozor.kill(pid)
    equal(dozor.receive(100).reason, reason)
  end

  it("when the receiver exits", function()
    expect_exit_after_kill(start_pause(), "normal")
    dozor.stop "gate"
  end, WAIT_MS)

  it("when the sender is killed", function()
    local receiver, sender = start_pause()
    expect_exit_after_kill(sender, "killed")
    dozor.kill(receiver)
    dozor.stop "gate"
  end, WAIT_MS)
end)

describe("a sender does not pause", function()
  it("until the mailbox is half full, or for the backlog of others", function()
    local pid = dozor.spawn("consumer", { { per_ms = 100 } }, { own_worker = true, mailbox_limit = 3 * CASTS })
    local took_ms = flood(pid)
    string.gsub("x", "x", function() flood(pid) end) -- cannot pause
    took_ms = took_ms + flood(pid, 10)
    truthy(took_ms < 50 or not is_simulated, took_ms .. " ms")
    equal(finish(pid), 2 * CASTS + 10)
  end, WAIT_MS)

  it("in init, until the mailbox is nearly full", function()
    local pid = dozor.spawn("consumer", { { wait_ms = 10, waits = 200 } }, { own_worker = true, mailbox_limit = LIMIT })
    local took_ms
    dozor.behaviors.register("spec_loader", {
      init = function()
        took_ms = flood(pid, NEARLY_FULL)
        flood(pid, LIMIT)
        return {}
      end,
    })
    dozor.stop(dozor.spawn("spec_loader", {}, { timeout_ms = WAIT_MS }))
    truthy(took_ms < 50 or not is_simulated, took_ms .. " ms")
    equal(finish(pid), NEARLY_FULL + LIMIT)
  end, WAIT_MS)

  it("for a receiver that is calling it", function()
    local pid = consumer { gate = dozor.self() }
    flood(pid, 1)
    local call = dozor.receive(WAIT_MS)
    truthy(flood(pid) < 100 or not is_simulated)
    dozor.reply(call.from, true)
    equal(finish(pid), 1 + LIMIT)
  end, WAIT_MS)

  it("for a receiver that is pausing for it", function()
    local function peer(name, other)
      local options = { own_worker = true, name = name, mailbox_limit = 1.8 * CASTS }
      return dozor.spawn("consumer", { { gate = dozor.self(), next = other, most = CASTS / 2 } }, options)
    end
    local peers, calls = { peer("ping", "pong"), peer("pong", "ping") }, {}
    for i, pid in ipairs(peers) do
      flood(pid, 1)
      calls[i] = dozor.receive(WAIT_MS)
      flood(pid, CASTS - 1)
    end

    local began = dozor.now()
    for _, call in ipairs(calls) do dozor.reply(call.from, true) end
    wait_until(function() return dozor.call("ping", "count", WAIT_MS) + dozor.call("pong", "count", WAIT_MS) == 3 * CASTS end, WAIT_MS)
    truthy(dozor.now() - began < 400 or not is_simulated, dozor.now() - began .. " ms")
    for _, pid in ipairs(peers) do dozor.stop(pid) end
  end, WAIT_MS)

  it("later, for a cast of a coroutine whose resumer could not yield", function()
    local busy = dozor.spawn(function() dozor.sleep "infinity" end, {}, { mailbox_limit = LIMIT })
    local echo = dozor.spawn { init = function() return {} end, handle_call = function(n) return n end }
    flood(busy, LIMIT / 2)
    string.gsub("x", "x", function() coroutine.wrap(flood)(busy, 5) end)

    for n = 1, 200 do equal(dozor.call(echo, n), n) end -- one of these calls ends the time slice
    dozor.kill(busy)
    dozor.stop(echo)
  end, WAIT_MS)

  it("where Lua cannot yield", function()
    local pid = consumer { per_ms = 100 }
    local took_ms = tonumber((("x"):gsub("x", function() return flood(pid, LIMIT) end)))
    truthy(took_ms == 0 or not is_simulated)
    equal(finish(pid), LIMIT)
  end, WAIT_MS)
end)
