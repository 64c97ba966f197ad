--- site.lua - one site, which divides its power limit among the sessions that are charging.
---
--- A charger draws power only under a lease, which ends unless the charger renews it. A session's share is
--- the most that its charger may be drawing, and no lease lets the sum of the shares exceed the limit.

local dozor = require "dozor"

local LEASE_MS = 20000 -- the charger counts from when it sent its report, so a slow reply cannot extend it
local MARGIN_MS = 10000 -- for the drift of a charger's clock, and the difference between the nodes' clocks

---@class (exact) sites
---@field id string
---@field limit integer in watts
---@field shares table<string, { watts: integer, number: integer }> by session, with its latest report's number
local Site = { limit = 0, shares = {} }

function Site:get() return self end

--- A lower limit takes effect as the leases are renewed or expire.
---@param watts integer
function Site:set_limit(watts) self.limit = watts end

--- Returns a lease for an equal part of the limit, as far as the other sessions have given up their power.
---@param report { session: string, number: integer, watts: integer } `watts` is the lease that is in force
function Site:renew(report)
  local share = self.shares[report.session] or { watts = 0, number = 0 }
  -- A report that was delayed on an old connection does not tell what the charger is drawing now.
  if report.number <= share.number then return dozor.reject "stale_report" end
  self.shares[report.session] = share
  local sessions, taken = 0, 0
  for _, other in pairs(self.shares) do
    sessions = sessions + 1
    if other ~= share then taken = taken + other.watts end
  end
  local watts = math.max(0, math.min(math.floor(self.limit / sessions), self.limit - taken))
  -- The reply may be lost, so a lower lease frees nothing until the next report has confirmed it.
  local in_force = math.min(report.watts, share.watts)
  share.watts = math.max(watts, in_force)
  share.number = report.number
  dozor.set_alarm(report.session, LEASE_MS + MARGIN_MS, { release = report.session })
  return { watts = watts, for_ms = LEASE_MS }
end

--- The charger has stopped, or its last lease has expired.
---@param session string
function Site:release(session) self.shares[session] = nil end

return dozor.entity(Site, {
  created_by = { "set_limit" },
  accepts = { set_limit = { type = "integer", minimum = 0, maximum = 1e9 } },
})
