--- uv.lua - `dozor.uv`: luv on this worker's event loop. A callback runs as part of the process that passed
--- it. The callback may send, cast and reply, but cannot wait, and an error in it ends that process. A handle
--- is closed when the process that created it ends.
---
--- dozor adds one function. `uv.kill_at_end(handle)` takes the handle of a program that `uv.spawn` has
--- started with `detached = true`. When the calling process ends, the program's process group gets SIGKILL.

return require("dozor.runtime.handles").uv
