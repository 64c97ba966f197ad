--- reloads.lua - the order in which `dozor reload` restarts children, and what it compares.

local cluster = require "cluster"
local dozor = require "dozor"
local test = require "dozor.test"

local S, command = dozor.supervisor, cluster.command

local STEP_MS, WATCH_MS = 100, 500 -- a child's `init` and its `terminate` each take one step
local DURABLE = '{ "saved" }'
local SOURCE = [[
local dozor = require "dozor"
local RELEASE, OBSERVER = %q, { name = "observer", node = %q }
return {
  durable = %s,
  init = function(arg)
    assert(arg ~= "bad", "bad argument")
    assert(RELEASE ~= "unstartable", "bad release")
    dozor.sleep(arg == "late" and 3000 or 100)
    dozor.cast(OBSERVER, { started = RELEASE })
    if RELEASE == "crashing" then dozor.send_after(300, dozor.self(), "crash") end
    return { arg = arg, saved = 0 }
  end,
  handle_call = function(msg, state)
    assert(msg ~= "crash", "bad request")
    if RELEASE:find "^typo" then io.lines(RELEASE) end
    if type(msg) == "table" then dozor.call(msg.pid, "get") end
    if msg == "alice" or msg == "bob" then dozor.call(dozor.address("top", msg), "get") end
    if msg == "work" then dozor.sleep(5000) end
    return { pid = dozor.self(), arg = state.arg, release = RELEASE }
  end,
  handle_info = function() error "bad release" end,
  terminate = function()
    dozor.cast(OBSERVER, {})
    dozor.sleep(100)
  end,
}]]

local seen -- by the observer

local function install(release)
  cluster.write("behaviors/slow.lua", SOURCE:format(release, cluster.A, "nil"))
  cluster.write("behaviors/entity.lua", SOURCE:format(release, cluster.A, DURABLE))
end

local function write_spec(name, source) cluster.write("behaviors/" .. name .. ".lua", "return " .. source) end
local function ask(...) return dozor.call(dozor.address("top", ...), "get", 60000) end

local function observe(report)
  seen.running = seen.running + (report.started and 1 or -1)
  if report.started then
    seen.starts[report.started] = (seen.starts[report.started] or 0) + 1
  else
    seen.least = math.min(seen.least, seen.running)
  end
end

local function reload()
  local result = command "reload"
  assert(result.ok, result.text)
  return result.text
end

local function set_up()
  seen = { running = 0, least = math.huge, starts = {} }
  dozor.spawn({ init = function() return {} end, handle_cast = observe }, {}, { name = "observer" })
  install "old"
  reload() -- the first node keeps its code from one test to the next
  cluster.start(cluster.B)
  cluster.start(cluster.C)
end

local function listed(count, fields)
  local children = {}
  for i = 1, count do
    children[i] = { id = "c" .. i, behavior = fields.behavior, supervisor = fields.supervisor }
  end
  return children
end

-- -------------------------------------------------------------------------------------------------- waves --

local COUNT, FLAT = 48, { behavior = "slow" }
local function subtree(count) return { supervisor = { children = listed(count, FLAT) } } end

local function from_template(kind, count, template)
  S[kind] { name = "top", child_template = template }
  for i = 1, count do
    S.ensure_child("top", "c" .. i, {})
  end
end

local SHAPES = {
  { "listed children", function(kind) S[kind] { name = "top", children = listed(COUNT, FLAT) } end },
  { "a template's children", function(kind) from_template(kind, COUNT, FLAT) end },
  { "listed subtrees", function(kind) S[kind] { name = "top", children = listed(COUNT, subtree(1)) } end },
  { "a template's subtrees", function(kind) from_template(kind, COUNT, subtree(1)) end },
  { "one large subtree", function(kind) from_template(kind, 1, subtree(COUNT)) end },
}

for _, kind in ipairs { "start", "start_shared" } do
  for _, shape in ipairs(SHAPES) do
    local function start()
      set_up()
      shape[2](kind)
      cluster.wait_until(function() return seen.running == COUNT end)
    end

    test(("%s, %s: at most a quarter is down, but not one by one"):format(kind, shape[1]), function()
      start()
      install "new"
      local began = dozor.now()
      assert(reload():find "restarts 48 children")
      test.equal(seen.starts, { old = COUNT, new = COUNT })
      assert(seen.least >= COUNT * 3 / 4, seen.least)
      assert(dozor.now() - began < COUNT * STEP_MS + 2 * WATCH_MS, dozor.now() - began)
    end)

    test(("%s, %s: code that soon crashes reaches only one child"):format(kind, shape[1]), function()
      test.expect_crash "bad release"
      start()
      install "crashing"
      local output = command("reload").text
      assert(output:find "dozor: top/%S+ has crashed: .*the reload was undone", output)
      test.equal({ seen.starts, seen.running }, { { old = COUNT + 1, crashing = 1 }, COUNT })
    end)
  end
end

