---@meta dozor.test
--- The functions of `require "dozor.test"`, for the files that `dozor test` runs. Each test runs in its own
--- process, on a simulated clock that advances while all processes wait. The processes that a test starts are
--- ended after it.

---@class dozor.test
---@overload fun(name: string, fn: fun()) defines a test, which fails if `fn` raises an error.
local test = {}

---Fails the test unless the two values are equal. Tables are compared by their contents.
---@param got any
---@param expected any
function test.equal(got, expected) end

---Fails the test unless `fn(...)` raises an error whose text contains `expected`, such as the code "noproc".
---@param expected string
---@param fn function
---@param ... any
---@return any err
function test.raises(expected, fn, ...) end

---Calls `fn` every millisecond until it returns a true value, and returns that value. Fails the test after
---the timeout. Waits.
---@param fn function
---@param timeout_ms? number default 60000
---@return any
function test.eventually(fn, timeout_ms) end

---Starts another node with the same behaviours, and returns when it has joined the cluster. A test can start
---at most 7. Not available with `--real-time`. Waits.
---@return string node_id
function test.start_node() end

---Ends a node without warning, as if it had lost power. Returns when this node has marked it as down. Waits.
---@param node_id string the result of `start_node`
function test.crash_node(node_id) end

---Handles every `dozor.http.request` on all nodes until the test ends. Called outside a test, it applies to
---each test of the file. Waits.
---
---The handler runs on the test's node, in a new process for each request, and may wait. It returns `{ status
---=, headers =, body =, json = }`, where each field is optional; a `dozor.http.response`; a string, which is
---the body; or any other table, which is sent as JSON. If it raises an error, the request raises that error,
---so `error { code = "connect_failed" }` simulates a server that is down. Redirects are not followed.
---
---It also works in a script of `dozor sim`. A node without a handler of its own uses the one that was set
---last on another node, and gets `connect_failed` while that node is down.
---@param handler fun(request: dozor.TestRequest): any
function test.http(handler) end

---Replaces what `require(module)` returns on all nodes, until the test ends. Called outside a test, it
---applies to each test of the file. The module does not have to exist. If it is a table that is already
---loaded, it is changed in place. Given a behaviour's name, such as "postgres", it replaces the client
---functions that `dozor.behaviors.get` returns.
---
---The stub's functions run on the test's node, and their callers wait. Arguments are copied as messages are,
---so they cannot be functions. Results may contain functions, such as the methods of a connection. Waits.
---@param module string
---@param value table|function
function test.stub(module, value) end

return test
