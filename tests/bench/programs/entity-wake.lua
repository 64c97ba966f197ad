-- entity-wake: 64 callers wake sleeping children. Each first call claims a record in PostgreSQL, reads it and starts a process.
local dozor = require "dozor"
local bench = require "bench"
local database = require "database"
local N = bench.scaled(tonumber((...)))(20000)
dozor.supervisor.start_shared { name = "accounts", child_template = { behavior = "account" }, idle_timeout_ms = 60000 }
database.add_sleepers("accounts", N)
bench.result("wakes_per_s", N / bench.timed(function() database.wake("accounts", N) end))
dozor.shutdown(0)
