---@meta dozor.test
--- The functions of `require "dozor.test"`, for the files that `dozor test` runs. Each test runs in its own
--- process and uses a simulated clock. The clock advances while all processes are waiting. Any processes that
--- a test starts are stopped when the test ends.

---@class dozor.test
---@overload fun(name: string, fn: fun()) defines a test, which fails if `fn` raises or a process crashes.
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

---Calls `fn` every millisecond until the result is a true value. Returns that result. Fails the test if the
---timeout expires first. Waits.
---@param fn function
---@param timeout_ms? number default 60000
---@return any
function test.eventually(fn, timeout_ms) end

---Allows crashes whose error contains `text`, such as a message or an error code. Any other crash on any node
---fails the test, or the run of `dozor sim`. Call this function before the crash. It applies until the test
---or the run ends, and the crash does not have to happen. If it is called outside a test, it applies to every
---test in the file. A workflow's step that is still failing at the end counts as a crash with its last error.
---@param text string
function test.expect_crash(text) end

---Gives an entity the saved state that it would have in production, without running any of its code. Use it
---to repeat a failure, or to test `upgrade`. The test must have started the supervisor, and must not have
---used the entity yet. The test fails if it ends while one of this entity's alarms or messages is failing.
---
---Raises `bad_argument`, `exists` if the entity has a saved state, and `owned_elsewhere` if it is running.
---Waits.
---@param address dozor.Address|dozor.EntityRef
---@param saved dozor.TestSaved
function test.restore(address, saved) end

---Returns the value in a JSON file. Values that JSON lacks are written as in the store, for example
---`{"$bytes": "00ff"}`. Raises `bad_argument`.
---@param name string relative to the directory of the test's file
---@return any
function test.read_json(name) end

---Starts another node with the same behaviours and plug-ins, and waits until the new node has joined the
---cluster. A test can start at most 7 nodes, which share one store. Every earlier or later `start_shared` of
---the test also applies to them, unless its spec contains functions or behaviour tables. Not available with
---`--real-time`. Waits.
---@param options? { attributes?: table<string, any> } the node's attributes, for selectors
---@return string node_id
function test.start_node(options) end

---Crashes a node, as if it had lost power. Returns when the test's node has marked the crashed node as down.
---Waits.
---@param node_id string the result of `start_node`
function test.crash_node(node_id) end

---Sends one request to a behaviour as `http_server` would, without a socket, and returns the response that a
---client would get. Each request has a new process, which is stopped afterwards. If that process crashes, the
---status is 500. After a streaming response the process keeps running, and its chunks arrive in the caller's
---mailbox. The request is parsed, and may be refused, by the server's own code. The server's options, such as
---`max_message_bytes`, do not apply. A route with `upload` takes `body`, or `form` and `files`, and saves
---into its real folder. A body has at most 15 MiB. For a WebSocket, use `test.websocket`.
---
---Raises `timeout` and `bad_argument`. Also works in scripts run by `dozor sim`. Waits.
---@param behavior string the name that the server's option `behavior` has
---@param request string a method and a path, as in "GET /orders?after=7"
---@param options? dozor.TestRequestOptions
---@return dozor.TestResponse
function test.request(behavior, request, options) end

---Opens a WebSocket to a behaviour as a client of `http_server` would, without a socket. Returns the client's
---end and the response to the upgrade request. If the status is not 101, the first result is nil. The
---server's own code runs the connection, but without its limits and timeouts.
---
---Raises `timeout` and `bad_argument`. Also works in scripts run by `dozor sim`. Waits.
---@param behavior string the name that the server's option `behavior` has
---@param request string GET and a path, as in "GET /live"
---@param options? dozor.TestSocketOptions
---@return dozor.TestSocket? socket
---@return dozor.TestResponse response
function test.websocket(behavior, request, options) end

---Handles every `dozor.http.request` on all nodes until the test ends. If `test.http` is called outside a
---test, the handler applies to every test in the file. Waits.
---
---The handler runs on the test's node, in a new process for each request, and may wait. The handler can
---return a `dozor.http.response`, or a table `{ status =, headers =, body =, json = }` in which every field
---is optional. A returned string becomes the body, and any other table is sent as JSON. If the handler raises
---an error, the request raises the same error. For example, `error { code = "connect_failed" }` simulates a
---server that is down. A handler built with `dozor.http.routes` turns `timeout` into a 504 response, unless
---it has `errors = { timeout = false }`. Redirects are not followed.
---
---`test.http` also works in scripts run by `dozor sim`. A node without its own handler uses the handler most
---recently set on another node. While that other node is down, requests fail with `connect_failed`.
---@param handler fun(request: dozor.TestRequest): any
function test.http(handler) end

---Replaces what `require(module)` returns on all nodes, until the test ends. If `test.stub` is called outside
---a test, the stub applies to every test in the file. The module does not need to exist. If the module is a
---table and is already loaded, the table is modified in place. If `module` is a behaviour's name, such as
---"postgres", the stub replaces the client functions that `dozor.behaviors.get` returns.
---
---If `module` names a C behaviour and the stub is a table with `init`, the stub replaces the whole behaviour
---for the processes that start afterwards; this use is experimental. The stub's callbacks get the state that
---the stub's `init` has returned, and that state is not saved. The callbacks do not run in the child's
---process, so `dozor.self()` does not return the child's pid, and timers that the callbacks start do not
---belong to the child.
---
---The stub's functions run on the test's node. A process that calls a stubbed function waits for the result.
---Arguments are copied like messages, so they cannot be functions. Results may contain functions, such as the
---methods of a connection. Waits.
---
---`dozor.compute` calls a stubbed function instead of starting a computation, with the same timeout and
---errors. A computation cannot call the stub of another module, because it cannot wait.
---@param module string
---@param value table|function
function test.stub(module, value) end

return test
