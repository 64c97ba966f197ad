--- rules.lua - the constants of the game.

return { points_per_coin = 1, max_idle_s = 600 }
