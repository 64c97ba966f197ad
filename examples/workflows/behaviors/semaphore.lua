--- semaphore.lua - gives ten workflows a permit at a time, and takes back those that cannot be released.

local dozor = require "dozor"

local PERMITS, CHECK_MS = 10, 60000

local Semaphore = { queue = {} }   -- each entry is { supervisor, id, is_granted }

local function grant(queue)
  for i = 1, math.min(#queue, PERMITS) do
    if not queue[i].is_granted then dozor.queue(queue[i].supervisor, queue[i].id):granted() end
    queue[i].is_granted = true
  end
  if queue[1] and not dozor.get_alarm "reclaim" then dozor.set_alarm("reclaim", CHECK_MS) end
end

local function has_ended(entry)
  local ok, state = pcall(dozor.call, dozor.address(entry.supervisor, entry.id), "get", 1000)
  if ok then return state.workflow.ended_at ~= nil end
  return state.code == "not_started"   -- it has been deleted
end

function Semaphore:acquire(workflow)
  table.insert(self.queue, workflow)
  grant(self.queue)
end

--- Also removes a workflow that is still waiting.
function Semaphore:release(workflow)
  for i, entry in ipairs(self.queue) do
    if entry.supervisor == workflow.supervisor and entry.id == workflow.id then
      table.remove(self.queue, i)
      return grant(self.queue)
    end
  end
end

--- Removes the holders that an operator has aborted or deleted.
function Semaphore:reclaim()
  for i = math.min(#self.queue, PERMITS), 1, -1 do
    if has_ended(self.queue[i]) then table.remove(self.queue, i) end
  end
  grant(self.queue)
end

local WORKFLOW = dozor.object { supervisor = { type = "string" }, id = { type = "string" } }

return dozor.entity(Semaphore, { accepts = { acquire = WORKFLOW, release = WORKFLOW } })
