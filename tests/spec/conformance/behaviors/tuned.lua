--- tuned.lua - a spec with one `tunable` child.

return function(setting)
  return { name = "sup", children = { { id = "a", behavior = "tunable", args = { setting, "a" } } } }
end
