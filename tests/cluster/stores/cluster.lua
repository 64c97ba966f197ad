-- The config of a row. CHILD and MEET are columns of ../stores.txt, and NODES lists the ids that this node knows.
-- ROOT names the node of the ordinary supervisor, by default a.
-- The last release runs this folder too, so its files may use only what that release has.
local kind, meet = os.getenv "CHILD", os.getenv "MEET"

-- A node that finds the others late needs a script, which waits for them before it starts the supervisor.
local has_script = meet == "connect" or (meet == "dns" and kind == "selector") or kind == "scripted"

local function supervisors_of(name)
  local supervisors = {}
  if meet == "dns" then
    local discovery = { id = "dns", behavior = "dns_discovery", args = { { name = "peers", every_ms = 300 } } }
    table.insert(supervisors, { children = { discovery } })
  end
  if kind == "rival" or (name == (os.getenv "ROOT" or "a") and kind ~= "shared" and not has_script) then
    table.insert(supervisors, "totals")
  end
  return #supervisors > 0 and supervisors or nil
end

local nodes = {}
for id in os.getenv("NODES"):gmatch "%S+" do
  local name = id:match "^[^@]+"
  table.insert(nodes, {
    id = id,
    attributes = { name = name },
    script = has_script and "node.lua" or nil,
    supervisors = supervisors_of(name),
  })
end

return { nodes = nodes, shared_supervisors = kind == "shared" and { "totals" } or nil }
