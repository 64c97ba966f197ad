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

---Answers `dozor.http.request` on all nodes until the test ends; outside a test, for each test of the file.
---The handler runs on the test's node, in a new process for each request, and may wait. It returns
---{ status =, headers =, body =, json = }, where each field is optional; a dozor.http.response; a string,
---which is the body; or any other table, which is sent as JSON.
---An error that it raises is raised by the request, so
---`error { code = "connect_failed" }` plays a server that is down. Redirects are not followed.
---
---It also works in a script of `dozor sim`. A node that has no handler of its own uses the latest one of
---another node, and gets `connect_failed` while that node is down. Waits.
---@param handler fun(request: dozor.TestRequest): any
function test.http(handler) end

---Replaces what `require(module)` returns on all nodes, for as long as `test.http` does. The module does not
---have to exist. If it is a table that is loaded already, it is changed in place. For a behaviour's name,
---such as "postgres", it replaces these functions in the table of `dozor.behaviors.get`.
---
---The stub's functions run on the test's node, and their callers wait. Arguments are copied as messages are,
---so they cannot be functions. Results may contain functions, such as the methods of a connection. Waits.
---@param module string
---@param value table|function
function test.stub(module, value) end

return test
