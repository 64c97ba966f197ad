--- totals.lua - the meters over HTTP. http_server runs this behaviour for each connection.
---
---     GET /                     {"kwh":15.25,"paid":1200,"boxes":{"box-1":3334,"box-2":3333,"box-3":3333}}
---     GET /meters/c-17          {"kwh":0.5,"paid":100}
---     POST /meters/c-17/pay/100 {"paid":200}
---     POST /unplug/box-2        kills that box without warning

local dozor = require "dozor"

local M = {}

--- Reads all meters. Returns the sums, and how many meters each box runs.
function M.add_up(count)
  local addresses, totals = {}, { kwh = 0, paid = 0, boxes = {} }
  for i = 1, count do addresses[i] = dozor.address("meters", "c-" .. i) end
  local readings, errors = dozor.call_all(addresses, "read", 60000)
  for _, address in ipairs(addresses) do
    local reading = readings[address] or error(errors[address])
    totals.kwh, totals.paid = totals.kwh + reading.kwh, totals.paid + reading.paid
  end
  for node, meters in pairs(dozor.supervisor.stats("meters").children_by_node) do
    totals.boxes[node:match "^[^@]+"] = meters
  end
  return totals
end

--- Kills the box with that name. Returns false if there is none.
function M.unplug(name)
  for _, node in ipairs(dozor.cluster.nodes()) do
    if node.name == name then return not pcall(dozor.spawn, "plug", {}, { node = node.id }) end
  end
  return false
end

function M.init(count) return { count = count } end

local CENTS = { type = "integer", minimum = 1, maximum = 1e9 }

local function meter_of(request, state)
  local number = tonumber(request.params.id:match "^c%-([1-9]%d*)$")
  return number and number <= state.count and dozor.address("meters", request.params.id) or nil
end

M.handle_call = dozor.http.routes {
  ["GET /"] = function(_, state) return M.add_up(state.count) end,
  ["GET /meters/:id"] = function(request, state)
    local meter = meter_of(request, state)
    return meter and dozor.call(meter, "read", { retry = true })
  end,
  ["POST /meters/:id/pay/:cents"] = function(request, state)
    local meter, cents = meter_of(request, state), tonumber(request.params.cents:match "^%d+$")
    if not (meter and dozor.validate(cents, CENTS)) then return nil end
    return { paid = dozor.call(meter, { pay = cents }, { id = dozor.unique_id() }) }
  end,
  ["POST /unplug/:box"] = function(request)
    return M.unplug(request.params.box) and request.params.box .. " is gone\n" or nil
  end,
}

return M
