-- The service as a config, with an ordinary and a shared supervisor whose children are spread over the nodes. NODES lists
-- their ids. The last release runs this folder too, so its files may use only what that release has.
local SPEC_EDITION = 0 -- mixed.lua raises it before each reload

local nodes = {}
for id in os.getenv("NODES"):gmatch "[^,]+" do
  nodes[#nodes + 1] = { id = id, script = "main.lua" }
end

local function members(name)
  local children = {}
  for i = 1, #nodes do
    children[i] = { id = "member-" .. i, behavior = "member", args = { SPEC_EDITION } }
  end
  return { name = name, node_selector = "round_robin", restart_intensity = { max_restarts = 100 }, children = children }
end

return { nodes = nodes, supervisors = { members "crew" }, shared_supervisors = { members "staff" } }
