--- receiver.lua - an entity that holds each durable message until the gate opens.

local dozor = require "dozor"

local Receiver = { points = 0 }

function Receiver:upload(message)
  dozor.call("gate", "pass", "infinity")
  self.points = self.points + #message.points
  dozor.enqueue(dozor.address("ledgers", "all"), { record = message.id })
end

return dozor.entity(Receiver)
