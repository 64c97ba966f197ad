--- Tellers that move money between accounts, with a bug in behaviors/teller.lua that `dozor sim` finds:
---
---     dozor sim --runs 20 examples/sim/bank.lua
---
--- It prints the command that replays a failing run. `dozor up examples/sim/bank.lua` runs the same code on real nodes, where the
--- checks are ignored.

return require "banks" "careless"
