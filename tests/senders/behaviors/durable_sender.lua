--- durable_sender.lua - turn_sender, whose messages wait for the commit of each batch.

local turn_sender = require("dozor").behaviors.get "turn_sender"

return { durable = { "batches" }, init = turn_sender.init, handle_call = turn_sender.handle_call }
