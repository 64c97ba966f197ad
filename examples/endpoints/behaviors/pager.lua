--- pager.lua - the one process in the cluster that receives the alerts.

local dozor = require "dozor"
local M = { durable = { "recent" } }

function M.init() return { recent = {} } end

function M.handle_cast(text, state, delivery) -- after an error, the message is tried again
  dozor.log.warn("ALERT", { text = text, id = delivery.id }) -- or call your paging service
  table.insert(state.recent, 1, text)
  state.recent[1001] = nil -- keeps the last 1,000
end

function M.handle_call(_, state) return state.recent end

return M
