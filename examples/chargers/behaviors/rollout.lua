--- rollout.lua - updates a list of chargers in waves of 10 %, five at a time. A wave begins when the previous
--- one has ended. Every workflow can be paused, resumed and cancelled, so that needs no code here.

local dozor = require "dozor"

---@class (exact) Rollout
---@field firmware string
---@field chargers string[]
---@field max_failures integer one more halts the rollout
---@field wave integer
---@field failed string[]

---@class rollouts: dozor.Workflow

---@param flow dozor.Flow
---@param rollout Rollout
local function run(flow, rollout)
  local size = math.ceil(#rollout.chargers / 10)
  for first = 1, #rollout.chargers, size do
    local updates = {}
    for i = first, math.min(first + size - 1, #rollout.chargers) do
      table.insert(updates, { charger = rollout.chargers[i], firmware = rollout.firmware })
    end
    rollout.wave = rollout.wave + 1
    local options = { max_concurrency = 5, max_failures = rollout.max_failures - #rollout.failed }
    local ok, result, failures = flow.try(flow.children, "wave", "updates", updates, options)
    for _, failure in ipairs(failures or result.failures or {}) do
      table.insert(rollout.failed, updates[failure.index].charger)
    end
    if not ok then flow.fail(result.code == "cancelled" and result or { code = "too_many_failures" }) end
  end
end

local ID = { type = "string", format = "entity-id" }

return dozor.workflow {
  run = run,
  input = dozor.object {
    firmware = { type = "string", minLength = 1, maxLength = 255 },
    chargers = { type = "array", items = ID, minItems = 1, maxItems = 10000 },
    max_failures = { type = "integer", minimum = 0, maximum = 10000 },
  },
  state = { wave = 0, failed = dozor.json.list() },
}
