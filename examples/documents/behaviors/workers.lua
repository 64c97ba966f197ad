--- workers.lua - the spec of a shared supervisor with one pool, whose size bounds the whole cluster's work.

local worker = {
  command = { "python3", "worker.py" },
  protocol = "jsonrpc",
  ready = { call = { method = "ping" } },
}

local pool = { behavior = "program", args = { worker }, size = 4 }

return { name = "workers", children = { { id = "pool", behavior = "pool", args = { pool } } } }
