---@meta dozor.test
--- Signatures of `require "dozor.test"`, for the files that `dozor test` runs. Each test runs in a process of
--- its own, on a simulated clock that advances while all processes wait. The processes that a test starts are
--- ended after it.

---@class dozor.test
---@overload fun(name: string, fn: fun()) a test: fails when fn raises an error. Its name is a sentence
local test = {}

---Both must be alike; tables are compared by what is in them.
---@param got any
---@param expected any
function test.equal(got, expected) end

---fn(...) must raise an error whose text holds this one, such as its code "noproc".
---@param expected string
---@param fn function
---@param ... any
---@return any err
function test.raises(expected, fn, ...) end

---Calls fn each millisecond until it gives something true, and gives that. Waits.
---@param fn function
---@param timeout_ms? number default 60000
---@return any
function test.eventually(fn, timeout_ms) end

---Another node of a cluster, with the same behaviours; returns when it has joined. There are 7 at most. Not
---with --real-time. Waits.
---@return string node_id
function test.start_node() end

---It is gone without a goodbye, as if somebody had pulled its plug. Returns when this node has given it up.
---Waits.
---@param node_id string what start_node gave
function test.crash_node(node_id) end

return test
