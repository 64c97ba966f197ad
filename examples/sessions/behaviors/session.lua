--- session.lua - the spec of a session's subtree. Children stop in reverse order, so the world is listed
--- after the sibling that it calls.

return function(id)
  return {
    strategy = "one_for_one",
    children = {
      { id = "map", behavior = "map" },
      { id = "world", behavior = "world", args = { id } },
    },
  }
end
