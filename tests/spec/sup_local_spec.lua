--- The shares that run the units of supervisor.start_shared. Each test acts as the coordinator.
local core = require "dozor.core"
local dozor = require "dozor"
local request = require "dozor.runtime.request"
local specs = require "dozor.runtime.spec"
local supervisor = dozor.supervisor

expect_crashes { "bad request", "bad cast" }

-- A unit's behaviour asks the coordinator for its record and runs only under a lease. These stubs provide both immediately.
require("dozor.routing.coordinator").call = function() return { lease = 1, token = 1, version = 0 } end
core.set_lease "infinity"

local function call(dest, code, value)
  core.request(dest, code, value, "infinity", true)
  return core.result()
end

local function new_part(spec, mode)
  core.spawn_share(specs.prepare(spec), dozor.self(), mode or "units")
  return core.result()
end

local function start(part, id, fields)
  fields = fields or { with = { id }, token = 1 }
  fields.ensure = id
  return call(part, request.START_CHILD, fields)[1]
end

local function report(id, status)
  local message = expect_message(function(m) return type(m) == "table" and m.type == "unit" end)
  equal({ message.id, message.status }, { id, status })
  return message
end

local ended = {} -- by id: the reason that `terminate` got

local room = {
  init = function(id, coordinator) return { id = id, sibling = coordinator and dozor.call(coordinator, "start a sibling") } end,
  handle_call = function(message, state)
    if message == "raise" then error "bad request" end
    return state
  end,
  handle_cast = function(message)
    if message.exit_as then require("dozor.core").exit_as(message.exit_as) end
    if message.exit then dozor.exit(message.exit) end
    error "bad cast"
  end,
  terminate = function(reason, state) ended[state.id] = reason end,
}

local function rooms(fields)
  fields = fields or {}
  fields.name, fields.child_template = "rooms", { behavior = room }
  return fields
end

local function tree(name)
  return {
    name = name,
    strategy = "one_for_all",
    children = { { id = "a", behavior = room, args = { "a" } } },
  }
end

