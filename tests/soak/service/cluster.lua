-- The service under test. Each node uses one port for the cluster, and the next for HTTP. Each reload raises RELEASE.
local RELEASE = 0
local WORKERS = 2

local function node(name, port)
  local args = { tostring(port + 1), tostring(WORKERS) }
  return { id = ("%s@127.0.0.1:%d"):format(name, port), attributes = { name = name }, script = "main.lua", args = args }
end

local function entities(name)
  return { name = name .. "s", child_template = { behavior = name }, idle_timeout_ms = 2000, rebalance = true }
end

-- Each release changes the arguments of one stage, and replaces another by a stage with a new id.
local pipeline = {
  name = "pipeline",
  strategy = "rest_for_one",
  children = {
    { id = "first", behavior = "stage", args = { RELEASE } },
    { id = "stage" .. RELEASE, behavior = "stage", args = { 0 } },
  },
}

local port = tonumber(os.getenv "SOAK_PORT")

-- The rooms stay on a node that is never killed, so only reloads stop them, and they must lose nothing.
local rooms = { name = "rooms", child_template = { behavior = "room", node_selector = { where = { name = "a" } } } }

return {
  nodes = { node("a", port), node("b", port + 2), node("c", port + 4) },
  host = { workers = WORKERS, spin_us = 0, log_level = "warn", store = os.getenv "POSTGRES" },
  shared_supervisors = { entities "account", entities "order", entities "ledger", rooms, pipeline },
}
