--- services.lua - the clients of the payment and mail APIs. A repeated key has no second effect.

local http = require("dozor").http

local M = { url = os.getenv "SERVICES_URL" or "http://127.0.0.1:8090" }

--- Raises an error, so that dozor tries again, unless the service has given a final answer.
local function post(path, json, key)
  local headers = { ["idempotency-key"] = key }
  local response = http.request { url = M.url .. path, json = json, headers = headers, timeout_ms = 3000 }
  if response.status ~= 200 then error { code = "service_failed", message = "status " .. response.status } end
  return response.json
end

--- Returns the time of the payment, or nil if the card is declined.
function M.charge(card, cents, key) return post("/charges", { card = card, cents = cents }, key).paid_at end

function M.mail(to, text, key) post("/mails", { to = to, text = text }, key) end

return M
