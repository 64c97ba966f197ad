--- ports.lua - the calls from a lower layer to a higher one. A lower module writes
--- `ports.activation.wrap(...)`, and boot.lua, the composition root, names the module that provides each
--- port. That module is loaded on first use, so reading a port may wait, as `require` does.
---
---     address      calls by address that cannot take the core's fast path, and `whereis` of an address
---     coordinator  call(operation) runs an operation in the process that holds the node's lease
---     native       wrap(name, is_unit) returns the callbacks of a C behaviour that is durable or a unit
---     activation   check(what, behavior) validates a behaviour's `durable` field; wrap(name, behavior,
---                  is_unit) returns callbacks that load and save its record; alarms, enqueue, forget,
---                  the fencing token, note_deferred_reply(), note_group_monitor() and
---                  commit_finished_turns()
---     queries      the functions that a node runs for a command on another node, by name
---     steps        describe_first() describes a workflow's failing step, for a simulation's failed check
---     stubs        the stubs that a test has installed with `test.stub` and `test.http`

local M = {}

local providers = {} -- port -> module name

---@param port string
---@param module string the name that `require` takes
function M.provide(port, module) providers[port] = module end

return setmetatable(M, {
  __index = function(_, port)
    local module = providers[port] or error(("boot.lua provides no port '%s'"):format(tostring(port)), 2)
    M[port] = require(module)
    return M[port]
  end,
})
