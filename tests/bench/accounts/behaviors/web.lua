local dozor = require "dozor"

--- Without a key, each call gets an automatic request id.
local function account(request)
  local key = request.headers["idempotency-key"]
  return dozor.ref("accounts", request.params.id, key and { id = key })
end

return {
  init = function() return {} end,
  handle_call = dozor.http.routes {
    ["GET /accounts/:id"] = function(request) return { balance = account(request):get() } end,
    ["POST /accounts/:id"] = function(request)
      return { balance = account(request):pay(request.json.pay) }
    end,
    ["POST /accounts/:id/transfers"] = function(request)
      local order = { to = request.json.to, cents = request.json.cents, confirm_to = request.json.confirm and dozor.self() }
      local balance = account(request):transfer(order)
      if order.confirm_to then assert(dozor.receive(15000) == "credited") end
      return { balance = balance }
    end,
    ["POST /jobs"] = function(request)
      local job = dozor.ref("jobs", request.headers["idempotency-key"])
      job:start {}
      return { steps = job:await().steps }
    end,
  },
}
