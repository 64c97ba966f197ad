--- old_digests_test.lua - the digests that 1.2.0 has saved of values with pids still match. Run: dozor test tests/durable

local core = require "dozor.core"
local dozor = require "dozor"
local old_digests = require "dozor.store.old_digests"
local saved_state = require "dozor.store.saved_state"
local test = require "dozor.test"
local W = require "workflows"

test.expect_crash "would change it again"
test.expect_crash "a planned crash"

-- A node of 1.2.0 has computed the numbers and the bytes in this file. It knew only its own host, which is that of LIVE.
local LIVE_HOST = "/4915730035688256."
local LIVE, LIVE_REF = "<local@127.0.0.1:0/4915730035688256.4.1>", "<ref local@127.0.0.1:0/4915730035688256.4.1.2>"
local DEAD, DEAD_REF = "<gone@127.0.0.1:1/1001.5.1>", "<ref gone@127.0.0.1:1/1001.5.1.7>"

local function with_dead_pids(count)
  local pids = { LIVE }
  for i = 1, count do
    pids[i + 1] = ("<gone@127.0.0.1:1/%d.5.1>"):format(1000 + i)
  end
  return pids
end

local MIXED = { [LIVE] = DEAD, refs = { LIVE_REF, DEAD_REF } }

for name, case in pairs {
  ["a live pid"] = { 6448098938290362, { LIVE, LIVE_REF } },
  ["a dead pid"] = { 2686132319403702, { DEAD, DEAD_REF } },
  ["a live and a dead pid"] = { 7249873643213716, MIXED },
  ["one live pid among 31"] = { 6096003748159708, with_dead_pids(30) },
} do
  test("the recorded digest of " .. name .. " matches only its value", function()
    local digest, value = case[1], case[2]
    test.equal(core.digest(value, false, LIVE_HOST), digest)
    test.equal({ old_digests.matches(digest, value), old_digests.matches(digest, { value }) }, { true, false })
  end)
end

test("a digest of known hosts is the same as in 1.2.0", function() test.equal(core.digest { LIVE, LIVE_REF }, 6448098938290362) end)

test("a recorded state with a live and a dead pid keeps its class and its shared table", function()
  local Line = {}
  Line.__index = Line
  function Line:total() return 120 end

  local saved = saved_state.decode(core.hex_decode(table.concat {
    "94a4636172740181aa6964656e74697469657383a56d61726b7394020103fea7636c617373657391a53a4c696e65a6646967657374cf000093e115847d27",
    "949090c728013c6c6f63616c403132372e302e302e313a302f343931353733303033353638383235362e342e313e",
    "bb3c676f6e65403132372e302e302e313a312f313030312e352e313e",
  }))
  local state = saved_state.upgrade(saved, { durable = true, new = function() return Line end }).fields
  test.equal({ state[1]:total(), state[1] == state[2], state[3], state[4] }, { 120, true, LIVE, DEAD })
end)

test("a search is bounded, whatever value a client sends", function()
  local function count_tries(value)
    local count = 0
    old_digests.matches(1, value, function() count = count + 1 end)
    return count
  end
  test.equal(count_tries { "no pid" }, 0)
  test.equal(count_tries(with_dead_pids(2000)), 1 + 512)
  test.equal(count_tries { with_dead_pids(20), ("x"):rep(1024 * 1024) }, 1 + 64)
end)

-- ---------------------------------------------------------------------------------------------- each place that compares a digest

local digest = core.digest

--- Runs `fn` while this worker, which runs all the children below, computes digests as the node of 1.2.0 did.
local function as_old_node(fn)
  function core.digest(value, is_saved) return digest(value, is_saved, LIVE_HOST) end
  local ok, err = pcall(fn)
  core.digest = digest
  assert(ok, err)
end

local Desk = { count = 0 }
function Desk:note() self.count = self.count + 1 end
function Desk:get() return self.count end

local desk, address = dozor.ref("desks", "a"), dozor.address("desks", "a")

for _, send in ipairs { "call", "enqueue" } do
  test(send .. " recognises an old request id, and another message is still a conflict", function()
    W.start_shared("desks", dozor.entity(Desk))
    as_old_node(function()
      dozor[send](address, { note = MIXED }, { id = "key" })
      test.eventually(function() return desk:get() == 1 end)
    end)

    dozor[send](address, { note = MIXED }, { id = "key" })
    test.raises("id_conflict", dozor[send], address, { note = { MIXED } }, { id = "key" })
    dozor.sleep(5000)
    test.equal(desk:get(), 1)
  end)
end

test("a repeated step gets the reply that an old mark has saved", function()
  local attempts = 0
  W.start_shared("desks", dozor.entity(Desk))
  W.define(function(flow)
    return flow.step("work", function()
      desk:note(MIXED)
      attempts = attempts + 1
      return attempts > 1 or error "a planned crash"
    end, { max_attempts = 2, backoff = { first_ms = 10000, max_ms = 10000 } })
  end)
  as_old_node(function()
    W.ref():start()
    test.eventually(function() return attempts == 1 end)
  end)
  test.equal({ W.ref():result(), desk:get() }, { true, 1 })
end)

test("a workflow confirms its old input, and replays its old calls, messages, lists and children", function()
  W.start_shared("desks", dozor.entity(Desk))
  W.start_shared("jobs", dozor.workflow { run = function() end })
  W.define(function(flow, input)
    flow.ref("desks", "a"):note(input.pids)
    flow.queue("desks", "a"):note(input.pids)
    flow.map("each", { input.pids, 2 }, function() return true end)
    flow.children("children", "jobs", { { pids = input.pids } })
    input.is_waiting = true
    return flow.wait "go"
  end)
  as_old_node(function()
    W.ref():start { pids = MIXED }
    W.ref():await "is_waiting"
  end)

  dozor.supervisor.restart_child("orders", "1")
  test.equal({ W.ref():start { pids = MIXED }, W.ref():start { pids = { MIXED } } }, { true, false })
  W.signal("go", "done")
  test.equal({ W.ref():result(), desk:get() }, { "done", 2 })
end)
