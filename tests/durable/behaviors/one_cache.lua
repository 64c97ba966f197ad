--- A spec that a child can name; see weights_test.lua.

return function(weight) return { children = { { id = "inner", behavior = "cache", weight = weight } } } end
