--- rows.lua - how to cause each problem of lua/dozor/health/checks.lua, what it looks like, and how to remove it.
---
---   row "CODE" or "CODE: VARIANT"   a variant inherits the fields of the code's first row, except `with` and `lasts_ms`
---   severity, ready    the expected severity, and whether /readyz succeeds on a node that has only this problem
---   shows              patterns for the problem's subject, cause and command
---   with               the codes of all other problems that the same cause brings
---   is_on_peer         only another node is unready, so /readyz must succeed
---   is_at_launch       the cause comes before the simulated node has been ready
---   lasts_ms           the problem must still be there after this time
---   needs              "nodes" or "postgres" for the world of real.lua; by default that of simulated.lua
---   container_mb       the nodes see this limit on their memory; without root, the row is skipped
---   cause, cure        functions of the world. The problem's command runs between them, and must succeed; the cure "command" adds nothing
---   ignores_command    the command would remove the problem, but the row tests another cure

local dozor = require "dozor"
local test = require "dozor.test"
local util = require "dozor.runtime.util"

local S = dozor.supervisor

local M = { all = {}, by_name = {}, by_code = {} }

local OVER_A_DAY_MS = 25 * 3600000
local DEVICE = dozor.address("devices", "d")

local function row(name)
  return function(fields)
    local code = name:match "^[%l_]+"
    local new = util.merge(util.merge({}, M.by_code[code] or {}), { name = name, code = code, with = false, lasts_ms = false })
    util.merge(new, fields)
    assert(not M.by_name[name] and (not new.needs or new.needs == "nodes" or new.needs == "postgres"), name)
    table.insert(M.all, new)
    M.by_name[name] = new
    M.by_code[code] = M.by_code[code] or new
  end
end

local function damage(part) dozor.uv.os_setenv("BROKEN", part) end

local function expect_refusal(w, message, ...)
  local ok, err = pcall(w.run, ...)
  assert(not ok and err.is_usage and err.message:find(message, 1, true), "the command is not refused with: " .. message)
end

local function repair() damage "nothing" end

-- ------------------------------------------------------------------------------------------------------------------- supervisors --

local function plant(max_restarts, backoff)
  local children = { { id = "pump", behavior = "pump", name = "pump", backoff = backoff } }
  return { name = "plant", children = children, restart_intensity = { max_restarts = max_restarts, within_ms = 20000 } }
end

local function start_devices(backoff) S.start_shared { name = "devices", child_template = { behavior = "device", backoff = backoff } } end

local function kill_pump(times, pause_ms)
  for _ = 1, times do
    dozor.kill "pump"
    dozor.sleep(pause_ms or 100)
  end
end

local function give_up()
  S.start(plant(0))
  kill_pump(1)
end

local function keep_pump_down()
  S.start(plant(100, { first_ms = 40000, max_ms = 40000 }))
  kill_pump(1, 21000) -- the restart has left the supervisor's window
end

--- The cure of a problem whose cause is over.
local function leave_alone() end

row "supervisor_failed" {
  severity = "degraded", ready = false, with = { "no_node_ready" }, lasts_ms = OVER_A_DAY_MS,
  shows = { "^plant$", "^gave up at ", "^dozor start plant$" },
  cause = give_up,
  cure = "command",
}

row "supervisor_failed: a dismissal lasts until the next failure" {
  with = { "no_node_ready" },
  cause = function(w)
    give_up()
    w.run("dismiss", "plant")
    w.await_health()
    give_up()
  end,
  ignores_command = true,
  cure = function(w) w.run("dismiss", "plant") end,
}

--- Starts a root as one of the config's. Such a root starts again by itself.
local function start_configured(spec)
  local start_order = require "dozor.routing.start_order"
  start_order.set_entries(start_order.entries_of { supervisors = { spec } })
  assert(start_order.run(S, false))
end

local function forget_children(count)
  for i = 1, count do S.start_child(S.list()[1], { id = "spare" .. i, behavior = "pump" }) end
  kill_pump(1)
end

row "children_forgotten" {
  severity = "degraded", ready = true, lasts_ms = 3500000,
  shows = { "^plant$", "^gave up, and started again at .* without 2 children added at run time$", "^dozor dismiss plant children_forgotten$" },
  cause = function()
    start_configured(plant(0))
    forget_children(2)
  end,
  ignores_command = true,
  cure = function() dozor.sleep(100000) end,
}

row "children_forgotten: the hour begins when the root has started again" {
  cause = function(w)
    start_configured(plant(0))
    forget_children(2)
    w.run("stop", "plant")
    w.await_problems { "supervisor_stopped" }
    dozor.sleep(2 * 3600000)
    w.run("start", "plant")
  end,
  cure = function() dozor.sleep(3600000) end,
}

row "children_forgotten: a dismissal lasts until the next loss" {
  cause = function(w)
    start_configured(plant(0))
    forget_children(1)
    w.await_problems { "children_forgotten" }
    w.run("dismiss", "plant")
    kill_pump(1, 60000) -- the root gives up again, but forgets nothing
    w.await_problems { "dismissed children_forgotten" }
    w.expect("^healthy", "status")
    forget_children(2)
  end,
  cure = function() dozor.sleep(3600000) end,
}

row "supervisor_stopped" {
  severity = "info", ready = false,
  shows = { "^plant$", "^stopped manually", "^dozor start plant$" },
  cause = function(w)
    S.start(plant(0))
    w.run("stop", "plant")
  end,
  cure = "command",
}

row "child_stopped" {
  severity = "info", ready = true,
  shows = { "^plant/pump$", "^stopped", "^dozor start plant/pump$" },
  cause = function(w)
    S.start(plant(0))
    w.run("stop", "plant/pump")
  end,
  cure = "command",
}

row "child_restarted" {
  severity = "info", ready = true,
  shows = { "^plant$", "1 time in 20 s; 3 more allowed", "^dozor why plant$" },
  cause = function()
    S.start(plant(4))
    kill_pump(1)
  end,
  cure = leave_alone,
}

row "restart_limit_near" {
  severity = "degraded", ready = true,
  shows = { "^plant$", "3 times in 20 s; 1 more allowed", "^dozor why plant$" },
  cause = function()
    S.start(plant(4))
    kill_pump(3)
  end,
  cure = leave_alone,
}

row "child_flapping" {
  severity = "degraded", ready = true,
  shows = { "^plant/pump$", "^has restarted 5 times .*killed", "^dozor why plant/pump$" },
  cause = function()
    S.start(plant(1))
    kill_pump(5, 21000) -- too slowly for the supervisor to give up
  end,
  cure = function() dozor.sleep(30000) end,
}

row "children_down" {
  severity = "degraded", ready = true,
  shows = { "^plant$", "^1 restarting: killed", "^dozor why plant/pump$" },
  cause = function()
    start_devices()
    keep_pump_down()
  end,
  cure = leave_alone,
}

local function pumps(weight)
  local children = {}
  for i = 1, 3 do
    children[i] = { id = "pump" .. i, behavior = "pump", weight = weight, node_selector = { where = { role = "small" } } }
  end
  return { name = "plant", children = children }
end

local function start_small_node() test.start_node { attributes = { role = "small", capacity = 10 } } end

row "capacity_short" {
  severity = "degraded", ready = true, lasts_ms = 600000,
  shows = { "^cluster$", "^no room for 2 pending children; the missing capacity is 12$", "^dozor why plant$" },
  cause = function()
    start_small_node()
    S.start(pumps(6))
  end,
  cure = function() S.update("plant", pumps(3)) end,
}

