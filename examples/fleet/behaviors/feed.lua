--- feed.lua - returns the spec of one camera's feed. Both children run on one node, and fail over together.

return function(id, fps)
  return {
    strategy = "rest_for_one",
    children = {
      { id = "decoder", behavior = "decoder", args = { fps } }, -- decoder.c
      { id = "watcher", behavior = "watcher", args = { id } },
    },
  }
end
