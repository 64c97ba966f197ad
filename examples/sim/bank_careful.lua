--- The same as bank.lua, but without the bug, so `dozor sim` finds no failure.

return require "banks" "careful"
