--- main.lua - the first node of cluster.lua. It adds children to a running supervisor, each with its own node
--- selector. Then it moves one, removes one, and crashes one until the supervisor gives up.

local dozor = require "dozor"
local supervisor = dozor.supervisor

local function where(pid) return (dozor.node_of(pid):match "^[^@]+") end

local sup = supervisor.start {
  children = { { id = "anywhere", behavior = "worker", node_selector = "random" } },
  restart_intensity = { max_restarts = 2, within_ms = 60000 },
}

local nodes = {}
for _, node in ipairs(dozor.cluster.nodes()) do nodes[node.name] = node.id end

local function add(id, selector)
  return (supervisor.start_child(sup, { id = id, behavior = "worker", node_selector = selector }))
end

print("near runs on " .. where(add("near", "local_first")))
print("pinned runs on " .. where(add("pinned", { node = nodes.c })))
print("anywhere is " .. supervisor.child(sup, "anywhere").status .. " on a random node")

print("anywhere has moved to " .. where(supervisor.restart_child(sup, "anywhere", nodes.b)))
supervisor.terminate_child(sup, "anywhere")
print(("anywhere is removed, and %d children remain"):format(supervisor.count_children(sup).specs))

-- Manual restarts do not count towards the restart intensity, but crashes do.
local main = dozor.self()
dozor.on_event(function(event) dozor.send(main, event) end, { types = { "child_restarted", "supervisor_stopped" } })
for _ = 1, 3 do
  dozor.kill(supervisor.child(sup, "near").pid)
  local event = dozor.receive()
  print(("near is killed: %s (%s)"):format(event.type, event.reason))
end

dozor.shutdown(0)
