--- sender.lua - delivers one customer's events. If `deliver` raises, dozor retries the event, and the later
--- ones wait. The sender is an entity of its own, so that a slow endpoint does not delay the customer's calls.

local dozor = require "dozor"

---@class (exact) Event
---@field id integer
---@field body string

---@class (exact) senders
---@field id string the customer's name
local Sender = {}

---@param event Event
---@param delivery? dozor.Delivery comes from dozor
function Sender:deliver(event, delivery)
  assert(delivery, "deliver must be queued")
  local response = dozor.http.request {
    url = dozor.ref("customers", self.id):status().url,
    headers = { ["content-type"] = "application/json", ["idempotency-key"] = delivery.id },
    body = event.body,
    timeout_ms = 10000,
    max_body_bytes = 65536,
    max_redirects = 0,
    public_only = os.getenv "ALLOW_PRIVATE_URLS" ~= "1",
  }
  if response.status >= 300 then error { code = "refused", message = "status " .. response.status } end
  local receipt = { customer = self.id, event = event.id, attempts = delivery.attempt, at = os.time() }
  dozor.queue("receipts", delivery.id):record(receipt)
end

return dozor.entity(Sender, { backoff = { max_ms = tonumber(os.getenv "MAX_BACKOFF_MS") } })
