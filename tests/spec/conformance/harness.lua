--- harness.lua - what the conformance tests share. Their supervisor is always named "sup".

local dozor, test = require "dozor", require "dozor.test"
local supervisor = dozor.supervisor

local M = {}

--- Longer than any restart or failover. The clock is virtual, so waiting also shows that nothing else happens.
local SETTLE_MS = 15000

local events

--- Defines a test for each kind of supervisor. `body` gets the start function, and whether it is the shared one.
function M.both(name, body)
  for _, kind in ipairs { "start", "start_shared" } do
    test(kind .. ": " .. name, function()
      events = {}
      dozor.spawn("journal", {}, { global = "journal" })
      dozor.on_event(function(event) events[#events + 1] = event end, { cluster = true })
      body(function(spec, args)
        if type(spec) == "table" then spec.name = "sup" end
        return supervisor[kind](spec, args)
      end, kind == "start_shared")
    end)
  end
end

function M.three_nodes()
  local second, third = test.start_node(), test.start_node()
  return { dozor.node(), second, third }
end

function M.child(id, fields)
  local child = fields or {}
  child.id, child.behavior, child.args = id, "step", { id }
  return child
end

function M.children(ids)
  local children = {}
  for id in ids:gmatch "%S+" do children[#children + 1] = M.child(id) end
  return children
end

function M.settle() dozor.sleep(SETTLE_MS) end

--- Returns the starts and stops since the last call, such as "-b +a +b".
function M.journal() return dozor.call("journal", "take") end

function M.pid(id) return (supervisor.child("sup", id) or {}).pid end

function M.node(id) return dozor.node_of(M.pid(id)) end

--- Makes a child exit, and returns the starts and stops of the next `wait_ms`.
function M.exit(id, reason, wait_ms)
  M.journal()
  if reason == "kill" then dozor.kill(M.pid(id)) else dozor.cast(M.pid(id), reason) end
  dozor.sleep(wait_ms or SETTLE_MS)
  return M.journal()
end

--- Returns the given fields of each event of one type so far.
function M.events(type, ...)
  local found = {}
  for _, event in ipairs(events) do
    if event.type == type then
      local row = {}
      for i, field in ipairs { ... } do row[i] = event[field] end
      found[#found + 1] = row
    end
  end
  return found
end

--- Returns the number of children on each of the nodes.
function M.spread(nodes)
  local by_node, counts = supervisor.stats("sup").children_by_node, {}
  for i, node in ipairs(nodes) do counts[i] = by_node[node] or 0 end
  return counts
end

--- Returns the number of all restarts, and of those that the loss of a node has caused.
function M.restarts()
  local stats = supervisor.stats "sup"
  return { stats.total_restarts, stats.node_failure_restarts }
end

--- Returns a node that runs neither the test nor the root of the tree.
function M.bystander(nodes)
  local root = dozor.global.whereis "sup"
  return root and dozor.node_of(root) == nodes[2] and nodes[3] or nodes[2]
end

return M
