--- match.lua - the spec of a room, as a function of its arguments.

return function(id, goal)
  return {
    children = {
      { id = "world", behavior = "world", args = { id, goal } },
      { id = "chat", behavior = "chat" },
    },
  }
end
