--- payments.lua - the client of the payment API. A repeated key has no second effect.

local http = require("dozor").http

local URL = os.getenv "PAYMENTS_URL" or "http://127.0.0.1:8090"

local M = {}

--- Raises an error, so that dozor tries again, unless the API has given a final answer.
local function post(path, json, key)
  local headers = { ["idempotency-key"] = key }
  local response = http.request { url = URL .. path, json = json, headers = headers, timeout_ms = 3000 }
  if response.status ~= 200 then error { code = "payment_failed", message = "status " .. response.status } end
  return response.json
end

--- Returns the id of the reservation, or nil if the card is declined.
function M.reserve(card, cents, key) return post("/reservations", { card = card, cents = cents }, key).id end

--- Takes a part of a reservation, and releases the rest.
function M.capture(id, cents, key) post("/captures", { reservation = id, cents = cents }, key) end

return M
