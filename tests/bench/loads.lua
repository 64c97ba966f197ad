--- loads.lua - puts loads on a running HTTP service, finds a rival's best pool size, and checks the totals.
local dozor = require "dozor"

local M = {}

---@class bench.Service
---@field name string the contender
---@field load fun(kind: string, accounts: integer, seconds: number, rate: number): table runs accounts/load.c
---@field is_settled? fun(sum: number): boolean true once all credits are saved, if replies come earlier
---@field resize_pool? fun(size: integer) absent if the service has no pool of connections
---@field sql? fun(statement: string): string

--- `kind` and `rate` are arguments of accounts/load.c. The durations are in seconds.
local LOADS = {
  write = { kind = "pay", warm_up = 0.3, seconds = 2 },
  read = { kind = "read", warm_up = 0.3, seconds = 2 },
  once = { kind = "pay_once", warm_up = 0.3, seconds = 2 },
  hot = { kind = "pay", accounts = 1, warm_up = 0.3, seconds = 2 },
  hot_once = { kind = "pay_once", accounts = 1, warm_up = 0.3, seconds = 2 },
  transfer = { kind = "transfer", warm_up = 1, seconds = 3 },
  transfer_once = { kind = "transfer_once", warm_up = 1, seconds = 3 },
  transfer_confirmed = { kind = "transfer_confirmed", warm_up = 1, seconds = 3 },
  paced_write = { kind = "pay", rate = 500, warm_up = 0.3, seconds = 3 },
  paced_read = { kind = "read", rate = 500, warm_up = 0.3, seconds = 3 },
  workflow = { kind = "workflow", warm_up = 2, seconds = 3 },
  paced_workflow = { kind = "workflow", rate = 20, warm_up = 0.3, seconds = 3 },
}

local POOL_SIZES = { 1, 2, 4, 8, 16, 32, 64 }

local best_pools = {} -- "contender load" -> size; the search runs only once

---@class bench.Session
local Session = {}
Session.__index = Session

--- Begins a session with a service whose store is empty. `figures` collects the measurements.
---@param service bench.Service
function M.session(service, accounts, scale)
  local totals = { requests = 0, sum = 0, added = 0, added_weighted = 0 }
  local session = { service = service, accounts = accounts, scale = scale, totals = totals, figures = {} }
  return setmetatable(session, Session)
end

--- Runs a load, and adds its results to the totals. dozor and Restate reply to a transfer when the debit is
--- saved, so the clock runs on until the last credit is saved too.
function Session:run(load, seconds)
  local service = self.service
  local found = service.load(load.kind, load.accounts or self.accounts, seconds * self.scale, load.rate or 0)
  for name, total in pairs(self.totals) do self.totals[name] = total + found[name] end
  if load.kind == "transfer_confirmed" and service.is_settled then
    assert(service.is_settled(self.totals.added), "a transfer was confirmed before its credit was saved")
  elseif load.kind:find "^transfer" and service.is_settled then
    local began = dozor.now()
    while not service.is_settled(self.totals.added) do
      assert(dozor.now() - began < 90000, "some credits were never saved")
      dozor.sleep(20)
    end
    found.per_s = found.requests / (found.requests / found.per_s + (dozor.now() - began) / 1000)
  end
  return found
end

--- Returns the sizes from best to worst: by the rate, or by the median latency if the rate is fixed.
function Session:rank_pools(load, sizes, seconds)
  local scores = {}
  for _, size in ipairs(sizes) do
    self.service.resize_pool(size)
    self:run(load, 0.1) -- each new connection prepares its statements
    local found = self:run(load, seconds)
    scores[size] = load.rate and -found.p50_ms or found.per_s
  end
  local ranked = { unpack(sizes) }
  table.sort(ranked, function(a, b) return scores[a] > scores[b] end)
  return ranked
end

--- Gives the service its best pool for a load, if it has a pool, and returns the size.
function Session:choose_pool(name)
  if not self.service.resize_pool then return nil end
  local key = self.service.name .. " " .. name
  if not best_pools[key] then
    self:run(LOADS[name], LOADS[name].warm_up)
    local ranked = self:rank_pools(LOADS[name], POOL_SIZES, 0.3)
    best_pools[key] = self:rank_pools(LOADS[name], { unpack(ranked, 1, 3) }, 0.6)[1]
  end
  self.service.resize_pool(best_pools[key])
  return best_pools[key]
end

--- Records the figures NAME_per_s, NAME_p50_ms and NAME_p99_ms, each with its pool size as FIGURE_pool.
function Session:record(name, found, pool)
  for _, figure in ipairs { "per_s", "p50_ms", "p99_ms" } do
    self.figures[name .. "_" .. figure] = found[figure]
    self.figures[name .. "_" .. figure .. "_pool"] = pool
  end
end

--- Measures the loads with these names, each after a warm-up.
function Session:measure(names)
  for _, name in ipairs(names) do
    local pool = self:choose_pool(name)
    self:run(LOADS[name], LOADS[name].warm_up)
    self:record(name, self:run(LOADS[name], LOADS[name].seconds), pool)
  end
end

--- Measures writes without a warm-up. The search for their pool must have run in an earlier session.
function Session:measure_first_writes()
  local pool = self:choose_pool "write"
  assert(self.totals.requests == 0, "the store is not empty")
  self:record("new", self:run(LOADS.write, 15), pool)
end

function Session:fund() self:run({ kind = "fund" }, 0) end

--- Checks that the balances match all requests of the session, and returns the figures.
function Session:check_balances()
  if self.service.resize_pool then self.service.resize_pool(16) end -- the last pool may be slow at this
  local found = self.service.load("sum", self.accounts, 0, 0)
  assert(found.sum == self.totals.added, "the balances do not add up to the payments")
  assert(found.weighted == self.totals.added_weighted, "some money is in the wrong account")
  return self.figures
end

return M
