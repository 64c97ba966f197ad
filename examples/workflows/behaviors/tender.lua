--- tender.lua - a fan-out: asks all suppliers for a price at once, and takes the lowest one.

local api = require "api"
local dozor = require "dozor"

local function quote(supplier, key) return api.post("/quote", key, { supplier = supplier }).cents end

return dozor.workflow {
  input = dozor.object { suppliers = { type = "array", items = { type = "string" }, maxItems = 100 } },
  run = function(flow, tender)
    local options = { max_concurrency = 100, max_attempts = 3, max_failures = math.huge }
    local prices, failures = flow.map("quote", tender.suppliers, quote, options)
    local best
    for i, supplier in ipairs(tender.suppliers) do
      local cents = prices[i]   -- nil if this item has failed
      if cents and (not best or cents < best.cents) then best = { supplier = supplier, cents = cents } end
    end
    if not best then flow.fail { code = "no_quote", failures = #failures } end
    return best
  end,
}
