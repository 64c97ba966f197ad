--- seed.lua - the seeds of a randomised test. They are fixed, unless scripts/nightly sets the variable SEED.

--- Returns `fixed` plus the value of SEED.
---@param fixed integer
---@return integer
return function(fixed) return fixed + assert(tonumber(os.getenv "SEED" or "0"), "SEED must be a number") end
