-- peer.lua NAME SEED SECRET: an additional node for the multi-node benchmarks. It prints its node id and OS pid once it has joined,
-- and exits when its standard input is closed.
local dozor = require "dozor"
local name, seed, secret = ...
require("peers").end_with_input()
local id = dozor.cluster.start { node_name = name, host = "127.0.0.1", port = 0, seeds = { seed }, secret = secret }
print(id, dozor.uv.os_getpid())
io.stdout:flush()
dozor.receive("infinity")
