--- greeter.lua - the Lua child of examples/embed. Its reply contains the length of the message, which main.c computes.

local measure = require "embed.measure"

local M = {}

function M.init()
  return { greetings = 0 }
end

function M.handle_call(msg, state)
  state.greetings = state.greetings + 1
  return measure(msg), state
end

return M
