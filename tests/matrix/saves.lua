--- saves.lua - what the commands and a node's stop do about the last save of a child with live state.

local cluster = require "cluster"
local core = require "dozor.core"
local dozor = require "dozor"
local test = require "dozor.test"

local S, A, B, C = dozor.supervisor, cluster.A, cluster.B, cluster.C

local COUNT = 8 -- of rooms, so that an update has several waves
local SOURCE = [[
local dozor = require "dozor"
local STYLE, RELEASE = %q, %q
local M = { durable = { "saved", "extra" }, checkpoint_ms = STYLE == "checkpoint" and 3600000 or nil }
local LIVE = STYLE == "checkpoint" and "saved" or "live"

function M.init() return { saved = 0, live = 0 } end
function M.restored(state) state.live = state.saved end

if STYLE == "before_move" then
  function M.before_move(state)
    if state.rejects then return dozor.reject { code = "no" } end
    state.saved, state.extra = state.live, state.spoiled
  end
end

function M.handle_call(msg, state)
  if msg == "release" then return RELEASE end
  if msg == "poll" then return dozor.NOREPLY end
  if msg == "spoil" then state[STYLE == "checkpoint" and "extra" or "spoiled"] = print end
  if msg == "reject" then state.rejects = true end
  if msg == "tick" then dozor.send_after(math.random(500), dozor.self(), "tick") end
  if msg == "add" then state[LIVE] = state[LIVE] + 1 end
  return state[LIVE]
end

function M.handle_cast(msg)
  dozor.sleep(msg == "hang" and "infinity" or 500)
  error "a slow crash"
end

function M.handle_info()
  dozor.send_after(500, dozor.self(), "tick")
  dozor.sleep(200)
  dozor.call(dozor.address("boards", "top"), "get")
end

return M]]

local function run(code, ...)
  local result = cluster.command(...)
  assert(result.code == code, ("dozor %s has exited with %s:\n%s"):format(..., result.code, result.text))
  return result.text
end

local function expect_text(text, part) assert(text:find(part, 1, true), ("no '%s' in:\n%s"):format(part, text)) end

