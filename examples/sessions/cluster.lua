--- cluster.lua - a game server on three nodes, with a subtree for each session. Run: dozor up cluster.lua
--- docs/supervise/sessions.md takes it through a reload and a drain.

local function node(id, port)
  local http = { id = "http", behavior = "http_server", args = { { port = port, behavior = "routes" } } }
  return { id = id, supervisors = { { children = { http } } } }
end

return {
  nodes = { node("a@127.0.0.1:7001", 8081), node("b@127.0.0.1:7002", 8082), node("c@127.0.0.1:7003", 8083) },
  shared_supervisors = {
    { name = "game", children = { { id = "lobby", behavior = "lobby" } } },
    { name = "scores", child_template = { behavior = "score" }, idle_timeout_ms = 60000 },
    { name = "sessions", child_template = { supervisor = "session" } },
  },
}
