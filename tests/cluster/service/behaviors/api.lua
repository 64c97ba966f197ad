-- The HTTP interface of the accounts and orders.
local dozor = require "dozor"

local M = {}

local function account(request) return dozor.address("accounts", request.params.id) end

function M.init() return {} end

M.handle_call = dozor.http.routes {
  ["GET /accounts/:id"] = function(request) return dozor.call(account(request), "read", { retry = true }) end,
  ["POST /accounts/:id/payments"] = function(request)
    local payment = request.json
    return dozor.call(account(request), { pay = payment.amount, to = payment.to }, { id = payment.id })
  end,
  ["POST /accounts/:id/orders"] = function(request)
    local order = { from = request.params.id, to = request.json.to, amount = request.json.amount }
    dozor.call(dozor.address("orders", request.json.id), { start = order }, { retry = true })
    return {}
  end,
  ["POST /always-on"] = function(request)
    for _, id in ipairs(request.json) do
      dozor.supervisor.ensure_child("accounts", id)
    end
    return {}
  end,
  ["POST /rollout"] = function(request) return { reply = dozor.call(dozor.address("rollouts", "main"), request.json) } end,
  ["GET /members/:supervisor/:id"] = function(request)
    return dozor.call(dozor.address(request.params.supervisor, request.params.id), "report")
  end,
  ["POST /guests/:id"] = function(request)
    return dozor.call(dozor.supervisor.ensure_child("guests", request.params.id, request.json), "report")
  end,
  ["GET /running"] = function() return dozor.supervisor.count_children "accounts" end,
}

return M
