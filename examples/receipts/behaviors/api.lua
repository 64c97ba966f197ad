--- api.lua - the HTTP API, which passes each request to one of the pools.

local dozor = require "dozor"
local program = assert(dozor.behaviors.get "program")

local POOLS = #require("behaviors.renderers").children

local BILL = dozor.object {
  items = { type = "array", items = dozor.object { name = { type = "string" }, cents = { type = "integer" } } },
  people = { type = "integer" },
}

local function render(request)
  local pool = dozor.address("renderers", "pool-" .. math.random(POOLS))

  -- Rendering changes nothing, so the call may be repeated if the pool's node is lost.
  local ok, result = pcall(program.call, pool, "render", request.json, { retry = true })
  if ok then return result end

  if result.rpc_code then return dozor.http.response { status = 422, body = { error = result.message } } end
  dozor.log.warn("cannot render a receipt", { code = result.code })
  return dozor.http.response { status = 502, body = { error = "the receipt could not be rendered" } }
end

return {
  init = function() return {} end,
  handle_call = dozor.http.routes { ["POST /receipts"] = { body = BILL, handler = render } },
}
