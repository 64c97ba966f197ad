-- The settings of luacheck, which tests/lint runs.

std = "luajit"
self = false -- a method need not use its object
max_line_length = false
ignore = { "581" } -- `not (x > 0)` is how NaN is rejected

files["lua"] = { max_line_length = 110 }
files["behaviors"] = { max_line_length = 110 }

-- Signatures without bodies, for editors.
files["lua/dozor/_meta"] = { unused_args = false }

-- These replace standard functions with ones that allow waiting, and pass `arg` on to every worker.
files["lua/dozor/boot/boot.lua"] = { globals = { "coroutine", "dofile", "io", "os", "print", "require" } }
files["lua/dozor/boot/output.lua"] = { globals = { "io", "os", "print" } }
files["lua/dozor/boot/entry_points.lua"] = { globals = { "arg" } }
files["lua/dozor/runtime/settings.lua"] = { globals = { "arg" } }

-- Tests fill tables and clear variables only to control what the collector may free.
files["tests"] = { ignore = { "241", "311" } }

-- tests/spec/harness.lua defines these.
files["tests/spec"] = {
  read_globals = {
    "ROOT", "collect_events", "contains", "describe", "describe_in_real_time", "equal", "expect_crashes", "expect_message",
    "expect_no_message", "it", "it_in_real_time", "probe", "raises", "rejects", "server", "show", "spawn_idle", "truthy",
    "wait_for_exit", "wait_until",
  },
}
