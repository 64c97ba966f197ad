-- durable.lua: the setup for durable-latency and durable-throughput. It starts meters with a durable total, as children of a
-- named supervisor.
local dozor = require "dozor"

dozor.behaviors.register("meter", {
  durable = { "kwh" },
  init = function() return { kwh = 0 } end,
  handle_call = function(kwh, meter)
    meter.kwh = meter.kwh + kwh
    return meter.kwh
  end,
  handle_cast = function(kwh, meter) meter.kwh = meter.kwh + kwh end,
})

---@param count integer
---@return dozor.Pid[]
return function(count)
  local children, pids = {}, {}
  for i = 1, count do children[i] = { id = "c-" .. i, behavior = "meter" } end
  local sup = dozor.supervisor.start { name = "meters", children = children }
  for i, child in ipairs(dozor.supervisor.children(sup)) do pids[i] = child.pid end
  return pids
end
