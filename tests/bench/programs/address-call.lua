-- address-call: a local call to an address that this worker has resolved before, compared with a call to the pid of the same child.
-- Both are on one worker: a hand-over between threads would hide the cost of the address.
local dozor = require "dozor"
local bench = require "bench"
local N = bench.scaled(tonumber((...)) or 1)(200000)
dozor.supervisor.start_shared { name = "echoes", child_template = { behavior = "echoer" } }
dozor.supervisor.start_shared { name = "callers", child_template = { behavior = "caller" } }
local address = dozor.address("echoes", "one")
dozor.call(address, 1)
local pid, caller = dozor.whereis(address), dozor.supervisor.ensure_child("callers", "one")
assert(dozor.info(pid).worker == dozor.info(caller).worker, "run this with --workers 1")
local seconds = { [address] = 0, [pid] = 0 }
for round = 0, 5 do -- round 0 is a warm-up
  for _, dest in ipairs { address, pid } do
    local took = dozor.call(caller, { dest = dest, n = N }, "infinity")
    if round > 0 then seconds[dest] = seconds[dest] + took end
  end
end
bench.result("slowdown", seconds[address] / seconds[pid])
dozor.shutdown(0)
