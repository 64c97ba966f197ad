--- bank.lua without its mistake: `dozor sim` finds nothing.

return require "banks" "careful"
