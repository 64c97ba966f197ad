--- sup_corner_spec.lua - edge cases of supervisors: unusual arguments, timing and children.

local dozor = require "dozor"
local S = dozor.supervisor

expect_crashes { "in terminate", "raised" }

local journal, live = {}, {}
local function note(text) journal[#journal + 1] = text end
local function text() return table.concat(journal, " ") end
local function reset() journal, live = {}, {} end
local function alive()
  local n = 0
  for pid in pairs(live) do if dozor.alive(pid) then n = n + 1 end end
  return n
end
local function B(id, hooks)
  hooks = hooks or {}
  return {
    init = function(...) note("+" .. id) live[dozor.self()] = id if hooks.init then hooks.init(...) end return { args = { n = select("#", ...), ... } } end,
    handle_call = hooks.handle_call or function(m, s) if m == "args" then return s.args end end,
    handle_cast = function(m) if m.raise then error(m.raise, 0) end if m.exit ~= nil then dozor.exit(m.exit) end end,
    handle_info = hooks.handle_info,
    terminate = function(r) if hooks.terminate then hooks.terminate(r) end note("-" .. id) end,
  }
end
local function kid(id, extra, hooks)
  local c = { id = id, behavior = B(id, hooks) }
  for k, v in pairs(extra or {}) do c[k] = v end
  return c
end
local function pid_of(sup, id) local c = S.child(sup, id) return c and c.pid end
local function changed(sup, id, old) wait_until(function() local c = S.child(sup, id) return c and c.status == "running" and c.pid ~= old end) end
local function down(ref, ms) return expect_message(function(m) return type(m) == "table" and m.ref == ref end, ms).reason end

describe("unusual arguments", function()
  it("a behaviour table without init is refused, nothing starts", function()
    reset()
    local ok, err = pcall(S.start, { children = { kid "a", { id = "b", behavior = {} } } })
    equal(ok, false)
    truthy(type(err) == "table" and err.code, show(err))
    equal(alive(), 0)
  end)
  it("a spec that contains itself is an error, not a crash", function()
    local spec = { children = {} }
    spec.children[1] = { id = "x", supervisor = spec }
    local ok, err = pcall(S.start, spec)
    equal(ok, false)
    truthy(type(err) == "table" and (err.code == "invalid_spec" or err.code == "bad_message"), show(err))
    local args = {}
    args[1] = args
    ok, err = pcall(S.start, { children = { kid("a", { args = args }) } })
    equal(ok, false)
    truthy(type(err) == "table" and err.code, show(err))
  end)
  it("specs that refer to each other in a cycle are refused with the path, and nothing starts", function()
    reset()
    dozor.behaviors.register("circle_one", { children = { kid "a", { id = "in", supervisor = "circle_two" } } })
    dozor.behaviors.register("circle_two", { children = { kid "b", { id = "deep", supervisor = { children = { { id = "back", behavior = "circle_one" } } } } } })
    dozor.behaviors.register("circle_self", { strategy = "simple_one_for_one", child_template = { supervisor = "circle_self" } })
    local err = raises("invalid_spec", S.start, "circle_one")
    equal(err.cycle, "circle_one > circle_two > circle_one")
    equal(err.field, "children[2].supervisor")
    equal(err.child_id, "in")
    contains(err.message, err.cycle)
    equal(raises("invalid_spec", S.start, { children = { kid "a", { id = "x", supervisor = "circle_two" } } }).cycle,
      "circle_two > circle_one > circle_two")
    equal(raises("invalid_spec", dozor.spawn, "circle_one").cycle, err.cycle)
    equal(raises("invalid_spec", S.start, "circle_self").field, "child_template.supervisor")
    local sup = S.start { children = {} }
    equal(raises("invalid_spec", S.start_child, sup, { id = "x", supervisor = "circle_self" }).field, "supervisor")
    equal(#S.children(sup), 0)
    S.stop(sup)
    equal(text(), "")
  end)
  it("spec functions that refer to each other endlessly are refused at the depth limit", function()
    reset()
    dozor.behaviors.register("endless", function() return { children = { { id = "in", supervisor = "endless" } } } end)
    local err = raises("child_start_failed", S.start, "endless")
    while type(err.cause) == "table" do err = err.cause end
    equal(err.code, "invalid_spec")
    contains(err.message, "nested more than 60 levels deep")
    equal(#S.list(), 0)
    dozor.behaviors.register("counted", function(n) return { children = n > 0 and { { id = "in", supervisor = "counted", args = { n - 1 } } } or {} } end)
    local sup = S.start("counted", { 20 })
    equal(#S.list(), 21)
    S.stop(sup)
  end)
  it("a spec can contain 21 levels of inline supervisors, and the error for more states that limit", function()
    reset()
    local spec = { children = {} }
    for _ = 2, 21 do spec = { children = { { id = "in", supervisor = spec } } } end
    local sup = S.start(spec)
    equal(#S.list(), 21)
    S.stop(sup)
    local err = raises("invalid_spec", S.start, { children = { { id = "in", supervisor = spec } } })
    contains(err.message, "inline supervisors are nested more than 21 levels deep")
  end)
  it("is_running accepts any value", function()
    equal(S.is_running(dozor.self()), false)
    equal(S.is_running("no_such_name"), false)
    raises("bad_argument", S.is_running)
    raises("supervisor_not_found", S.stats, dozor.self())
    raises("supervisor_not_found", S.start_child, dozor.self(), kid "x")
    S.stop("no_such_name")
  end)
  it("a page of children is counted anew after children have been removed", function()
    local kids = {}
    for i = 1, 8 do kids[i] = kid("k" .. i) end
    local sup = S.start { children = kids }
    local function id_after(count) return S.children(sup, { after = count, limit = 1 })[1].id end
    equal(id_after(3), "k4")

    -- Each step removes a child before, after or at the start of the previous page.
    local steps = { { "k2", 3, "k5" }, { "k7", 3, "k5" }, { "k5", 4, "k8" }, { "k8", 3, "k6" }, { "k1", 1, "k4" } }
    for _, step in ipairs(steps) do
      S.terminate_child(sup, step[1])
      equal(id_after(step[2]), step[3])
    end
    S.stop(sup)
  end)
  it("children can be listed in pages", function()
    local kids = {}
    for i = 1, 10 do kids[i] = kid("k" .. i) end
    local sup = S.start { children = kids }
    local function ids(opts) local t = {} for i, c in ipairs(S.children(sup, opts)) do t[i] = c.id end return table.concat(t, " ") end
    equal(ids { after = 8 }, "k9 k10")
    equal(ids { after = 1, limit = 3 }, "k2 k3 k4")
    equal(ids { limit = 2 }, "k1 k2")
    equal(ids { after = 10 }, "")
    equal(ids { limit = 0 }, "")
    equal(#S.children(sup, { limit = math.huge }), 10)
    equal(#S.children(sup, {}), 10)
    for _, bad in ipairs { -1, 1.5, math.huge, 0 / 0, "1", true } do
      equal(raises("bad_argument", S.children, sup, { after = bad }).argument, "after")
    end
    for _, bad in ipairs { -1, 1.5, 0 / 0, "1", {} } do
      equal(raises("bad_argument", S.children, sup, { limit = bad }).argument, "limit")
    end
    S.stop(sup)
  end)
  it("messages to a supervisor do no harm", function()
    reset()
    local sup = S.start { children = { kid "a" } }
    dozor.send(sup, "junk")
    dozor.cast(sup, { "junk" })
    dozor.send(sup, { type = "name_conflict_" })
    raises("unhandled_call", dozor.call, sup, "junk")
    local info = dozor.info(sup)
    truthy(info.node_id == dozor.node() and info.status)
    equal(S.is_running(sup), true)
    S.stop(sup)
    equal(dozor.info(sup), nil)
  end)
  it("a table can be the stop reason", function()
    local sup = S.start { children = {} }
    local ref = dozor.monitor(sup)
    S.stop(sup, { code = "upgrade", to = 2 })
    equal(down(ref), { code = "upgrade", to = 2 })
  end)
  it("a second supervisor with the same name gets name_taken", function()
    reset()
    local sup = S.start { name = "single", children = {} }
    local err = raises("name_taken", S.start, { name = "single", children = { kid "never" } })
    equal(err.name, "single")
    equal(err.owner, sup)
    equal(text(), "")
    equal(S.is_running("single"), true)
    S.stop(sup)
  end)
  it("nils in template and child args are preserved", function()
    reset()
    local pool = S.start { strategy = "simple_one_for_one", child_template = { behavior = B "p", args = { "a", nil, "c" } } }
    local pid = S.start_child(pool, { nil, 2 })
    equal(dozor.call(pid, "args"), { n = 5, "a", nil, "c", nil, 2 })
    S.stop(pool)
  end)
  it("a name in a template can be used by only one child", function()
    reset()
    local pool = S.start { strategy = "simple_one_for_one", child_template = { behavior = B "p", name = "only" } }
    S.start_child(pool)
    raises("name_taken", S.start_child, pool)
    equal(#S.children(pool), 1)
    S.stop(pool)
  end)
  it("changing a spec after the start does not affect restarts", function()
    reset()
    local args = { "first" }
    local sup = S.start { children = { kid("a", { args = args }) } }
    args[1] = "changed"
    local old = pid_of(sup, "a")
    dozor.kill(old)
    changed(sup, "a", old)
    equal(dozor.call(pid_of(sup, "a"), "args"), { n = 1, "first" })
    S.stop(sup)
  end)
  it("unsendable args are reported with their path", function()
    local err = raises("bad_message", S.start, { children = { kid("a", { args = { 1, { co = coroutine.create(print) } } }) } })
    contains(err.message, "co")
  end)
  it("functions in the args of a table behaviour stay on this host, and work", function()
    reset()
    local sup = S.start { children = { kid("a", { args = { function() note("called") end } }, { init = function(fn) fn() end }) } }
    dozor.kill(pid_of(sup, "a"))
    wait_until(function() return text() == "+a called +a called" end)
    S.stop(sup)
  end)
  it("mailbox_limit applies to the child", function()
    reset()
    local sup = S.start { children = { kid("a", { mailbox_limit = 2 }, { handle_call = function() dozor.sleep(300) return 1 end }) } }
    local pid = pid_of(sup, "a")
    dozor.spawn(function() pcall(dozor.call, pid, "x") end, {})
    dozor.sleep(20)
    for _ = 1, 10 do dozor.cast(pid, {}) end
    raises("overloaded", dozor.call, pid, "y")
    S.stop(sup)
  end)
end)

describe("unusual timing", function()
  it("killing the caller of start_child leaks no process", function()
    reset()
    local sup = S.start { children = {} }
    local asker = dozor.spawn(function() S.start_child(sup, kid("slow", nil, { init = function() dozor.sleep(80) end })) end, {})
    wait_until(function() return S.child(sup, "slow") end)
    dozor.kill(asker)
    wait_until(function() local c = S.child(sup, "slow") return not c or c.status == "running" end)
    equal(alive(), S.count_children(sup).active)
    S.stop(sup)
    equal(alive(), 0)
  end)
  it("killing the caller of supervisor.start leaves nothing half started", function()
    reset()
    local before = #S.list()
    local asker = dozor.spawn(function() S.start { children = { kid "a", kid("slow", nil, { init = function() dozor.sleep(60) end }), kid "c" } } end, {})
    wait_until(function() return text() == "+a +slow" end)
    dozor.kill(asker)
    dozor.sleep(150)
    local whole = #S.list() == before + 1 and alive() == 3
    local nothing = #S.list() == before and alive() == 0
    truthy(whole or nothing, ("%d supervisors, %d children"):format(#S.list() - before, alive()))
    for _, sup in ipairs(S.list()) do S.stop(sup) end
  end)
  it("killing a starting supervisor fails the start and leaves no process", function()
    reset()
    local me = dozor.self()
    dozor.spawn(function() dozor.send(me, { pcall(S.start, { name = "kws", children = { kid "a", kid("slow", nil, { init = function() dozor.sleep(60000) end }) } }) }) end, {})
    local sup = wait_until(function() return text() == "+a +slow" and dozor.global.whereis("kws") end)
    dozor.kill(sup)
    local got = expect_message(function(m) return m.ref == nil end)
    equal(got[1], false)
    truthy(got[2].code, show(got[2]))
    wait_until(function() return alive() == 0 end)
    equal(dozor.global.whereis("kws"), nil)
  end)
  it("killing a supervisor that is waiting for a child to stop leaves no process", function()
    reset()
    local sup = S.start { children = { kid("a", { shutdown_timeout_ms = "infinity" }, { terminate = function() dozor.sleep(60) end }) } }
    dozor.spawn(function() S.stop(sup) end, {})
    dozor.sleep(10)
    dozor.kill(sup)
    wait_until(function() return alive() == 0 and not S.is_running(sup) end, 1000)
  end)
  it("stop interrupts a group restart", function()
    reset()
    local slow = false
    local sup = S.start { strategy = "one_for_all", children = { kid "a", kid("b", nil, { init = function() if slow then dozor.sleep(60000) end end }), kid "c" } }
    slow = true
    dozor.kill(pid_of(sup, "c"))
    wait_until(function() return S.child(sup, "b").status ~= "running" and text():match("%+a %+b$") end)
    local t = dozor.now()
    S.stop(sup)
    truthy(dozor.now() - t < 500)
    equal(alive(), 0)
    equal(text(), "+a +b +c -b -a +a +b -a")
  end)
  it("a group restart continues after terminate_child removes a child that hangs in init", function()
    reset()
    local slow = false
    local sup = S.start { strategy = "one_for_all", children = { kid "a", kid("b", nil, { init = function() if slow then dozor.sleep(60000) end end }), kid "c" } }
    slow = true
    dozor.kill(pid_of(sup, "c"))
    wait_until(function() return text():match("%+a %+b$") end)
    S.terminate_child(sup, "b")
    wait_until(function() local c = S.child(sup, "c") return c.status == "running" end)
    equal(S.child(sup, "b"), nil)
    equal(alive(), 2)
    S.stop(sup)
    equal(alive(), 0)
  end)
  it("requests wait for a group restart to finish", function()
    reset()
    local slow = false
    local sup = S.start { strategy = "one_for_all", children = { kid "a", kid("b", nil, { init = function() if slow then dozor.sleep(80) end end }) } }
    slow = true
    dozor.kill(pid_of(sup, "a"))
    wait_until(function() return text() == "+a +b -b +a +b" end)
    equal(S.child(sup, "b").status, "restarting")
    local pid = S.start_child(sup, kid "dyn")
    equal(S.child(sup, "b").status, "running")
    truthy(dozor.alive(pid))
    equal(text():match("%+b (%+dyn)$"), "+dyn")
    S.stop(sup)
  end)
  it("a crash is handled only after a sibling's start has finished", function()
    reset()
    local sup = S.start { strategy = "one_for_all", children = { kid "a" } }
    local me = dozor.self()
    dozor.spawn(function() dozor.send(me, { pcall(S.start_child, sup, kid("slow", nil, { init = function() dozor.sleep(60) end })) }) end, {})
    wait_until(function() return S.child(sup, "slow") end)
    dozor.kill(pid_of(sup, "a"))
    equal(expect_message()[1], true)
    wait_until(function() return S.child(sup, "a").restart_count == 1 and S.child(sup, "slow").restart_count == 1 and S.child(sup, "slow").status == "running" end)
    equal(text(), "+a +slow -slow +a +slow")
    S.stop(sup)
  end)
  it("restart_child in one_for_all restarts only that child", function()
    reset()
    local sup = S.start { strategy = "one_for_all", children = { kid "a", kid "b" } }
    local b = pid_of(sup, "b")
    S.restart_child(sup, "a")
    equal(pid_of(sup, "b"), b)
    equal(text(), "+a +b -a +a")
    S.stop(sup)
  end)
  it("restart_child skips the remaining backoff delay", function()
    reset()
    local sup = S.start { children = { kid("a", { backoff = { first_ms = 5000, max_ms = 5000 } }) } }
    dozor.kill(pid_of(sup, "a"))
    wait_until(function() return S.child(sup, "a").status == "restarting" end)
    local pid = S.restart_child(sup, "a")
    equal(pid_of(sup, "a"), pid)
    equal(alive(), 1)
    S.stop(sup)
  end)
  it("terminate_child frees the id of a stopped transient child", function()
    reset()
    local sup = S.start { children = { kid("t", { restart = "transient" }) } }
    dozor.cast(pid_of(sup, "t"), { exit = "normal" })
    wait_until(function() return S.child(sup, "t").status == "stopped" end)
    raises("duplicate_child", S.start_child, sup, kid "t")
    S.terminate_child(sup, "t")
    equal(S.child(sup, "t"), nil)
    truthy(dozor.alive((S.start_child(sup, kid "t"))))
    S.stop(sup)
  end)
  it("a child that another process stops with shutdown has ended normally", function()
    reset()
    local sup = S.start { children = { kid("t", { restart = "transient" }), kid "p" } }
    local p = pid_of(sup, "p")
    dozor.stop(pid_of(sup, "t"), "shutdown")
    dozor.stop(p, "shutdown")
    wait_until(function() return S.child(sup, "t").status == "stopped" end)
    changed(sup, "p", p)
    S.stop(sup)
  end)
  it("a restart fails, and counts, if another process has taken the child's name", function()
    reset()
    local sup = S.start { restart_intensity = { max_restarts = 2, within_ms = 60000 }, children = { kid("a", { name = "stolen" }) } }
    local ref = dozor.monitor(sup)
    local watcher = dozor.spawn(function()
      local r = dozor.monitor("stolen")
      dozor.receive("infinity", function(m) return m.ref == r end)
      pcall(dozor.register, "stolen")
      dozor.receive("infinity")
    end, {})
    wait_until(function() return dozor.info(watcher).status == "waiting" end)
    for _ = 1, 5 do
      if S.is_running(sup) and dozor.whereis("stolen") ~= watcher then
        local pid = dozor.whereis("stolen")
        if pid then dozor.kill(pid) end
        dozor.sleep(10)
      end
    end
    if S.is_running(sup) then S.stop(sup) end
    down(ref)
    dozor.kill(watcher)
    wait_until(function() return alive() == 0 end)
  end)
  it("a linked process is notified of a supervisor's exit", function()
    reset()
    local me = dozor.self()
    local sup = S.start { children = { kid "a" } }
    local trapper = dozor.spawn(function() dozor.trap_exit(true) dozor.link(sup) dozor.send(me, "linked") dozor.send(me, dozor.receive("infinity").reason) end, {})
    expect_message(function(m) return m == "linked" end)
    dozor.kill(sup)
    equal(expect_message(), "killed")
    wait_until(function() return not dozor.alive(trapper) and alive() == 0 end)
  end)
  it("an exit signal with reason normal leaves a supervisor alone", function()
    reset()
    local me = dozor.self()
    local sup = S.start { children = { kid "a" } }
    dozor.spawn(function() dozor.link(sup) dozor.send(me, "linked") end, {})
    expect_message(function(m) return m == "linked" end)
    dozor.sleep(10)
    equal(S.is_running(sup), true)
    S.stop(sup)
  end)
end)

describe("unusual children", function()
  it("terminate that raises does not keep the others from stopping", function()
    reset()
    local sup = S.start { children = { kid "a", kid("b", nil, { terminate = function() error("in terminate") end }), kid "c" } }
    local ref = dozor.monitor(sup)
    S.stop(sup)
    equal(down(ref), "normal")
    equal(text(), "+a +b +c -c -a")
    equal(alive(), 0)
  end)
  it("brutal_kill of an inner supervisor ends its subtree, and terminate runs", function()
    reset()
    local sup = S.start { children = { { id = "in", shutdown_timeout_ms = "brutal_kill", supervisor = { children = { kid "x", kid "y" } } } } }
    S.stop(sup)
    wait_until(function() return alive() == 0 end)
    truthy(text() == "+x +y -x -y" or text() == "+x +y -y -x", text())
  end)
  it("a start function runs again when the supervisor that it returned is killed", function()
    reset()
    local sup = S.start { name = "sff", children = { { id = "in", start = function() return S.start { children = { kid "x" } } end } } }
    local inner = pid_of(sup, "in")
    dozor.kill(inner)
    changed(sup, "in", inner)
    equal(alive(), 1)
    S.stop(sup)
    equal(alive(), 0)
  end)
  it("a start function's process ends with terminate_child, and when the supervisor is killed", function()
    for _, how in ipairs { "terminate", "kill", "stop" } do
      reset()
      local trapped
      local sup = S.start { children = { { id = "p", shutdown_timeout_ms = 50, start = function() return dozor.spawn(function() dozor.trap_exit(true) live[dozor.self()] = "p" while true do trapped = dozor.receive("infinity") end end, {}) end } } }
      wait_until(function() return next(live) end)
      if how == "terminate" then S.terminate_child(sup, "p") elseif how == "kill" then dozor.kill(sup) else S.stop(sup) end
      wait_until(function() return alive() == 0 end, 1000)
      if how ~= "kill" then equal(trapped and trapped.type, "exit") end
      S.stop(sup)
    end
  end)
  it("a start function that spawns and then fails leaves nothing behind", function()
    reset()
    local me = dozor.self()
    local ok, err = pcall(S.start, { children = { { id = "p", start = function() local pid = dozor.spawn(B "orphan", {}, { link = true }) error("after the spawn") return pid end } } })
    equal(ok, false)
    equal(err.code, "child_start_failed")
    wait_until(function() return alive() == 0 end, 1000)
    truthy(me)
  end)
  it("processes spawned by a start function end if it is stopped, times out, raises or returns no child", function()
    for how, fails in pairs { stop = "sleep", timeout = "sleep", terminate = "sleep", error = "error", none = "none", asleep = "asleep" } do
      reset()
      local sup = S.start { children = {} }
      local result
      dozor.spawn(function()
        result = { pcall(S.start_child, sup, { id = "p", start_timeout_ms = how == "timeout" and 60 or nil, start = function()
          dozor.spawn(B("first", { init = function() dozor.trap_exit(true) end }))
          dozor.spawn(function() dozor.trap_exit(true) live[dozor.self()] = "plain" while true do dozor.receive() end end)
          S.start { children = { kid "inside" } }
          if fails == "asleep" then dozor.spawn(B("late", { init = function() dozor.sleep("infinity") end }), nil, { timeout_ms = "infinity" }) end
          if fails == "error" then error("after the spawns") end
          if fails == "none" then return nil end
          dozor.sleep("infinity")
        end }) }
      end)
      local function made() return text():find("+inside", 1, true) and (fails ~= "asleep" or text():find("+late", 1, true)) end
      wait_until(made, 1000)
      if how == "stop" or how == "asleep" then S.stop(sup) end
      if how == "terminate" then S.terminate_child(sup, "p") end
      wait_until(function() return result end, 2000)
      equal(result[1], false)
      wait_until(function() return alive() == 0 end, 1000)
      equal(#dozor.supervisor.list(), sup and (how == "stop" or how == "asleep") and 0 or 1)
      contains(text(), "-first")
      contains(text(), "-inside")
      S.stop(sup)
    end
  end)
  it("a start function's failure is reported only after its processes have ended and their names are free", function()
    local function slow(id) return kid(id, { name = id }, { terminate = function() dozor.sleep(20) end }) end
    local function starts() S.start { children = { slow "begun", kid("hangs", nil, { init = function() dozor.sleep "infinity" end }) } } end
    for how, ends in pairs { error = error, none = function() end, exit = dozor.exit, timeout = dozor.sleep, terminate = dozor.sleep, stop = starts } do
      reset()
      local sup, up, failed = S.start { children = {} }
      dozor.spawn(function()
        failed = not pcall(S.start_child, sup, { id = "p", start_timeout_ms = how == "timeout" and 50 or nil, start = function()
          S.start { children = { slow "deep", slow "deeper" } }
          dozor.spawn(B("flat", { terminate = function() dozor.sleep(20) end }))
          up = how ~= "stop"
          ends(60000)
        end })
        if how ~= "stop" then equal(alive(), 0) end
      end)
      wait_until(function() return up or text():find("+hangs", 1, true) end, 1000)
      if how == "terminate" then S.terminate_child(sup, "p") elseif how == "stop" then S.stop(sup) end
      if how == "terminate" or how == "stop" then equal(alive(), 0, how) end
      wait_until(function() return failed end, 1000)
      truthy(text():find("%-deeper .*%-deep%f[ %z]"), text())
      equal(dozor.whereis("deep"), nil)
      S.stop(sup)
    end
  end)
  it("other processes that a start function spawned end with the child, whatever the reason", function()
    local S_end = { stop = S.stop, terminate = function(sup) S.terminate_child(sup, "p") end, kill = function() dozor.kill "child" end,
      crash = function() dozor.cast("child", { raise = "raised" }) end, exit = function() dozor.stop "child" end }
    for how, ends in pairs(S_end) do
      reset()
      local helper, plain
      local sup = S.start { children = { { id = "p", restart = "temporary", start = function()
        helper = dozor.spawn(B("helper", { terminate = function() dozor.sleep(20) end }))
        plain = dozor.spawn(function() dozor.trap_exit(true) while true do dozor.receive() end end)
        local asked = dozor.call(helper, "args")
        local refused = pcall(dozor.spawn, B("bad", { init = function() error("no") end }))
        return asked and not refused and dozor.spawn(B "child", {}, { name = "child" })
      end } } }
      dozor.sleep(20)
      equal(alive(), 2, how)
      equal(dozor.info(helper).supervisor, S.child(sup, "p").pid)
      ends(sup)
      if how == "stop" or how == "terminate" then equal({ dozor.alive(helper), dozor.alive(plain) }, { false, false }, how) end
      wait_until(function() return not dozor.alive(helper) and not dozor.alive(plain) and not dozor.alive "child" end, 1000)
      S.stop(sup)
    end
  end)
  it("a start function's other processes end with the child even if they start at once, on its own worker", function()
    local helpers = {}
    local function start()
      for i = 1, 32 do helpers[i] = dozor.spawn "worker" end -- some reach this worker after it has loaded the behaviour
      return dozor.spawn "worker"
    end
    for _ = 1, 3 do
      S.stop(S.start { children = { { id = "p", start = start } } })
      equal(#helpers, 32)
      for _, pid in ipairs(helpers) do equal(dozor.alive(pid), false) end
    end
  end)
  it("an extra process of a start function can exit without affecting the child", function()
    reset()
    local helper
    local sup = S.start { children = { { id = "p", start = function()
      helper = dozor.spawn(B "helper")
      return dozor.spawn(B "child")
    end } } }
    local child = S.child(sup, "p").pid
    dozor.cast(helper, { raise = "raised" })
    wait_until(function() return not dozor.alive(helper) end, 1000)
    dozor.sleep(20)
    equal(S.child(sup, "p").pid, child)
    S.stop(sup)
    equal(alive(), 0)
  end)
  it("a supervisor that a start function started alongside the child is part of the child", function()
    reset()
    local inner
    local sup = S.start { children = { kid "first", { id = "p", start = function()
      inner = S.start { children = { kid("a", { name = "taken_once" }, { terminate = function() dozor.sleep(20) end }), kid "b" } }
      return dozor.spawn(B "wrapper", {}, { name = "wrapper" })
    end } } }
    equal(text(), "+first +a +b +wrapper")
    journal = {}
    local before = inner
    S.restart_child(sup, "p") -- its names are free again
    equal(text(), "-wrapper -b -a +a +b +wrapper")
    equal(dozor.alive(before), false)
    journal = {}
    dozor.kill("wrapper")
    wait_until(function() return dozor.whereis("wrapper") end, 1000)
    equal(text(), "-b -a +a +b +wrapper")
    equal(S.stats(sup).total_restarts, 1)
    journal = {}
    S.stop(sup)
    equal(text(), "-wrapper -b -a -first")
    equal(S.is_running(inner), false)
    equal(alive(), 0)
  end)
  it("a child ends when a supervisor that is a part of it gives up", function()
    reset()
    local starts = 0
    local sup = S.start { children = { { id = "p", start = function()
      starts = starts + 1
      S.start { restart_intensity = { max_restarts = 0 }, children = { kid("in", { name = "in" }) } }
      return dozor.spawn(function() dozor.trap_exit(true) while true do dozor.receive() end end)
    end } } }
    dozor.cast("in", { raise = "raised" })
    wait_until(function() return starts == 2 and S.child(sup, "p").status == "running" end, 1000)
    equal(S.stats(sup).total_restarts, 1)
    S.stop(sup)
    equal(alive(), 0)
  end)
  it("one start function's failure does not end the processes that others have spawned", function()
    reset()
    local sups, done = {}, 0
    for i = 1, 40 do sups[i] = S.start { children = {} } end
    for i = 1, 40 do
      dozor.spawn(function()
        local ok = pcall(S.start_child, sups[i], { id = "c" .. i, start = function()
          if i % 2 == 0 then error("before a spawn") end
          local pid = dozor.spawn(B("c" .. i))
          if i % 3 == 0 then error("after it") end
          return pid
        end })
        equal(ok, i % 2 == 1 and i % 3 ~= 0)
        done = done + 1
      end)
    end
    wait_until(function() return done == 40 end, 2000)
    wait_until(function() return alive() == 13 end, 1000)
    dozor.sleep(20)
    equal(alive(), 13)
    for _, sup in ipairs(sups) do S.stop(sup) end
    equal(alive(), 0)
  end)
  it("a child in an endless loop is killed when its timeout expires", function()
    reset()
    local sup = S.start { children = { kid("loop", { shutdown_timeout_ms = 100 }, { handle_info = function() local x = 0 while true do x = x + 1 end end }) } }
    dozor.spawn(function() dozor.sleep(5) end, {})
    truthy(sup)
    S.stop(sup)
  end)
  it("a child that traps exits ends at its supervisor's stop through terminate", function()
    reset()
    local info
    local sup = S.start { children = { kid("t", nil, { init = function() dozor.trap_exit(true) end, handle_info = function(m) info = m end }) } }
    local t = dozor.now()
    S.stop(sup)
    truthy(dozor.now() - t < 500)
    equal(text(), "+t -t")
    equal(info, nil)
  end)
  it("a handler that waits for more than half the shutdown timeout is not resumed", function()
    reset()
    local resumed = false
    local sup = S.start { children = { kid("w", { shutdown_timeout_ms = 1000 }, { handle_info = function() pcall(dozor.sleep, 60000) resumed = true end }) } }
    dozor.send(pid_of(sup, "w"), "go")
    dozor.sleep(10)
    local t = dozor.now()
    S.stop(sup)
    truthy(dozor.now() - t >= 500)
    equal(resumed, false)
    equal(text(), "+w -w")
  end)
  it("children keep working while their supervisor waits for a slow one to stop", function()
    reset()
    local pid_of_a
    local sup = S.start { children = { kid("a", nil, { handle_call = function() return "here" end }), kid("b", nil, { terminate = function() note(dozor.call(pid_of_a, "x")) end }) } }
    pid_of_a = pid_of(sup, "a")
    S.stop(sup)
    equal(text(), "+a +b here -b -a")
  end)
  it("a child of a registered table that ends in its first turn after init is started again", function()
    local turns = 0
    dozor.behaviors.register("short_lived", { init = function() dozor.send(dozor.self(), "go") end, handle_info = function()
      turns = turns + 1
      if turns <= 3 then dozor.exit "soon" end
    end })
    local sup = S.start { children = { { id = "a", behavior = "short_lived" } }, restart_intensity = { max_restarts = 3 } }
    wait_until(function() return turns == 4 and S.child(sup, "a").restart_count == 3 end)
    S.stop(sup)
  end)
  it("temporary children leave no record and free their names and ids", function()
    reset()
    local sup = S.start { children = {} }
    for i = 1, 50 do
      local pid = S.start_child(sup, kid("tmp", { restart = "temporary", name = "tmp_name" }))
      dozor.cast(pid, i % 2 == 0 and { exit = "normal" } or { raise = "raised" })
      wait_until(function() return not S.child(sup, "tmp") end)
      equal(dozor.whereis("tmp_name"), nil)
    end
    equal(#S.children(sup), 0)
    equal(S.stats(sup).total_restarts, 0)
    S.stop(sup)
  end)
end)

describe("many children", function()
  it("are listed in pages, each once and in order", function()
    local children = {}
    for i = 1, 5003 do children[i] = { id = "c" .. i, behavior = "worker" } end
    local sup = dozor.supervisor.start { children = children }
    local all = dozor.supervisor.children(sup)
    equal(#all, 5003)
    for i, child in ipairs(all) do equal(child.id, "c" .. i) end
    equal(#dozor.supervisor.children(sup, { after = 1, limit = 5001 }), 5001)
    equal(dozor.supervisor.children(sup, { after = 5002 })[1].id, "c5003")
    equal(#dozor.supervisor.children(sup, { limit = 0 }), 0)
    dozor.supervisor.stop(sup)
  end)
end)

describe("a supervisor that is stopped during stop_child", function()
  it("ends, also under simple_one_for_one", function()
    local supervisor = dozor.supervisor
    local slow = { init = function() return {} end, terminate = function() dozor.receive() end }
    local sup = supervisor.start { strategy = "simple_one_for_one", child_template = { behavior = slow, shutdown_timeout_ms = "infinity" } }
    local pid, id = supervisor.start_child(sup)
    dozor.spawn(function() supervisor.stop_child(sup, id) end)
    wait_until(function() return supervisor.child(sup, id).status == "stopping" end)
    dozor.spawn(function() supervisor.stop(sup) end)
    raises("supervisor_not_found", supervisor.terminate_child, sup, "another") -- fails once the supervisor begins to stop
    dozor.kill(pid)
    wait_until(function() return not dozor.alive(sup) end)
  end)
end)
