--- lock.lua - a lock that saves its queue, and grants itself to one deployment at a time.

local dozor = require "dozor"

local Lock = { queue = {} }   -- the first deployment holds the lock

local function grant(id) dozor.queue("deployments", id):granted() end

function Lock:acquire(id)
  table.insert(self.queue, id)
  if #self.queue == 1 then grant(id) end
end

--- Also removes a deployment that is still waiting.
function Lock:release(id)
  for i, other in ipairs(self.queue) do
    if other == id then
      table.remove(self.queue, i)
      if i == 1 and self.queue[1] then grant(self.queue[1]) end
      return
    end
  end
end

return dozor.entity(Lock, { accepts = { acquire = { type = "string" }, release = { type = "string" } } })
