--- The workflow of the failover simulations. It uses each of the basic steps once, and checks that a step keeps its key.

local dozor = require "dozor"
local verdict = require "verdict"

local remember, remembered = dozor.sim.remember, dozor.sim.remembered

local function work(id, key)
  if (remembered()["key " .. id] or key) ~= key then verdict.fail("a step changes its key", "%s", id) end
  if remembered()["worked " .. id] then verdict.fail("a finished step runs again", "%s", id) end
  local is_first = not remembered()["key " .. id]
  remember("key " .. id, key)
  dozor.sleep(math.random(1500))
  if is_first and math.random(3) == 1 then error "a planned failure in a step" end
  return key
end

return dozor.workflow {
  backoff = { max_ms = 4000 },
  run = function(flow, errand)
    errand.count = flow.call("add", errand.witness, { add = true, client = flow.id, number = 1 })
    errand.key = flow.step("work", function(key) return work(flow.id, key) end)
    flow.sleep("rest", 300)
    remember("worked " .. flow.id, true)
    errand.signal = flow.wait("go", 2000)
    flow.enqueue("report", errand.witness, { sender = "errands/" .. flow.id, number = 1 })
  end,
}