describe("a part of units", function()
  it("gives a start's grant only to the first process, and only if it assumes the behaviour's traits", function()
    local holder = { init = function() return {} end, handle_call = function() return dozor.fencing_token() end }
    local function token_with(fields)
      local part = new_part { name = "rooms", child_template = { behavior = holder } }
      fields.lease, fields.token, fields.version = 1, 7, 0
      local pid = start(part, "a", { with = { "a" }, token = 7, grant = core.pack(fields) })
      local first = dozor.call(pid, "token")
      dozor.kill(pid)
      local restarted = expect_message(function(m) return type(m) == "table" and m.status == "running" end)
      local second = dozor.call(restarted.pid, "token")
      supervisor.stop(part)
      report("a", "ended")
      return { first, second }
    end
    equal(token_with { is_durable = false }, { 7, 1 })
    equal(token_with { is_durable = true }, { 1, 1 })
  end)

  it("takes no name and starts nothing by itself", function()
    local part = new_part { name = "jobs", children = { { id = "a", behavior = room, args = { "a" } } } }
    local stats = supervisor.stats(part)
    equal({ stats.id, stats.path, stats.is_local_supervisor, stats.child_count }, { "jobs", "jobs", true, 0 })
    equal(dozor.global.whereis "jobs", nil)
    equal(dozor.call(start(part, "a", { token = 2 }), "state").id, "a")
    raises("child_not_found", start, part, "b", {})
    supervisor.stop(part)
    equal(report("a", "ended").name, "jobs")
  end)

  it("lets an init start a sibling through another process", function()
    local part = new_part(rooms())
    local coordinator = dozor.spawn { init = function() end, handle_call = function() return start(part, "b") end }
    local a = start(part, "a", { with = { "a", coordinator }, token = 1 })
    equal(dozor.call(a, "state").sibling, supervisor.child(part, "b").pid)
    dozor.stop(coordinator)
    supervisor.stop(part)
  end)

  it("counts failed casts but not failed calls, and reports restarts and pauses", function()
    local part = new_part(rooms { restart_intensity = { max_restarts = 0 } })
    local pid = start(part, "a")
    for _ = 1, 5 do
      raises("call_failed", dozor.call, pid, "raise")
      local running = report("a", "running")
      pid = running.pid
      equal(running.worker, dozor.info(pid).worker)
    end
    dozor.cast(pid, {})
    local paused = report("a", "restarting")
    equal(paused.retry_in_ms, 1000)
    contains(paused.reason.message, "bad cast")
    supervisor.stop(part)
  end)

  it("forgets a child that goes idle, and keeps no event of it", function()
    local part = new_part(rooms())
    dozor.cast(start(part, "sleeper"), { exit_as = "idle" })
    equal(report("sleeper", "ended").reason, "idle")
    equal(supervisor.children(part), {})
    for _, event in ipairs(call(core.events(), request.HISTORY, { since = 0 })) do
      truthy(event.child_id ~= "sleeper")
    end
    supervisor.stop(part)
  end)

  it("passes the reason fenced down through a nested supervisor", function()
    local part = new_part { name = "jobs", children = { { id = "inner", supervisor = tree() } } }
    start(part, "inner", { token = 1 })
    call(part, request.TERMINATE_CHILD, { id = "inner", reason = "fenced" })
    equal({ ended.a, report("inner", "ended").reason }, { "fenced", "fenced" })
    supervisor.stop(part)
  end)

  it("emits child_migrated for a unit that comes from another node", function()
    local part, seen = new_part(rooms()), nil
    local unsubscribe = dozor.on_event(function(event) seen = event end, { types = { "child_migrated" } })
    start(part, "a", { with = { "a" }, token = 1, from_node = "b@h:2", cause = "node_down" })
    wait_until(function() return seen end)
    equal({ seen.from_node, seen.to_node, seen.reason }, { "b@h:2", dozor.node(), "node_down" })
    unsubscribe()
    supervisor.stop(part)
  end)

  it("supersedes only an older copy of the same unit", function()
    local old, new = new_part(rooms()), new_part(rooms())
    start(old, "a", { with = { "a" }, token = 1 })
    local b = start(old, "b", { with = { "b" }, token = 2 })
    start(new, "a", { with = { "a" }, token = 3 })
    equal(report("a", "ended").reason, "superseded")
    raises("child_start_failed", start, old, "a", { with = { "a" }, token = 2 })
    equal(supervisor.child(old, "b").pid, b)
    supervisor.stop(old)
    supervisor.stop(new)
  end)

  it("starts children while the node is draining", function()
    call(core.system(), request.DRAIN, true)
    local part = new_part(rooms())
    local ok, err = pcall(start, part, "a")
    call(core.system(), request.DRAIN, false)
    truthy(ok, err)
    supervisor.stop(part)
  end)

  it("ends its older copies on a SUPERSEDE request", function()
    local part = new_part(rooms())
    local a, b =
      start(part, "a", { with = { "a" }, token = 4 }), start(part, "b", { with = { "b" }, token = 5 })
    call(core.system(), request.SUPERSEDE, { path = "rooms", token = 5 })
    equal({ dozor.alive(a), dozor.alive(b), ended.a }, { false, true, "superseded" })
    call(core.system(), request.SUPERSEDE, { path = "rooms/b", token = 6 })
    equal(dozor.alive(b), false)
    raises("bad_argument", call, core.system(), request.SUPERSEDE, { path = "rooms" })
    supervisor.stop(part)
  end)
end)

