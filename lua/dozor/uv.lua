--- uv.lua - luv on this worker's loop. A callback runs as the process that passed it: it may send, cast,
--- reply and spawn nothing that waits; an error in it ends that process; handles close with the process that
--- made them.
---
--- One function is dozor's own. `uv.kill_at_end(handle)` takes the handle of a program that `uv.spawn`
--- started with `detached = true`: when the calling process ends, the program's process group gets
--- SIGKILL.

return require("dozor.runtime.handles").uv
