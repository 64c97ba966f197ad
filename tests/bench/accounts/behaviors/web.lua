local dozor = require "dozor"

local function ask(request, msg, options)
  return { balance = dozor.call(dozor.address("accounts", request.params.id), msg, options) }
end

return {
  init = function() return {} end,
  handle_call = dozor.http.routes {
    ["GET /accounts/:id"] = function(request) return ask(request, {}, { retry = true }) end,
    ["POST /accounts/:id"] = function(request)
      return ask(request, { pay = request.json.pay }, { id = request.headers["idempotency-key"] })
    end,
    ["POST /accounts/:id/transfers"] = function(request)
      local order = { to = request.json.to, cents = request.json.cents }
      return ask(request, order, { id = request.headers["idempotency-key"] })
    end,
    ["POST /jobs"] = function(request)
      local job = dozor.address("jobs", request.headers["idempotency-key"])
      dozor.call(job, { start = {} })
      return { steps = dozor.call(job, "await").steps }
    end,
  },
}
