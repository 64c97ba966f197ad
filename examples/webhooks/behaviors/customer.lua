--- customer.lua - one customer: saves its events in an outbox, and delivers them in order, at least once.
---
---     call { url = url }      -> the status; sets where events are delivered
---     call { event = json }   -> { id = number } once the event is saved; raises no_endpoint or outbox_full
---     call "status"           -> { url, accepted, pending, failures }; raises no_endpoint

local dozor = require "dozor"
local postgres = dozor.behaviors.get "postgres"

local MAX_PENDING = 200 -- events have at most 4 KiB, so the state stays below its limit of 1 MiB
local MAX_BACKOFF_MS = 3600 * 1000
local RESUME_MS = 2000 -- if the node is lost during a delivery, another one continues after this time
local PUBLIC_ONLY = os.getenv "ALLOW_PRIVATE_URLS" ~= "1"
local NO_ENDPOINT = { code = "no_endpoint", message = "this customer has no URL" }
local OUTBOX_FULL = { code = "outbox_full", message = "too many events are pending" }
local AUDIT = "INSERT INTO deliveries (customer, event, status) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING"

local accepted = dozor.metrics.counter("webhook_events", { help = "Events accepted." })
local attempts = dozor.metrics.counter("webhook_attempts", { help = "Deliveries.", labels = { "result" } })

local M = { durable = { "url", "outbox", "last_id", "failures" } }

function M.init(name) return { name = name, outbox = {}, last_id = 0, failures = 0 } end

function M.handle_call(msg, customer, from)
  local outbox = customer.outbox
  if msg.url then
    customer.url, customer.failures = msg.url, 0
    if outbox[1] then dozor.set_alarm("deliver", 0) end -- a new URL does not wait for the old one's backoff
  end
  if not customer.url then return dozor.reply_error(from, NO_ENDPOINT) end
  if not msg.event then
    return { url = customer.url, accepted = customer.last_id, pending = #outbox, failures = customer.failures }
  end

  if #outbox >= MAX_PENDING then return dozor.reply_error(from, OUTBOX_FULL) end
  customer.last_id = customer.last_id + 1
  table.insert(outbox, { id = customer.last_id, body = msg.event })
  if #outbox == 1 then dozor.set_alarm("deliver", 0) end
  accepted:inc()
  return { id = customer.last_id }
end

--- Raises unless the receiver has accepted the event and the audit row is written.
local function deliver(name, url, event)
  local response = dozor.http.request {
    url = url,
    headers = { ["content-type"] = "application/json", ["idempotency-key"] = name .. "/" .. event.id },
    body = event.body,
    timeout_ms = 10000,
    max_body_bytes = 65536,
    max_redirects = 0,
    public_only = PUBLIC_ONLY,
  }
  if response.status >= 300 then error { code = "refused", message = "status " .. response.status } end
  postgres.query("db", AUDIT, name, event.id, response.status)
end

--- Runs in a helper process, so that a slow receiver does not delay the customer's calls.
local function attempt(owner, name, url, event)
  local ok, err = pcall(deliver, name, url, event)
  local result = ok and "delivered" or "failed"
  if not ok then dozor.log.info("not delivered", { customer = name, id = event.id, why = err.message }) end
  attempts:inc { result = result }
  dozor.groups.send("feed/" .. name, { event = result, data = { id = event.id, error = err and err.code } })
  dozor.send(owner, result)
end

function M.handle_info(msg, customer)
  if msg == "failed" then
    customer.helper, customer.failures = nil, customer.failures + 1
    dozor.set_alarm("deliver", math.min(500 * 2 ^ customer.failures, MAX_BACKOFF_MS))
    return
  elseif msg == "delivered" then
    customer.helper, customer.failures = nil, 0
    table.remove(customer.outbox, 1)
  end

  local event = customer.outbox[1]
  if not event then
    dozor.cancel_alarm "deliver"
    return
  end
  dozor.set_alarm("deliver", RESUME_MS)
  customer.helper = customer.helper
    or dozor.spawn(attempt, { dozor.self(), customer.name, customer.url, event }, { link = true })
end

return M
