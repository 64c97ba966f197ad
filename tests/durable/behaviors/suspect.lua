--- A durable child for suspects_test.lua. It counts its durable messages, and asks the process "observer" how long each attempt takes.

local dozor = require "dozor"

local M = { durable = { "handled" }, backoff = { first_ms = 1000, max_ms = 1000 } }

function M.init(id) return { id = id, handled = 0 } end

function M.handle_call(_, state) return state.handled end

function M.handle_cast(_, state)
  dozor.sleep(dozor.call(dozor.global.whereis "observer", { id = state.id, pid = dozor.self(), at = dozor.now() }))
  state.handled = state.handled + 1
end

return M
