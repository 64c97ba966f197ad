-- entity-ids: the memory of a host with 10,000 awake children. It is measured first with no other ids, and then with 1,000,000
-- ids in the store, after 50,000 of those have woken on this host and gone back to sleep.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"
local scaled = bench.scaled(tonumber((...)))
local AWAKE, KNOWN, VISITED = scaled(10000), scaled(1000000), scaled(50000)
dozor.supervisor.start_shared { name = "awake", child_template = { behavior = "account" } }
dozor.supervisor.start_shared { name = "sleepy", child_template = { behavior = "account" }, idle_timeout_ms = 50 }

database.add_sleepers("awake", AWAKE)
database.wake("awake", AWAKE)
bench.result("few_mib", bench.status_kb("VmRSS") / 1024)

database.add_sleepers("sleepy", KNOWN - AWAKE)
database.wake("sleepy", VISITED)
bench.wait_until(function() return dozor.supervisor.count_children("sleepy").active == 0 end, "the children to sleep")
assert(dozor.supervisor.count_children("awake").active > AWAKE)
bench.result("many_mib", bench.status_kb("VmRSS") / 1024)
dozor.shutdown(0)
