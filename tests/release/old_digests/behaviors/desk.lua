local dozor = require "dozor"

local Cart = {}
Cart.__index = Cart
function Cart:total() return 120 end

local Desk = { pids = {}, cart = {}, notes = 0, has_settled = false }

function Desk:keep(pids)
  self.pids, self.cart = pids, setmetatable({}, Cart)
  return dozor.unique_id()
end

function Desk:note() self.notes = self.notes + 1 end

function Desk:arm() dozor.set_alarm("settle", 0) end

--- Leaves a mark in another entity, and succeeds only in the new program.
function Desk:settle()
  dozor.ref("desks", "till of " .. self.id, "infinity"):note(self.pids)
  assert(os.getenv "PHASE" == "check", "a planned crash")
  self.has_settled = true
end

function Desk:get() return { total = self.cart.total and self.cart:total(), notes = self.notes, has_settled = self.has_settled } end

return dozor.entity(Desk, { backoff = { first_ms = 500, max_ms = 500 } })
