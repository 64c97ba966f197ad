-- node-start: the time to start a node with one supervised child, and that node's memory. The time is measured from outside.
local dozor = require "dozor"
local bench = require "bench"
dozor.supervisor.start { children = { { id = "w", behavior = "counter" } } }
bench.result("rss_mib", bench.status_kb("VmRSS") / 1024)
dozor.shutdown(0)
