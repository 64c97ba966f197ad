-- The subtree of one session. A reload of `worker` restarts one of its two children.
return function(level)
  return {
    children = { { id = "idle", behavior = "idle" }, { id = "w", behavior = "worker", args = { level } } },
  }
end
