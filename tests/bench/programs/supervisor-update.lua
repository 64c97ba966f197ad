-- supervisor-update: changes the arguments of one child among 10,000 listed ones, by `supervisor.update` and by `dozor reload`,
-- under an ordinary and a shared supervisor. Each time includes the 500 ms for which the new process is watched for a crash.
local dozor = require "dozor"
local bench = require "bench"
local peers = require "peers"
local reloads = require "reloads"

local N = bench.scaled(tonumber((...)) or 1)(10000)
local CHANGED = math.ceil(N / 2)

local SPEC = [[(function()
  local children = {}
  for i = 1, %d do children[i] = { id = "c" .. i, behavior = "counter", args = { i == %d and %d or 0 } } end
  return { name = "many", children = children }
end)()]]

local function spec_text(version) return SPEC:format(N, CHANGED, version) end

local function update_ms(start)
  local old, new = loadstring("return " .. spec_text(1))(), loadstring("return " .. spec_text(2))()
  start(old)
  peers.wait_active("many", N)
  local before = dozor.supervisor.children "many"

  local seconds = bench.timed(function() dozor.supervisor.update("many", new) end)

  for i, child in ipairs(dozor.supervisor.children "many") do
    assert((child.pid ~= before[i].pid) == (child.id == "c" .. CHANGED), "the update has restarted the wrong children")
  end
  dozor.supervisor.stop "many"
  return seconds * 1000
end

local WAIT = [[
local deadline = dozor.now() + 120000
while dozor.supervisor.count_children("many").active < %d do
  assert(dozor.now() < deadline, "the children have not started")
  dozor.sleep(10)
end
]]

local function reload_ms(list)
  local ms, plan = reloads.measure(WAIT:format(N), function(version) return ("%s = { %s }"):format(list, spec_text(version)) end)
  assert(#plan.changes == 1, "the reload has changed other children")
  return ms
end

bench.result("update_ms", update_ms(dozor.supervisor.start))
bench.result("shared_update_ms", update_ms(dozor.supervisor.start_shared))
bench.result("reload_ms", reload_ms "supervisors")
bench.result("shared_reload_ms", reload_ms "shared_supervisors")
dozor.shutdown(0)