row "node_over_capacity" {
  severity = "degraded", ready = true,
  shows = { "^node%-2$", "^carries 12 of 10, ", "^dozor nodes$" },
  cause = function()
    start_small_node()
    S.start(pumps(3))
    S.update("plant", pumps(4))
  end,
  cure = function() S.terminate_child("plant", "pump3") end,
}

row "no_child_running" {
  severity = "down", ready = true, with = { "children_down" },
  shows = { "^cluster$", "^no child is running$", "^dozor why plant/pump$" },
  cause = keep_pump_down,
  cure = leave_alone,
}

row "tree_down" {
  severity = "degraded", ready = true,
  shows = { "^plant$", "out of order", "^dozor why plant$" },
  cause = function()
    start_devices()
    S.start_shared(util.merge(plant(0), { strategy = "one_for_all" }))
    damage "init"
    kill_pump(1)
  end,
  cure = repair,
}

row "start_failing" {
  severity = "degraded", ready = true, lasts_ms = OVER_A_DAY_MS,
  shows = { "^devices/d$", "^its start has failed .*out of order", "^dozor why devices/d$" },
  cause = function()
    S.start_shared { name = "devices", idle_timeout_ms = 1000, child_template = { behavior = "device" } }
    dozor.call(DEVICE, { bytes = 1 }) -- the failure of a child without a record expires
    test.eventually(function() return not dozor.whereis(DEVICE) end, 10000)
    damage "init"
    for _ = 1, 2 do test.raises("out of order", dozor.call, DEVICE, {}) end
  end,
  cure = function(w)
    repair()
    w.await(function() dozor.call(DEVICE, {}) end)
  end,
}

row "start_failing: a wrong id expires on a node that runs no children" {
  lasts_ms = 240000,
  cause = function()
    test.start_node { attributes = { role = "game" } }
    S.start_shared { name = "devices", node_selector = { where = { role = "game" } }, child_template = { behavior = "device" } }
    damage "init"
    test.raises("out of order", dozor.call, DEVICE, {})
  end,
  cure = function() dozor.sleep(60000) end,
}

row "start_failing: a refusal for max_children clears by itself" {
  shows = { "^devices/d$", "^its start has failed .*already running", "^dozor why devices/d$" },
  cause = function()
    S.start_shared { name = "devices", max_children = 1, child_template = { behavior = "pump" } }
    S.ensure_child("devices", "other")
    test.raises("max_children", dozor.call, DEVICE, {})
  end,
  cure = leave_alone,
}

row "work_failing" {
  severity = "degraded", ready = true,
  shows = { "^devices$", "^5 failures recently .*out of order", "^dozor why devices$" },
  cause = function()
    start_devices()
    damage "call"
    for i = 1, 5 do test.raises("out of order", dozor.call, dozor.address("devices", "d" .. i), {}) end
  end,
  cure = function()
    repair()
    dozor.sleep(120000)
  end,
}

row "work_failing: slowly, but each one" {
  shows = { "^devices$", "^%d failures recently %(100 %% of its work%).*out of order", "^dozor why devices$" },
  cause = function()
    start_devices()
    damage "call"
    for i = 1, 5 do
      dozor.sleep(16000)
      test.raises("out of order", dozor.call, dozor.address("devices", "d" .. i), {})
    end
  end,
}

row "work_failing: by exits" {
  shows = { "^devices$", "^5 failures recently .*unplugged", "^dozor why devices$" },
  cause = function()
    start_devices()
    for i = 1, 5 do test.raises("unplugged", dozor.call, dozor.address("devices", "d" .. i), { exit = "unplugged" }) end
  end,
}

row "work_failing: every temporary job" {
  shows = { "^jobs$", "^5 failures recently .*out of order", "^dozor why jobs$" },
  cause = function(w)
    local job = { init = function() return {} end, handle_call = function() error("out of order", 0) end }
    S.start { name = "jobs", child_template = { behavior = job, restart = "temporary" } }
    for _ = 1, 5 do test.raises("out of order", dozor.call, S.start_child("jobs", {}), {}) end
    dozor.sleep(100)
    w.expect("child_5 ended: .*dozor why jobs/child_5\n", "why", "jobs")
    w.expect("out of order", "why", "jobs/child_5")
  end,
}

row "work_failing: every job of a pool" {
  shows = { "^plant$", "^5 failures recently .*out of order", "^dozor why plant$" },
  cause = function()
    local member = { init = function() return {} end, handle_call = function() error("out of order", 0) end }
    dozor.behaviors.register("member", member)
    S.start { name = "plant", children = { { id = "p", name = "p", behavior = "pool", args = { { behavior = "member" } } } } }
    for _ = 1, 5 do test.raises("out of order", dozor.call, "p", {}) end
  end,
}

row "work_failing: dropped messages" {
  shows = { "^plant$", "^90 failures recently .*mailbox of plant/pump has dropped", "^dozor why plant$" },
  cause = function()
    local pump = { init = function() return {} end, handle_cast = function() dozor.sleep(1000) end }
    S.start { name = "plant", children = { { id = "pump", name = "pump", behavior = pump, mailbox_limit = 10 } } }
    dozor.cast("pump", {})
    dozor.sleep(10)
    for _ = 1, 100 do dozor.cast("pump", {}) end
  end,
}

row "work_failing: a misspelt address" {
  shows = { "^plants$", "^5 failures recently .*plants/pump: no such supervisor", "^dozor logs dropped$" },
  cause = function()
    for _ = 1, 5 do dozor.cast(dozor.address("plants", "pump"), {}) end
  end,
}

row "work_failing: invented names share a label" {
  shows = { "^other$", "^200 failures recently ", "^dozor logs dropped$" },
  cause = function()
    for i = 1, 300 do dozor.cast(dozor.address("plant" .. i, "pump"), {}) end
  end,
}

row "work_failing: without a supervisor" {
  shows = { "^loner$", "^5 failures recently; .*out of order", "^dozor events$" },
  cause = function()
    dozor.behaviors.register("loner", { init = function() return {} end, handle_call = function() error("out of order", 0) end })
    for _ = 1, 5 do test.raises("out of order", dozor.call, dozor.spawn "loner", {}) end
  end,
}

row "child_flapping: one bad entity, but not a busy one with rare crashes" {
  shows = { "^devices/d$", "^has restarted 5 times .*out of order", "^dozor why devices/d$" },
  cause = function()
    local busy = dozor.address("devices", "busy")
    start_devices()
    for _ = 1, 5 do
      dozor.sleep(6000)
      for _ = 1, 500 do dozor.call(busy, {}) end
      damage "call"
      for _, address in ipairs { busy, DEVICE } do test.raises("out of order", dozor.call, address, {}) end
      repair()
    end
  end,
}

row "children_down: an entity's helper leaves the node ready" {
  shows = { "^sup_", "^gave up at ", "^dozor start " },
  cause = function()
    local helper = plant(0)
    helper.name = nil
    start_devices()
    dozor.call(DEVICE, { helper = helper })
    kill_pump(1)
  end,
  ignores_command = true,
  cure = function(w) w.run("dismiss", require("dozor.inspect.queries").readiness().missed_roots[1].path) end,
}

row "children_down: a helper remains one after `dozor start`" {
  shows = { "^plant$", "^gave up at ", "^dozor start plant$" },
  cause = function(w)
    start_devices()
    dozor.call(DEVICE, { helper = plant(0) })
    kill_pump(1)
    w.run("start", "plant")
    kill_pump(1)
  end,
  cure = "command",
}

