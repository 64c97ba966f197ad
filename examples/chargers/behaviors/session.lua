--- session.lua - the money of one charging session: a reservation at its start, and a capture at its end.

local dozor = require "dozor"
local payments = require "payments"

local CENTS_PER_KWH = 40
local MAX_WH = 100 * 1000

-- The attempts never end, because only the payment API knows whether a failed one has had its effect.
local UNTIL_ANSWERED = { backoff = { first_ms = 500, max_ms = 60000 } }

---@class (exact) SessionDetails
---@field charger string
---@field number integer
---@field card string the payment provider's token

---@class (exact) Session: SessionDetails
---@field wh? integer
---@field cents? integer

---@class sessions: dozor.Workflow
---@field start fun(self: sessions, details: SessionDetails)
---@field ended fun(self: sessions, wh: integer)

local function price(wh) return math.ceil(math.min(wh, MAX_WH) * CENTS_PER_KWH / 1000) end

---@param flow dozor.Flow
---@param session Session
local function run(flow, session)
  local function reserve(key) return payments.reserve(session.card, price(MAX_WH), key) end
  local reservation = flow.step("reserve", reserve, UNTIL_ANSWERED)
  session.card = nil
  local decision = { session = session.number, max_wh = reservation and MAX_WH or 0 }
  flow.queue("chargers", session.charger):authorize(decision)
  if not reservation then return end

  session.wh = flow.wait "ended"
  session.cents = price(session.wh)
  flow.step("capture", function(key) payments.capture(reservation, session.cents, key) end, UNTIL_ANSWERED)
end

local TEXT = { type = "string" }
local INTEGER = { type = "integer" }

return dozor.workflow {
  run = run,
  input = dozor.object { charger = TEXT, number = INTEGER, card = TEXT },
  state = { wh = dozor.none, cents = dozor.none },
  signals = { ended = INTEGER },
  cancellable = false,
  history = { redact = { "card" } },
}