test("the only two children of a behaviour do not restart together among many others", function()
  test.expect_crash "bad release"
  set_up()
  local children = listed(COUNT, FLAT)
  for _, node in ipairs { cluster.B, cluster.C } do
    table.insert(children, { id = node, behavior = "entity", node_selector = { node = node } })
  end
  S.start_shared { name = "top", children = children }
  cluster.wait_until(function() return seen.running == #children end)
  install "new"
  cluster.write("behaviors/entity.lua", SOURCE:format("crashing", cluster.A, DURABLE))
  assert(not command("reload").ok)
  test.equal(seen.starts.crashing, 1)
end)

test("the nodes' own supervisors take turns", function()
  set_up()
  for _, node in ipairs { cluster.A, cluster.B, cluster.C } do
    assert(cluster.on(node, "start", { children = listed(1, FLAT) }))
  end
  install "new"
  reload()
  test.equal({ seen.starts.new, seen.least }, { 3, 2 })
end)

-- --------------------------------------------------------------------------------------- what is compared --

for _, kind in ipairs { "start", "start_shared" } do
  test(kind .. ": a bad request to an entity is reported, and does not undo a reload", function()
    test.expect_crash "bad request"
    set_up()
    S[kind] { name = "top", children = { { id = "x", behavior = "entity" } } }
    assert(not pcall(dozor.call, dozor.address("top", "x"), "crash")) -- the old code has the same error
    ask "x"
    dozor.spawn(function()
      cluster.wait_until(function() return seen.starts.new end)
      assert(not pcall(dozor.call, dozor.address("top", "x"), "crash"))
    end)
    install "new"
    assert(reload():find "1 crash on [^\n]*top/x: [^\n]*bad request")
    test.equal(ask("x").release, "new")
  end)

  test(kind .. ": one of dozor's own errors is not new if only the id in its message differs", function()
    test.expect_crash "child_not_found"
    set_up()
    S[kind] { name = "top", children = { { id = "x", behavior = "entity" } } }
    assert(not pcall(dozor.call, dozor.address("top", "x"), "alice"))
    ask "x"
    dozor.spawn(function()
      cluster.wait_until(function() return seen.starts.new end)
      assert(not pcall(dozor.call, dozor.address("top", "x"), "bob"))
    end)
    install "new"
    assert(reload():find "1 crash on [^\n]*bob")
  end)

  test(kind .. ": a new error undoes a reload after its first child, each time, unless it is forced", function()
    test.expect_crash "typo"
    set_up()
    S[kind] { name = "top", children = listed(8, { behavior = "entity" }) }
    local function release_of(i) return select(2, pcall(ask, "c" .. i)).release end
    for i = 1, 8 do
      dozor.spawn(function()
        while true do
          release_of(i)
          dozor.sleep(STEP_MS)
        end
      end)
    end
    local last = ask("c8").pid

    install("typo_" .. kind) -- the first node remembers the errors of the other test
    for _ = 1, 2 do
      local result = command "reload"
      assert(result.code == 1 and result.text:find "new error[^\n]*typo.*was undone.*%-%-force", result.text)
      test.equal(release_of(1), "old")
    end
    test.equal(ask("c8").pid, last)
    test.equal(command("reload", "--force").code, 0)
  end)

  test(kind .. ": new code is watched once for all supervisors, and again at the end", function()
    set_up()
    for i = 1, 8 do
      S[kind] { name = "top" .. i, children = listed(2, { behavior = "slow" }) }
    end
    cluster.wait_until(function() return seen.running == 16 end)
    install "new"
    local began = dozor.now()
    reload()
    local waited_ms = dozor.now() - began - 16 * 2 * STEP_MS
    assert(waited_ms >= 2 * WATCH_MS and waited_ms < 4 * WATCH_MS, waited_ms)
  end)

  test(kind .. ": the last watch undoes a reload for a child whose own update is over, unless it is forced", function()
    test.expect_crash "bad release"
    set_up()
    S[kind] { name = "top", children = listed(2, { behavior = "slow" }) }
    cluster.wait_until(function() return seen.running == 2 end)
    local function crash_in_last_watch()
      seen.starts.new = 0
      cluster.wait_until(function() return seen.starts.new == 2 end)
      dozor.send_after(WATCH_MS / 2, ask("c2").pid, "crash")
    end
    install "new"

    dozor.spawn(crash_in_last_watch)
    local result = command "reload"
    assert(result.code == 1 and not result.text:find "new error", result.text)
    test.equal({ ask("c1").release, ask("c2").release }, { "old", "old" })

    dozor.spawn(crash_in_last_watch)
    result = command("reload", "--force")
    assert(result.code == 0 and result.text:find "1 crash on", result.text)
    test.equal({ ask("c1").release, ask("c2").release }, { "new", "new" })
  end)

  test(kind .. ": a call to a pid that a later step has restarted does not undo a reload", function()
    test.expect_crash "noproc"
    set_up()
    S[kind] { name = "top", children = listed(1, { behavior = "slow" }) }
    S[kind] { name = "under", children = listed(1, { behavior = "slow" }) }
    local old = dozor.call(dozor.address("under", "c1"), "get")
    dozor.spawn(function()
      cluster.wait_until(function() return seen.starts.new == 2 end)
      assert(not pcall(dozor.call, dozor.address("top", "c1"), old))
    end)
    install "new"
    assert(reload():find "1 crash on")
  end)

  test(kind .. ": a drain does not hide code that cannot start from a reload", function()
    test.expect_crash "bad release"
    set_up()
    S[kind] { name = "top", node_selector = "round_robin", children = listed(1, { behavior = "slow" }) }
    ask "c1"
    test.equal(command("move", "top/c1", cluster.B).code, 0)
    dozor.spawn(function() dozor.call(dozor.address("top", "c1"), "work", 60000) end)
    dozor.spawn(function() command("drain", cluster.B) end)
    dozor.sleep(1000)

    install "unstartable"
    test.equal(command("reload", "--force").code, 1)
    test.equal(ask("c1").release, "old")
  end)

  test(kind .. ": a child that is still starting gets the new code", function()
    set_up()
    S[kind] { name = "top", node_selector = "local_first", child_template = FLAT }
    dozor.spawn(function() S.ensure_child("top", "x", { "late" }) end)
    cluster.wait_until(function() return (S.children("top")[1] or {}).status == "starting" end)
    install "new"
    reload()
    test.equal({ ask("x").release, seen.starts }, { "new", { old = 1, new = 1 } })
  end)

  test(kind .. ": a reload that cannot be undone fails again until its child starts", function()
    local function install_version_2(flaw)
      local source = SOURCE:format("new", cluster.A, DURABLE .. ", version = 2, upgrade = function(old) return old end")
      cluster.write("behaviors/entity.lua", (source:gsub('arg ~= "bad"', flaw)))
    end
    test.expect_crash "bad argument"
    set_up()
    S[kind] { name = "top", children = { { id = "x", behavior = "entity" } } }
    ask "x"
    install_version_2 "false"
    assert(command("reload").text:find "cannot be undone; to finish it")
    assert(command("reload").text:find "top/x failed to start.*cannot be undone; to finish it")
    install_version_2 "true"
    reload()
    test.equal(ask("x").release, "new")
  end)

  local INNER = [[function(prefix) return { children = {
    { id = "same", behavior = "slow" }, { id = "x", behavior = "slow", args = { prefix .. %q } } } } end]]

  test(kind .. ": a template's named spec changes only its changed children, and only if it is applied", function()
    test.expect_crash "bad argument"
    write_spec("inner", INNER:format "1")
    set_up()
    S[kind] { name = "top", node_selector = { node = cluster.B }, child_template = { supervisor = "inner" } }
    S.ensure_child("top", "a", { "a" })
    S.ensure_child("top", "b", { "b" })
    local same = ask("a", "same").pid

    write_spec("inner", INNER:format "ad") -- fails in the second subtree
    assert(command("reload").text:find "the reload was undone")
    test.equal({ ask("a", "x").arg, ask("b", "x").arg }, { "a1", "b1" })
    write_spec("inner", INNER:format "1")
    assert(reload():find "nothing has changed")

    write_spec("inner", INNER:format "2")
    reload()
    test.equal({ ask("a", "x").arg, ask("b", "x").arg, ask("a", "same").pid }, { "a2", "b2", same })
  end)

  test(kind .. ": a named spec is compared under the new strategy of the named spec above it", function()
    local OUTER = [[{ strategy = %q, children = {
      { id = "elder", behavior = "entity" }, { id = "m", supervisor = "inner", args = { "" } } } }]]
    write_spec("outer", OUTER:format "rest_for_one")
    write_spec("inner", INNER:format "1")
    set_up()
    S[kind] { name = "top", children = { { id = "n", supervisor = "outer" } } }
    local same = ask("n", "m", "same").pid

    write_spec("outer", OUTER:format "one_for_one")
    write_spec("inner", INNER:format "2")
    cluster.write("behaviors/entity.lua", SOURCE:format("new", cluster.A, DURABLE))
    reload()
    test.equal({ ask("n", "elder").release, ask("n", "m", "x").arg, ask("n", "m", "same").pid }, { "new", "2", same })
  end)
end

test("a child that a peer's older spec has misplaced moves, but not one that an operator has moved", function()
  local function spec(node) return { name = "top", node_selector = { node = node }, child_template = FLAT } end
  set_up()
  S.start_shared(spec(cluster.C))
  S.update("top", spec(cluster.B))
  test.equal(dozor.node_of(ask("misplaced").pid), cluster.B)
  S.update("top", spec(cluster.C))
  ask "moved"
  assert(command("move", "top/moved", cluster.A).ok)

  reload()
  test.equal({ dozor.node_of(ask("misplaced").pid), dozor.node_of(ask("moved").pid) }, { cluster.C, cluster.A })
end)
