local dozor = require "dozor"

local form, option = arg[1], arg[2]
local FIXED = { retry = { retry = true }, no_retry = { retry = false } }

local function options_of(request)
  if option == "id" then return { id = request.headers["idempotency-key"] } end
  return FIXED[option]
end

local function call(request, message)
  return { balance = dozor.call(dozor.address("accounts", request.params.id), message, options_of(request)) }
end

local function account(request) return dozor.ref("accounts", request.params.id, options_of(request)) end

local ROUTES = {
  handler = {
    ["GET /accounts/:id"] = function(request) return call(request, "get") end,
    ["POST /accounts/:id"] = function(request) return call(request, { pay = request.json.pay }) end,
  },
  entity = {
    ["GET /accounts/:id"] = function(request) return { balance = account(request):get() } end,
    ["POST /accounts/:id"] = function(request) return { balance = account(request):pay(request.json.pay) } end,
  },
}

return { init = function() return {} end, handle_call = dozor.http.routes(ROUTES[form]) }
