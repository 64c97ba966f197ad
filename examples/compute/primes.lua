--- primes.lua - the long computation of examples/compute.

local M = {}

--- Counts the primes up to `limit`, inclusive.
---@param limit integer
---@return integer
function M.count(limit)
  local is_composite, count = {}, 0
  for n = 2, limit do
    if not is_composite[n] then
      count = count + 1
      for multiple = n * n, limit, n do
        is_composite[multiple] = true
      end
    end
  end
  return count
end

return M
