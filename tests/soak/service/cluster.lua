-- The service under test. Each node uses one port for the cluster, and the next for HTTP. Each reload raises RELEASE.
local RELEASE = 0
local WORKERS = 2

local function node(name, port)
  return { id = ("%s@127.0.0.1:%d"):format(name, port), script = "main.lua", args = { tostring(port + 1), tostring(WORKERS) } }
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
return {
  nodes = { node("a", port), node("b", port + 2), node("c", port + 4) },
  host = { workers = WORKERS, spin_us = 0, log_level = "warn", store = os.getenv "POSTGRES" },
  shared_supervisors = { entities "account", entities "order", entities "ledger", pipeline },
}