describe("a part of a tree", function()
  it("runs the spec as supervisor.start would, and is not listed", function()
    for _, token in ipairs { false, 9 } do
      local part = new_part(tree "shop", "tree")
      local pid = start(part, "shop", { token = token or nil })
      equal({ dozor.global.whereis "shop", supervisor.list() }, { pid, { pid } })
      equal({ supervisor.stats(pid).path, supervisor.stats(pid).is_local_supervisor }, { "shop" })
      raises("name_taken", supervisor.start, tree "shop")
      supervisor.stop "shop"
      equal(report("shop", "ended").reason, "normal")
      supervisor.stop(part)
    end
  end)

  it("starts a killed tree again after a pause", function()
    local part = new_part(tree "depot", "tree")
    dozor.kill(start(part, "depot", { token = 1 }))
    equal(report("depot", "restarting").retry_in_ms, 1000)
    equal(report("depot", "running").pid, dozor.global.whereis "depot")
    supervisor.stop(part)
  end)

  it("takes the name over with a greater token, and not without one", function()
    local old, new = new_part(tree "mall", "tree"), new_part(tree "mall", "tree")
    start(old, "mall", { token = 1 })
    raises("name_taken", start, new, "mall", {})
    local pid = start(new, "mall", { token = 2 })
    equal({ report("mall", "ended").reason, dozor.global.whereis "mall" }, { "superseded", pid })
    supervisor.stop(old)
    supervisor.stop(new)
  end)
end)

describe("choosing a node for a unit", function()
  local NODES = { "c@h:3", "a@h:1", "b@h:2" }

  local function choose(part, id, origin, with)
    return call(part, request.SELECT_NODE, { id = id, nodes = NODES, origin = origin, with = with })
  end

  it("uses the rendezvous hash by default, which moves only the keys of a node that leaves", function()
    local part, counts = new_part(rooms()), {}
    for i = 1, 900 do
      local id = "room" .. i
      local node = choose(part, id)
      equal(core.rendezvous(id, NODES), node)
      truthy(node == "c@h:3" or core.rendezvous(id, { "b@h:2", "a@h:1" }) == node)
      counts[node] = (counts[node] or 0) + 1
    end
    for _, node in ipairs(NODES) do
      truthy(counts[node] > 240 and counts[node] < 360)
    end
    equal(core.rendezvous("x", {}), nil)
    supervisor.stop(part)
  end)

  it("prefers the requesting node under local_first", function()
    local part = new_part(rooms { node_selector = "local_first" })
    for _, node in ipairs(NODES) do
      equal(choose(part, "x", node), node)
    end
    equal(choose(part, "x", "gone@h:9"), core.rendezvous("x", NODES))
    supervisor.stop(part)
  end)

  it("runs the function of a dynamic child, within the deadline", function()
    local part = new_part { name = "jobs" }
    local function with(selector)
      return specs.prepare_child { id = "x", behavior = "w", node_selector = selector }
    end
    equal(choose(part, "x", nil, with(function(nodes) return nodes[3].id end)), "c@h:3")
    local slow = with(function() dozor.sleep(60000) end)
    contains(raises("no_available_node", choose, part, "x", nil, slow).cause, "within 1 s")
    equal(raises("invalid_spec", choose, part, "x", nil, with "local").field, "node_selector")
    supervisor.stop(part)
  end)
end)

describe("the fields of supervisor.start_shared", function()
  it("are checked", function()
    for field, spec in pairs {
      idle_timeout_ms = rooms { idle_timeout_ms = 0 },
      max_children = { name = "x", max_children = 5 },
      keep_ids_ms = rooms { keep_ids_ms = 999 },
      rebalance = rooms { rebalance = true, node_selector = "random" },
      node_selector = rooms { node_selector = "local" },
      name = { children = {} },
      strategy = tree "x",
    } do
      equal(raises("invalid_spec", new_part, spec).field, field)
    end
    for _, mode in ipairs { "units", "tree" } do
      local part = new_part(rooms { idle_timeout_ms = "infinity", max_children = 1, rebalance = true }, mode)
      start(part, "rooms")
      supervisor.stop(part)
    end
  end)

  it("are refused by supervisor.start", function()
    for field, value in pairs { idle_timeout_ms = 5, max_children = 5, rebalance = true, keep_ids_ms = 1000 } do
      contains(raises("invalid_spec", supervisor.start, { [field] = value }).message, "supervisor.start_shared")
    end
    local spec = { strategy = "one_for_all", restart_intensity = { per_child = true } }
    equal(raises("invalid_spec", supervisor.start, spec).field, "restart_intensity.per_child")
  end)
end)
