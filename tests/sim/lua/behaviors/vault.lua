--- An entity of swarm.lua. It hands out stock, and notes the name of each order that it has filled.

local dozor = require "dozor"
local mix = require "swarm.mix"
local verdict = require "verdict"

local Vault = { stock = 0, filled = {}, waiting = {} }

--- A kill during the save leaves a change that is committed, but has had no reply.
local function sometimes_die_soon()
  if mix.is_graceful or math.random(15) > 1 then return end
  dozor.spawn(function(vault)
    dozor.sleep(math.random(0, 3))
    dozor.kill(vault)
  end, { dozor.self() })
end

local function fill(self, name)
  sometimes_die_soon()
  if self.filled[name] then verdict.fail("a change is applied twice", "%s in %s", name, self.id) end
  if dozor.sim.remembered()["refused " .. name] then verdict.fail("a refused call is applied", "%s in %s", name, self.id) end
  self.stock = self.stock - 1
  self.filled[name] = true
  return name
end

function Vault:count() return self.stock end

function Vault:take(name)
  if self.stock == 0 then return dozor.reject "empty" end
  return fill(self, name)
end

function Vault:take_or_wait(name, from)
  if self.stock > 0 then return fill(self, name) end
  table.insert(self.waiting, { name = name, from = from })
  return dozor.NOREPLY
end

--- Some runs also serve the callers that have gone, because a repeat of their calls must not be served again.
function Vault:restock(count)
  self.stock = self.stock + count
  while self.stock > 0 and self.waiting[1] do
    local order = table.remove(self.waiting, 1)
    if mix.choose("abandoned", { true, false }) or dozor.is_waiting(order.from) then dozor.reply(order.from, fill(self, order.name)) end
  end
end

function Vault:crash()
  self.stock = -1
  error "a planned crash"
end

return dozor.entity(Vault, { unsaved = { "waiting" }, history = {} })