local function define(style, kind, parent)
  local function it(name, fn) test(("%s, %s, %s: %s"):format(style, kind, parent, name), fn) end
  local function install(release) cluster.write("behaviors/room.lua", SOURCE:format(style, release)) end
  local function path(i) return parent .. "/r" .. i end
  local function address(i) return parent == "top" and dozor.address("top", "r" .. i) or dozor.address("top", "n", "r" .. i) end
  local function ask(i, msg) return dozor.call(address(i), msg) end
  local function expect_loss(text, i) expect_text(text, path(i) .. " has lost its unsaved state") end

  local function ask_all(msg)
    local replies = {}
    for i = 1, COUNT do
      replies[i] = ask(i, msg)
    end
    return replies
  end

  local function count_of(list, value)
    local count = 0
    for _, each in ipairs(list) do
      if each == value then count = count + 1 end
    end
    return count
  end

  local function spec(strategy, fields)
    local children = {}
    for i = 1, COUNT do
      children[i] = { id = "r" .. i, behavior = "room", node_selector = { where = { role = "work" }, by = "preferred" } }
      for name, value in pairs(fields or {}) do
        children[i][name] = value
      end
    end
    local top = { strategy = strategy, children = children }
    if parent ~= "top" then top = { children = { { id = "n", supervisor = top } } } end
    top.name, top.node_selector = "top", { node = A }
    return top
  end

  --- Starts the rooms on B. Each has answered one call, and has not saved it.
  local function start(strategy, fields, parent_node, parent_timeout)
    install "old"
    run(0, "reload") -- the first node keeps its code from one test to the next
    cluster.write("preferred", B)
    cluster.start(B)
    local top = spec(strategy, fields)
    if parent_node then top.children[1].node_selector = { node = parent_node } end
    if parent_timeout then top.children[1].shutdown_timeout_ms = parent_timeout end
    S[kind](top)
    cluster.start(C)
    dozor.sleep(1000) -- the new node connects to B and gets its lease
    test.equal(count_of(ask_all "add", 1), COUNT)
  end

  --- Makes a room's state unsavable, after the first turns, which would notice that at once.
  local function spoil_unnoticed(i)
    for _ = 1, 20 do
      ask(i, "get")
    end
    ask(i, "spoil")
  end

  local function spoil(i)
    test.expect_crash "extra"
    spoil_unnoticed(i)
  end

  for _, words in ipairs { { "restart", path(1) }, { "move", path(1), C }, { "drain", B } } do
    it(words[1] .. " names a child whose last save fails", function()
      start()
      spoil(1)
      expect_loss(run(1, unpack(words)), 1)
      test.equal(count_of(ask_all "get", 1), COUNT - 1)
    end)

    it(words[1] .. " names a child that it has interrupted", function()
      start()
      dozor.cast(address(1), "hang")
      expect_loss(run(1, unpack(words)), 1)
    end)

    it(words[1] .. " succeeds if only a call is open after the save", function()
      start()
      dozor.spawn(function() pcall(dozor.call, address(1), "poll", "infinity") end)
      run(0, unpack(words))
      test.equal(ask(1, "get"), 1)
    end)
  end

  it("restart of the supervisor's children stops at the first missed save", function()
    start()
    spoil(1)
    local last = dozor.whereis(address(COUNT))
    expect_loss(run(1, "restart", parent), 1)
    test.equal(count_of(ask_all "get", 1), COUNT - 1)
    if parent == "top" then test.equal(dozor.whereis(address(COUNT)), last) end
  end)

  it("a reload stops at a missed save, undoes nothing, and is finished by the next one", function()
    start()
    spoil(1)
    install "new"
    local text = run(1, "reload")
    expect_loss(text, 1)
    expect_text(text, "unfinished")
    test.equal({ ask(1, "release"), count_of(ask_all "release", "old") }, { "new", COUNT - 1 })

    run(0, "reload")
    test.equal({ count_of(ask_all "release", "new"), count_of(ask_all "get", 1) }, { COUNT, COUNT - 1 })
  end)

  it("a reload with --force carries on after missed saves, but does not succeed", function()
    start()
    spoil(1)
    spoil(COUNT)
    install "new"
    local text = run(1, "reload", "--force")
    expect_loss(text, 1)
    expect_loss(text, COUNT)
    test.equal(count_of(ask_all "release", "new"), COUNT)
    expect_text(run(0, "reload"), "nothing has changed")
  end)

  it("a group that has begun its restart finishes it", function()
    start "one_for_all"
    spoil(1)
    install "new"
    expect_loss(run(1, "reload"), 1)
    test.equal({ count_of(ask_all "release", "new"), count_of(ask_all "get", 1) }, { COUNT, COUNT - 1 })
  end)

  it("supervisor.update raises save_missed, and does not roll back", function()
    start()
    spoil(1)
    local node = kind == "start_shared" and parent == "top" and B or A -- a share is updated on its own node
    local function update() return cluster.on(node, "update", "top", spec(nil, { args = { "new" } })) end
    local ok, err = update()
    test.equal({ ok, err.code, err.path }, { false, "save_missed", path(1) })
    assert(update())
    test.equal(count_of(ask_all "get", 1), COUNT - 1)
  end)

  it("kill and brutal_kill miss no save", function()
    start(nil, { shutdown_timeout_ms = "brutal_kill" })
    run(0, "kill", path(1))
    run(0, "restart", path(2))
    test.equal({ ask(1, "get"), ask(2, "get") }, { 0, 0 })
  end)

  it("kill misses no save, although its restart also sends a stop", function()
    start()
    for i = 1, COUNT do
      run(0, "kill", path(i))
    end
  end)

  if parent ~= "top" then
    it("a killed subtree misses no save, although its successor supersedes its remote children", function()
      start()
      for _ = 1, 20 do -- the successor's start races with the old child's exit
        run(0, "kill", parent)
        test.equal(count_of(ask_all "add", 1), COUNT)
      end
    end)
  end

  it("a stopping node logs the child whose last save it has missed", function()
    start()
    dozor.cast(address(1), "hang")
    local log = cluster.bounce({ B }).text
    expect_text(log, "has lost its unsaved state child=" .. path(1))
    test.equal(count_of(ask_all "get", 1), COUNT - 1)
  end)

  it("a stopping node that runs out of time logs every child that has lost state", function()
    start("one_for_all", { shutdown_timeout_ms = 60000 }, parent ~= "top" and B or nil)
    for i = 1, COUNT do
      dozor.cast(address(i), "hang")
    end
    local log = cluster.bounce({ B }).text
    for i = 1, COUNT do
      expect_text(log, "has lost its unsaved state child=" .. path(i))
    end
  end)

  --- Starts the child that the rooms call in each tick. It can run only on B and C.
  local function start_board()
    local where = { where = { role = "work" } }
    S.start_shared { name = "boards", children = { { id = "top", behavior = "room", node_selector = where } } }
    dozor.call(dozor.address("boards", "top"), "get")
  end

  it("rooms that get calls and use a shared child in each tick lose nothing when all their nodes stop", function()
    start()
    start_board()
    ask_all "tick"
    local answered, is_stopping = ask_all "get", false
    for i = 1, COUNT do
      dozor.spawn(function()
        local pid = dozor.whereis(address(i))
        while true do
          local ok, value = pcall(dozor.call, pid, "add")
          if not ok then return assert(is_stopping, value) end
          answered[i] = value
          dozor.sleep(20)
        end
      end)
    end

    dozor.sleep(1000)
    is_stopping = true
    local log = cluster.bounce({ B, C }).text
    assert(not log:find "unsaved state" and not log:find "busy", log)
    test.equal(ask_all "get", answered)
  end)

  it("on a stopping node, a call is saved before the next handler can hang", function()
    start()
    dozor.cast(address(2), "hang") -- keeps the node waiting for the first saves
    local pid = dozor.whereis(address(1))
    dozor.spawn(function()
      dozor.sleep(1000)
      test.equal(dozor.call(pid, "add"), 2)
      dozor.cast(pid, "hang")
    end)
    local log = cluster.bounce({ B }).text
    assert(not log:find("unsaved state child=" .. path(1)), log)
    test.equal(ask(1, "get"), 2)
  end)

  if style == "before_move" then
    it("a before_move that rejects has saved nothing", function()
      start()
      ask(1, "reject")
      expect_loss(run(1, "restart", path(1)), 1)
    end)
  else
    it("stop fails if the child crashes meanwhile", function()
      start()
      test.expect_crash "a slow crash"
      dozor.cast(address(1), "crash")
      expect_loss(run(1, "stop", path(1)), 1)
    end)

    local trees = parent == "top" and { { "top" }, { "top", nil, "one_for_all" } } or { { parent, B }, { parent, A }, { "top", A } }
    for _, tree in ipairs(trees) do
      local target, parent_node, strategy = unpack(tree, 1, 3)
      local title = ("stop of %s (%s)"):format(target, parent_node or strategy or "one_for_one")

      it(title .. " fails if a child crashes before its own stop", function()
        start(strategy, nil, parent_node)
        test.expect_crash "a slow crash"
        dozor.cast(address(COUNT), "hang") -- is stopped first, and delays the others
        dozor.cast(address(1), "crash")
        expect_loss(run(1, "stop", target), 1)
      end)

      it(title .. " succeeds if all children save", function()
        start(strategy, nil, parent_node)
        run(0, "stop", target)
      end)

      it(title .. " misses no save with brutal_kill", function()
        start(strategy, { shutdown_timeout_ms = "brutal_kill" }, parent_node)
        run(0, "stop", target)
      end)
    end

    for _, target in ipairs(parent ~= "top" and { "top", parent } or {}) do
      it(("stop of %s misses no save below a supervisor with brutal_kill"):format(target), function()
        start(nil, nil, A, "brutal_kill")
        run(0, "stop", target)
      end)
    end

    it("stop saves, and fails if it cannot", function()
      start()
      run(0, "stop", path(2))
      run(0, "start", path(2))
      test.equal(ask(2, "get"), 1)

      spoil_unnoticed(1)
      core.sim_logged()
      expect_loss(run(1, "stop", path(1)), 1)
      expect_text(core.sim_logged(), "extra")
    end)

    it("an interrupted child that has no unsaved turns has lost nothing", function()
      start()
      run(0, "restart", path(1))
      dozor.cast(address(1), "hang")
      run(0, "restart", path(1))
      test.equal(ask(1, "get"), 1)
    end)
  end
end

-- Every pair of a style, a kind of supervisor and a depth occurs once.
define("checkpoint", "start", "top/n")
define("checkpoint", "start_shared", "top")
define("before_move", "start", "top")
define("before_move", "start_shared", "top/n")
