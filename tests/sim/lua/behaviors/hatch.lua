--- A work queue of swarm.lua. If a worker is waiting, `put` adds a job and removes it in one turn, which leaves the state as it was.

local dozor = require "dozor"
local mix = require "swarm.mix"

local Hatch = { jobs = {}, waiting = {} }

function Hatch:take(_, from)
  if self.jobs[1] then return table.remove(self.jobs, 1) end
  table.insert(self.waiting, from)
  return dozor.NOREPLY
end

--- The hatch may be killed while it saves a handover, so that both callers repeat their calls.
function Hatch:put(job)
  if self.waiting[1] and not mix.is_graceful and math.random(2) == 1 then
    dozor.spawn(function(hatch)
      dozor.sleep(math.random(0, 3))
      dozor.kill(hatch)
    end, { dozor.self() })
  end
  table.insert(self.jobs, job)
  local from = table.remove(self.waiting, 1)
  if from and dozor.is_waiting(from) then dozor.reply(from, table.remove(self.jobs, 1)) end
  return true
end

function Hatch:list() return self.jobs end

return dozor.entity(Hatch, { unsaved = { "waiting" } })
