--- bystander.lua - takes no part in the load, but keeps 2 MB, which is more than any handler of a small message does.

return { init = function() return { kept = ("x"):rep(2 ^ 21) } end }
