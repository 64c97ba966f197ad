--- page.lua - a page that greets its visitors and counts them.
---
---     call { visitor = name }   -> a greeting
---     call "count"              -> the number of visitors so far

local M = { durable = { "count" } } -- this field is saved before each reply

function M.init(name) return { name = name, count = 0 } end

function M.handle_call(msg, page)
  if msg == "count" then return page.count end
  local visitor = msg.visitor:upper() -- a missing name crashes the page, which restarts with its count
  page.count = page.count + 1
  return ("Hello %s, you are visitor %d of %s.\n"):format(visitor, page.count, page.name)
end

return M
