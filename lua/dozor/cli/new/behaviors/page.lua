--- page.lua - one page: greets its visitors and counts them.
---
---     call { visitor = name }   -> a greeting
---     call "count"              -> how many have come

local M = { durable = { "count" } } -- this field outlives a crash, and the program

function M.init(name)
  return { name = name, count = 0 }
end

function M.handle_call(msg, page)
  if msg == "count" then return page.count end
  local visitor = msg.visitor:upper() -- no name is a crash, and that is fine
  page.count = page.count + 1
  return ("Hello %s, you are visitor %d of %s.\n"):format(visitor, page.count, page.name)
end

return M
