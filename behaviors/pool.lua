--- pool.lua - several processes of one behaviour behind one pid. Each call goes to a member that is free. Use
--- it to share connections, or to limit how much slow or blocking work runs at once.
---
--- Args: init {
---   behavior = "redis_link", args = {},   what each member runs
---   size = 10,                            the number of members
---   max_queue = 1000,                     calls that may wait for a member; further ones raise `overloaded`
---   queue_timeout_ms = nil,               a call that has waited this long for a member raises `timeout`
---   own_worker = false,                   true gives each member a thread, for code that blocks
--- }
---
---     call ANYTHING   -> the member's reply, or its error: `call_failed` if it crashes, `unhandled_call`
---
--- Calls are served in order. One whose caller has given up while it was queued is dropped, and none is ever
--- repeated. A pool takes no casts. With `pool` from dozor.behaviors.get "pool":
---
---     pool.with(pid, function(member) ... end, timeout_ms)   several calls to one member, undisturbed
---     pool.stats(pid)   -> { size = 10, free = 7, queued = 0, restarts = 2 }
---
--- The pool supervises its members. It starts when all of them have, and stops them when it ends. A member
--- that ends is replaced; if it cannot start, that is logged and tried again after 100 ms, doubling up to 5
--- s.

local pool = require "dozor.pool"

return {
  version = 1,
  init = pool.init,
  handle_call = pool.handle_call,
  handle_cast = pool.handle_cast,
  handle_info = pool.handle_info,
  terminate = pool.terminate,
  with = pool.with,
  stats = pool.stats,
}
