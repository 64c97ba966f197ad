--- An entity whose state takes about 200 KB.

local Cart = { text = "" }

function Cart:fill() self.text = self.id .. ("x"):rep(1e5) end

function Cart:size() return #self.text - #self.id end

return require("dozor").entity(Cart)
