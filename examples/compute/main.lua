--- main.lua - runs one long computation on a compute thread, and then a batch of them on all cores.
---   dozor run examples/compute/main.lua

local dozor = require "dozor"

print(dozor.compute("primes", "count", { 1000000 }, { timeout_ms = 30000 }))

-- `compute` waits for its result, so each computation of the batch needs a process of its own.
local script, limits = dozor.self(), { 1000, 100000, 1000000 }
for i, limit in ipairs(limits) do
  local function count_primes()
    local count = dozor.compute("primes", "count", { limit })
    dozor.send(script, { i = i, count = count })
  end
  dozor.spawn(count_primes, {}, { link = true })
end

local counts = {}
for _ in ipairs(limits) do
  local result = dozor.receive()
  counts[result.i] = result.count
end
print(table.concat(counts, " "))
