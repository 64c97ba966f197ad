--- cluster.lua - game rooms on two nodes, which a lobby creates and deletes. `rooms` has no template, so a
--- late message cannot start a finished room again.
---   dozor up cluster.lua
---   dozor call game/lobby '{ id = "m1", goal = 10 }'    creates a room
---   dozor call rooms/m1/world 3                         scores three points

return {
  nodes = { { id = "a@127.0.0.1:7001" }, { id = "b@127.0.0.1:7002" } },
  shared_supervisors = {
    { name = "rooms" },
    { name = "game", children = { { id = "lobby", behavior = "lobby" } } },
  },
}