row "children_down: a named helper, whose children can have alarms, leaves the node ready" {
  shows = { "^plant$", "^gave up at ", "^dozor start plant$" },
  cause = function()
    local helper = plant(0)
    table.insert(helper.children, { id = "meter", behavior = "device", name = "meter" })
    start_devices()
    dozor.call(DEVICE, { helper = helper })
    dozor.call("meter", { alarm_ms = OVER_A_DAY_MS })
    kill_pump(1)
  end,
  cure = "command",
}

--- A temporary supervisor that gives up at the first crash of its pump.
local function exports(pump_id)
  local children = { { id = pump_id or "pump", behavior = "pump", global = "pump" } }
  return { id = "exports", restart = "temporary", supervisor = { restart_intensity = { max_restarts = 0 }, children = children } }
end

local function shop(child) return { name = "shop", children = { { id = "till", behavior = "pump" }, child } } end

local function break_exports()
  dozor.kill(test.eventually(function() return dozor.global.whereis "pump" end))
  dozor.sleep(1000)
end

local function give_up_nested()
  S.start(shop(exports()))
  break_exports()
end

row "children_down: a nested supervisor has given up" {
  shows = { "^shop/exports$", "^gave up at .*killed", "^dozor start shop/exports$" }, lasts_ms = OVER_A_DAY_MS,
  cause = function(w)
    give_up_nested()
    test.equal(#S.children "shop", 1)
    w.expect("\n  exports  gave up at [%d:]+: killed\n", "tree")
    w.expect("supervisor `shop/exports` gave up at .*dozor start shop/exports\n.* pump stopped  killed", "why", "shop/exports")
    w.expect("supervisor `shop/exports` gave up", "why", "shop/exports/pump")
    assert(w.get("/metrics").body:find "\ndozor_supervisors_failed{[^}]*} 0\n", "it is counted as a root")
  end,
  cure = function(w)
    w.expect("\n  exports  running\n    pump  running\n$", "tree")
    break_exports()
    w.run("start", "shop/exports")
  end,
}

local function nested_row(name, fields)
  local shows = { "^shop/exports$", "^gave up at .*killed", "^dozor start shop/exports$" }
  row("children_down: a nested supervisor " .. name)(util.merge({ shows = shows, cause = give_up_nested, cure = "command" }, fields))
end

nested_row("is dismissed, and can still be started", {
  ignores_command = true,
  cure = function(w)
    w.run("dismiss", "shop/exports")
    w.await_health()
    assert(not w.expect("till", "tree"):find "exports", "the tree still shows it")
    w.expect("running on", "start", "shop/exports")
  end,
})

nested_row("is forgotten when its parent restarts", {
  shows = { "^top/shop/exports$", "^gave up at ", "^dozor start top/shop/exports$" },
  cause = function()
    local pid = S.start { name = "top", children = { { id = "shop", supervisor = { children = { { id = "till", behavior = "pump" } } } } } }
    S.start_child(S.child(pid, "shop").pid, exports())
    break_exports()
  end,
  ignores_command = true,
  cure = function(w) w.run("restart", "top/shop") end,
})

nested_row("is forgotten when an update removes it", { ignores_command = true, cure = function() S.update("shop", shop()) end })

nested_row("starts with the spec of the last update", {
  cause = function()
    give_up_nested()
    S.update("shop", shop(exports "new_pump"))
  end,
  cure = function(w)
    w.expect("new_pump  running", "tree")
    S.update("shop", shop(exports "new_pump"))
  end,
})

nested_row("on another node", {
  cause = function()
    S.start(shop(util.merge(exports(), { node_selector = { node = test.start_node() } })))
    break_exports()
  end,
  cure = function(w) w.expect("exports  running on node%-2", "tree") end,
})

nested_row("of a shared tree", {
  cause = function()
    S.start_shared(util.merge(shop(exports()), { strategy = "one_for_all" }))
    break_exports()
  end,
})

for kind, start in pairs { ["plain supervisor"] = S.start, ["shared tree"] = S.start_shared } do
  local function spec(first)
    local children = { first }
    table.insert(children, { id = "till", behavior = "pump" })
    return { name = "shop", strategy = "rest_for_one", children = children }
  end

  nested_row("of a " .. kind .. " is listed again after its start", {
    cause = function()
      start(spec(exports()))
      break_exports()
    end,
    cure = function(w)
      w.expect("\n  exports  running.*\n  till  running", "tree")
      S.update("shop", spec(exports "new_pump"))
      w.expect("    pump  running", "tree") -- nothing restarts below a temporary child, until it is named
      w.run("restart", "shop/exports")
      w.expect("new_pump  running", "tree")
      S.update("shop", spec())
      assert(not w.expect("till", "tree"):find "exports", "the update has not removed it")
    end,
  })
end

row "children_down: a nested supervisor of a shared supervisor starts on another node" {
  shows = { "^shop/exports$", "^gave up at .*killed", "^dozor start shop/exports$" },
  cause = function(w)
    test.start_node()
    S.start_shared(shop(exports()))
    w.node = dozor.node_of(test.eventually(function() return dozor.global.whereis "pump" end))
    break_exports()
    assert(not w.expect("exports  gave up at", "tree"):find "stopped", "the tree shows it twice")
    w.expect("max_restarts_exceeded", "why", "shop/exports")
  end,
  ignores_command = true,
  cure = function(w)
    w.run("drain", w.node)
    w.run("start", "shop/exports")
    assert(dozor.node_of(dozor.global.whereis "pump") ~= w.node, "it has not moved")
    w.run("undrain", w.node)
  end,
}

--- Lets a listed child of a shared supervisor give up on another node, which it returns.
local function give_up_on_peer()
  local peer = test.start_node()
  S.start_shared(shop(util.merge(exports(), { node_selector = { node = peer } })))
  break_exports()
  return peer
end

nested_row("of a shared supervisor stays down when its node restarts", {
  shows = { "^shop/exports$", "^gave up$", "^dozor start shop/exports$" },
  cause = function()
    test.crash_node(give_up_on_peer())
    test.start_node()
  end,
  cure = function(w)
    w.await_health()
    w.run("stop", "shop/exports")
    w.await_problems { "child_stopped" }
    w.run("start", "shop/exports")
  end,
})

nested_row("of a shared supervisor stays dismissed when its node restarts", {
  cause = function(w) w.node = give_up_on_peer() end,
  ignores_command = true,
  cure = function(w)
    w.run("dismiss", "shop/exports")
    w.await_problems { "dismissed children_down" }
    test.crash_node(w.node)
    test.start_node()
    w.await_problems { "dismissed children_down" }
    S.update("shop", shop())
  end,
})

nested_row("that was added to a shared supervisor", {
  cause = function()
    S.start_shared(shop())
    S.start_child("shop", exports())
    break_exports()
  end,
})

for kind, start in pairs { plain = S.start, shared = S.start_shared } do
  nested_row("of a " .. kind .. " template keeps its id and its args", {
    cause = function()
      dozor.behaviors.register("exports", function(prefix, id, extra) return exports(prefix .. id .. (extra or "")).supervisor end)
      start_devices()
      start { name = "shop", child_template = { supervisor = "exports", restart = "temporary", args = { "big_" } } }
      S.ensure_child("shop", "exports", { "pump" })
      break_exports()
    end,
    cure = function(w) w.expect("exports  running[^\n]*\n    big_pump  running", "tree") end,
  })
end

row "children_down: many nested supervisors are one problem" {
  shows = { "^shop$", "^60 of its child supervisors gave up, the last at .*killed", "^dozor why shop/child_60$" },
  cause = function(w)
    start_devices()
    S.start { name = "shop", child_template = { supervisor = exports().supervisor, restart = "temporary" } }
    for _ = 1, 60 do
      S.start_child("shop", {})
      break_exports()
    end
    w.expect("%.%.%. 10 more gave up", "tree")
  end,
  cure = function() S.stop "shop" end,
}

local function start_recycled(run_ms, backoff)
  damage "recycling"
  local children = { { id = "pump", behavior = "recycled", args = { run_ms }, backoff = backoff } }
  S.start { name = "plant", children = children, restart_intensity = { max_restarts = "infinity" } }
end

row "child_flapping: normal exits at once, but not after some time" {
  shows = { "^plant/pump$", "^has restarted %d+ times .*normal", "^dozor why plant/pump$" },
  cause = function(w)
    start_recycled(3000)
    dozor.sleep(60000)
    assert(S.child("plant", "pump").restart_count > 10)
    w.await_health()
    S.stop "plant"
    start_recycled(200)
  end,
  cure = repair,
}

row "child_flapping: a backoff does not count as running" {
  shows = { "^plant/pump$", "^has restarted %d+ times .*normal", "^dozor why plant/pump$" },
  cause = function()
    start_recycled(10, { first_ms = 3000, max_ms = 3000 })
    dozor.sleep(20000)
    repair()
  end,
  cure = leave_alone,
}

-- -------------------------------------------------------------------------------------------------------------------- dismissals --

row "child_flapping: a dismissal lasts until the cause has gone and come again, unobserved" {
  cause = function(w)
    S.start(plant(1))
    kill_pump(5, 21000)
    expect_refusal(w, "plant/pump is not the subject of a problem tree_down; for example: dozor dismiss plant/pump child_flapping", "dismiss", "plant/pump", "tree_down")
    w.expect("child_flapping dismissed", "dismiss", "plant/pump")
    kill_pump(100, 21000) -- longer than the events are read, and than an unused monitor lives
    w.await_problems { "dismissed child_flapping" }
    w.expect("^healthy.*info +child_flapping +plant/pump +dismissed: has restarted", "status")
    dozor.sleep(120000)
    kill_pump(5, 21000)
  end,
  shows = { "^plant/pump$", "^has restarted %d+ times", "^dozor why plant/pump$" },
}

row "child_stopped: a problem without a time is dismissed until it has gone and come again" {
  shows = { "^devices/d$", "^stopped$", "^dozor start devices/d$" },
  cause = function(w)
    start_devices()
    dozor.call(DEVICE, {})
    w.run("stop", "devices/d")
    w.run("dismiss", "devices/d", "child_stopped")
    dozor.sleep(60000)
    w.expect("dismissed: stopped", "status")
    w.run("start", "devices/d")
    dozor.sleep(15000)
    w.run("stop", "devices/d")
  end,
}

row "work_stalled" {
  severity = "degraded", ready = true,
  shows = { "^devices/d$", "^has been in handle_call for .* waiting$", "^dozor why devices/d$" },
  cause = function()
    start_devices()
    for _ = 1, 5 do test.raises("timeout", dozor.call, DEVICE, { sleep_ms = "infinity" }) end
  end,
  cure = function(w) w.run("kill", "devices/d") end,
}

row "work_stalled: without a supervisor" {
  shows = { "^<", "^has been in handle_cast for .*, with 1 message waiting$", "^dozor why " },
  ignores_command = true,
  cause = function()
    dozor.spawn({ init = function() return {} end, handle_cast = function() dozor.sleep "infinity" end }, {}, { name = "loner" })
    for _ = 1, 2 do dozor.cast("loner", {}) end
    dozor.sleep(60000)
  end,
  cure = function() dozor.kill "loner" end,
}

row "supervisor_conflict" {
  severity = "degraded", ready = true, needs = "postgres",
  shows = { "^a$", "devices", "^dozor logs" },
  cause = function(w)
    w.start("b", "join() share()")
    w.start("a", "share() join(B)", "--store", "memory")
  end,
  cure = function(w) w.start("a", "join(B)") end,
}

-- ------------------------------------------------------------------------------------------------------------------------- nodes --

local function become_ready() dozor.set_ready(true) end

row "node_starting" {
  severity = "info", ready = false, lasts_ms = 40000,
  shows = { "^local", "^is not ready: warming up$", "^dozor logs$" },
  is_at_launch = true,
  cause = function()
    damage "slow init"
    S.start_shared { name = "devices", children = { { id = "d", behavior = "device", start_timeout_ms = 60000 } } } -- takes 10 s
    dozor.set_ready(false, "warming up")
    repair()
  end,
  cure = become_ready,
}

for _, strategy in ipairs { "one_for_one", "one_for_all" } do
  row("node_starting: its always-on children are not down under " .. strategy) {
    shows = { "^local", "still starting the service$", "^dozor logs$" },
    cause = function(w)
      damage "slow init"
      local children = { { id = "d", behavior = "device", start_timeout_ms = 60000 } }
      dozor.spawn(function() S.start_shared { name = "devices", strategy = strategy, children = children } end)
      dozor.sleep(5000) -- the monitor's facts are up to 4 s old
      test.equal((w.command("status", "--expect-nodes=1")), 1)
    end,
    cure = repair,
  }
end

row "node_not_ready" {
  severity = "degraded", ready = false, with = { "no_node_ready" },
  shows = { "^local", "^is not ready: warming up$", "^dozor logs$" },
  is_at_launch = true,
  cause = function()
    dozor.set_ready(false, "warming up")
    dozor.sleep(60000)
  end,
  cure = become_ready,
}

row "node_not_ready: the service is not down while another node is ready" {
  shows = { "^node%-1$", "^is not ready: no cache$", "^dozor logs$" },
  cause = function()
    test.start_node()
    dozor.set_ready(true)
    dozor.set_ready(false, "no cache")
  end,
}

row "node_not_ready: in the first minute, after it was ready without saying so" {
  with = { "no_node_ready" }, is_at_launch = false,
  cause = function() dozor.set_ready(false, "warming up") end,
}

row "no_node_ready" {
  severity = "down", ready = true, with = { "node_not_ready" },
  shows = { "^cluster$", "^no node is ready$", "^dozor logs$" },
  cause = function()
    dozor.set_ready(true)
    dozor.set_ready(false)
  end,
  cure = become_ready,
}

row "node_not_ready: it cannot be dismissed" {
  with = { "no_node_ready" },
  cause = function(w)
    dozor.set_ready(true)
    dozor.set_ready(false, "warming up")
    expect_refusal(w, "node_not_ready of local cannot be dismissed, because it means that a node is not ready", "dismiss", "local")
    expect_refusal(w, "no_node_ready of cluster cannot be dismissed", "dismiss", "cluster")
  end,
}

row "node_draining" {
  severity = "info", ready = false,
  shows = { "^node%-1$", "^is draining", "^dozor undrain node%-1$" },
  cause = function(w)
    test.start_node()
    w.run("drain", "node-1")
  end,
  cure = "command",
}

row "node_draining: the other node stays ready" {
  is_on_peer = true,
  shows = { "^node%-2$", "^is draining", "^dozor undrain node%-2$" },
  cause = function(w) w.run("drain", test.start_node()) end,
}

row "node_lost" {
  severity = "degraded", ready = true, lasts_ms = OVER_A_DAY_MS,
  shows = { "^node%-2$", "^lost at ", "^dozor nodes forget node%-2$" },
  cause = function() test.crash_node(test.start_node()) end,
  cure = "command",
}

row "node_lost: it returns" { ignores_command = true, cure = function() test.start_node() end }

row "node_lost: a dismissal reaches a node that joins later" {
  shows = { "^node%-3$", "^lost at ", "^dozor nodes forget node%-3$" },
  cause = function(w)
    local nodes, key = require "dozor.control.nodes", "node_lost node-3"
    local peer, lost = test.start_node(), test.start_node()
    test.crash_node(lost)
    w.run("dismiss", "node-3")
    test.crash_node(peer)
    test.start_node() -- the peer again, which has lost its memory
    w.await(function() assert(nodes.query_one("summary", nil, peer).dismissals[key], "the peer has no copy") end)
    w.await_problems { "dismissed node_lost" }
    test.crash_node(test.start_node()) -- it is lost again at once
  end,
}

row "node_flapping" {
  severity = "degraded", ready = true,
  shows = { "^node%-2$", "^has been lost 5 times since ", "^dozor events$" },
  cause = function(w)
    local peer = test.start_node()
    test.start_node() -- a second observer must not double the count
    for _ = 1, 5 do
      w.await_health()
      dozor.sleep(20000)
      test.crash_node(peer)
      test.start_node()
    end
  end,
  cure = function() dozor.sleep(120000) end,
}

local function leave(node)
  dozor.cast(dozor.spawn("leaver", {}, { node = node }), "leave")
  test.eventually(function() return #dozor.cluster.nodes() == 1 end)
end

row "node_left" {
  severity = "info", ready = true, lasts_ms = 40000,
  shows = { "^node%-2$", "^left the cluster at ", "^dozor nodes$" },
  cause = function() leave(test.start_node()) end,
  cure = leave_alone,
}

for how, ends in pairs { ["leaves"] = leave, ["is lost"] = test.crash_node } do
  for _, strategy in ipairs { "one_for_one", "one_for_all" } do
    nested_row(("under %s is removed when its node %s"):format(strategy, how), {
      shows = { "^shop/exports$", "^exited at .*node_down", "^dozor start shop/exports$" },
      cause = function(w)
        local peer = test.start_node()
        S.start(util.merge(shop(util.merge(exports(), { node_selector = { node = peer } })), { strategy = strategy }))
        S.start_child("shop", { id = "job", restart = "temporary", supervisor = { children = {} }, node_selector = { node = peer } })
        ends(peer)
        require("dozor.core").sim_power(1, false)
        test.start_node()
        dozor.sleep(61000)
        w.expect("\n  exports  exited at [%d:]+: node_down\n", "tree")
      end,
      cure = function(w) w.expect("exports  running on node%-2", "tree") end,
    })
  end
end

row "node_left: a shared child that is pinned to the node is missing only after a minute" {
  cause = function()
    local peer = test.start_node()
    local spec = { name = "pagers", children = {} }
    for i = 1, 2 do spec.children[i] = { id = "p" .. i, behavior = "pump", node_selector = { node = peer } } end
    S.start_shared(spec)
    leave(peer)
    dozor.sleep(30000)
  end,
  cure = function(w)
    dozor.sleep(30000)
    w.await(function() assert(select(2, w.command "status"):find "degraded +children_down +pagers") end)
    S.stop "pagers"
  end,
}

row "node_left: an ordinary supervisor's pinned child waits too, but an old wait is not excused" {
  cause = function()
    local peer = test.start_node()
    S.start { name = "pagers", children = { { id = "p", behavior = "pump", node_selector = { node = peer } } } }
    leave(peer)
    dozor.sleep(30000)
  end,
  cure = function(w)
    S.stop "pagers"
    S.start_shared { name = "gpus", node_selector = { where = { role = "gpu" } }, children = { { id = "p", behavior = "pump" } } }
    dozor.sleep(90000)
    require("dozor.core").sim_power(1, false)
    leave(test.start_node())
    assert(select(2, w.command "status"):find "degraded +children_down +gpus")
    S.stop "gpus"
    dozor.sleep(60000)
  end,
}

row "node_left: graceful restarts are not flapping, and an expected node is missing only after a minute" {
  cause = function(w)
    require("dozor.routing.expected_nodes").set_listed({}, 2)
    for _ = 1, 6 do
      require("dozor.core").sim_power(1, false)
      local peer = test.start_node()
      w.await_health()
      leave(peer)
      w.expect("^healthy  1 of 2 nodes up", "status")
      test.equal((w.command("status", "--expect-nodes=2")), 1)
    end
  end,
  cure = function(w)
    dozor.sleep(60000)
    w.await_problems { "nodes_missing" }
    require("dozor.core").sim_power(1, false)
    test.start_node()
  end,
}

local SECRETS = 'local old, new = ("1"):rep(64), ("2"):rep(64) '

row "nodes_partitioned" {
  severity = "degraded", ready = true, needs = "nodes",
  shows = { "^a,c$", "^a and c are not connected to each other", "^dozor logs node$" },
  cause = function(w)
    w.start("b", SECRETS .. "join(nil, nil, old, new)")
    w.start("a", SECRETS .. "join(B, nil, old)")
    w.start("c", SECRETS .. "join(B, nil, new)")
    for _, name in ipairs { "b", "c" } do
      w.await(function()
        local _, output = w.spawn("XDG_RUNTIME_DIR=" .. w.directory .. "/" .. name, dozor.uv.exepath(), "status").wait()
        assert(output:find "degraded +nodes_partitioned +a,c", output)
      end)
    end
  end,
  cure = function(w) w.start("c", SECRETS .. "join(B, nil, old)") end,
}

row "node_lost: with its supervisors" {
  needs = "nodes",
  shows = { "^b$", "; the children of idle, sup_%d+ were lost with their supervisor, which was not shared", "^dozor nodes forget b$" },
  cause = function(w)
    w.start("a", [[join()
      dozor.spawn(function()
        repeat dozor.sleep(10) until #dozor.cluster.nodes() == 2
        local inner = { children = { { id = "d", behavior = "dozor/cache", node_selector = { node = A } } } }
        local function last(nodes) return nodes[#nodes].id end
        dozor.supervisor.start { name = "kept", node_selector = last, children = { { id = "inner", supervisor = inner } } }
        dozor.global.register("placed", dozor.self())
        dozor.sleep "infinity"
      end)]])
    w.start("b", [[join(A)
      repeat dozor.sleep(10) until dozor.global.whereis "placed"
      dozor.supervisor.start { name = "idle", children = {} }
      dozor.supervisor.start { children = { { id = "d", behavior = "dozor/cache", node_selector = { node = A } } } }]])
    w.b.kill()
  end,
}

row "node_not_responding" {
  severity = "degraded", ready = true, needs = "nodes",
  shows = { "^b$", "^is not responding", "^dozor nodes$" },
  cause = function(w)
    w.start("a", "join()")
    w.start("b", "join(A)")
    w.await_health()
    w.b.handle:kill "sigstop"
    w.await(w.check_promptness)
  end,
  cure = function(w) w.b.handle:kill "sigcont" end,
}

row "nodes_missing" {
  severity = "degraded", ready = true, needs = "nodes",
  shows = { "^cluster$", "^has 1 of the 2 expected nodes$", "^dozor nodes$" },
  cause = function(w) w.start("a", "join()", "--expect-nodes", "2") end,
  cure = function(w) w.start("b", "join(A)") end,
}

row "node_on_loopback" {
  severity = "degraded", ready = true, needs = "nodes",
  shows = { "^a$", "^has a loopback address in its id, so b@192.0.2.1:%d+, on another machine", "^dozor nodes$" },
  cause = function(w)
    w.start("a", "join()", "--expect-nodes", "1")
    w.start("b", [[local port = tonumber(B:match "%d+$")
      dozor.cluster.start { node_name = "b", host = "192.0.2.1", port = port, listen = "127.0.0.1:" .. port, seeds = { A } }]])
  end,
  cure = function(w)
    assert(w.a.output:find "this node's id has a loopback address", "the node has not logged it")
    w.b.kill()
  end,
}

row "node_not_joined" {
  severity = "degraded", ready = false, needs = "nodes",
  shows = { "^a$", "its seeds are unreachable, or refuse its version", "^dozor logs$" },
  cause = function(w) w.start("a", "join(B)") end,
  cure = function(w) w.start("b", "join()") end,
}

row "node_stopping" {
  severity = "info", ready = false, needs = "nodes",
  shows = { "^a$", "^is shutting down$", "^dozor nodes$" },
  cause = function(w)
    w.start("b", "join()")
    w.start("a", "join(B)", "--shutdown-delay-ms", "200000")
    w.a.handle:kill "sigterm"
  end,
  cure = function(w)
    test.equal((w.command("status", "--expect-nodes=2")), 1)
    w.start("a", "join(B)")
  end,
}

local function start_with_tariff(w, name, cents)
  w.shell('mkdir -p -m 700 "$1"', name)
  w.write(name .. "/tariff.lua", ("return { init = function() return %d end }"):format(cents))
  local script = 'join(A) dozor.supervisor.start_shared { name = "prices", child_template = { behavior = "tariff" } }'
  w.start(name, script, "--behaviors", name)
end

row "code_differs" {
  severity = "info", ready = true, needs = "postgres",
  shows = { "^tariff$", "on a, and another on b$", "^dozor reload$" },
  cause = function(w)
    start_with_tariff(w, "a", 1000)
    start_with_tariff(w, "b", 2000)
    w.shell "cp b/tariff.lua a/tariff.lua"
  end,
  cure = "command",
}

local function note_config(node, digest) dozor.stop(dozor.spawn("notes_config", { digest }, { node = node })) end

local function start_with_other_config(w)
  note_config(dozor.node(), "old")
  dozor.sleep(3600000) -- only the time since the second version counts
  w.peer = test.start_node()
  note_config(w.peer, "new")
end

row "code_differs: the config's file" {
  needs = false, lasts_ms = 9 * 60000,
  shows = { "^cluster.lua$", "has one version of its code on .*, and another on ", "^dozor reload$" },
  cause = start_with_other_config,
  cure = function(w) note_config(w.peer, "old") end,
}

row "code_differs: for ten minutes" {
  severity = "degraded", needs = false,
  shows = { "^cluster.lua$", "has one version of its code on .*, and another on ", "^dozor reload$" },
  cause = function(w)
    start_with_other_config(w)
    dozor.sleep(10 * 60000)
  end,
  cure = function(w) note_config(w.peer, "old") end,
}

row "children_outdated" {
  severity = "info", ready = true, needs = "nodes",
  shows = { "^local$", "still run other code of tariff$", "^dozor reload$" },
  cause = function(w)
    w.shell "mkdir -p -m 700 a"
    w.write("a/tariff.lua", "return { init = function() return {} end }")
    w.start("a", [[
      dozor.supervisor.start { name = "prices", children = { { id = "day", behavior = "tariff" } } }
      local file = assert(io.open("a/tariff.lua", "a"))
      file:write "\n"
      file:close()
      local code = require "dozor.runtime.release.code" code.take(code.read())]], "--behaviors", "a")
  end,
  cure = "command",
}

--- Only `openssl ca` can issue a certificate that is near the end of a long life.
local function issue_certificate(w, days)
  w.write("ca.cnf", "[own]\ndatabase = index\nserial = serial\ncopy_extensions = copy\n[any]\ncommonName = supplied\n")
  w.write("index", "")
  w.shell([[new="openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    [ -f ca.pem ] || $new -x509 -days 900 -subj /CN=authority -keyout ca.key -out ca.pem
    [ -f a.csr ] || $new -subj /CN=a -addext subjectAltName=DNS:a,IP:127.0.0.1 -keyout a.key -out a.csr
    openssl ca -batch -config ca.cnf -name own -policy any -md sha256 -rand_serial -outdir . -cert ca.pem -keyfile ca.key \
      -startdate 20200101000000Z -days "$1" -in a.csr -out new.pem
    mv new.pem a.pem]], days)
end

row "certificate_expiring" {
  severity = "degraded", ready = true, needs = "nodes",
  shows = { "^a$", "expires in .*a%.pem", "^dozor logs certificate$" },
  cause = function(w)
    issue_certificate(w, "14")
    w.start("a", 'join(nil, { cert = "a.pem", key = "a.key", ca = "ca.pem" })')
  end,
  cure = function(w) issue_certificate(w, "365") end,
}

row "certificate_unusable" {
  severity = "degraded", ready = true, needs = "nodes",
  shows = { "^a$", "would fail when its node starts again: cannot use the key .*a%.key", "^dozor logs certificate$" },
  cause = function(w)
    issue_certificate(w, "36500")
    w.start("a", [[join() dozor.behaviors.register("quiet", { init = function() return {} end })
      dozor.spawn("tcp_server", { { port = PORT, behavior = "quiet", tls = { cert = "a.pem", key = "a.key" } } })]])
    w.shell "mv a.key kept.key && cp ca.key a.key"
  end,
  cure = function(w) w.shell "mv kept.key a.key" end,
}

-- --------------------------------------------------------------------------------------------------------- workers and processes --

local function block_worker(w, max_turn_ms)
  w.shell "mkfifo gate"
  w.start("a", [[join()
    local child = { id = "pump", behavior = "pump", name = "pump", restart = "temporary" }
    dozor.supervisor.start { name = "plant", children = { child } }
    dozor.cast("pump", "gate")]], "--max-turn-ms", max_turn_ms)
end

row "worker_blocked" {
  severity = "degraded", ready = true, needs = "nodes",
  shows = { "^plant/pump$", "^has been blocking a worker on a ", "^dozor dump$" },
  cause = function(w) block_worker(w, "600000") end,
  cure = function(w) w.shell ": >gate" end,
}

row "work_stalled: a child blocks its own worker" {
  needs = "nodes",
  shows = { "^plant/pump$", "^has been in a handler for ", "^dozor why plant/pump$" },
  cause = function(w)
    w.shell "mkfifo gate"
    w.start("a", [[join()
      local child = { id = "pump", behavior = "pump", name = "pump", own_worker = true, max_work_ms = 500 }
      dozor.supervisor.start { name = "plant", children = { child } }
      dozor.cast("pump", "gate")]], "--max-turn-ms", "600000")
  end,
  cure = function(w) w.shell ": >gate" end,
}

row "worker_lost" {
  severity = "degraded", ready = true, needs = "nodes",
  shows = { "^a$", "^abandoned 1 stuck worker.*plant/pump", "^dozor logs worker$" },
  cause = function(w) block_worker(w, "3000") end,
  cure = function(w) w.start("a", "join()") end,
}

row "heap_near_limit" {
  severity = "degraded", ready = true, needs = "nodes",
  shows = { "^a$", "32", "^dozor ps" },
  cause = function(w)
    w.start("a", [[join()
      dozor.spawn(function()
        local hoard = {}
        repeat
          table.insert(hoard, ("x"):rep(200000) .. #hoard)
          collectgarbage()
        until collectgarbage "count" > 28 * 1024
        dozor.sleep "infinity"
        return hoard
      end, {}, { name = "hoarder" })]], "--worker-memory-mb", "32")
  end,
  cure = function(w) w.run("kill", "hoarder") end,
}

--- Fills the node to 88 % of its 200 MiB. If `goes_on`, the hoarder then keeps asking for more than is left.
local function hoard(w, goes_on)
  w.start("a", ([[join()
    dozor.spawn(function()
      local hoard, json = {}, "[" .. ("[1,2]"):rep(150000, ",") .. "]"
      repeat
        table.insert(hoard, require("ffi").new("char[1000000]"))
        local status = assert(io.open "/proc/self/status")
        local kb = tonumber(status:read("*a"):match "RssAnon:%%s*(%%d+)")
        status:close()
      until kb > 176 * 1024
      while %s do
        assert(select(2, pcall(dozor.json.decode, json)).code == "overloaded")
        dozor.sleep(1000)
      end
      dozor.sleep "infinity"
      return hoard
    end, {}, { name = "hoarder" })]]):format(goes_on))
end

row "memory_short" {
  severity = "info", ready = true, needs = "nodes", container_mb = 200,
  shows = { "^a$", "^uses 1[78].* of its 200.* of memory$", "^dozor ps" },
  cause = function(w) hoard(w, false) end,
  cure = function(w) w.run("kill", "hoarder") end,
}

row "memory_short: the node refuses load" {
  severity = "degraded",
  shows = { "^a$", "and has just refused load$", "^dozor ps" },
  cause = function(w) hoard(w, true) end,
}

row "server_full" {
  severity = "degraded", ready = true, needs = "nodes",
  shows = { "^a$", "max_connections has been reached; 1 connection is open", "^dozor ps$" },
  cause = function(w)
    w.start("a", [[join() dozor.behaviors.register("quiet", { init = function() return {} end })
      dozor.spawn("tcp_server", { { host = "127.0.0.1", port = PORT, behavior = "quiet", max_connections = 1 } })]])
    w.client = dozor.uv.new_tcp()
    w.client:connect("127.0.0.1", w.port + 3, function() end)
  end,
  cure = function(w) w.client:close() end,
}

row "mailbox_long" {
  severity = "info", ready = true,
  shows = { "^sink$", "^10,000 messages waiting$", "^dozor ps$" },
  cause = function()
    dozor.spawn(function() dozor.sleep "infinity" end, {}, { name = "sink" })
    for i = 1, 10000 do dozor.send("sink", i) end
  end,
  cure = function() dozor.kill "sink" end,
}

row "process_overloaded" {
  severity = "degraded", ready = true,
  shows = { "^devices/d$", "^is overloaded", "^dozor ps$" },
  cause = function(w)
    start_devices()
    for _ = 1, 50 do
      dozor.spawn(function()
        while not w.is_calm do
          pcall(dozor.call, DEVICE, { sleep_ms = 20 }, 400)
          dozor.sleep(10)
        end
      end)
    end
  end,
  cure = function(w) w.is_calm = true end,
}

-- ---------------------------------------------------------------------------------------------- messages, alarms and saved state --

local function send_failing_message(retry_ms)
  start_devices { first_ms = retry_ms, max_ms = retry_ms }
  damage "cast"
  dozor.enqueue(DEVICE, {})
end

row "message_retrying" {
  severity = "info", ready = true,
  shows = { "^devices/d$", "out of order", "^dozor queue ls devices/d$" },
  cause = function() send_failing_message(15000) end,
  cure = repair,
}

row "message_retrying: a slow second attempt is still the first retry" {
  lasts_ms = 20000,
  shows = { "^devices/d$", "^a message ", "^dozor queue ls devices/d$" },
  cause = function()
    send_failing_message(2000)
    dozor.sleep(1000)
    damage "slow cast"
    dozor.sleep(10000)
  end,
}

row "message_retrying: the second failure" {
  severity = "degraded", ready = true,
  shows = { "^devices/d$", "2 times.*out of order", "^dozor queue ls devices/d$" },
  cause = function() send_failing_message(12000) end,
  cure = repair,
}

row "message_retrying: the handler does not return" {
  severity = "degraded",
  shows = { "^devices/d$", "^a message has waited for ", "^dozor queue ls devices/d$" },
  cause = function()
    start_devices()
    damage "slow cast"
    dozor.enqueue(DEVICE, {})
    dozor.sleep(60000)
  end,
}

row "alarms_failing" {
  severity = "degraded", ready = true,
  shows = { "^devices/d$", "^alarm ring has failed .*out of order", "^dozor why devices/d$" },
  cause = function()
    start_devices()
    damage "alarm"
    dozor.call(DEVICE, { alarm_ms = 0 })
  end,
  cure = repair,
}

row "alarms_overdue" {
  severity = "degraded", ready = true,
  shows = { "^devices/d$", "no node runs its supervisor", "^dozor state show devices/d$" },
  cause = function()
    start_devices()
    dozor.call(DEVICE, { alarm_ms = 1000 })
    S.stop "devices"
  end,
  cure = function() start_devices() end,
}

row "record_near_limit" {
  severity = "degraded", ready = true, lasts_ms = OVER_A_DAY_MS,
  shows = { "^devices/d$", "the limit is 1 MiB", "^dozor state show devices/d$" },
  cause = function()
    start_devices()
    dozor.call(DEVICE, { bytes = 950000 })
  end,
  cure = function() dozor.call(DEVICE, { bytes = 10 }) end,
}

-- --------------------------------------------------------------------------------------------------------------------- workflows --

local function start_jobs(count, input)
  S.start_shared { name = "jobs", child_template = { behavior = "job" } }
  damage "job"
  for i = 1, count do dozor.ref("jobs", "j" .. i):start(input) end
end

row "workflows_stuck" {
  severity = "degraded", ready = true,
  shows = { "^jobs/j1$", "^the workflow is stuck .*out of order", "^dozor why jobs/j1$" },
  cause = function() start_jobs(1, {}) end,
  cure = repair,
}

row "workflows_stuck: not while a step has failed only a few times" {
  cause = function(w)
    start_jobs(1, { backoff = { first_ms = 20000, max_ms = 20000 } })
    dozor.sleep(45000)
    w.expect("1 stuck", "workflows")
    w.expect("^healthy", "status")
    dozor.sleep(20000)
  end,
}

row "workflow_steps_failing" {
  severity = "degraded", ready = true, lasts_ms = OVER_A_DAY_MS,
  shows = { "^jobs$", "^3 workflows have failed.*out of order", "^dozor workflows$" },
  cause = function() start_jobs(3, { attempts = 1 }) end,
  cure = function(w)
    repair()
    w.run("workflows", "retry", "jobs", "--failed")
  end,
}

row "work_failing: the workflows catch the error of a step" {
  shows = { "^jobs$", "^10 failures recently .*step work: out of order$", "^dozor why jobs$" },
  cause = function() start_jobs(10, { compensates = true }) end,
}

row "work_stalled: a step hangs" {
  shows = { "^jobs$", "^jobs/j%d has been in a step for .*; 2 more stalled$", "^dozor why jobs/j%d$" },
  cause = function(w)
    start_jobs(3, { hangs = true })
    dozor.sleep(61000)
    local _, output = w.command "workflows"
    assert(output:find "3 steps are stalled, for up to .*: dozor why jobs/j", output)
  end,
  cure = repair,
}

row "workflows_failed" {
  severity = "info", ready = true,
  shows = { "^jobs$", "^5 workflows have failed.*sold_out", "^dozor workflows$" },
  cause = function() start_jobs(5, { rejects = true }) end,
  cure = function()
    for i = 1, 5 do S.forget_child("jobs", "j" .. i) end
  end,
}

row "workflow_steps_waiting" {
  severity = "info", ready = true,
  shows = { "^jobs$", "^4 steps are waiting because of max_steps_per_worker$", "^dozor workflows$" },
  cause = function(w)
    S.start_shared { name = "jobs", child_template = { behavior = "serial_job" } }
    for i = 1, 6 do dozor.ref("jobs", "j" .. i):start() end -- each of the two workers has a place
    w.run("why", "jobs/j6")
  end,
  cure = function()
    for i = 1, 6 do dozor.ref("jobs", "j" .. i):cancel() end
  end,
}

row "workflow_child_lost" {
  severity = "degraded", ready = true,
  shows = { "^jobs/j1$", "has no unfinished record", "^dozor why jobs/j1$" },
  cause = function(w)
    start_jobs(1, { has_child = true })
    w.await(function() assert(dozor.count "jobs" == 2) end)
    for _, job in ipairs((dozor.query "jobs")) do
      if job.id ~= "j1" then S.forget_child("jobs", job.id) end
    end
  end,
  cure = function() S.forget_child("jobs", "j1") end,
}

-- -------------------------------------------------------------------------------------------------------------------- PostgreSQL --

local DISCONNECT = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '$ROLE'"

--- The script of a node that keeps saving. Only a failed commit shows that the store is locked or unavailable.
local WRITER = [[join() share()
  local function save(bytes) dozor.call(dozor.address("devices", "d"), { bytes = bytes }, "infinity") end
  save(1)
  dozor.spawn(function()
    for bytes = 2, math.huge do
      pcall(save, bytes)
      dozor.sleep(200)
    end
  end)]]

--- Returns a cause that starts a healthy node, and then runs the statements.
local function after_start(...)
  local statements = { ... }
  return function(w)
    w.start("a", WRITER)
    w.await_health()
    w.sql(unpack(statements))
  end
end

local function sql(statement)
  return function(w) w.sql(statement) end
end

row "store_unavailable" {
  severity = "degraded", ready = false, needs = "postgres", with = { "lease_invalid", "no_node_ready" },
  shows = { "^a$", "^cannot save state: ", "^dozor logs store_unavailable$" },
  cause = after_start("ALTER ROLE $ROLE NOLOGIN", DISCONNECT),
  cure = sql "ALTER ROLE $ROLE LOGIN",
}

row "store_unavailable: the cause changes" {
  with = { "lease_invalid", "no_node_ready" },
  shows = { "^a$", "^cannot save state: .*too many connections", "^dozor logs store_unavailable$" },
  cause = function(w)
    M.by_code.store_unavailable.cause(w)
    w.await(function() w.expect("not permitted to log in", "logs", "store_unavailable") end)
    w.sql "ALTER ROLE $ROLE LOGIN CONNECTION LIMIT 0"
    w.await(function() w.expect("too many connections", "logs", "store_unavailable") end)
  end,
  cure = sql "ALTER ROLE $ROLE CONNECTION LIMIT -1",
}

row "lease_invalid" {
  severity = "degraded", ready = false, needs = "postgres", with = { "store_unavailable", "no_node_ready" },
  shows = { "^a$", "lease", "^dozor logs lease$" },
  cause = function(w)
    w.freeze = w.add_proxy()
    w.start("a", WRITER)
    w.await(function() -- each measurement comes before the node has noticed the outage
      w.freeze(false)
      w.await_health()
      w.freeze(true)
      w.check_promptness()
    end)
  end,
  cure = function(w)
    w.await(w.check_promptness)
    w.await(function() assert(select(2, w.command("logs", "lease")):find "cannot renew its lease") end)
    w.freeze(false)
  end,
}

row "store_locked" {
  severity = "degraded", ready = true, needs = "postgres",
  shows = { "^store$", "on dozor_record by session %d+", "^dozor logs store$" },
  cause = function(w)
    w.start("a", WRITER)
    w.sql("BEGIN", "SELECT FROM dozor_record WHERE key = 'devices/d' FOR UPDATE")
  end,
  cure = sql "COMMIT",
}

row "snapshot_old" {
  severity = "info", ready = true, needs = "postgres",
  shows = { "^store$", "has kept an old snapshot open", "^psql " },
  cause = after_start( -- with this many dead rows, a snapshot is old after 5 s
    "ALTER TABLE dozor_record SET (autovacuum_enabled = false)",
    "BEGIN", "INSERT INTO dozor_record (key, token) SELECT int4send(n), 0 FROM generate_series(1, 12000) n",
    "SELECT pg_stat_force_next_flush()", "ROLLBACK",
    "BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT 1"
  ),
  cure = sql "COMMIT",
}

row "store_login_failing" {
  severity = "degraded", ready = true, needs = "postgres",
  shows = { "^a$", "not permitted to log in", "^dozor logs connections$" },
  cause = after_start "ALTER ROLE $ROLE NOLOGIN",
  cure = sql "ALTER ROLE $ROLE LOGIN",
}

row "scan_failing" {
  severity = "degraded", ready = false, needs = "postgres", with = { "check_failed", "no_node_ready" },
  shows = { "^a$", "^cannot scan the store .*retry_at", "^dozor logs scan$" },
  cause = function(w)
    w.start("a", "join() share()")
    w.await_health()
    w.sql "ALTER TABLE dozor_message RENAME retry_at TO other"
  end,
  cure = sql "ALTER TABLE dozor_message RENAME other TO retry_at",
}

row "check_failed" {
  severity = "degraded", ready = true, needs = "postgres",
  shows = { "^a$", "^cannot check records: .*flag", "^dozor logs$" },
  cause = after_start "ALTER TABLE dozor_record RENAME flag TO other",
  cure = sql "ALTER TABLE dozor_record RENAME other TO flag",
}

row "stores_differ" {
  severity = "degraded", ready = true, needs = "postgres", with = { "stores_differ", "lease_invalid" }, is_on_peer = true,
  shows = { "^[ab]$", "^does not use the same store as ", "^dozor logs store$" },
  cause = function(w)
    w.start("a", "join() share()")
    w.start("b", "join(A) dozor.spawn(share)", "--store-prefix", "other")
  end,
  cure = function(w) w.start("b", "join(A) share()") end,
}

local CLOCK = "CREATE OR REPLACE FUNCTION public.now() RETURNS timestamptz STABLE LANGUAGE sql AS $$ SELECT pg_catalog.now() + '%d s' $$"

row "clock_skew" {
  severity = "degraded", ready = true, needs = "postgres",
  shows = { "^a$", "^its clock is .* behind the database's$", "^dozor logs clock$" },
  cause = function(w)
    w.sql(CLOCK:format(10), "ALTER ROLE $ROLE SET search_path = public, pg_catalog")
    w.start("a", "join() share()")
  end,
  cure = sql(CLOCK:format(0)),
}

local function start_statement(w, statement)
  w.start("a", ([[join()
    local db = dozor.spawn("postgres", { { url = URL, size = 1, timeout_ms = 200000 } }, { name = "db" })
    dozor.spawn(function() pcall(dozor.behaviors.get("postgres").query, db, %q) end)]]):format(statement), "--store", "memory")
end

row "sql_slow" {
  severity = "info", ready = true, needs = "postgres",
  shows = { "^db$", "pg_sleep", "^dozor why db %-%-node a$" },
  cause = function(w) start_statement(w, "SELECT pg_sleep(200)") end,
  cure = sql(DISCONNECT),
}

row "sql_blocked" {
  severity = "degraded", ready = true, needs = "postgres",
  shows = { "^db$", "waiting for a lock", "^dozor why db %-%-node a$" },
  cause = function(w)
    w.sql "SELECT pg_advisory_lock(1)"
    start_statement(w, "SELECT pg_advisory_xact_lock(1)")
  end,
  cure = sql "SELECT pg_advisory_unlock(1)",
}

return M
