--- fakes.lua - stand-ins for the payment and mail APIs, which are sometimes slow, and sometimes fail before
--- or after their effect. The card "declined" is declined.
--- Each idempotency key is a durable child of `fake_charges` or `fake_mails`, so any node can serve the APIs,
--- and a query shows what was really charged.

local dozor = require "dozor"

local LEDGERS = { charges = "fake_charges", mails = "fake_mails" }

local M = {}

local entry = { durable = true }

function entry.init() return {} end

function entry.handle_call(body, state)
  if next(state) then return state end -- the key has been used before
  if body.card and body.card ~= "declined" then body.paid_at = os.time() end
  for field, value in pairs(body) do
    state[field] = value
  end
  return state
end

--- Returns the status and the body of the response.
local function respond(service, request)
  local luck = math.random(100)
  if luck <= 4 then return 503 end
  dozor.sleep(luck <= 12 and math.random(500, 3500) or math.random(50)) -- the shop gives up after 3 s
  local address = dozor.address(LEDGERS[service], request.headers["idempotency-key"])
  local body = dozor.call(address, request.json, { retry = true })
  if luck > 96 then return 500 end
  return 200, body
end

local function route(service)
  return function(request)
    local status, body = respond(service, request)
    return dozor.http.response { status = status, body = body }
  end
end

--- A handler for `test.http`, because the simulator has no network.
function M.simulate(request)
  local status, body = respond(request.url:match "/(%a+)$", request)
  return { status = status, json = body }
end

--- Every node calls this. One listens on the port of SERVICES_URL, and another takes over if it is lost.
function M.start()
  local routes = dozor.http.routes { ["POST /charges"] = route "charges", ["POST /mails"] = route "mails" }
  dozor.behaviors.register("fake_api", { init = entry.init, handle_call = routes })
  dozor.behaviors.register("fake_entry", entry)
  for _, name in ipairs { LEDGERS.charges, LEDGERS.mails } do
    dozor.supervisor.start_shared {
      name = name,
      child_template = { behavior = "fake_entry" },
      idle_timeout_ms = 1000,
    }
  end
  local server = { port = tonumber(require("services").url:match ":(%d+)$"), behavior = "fake_api" }
  dozor.supervisor.start_shared {
    name = "fakes",
    children = { { id = "api", behavior = "http_server", args = { server }, node_selector = "hash" } },
  }
end

return M
