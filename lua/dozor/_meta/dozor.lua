---@meta dozor
--- Signatures of `require "dozor"`. Functions marked "waits" suspend the calling process only; where Lua
--- cannot wait (a sort comparator, gsub, a finaliser, a luv callback) they raise `cannot_wait`. Misuse raises
--- `bad_argument` (argument, expected, got) at the caller's line.

---@class dozor
---@field NOREPLY any returned by handle_call: the answer comes later, by dozor.reply
---@field supervisor dozor.supervisor
---@field check dozor.check
---@field listener dozor.listener
---@field cluster dozor.cluster
---@field global dozor.global
---@field behaviors dozor.behaviors
---@field selectors dozor.selectors
---@field groups dozor.groups
---@field http dozor.http
---@field log dozor.log
---@field metrics dozor.metrics
---@field sim dozor.sim
---@field json dozor.json
---luv on this worker's loop: a callback is a turn of the process that passed it, may not wait, and its error
---ends that process; handles close with it. The script's process stays while luv has work for it.
---`kill_at_end(handle)` kills a detached program's process group when the calling process ends. `chdir` holds
---for the whole host: relative paths of behaviours and of the store move with it
---@field uv table
local dozor = {}

---Starts a process and waits until its init has returned.
---@param what string|dozor.Behavior|function a behaviour's name; a behaviour table or a function (a plain
---  process) run on this worker, closures intact
---@param args? any[] up to its largest integer key, handed to init or to the function. They are copied as
---  a message is; to share a table or a socket with a function, use a closure
---@param opts? dozor.SpawnOptions
---@return dozor.Pid pid
---@return dozor.Ref? ref with opts.monitor
---Raises init_failed (reason), timeout, behavior_not_found, name_taken (name, owner), noconnection. Waits.
function dozor.spawn(what, args, opts) end

---The calling process.
---@return dozor.Pid
function dozor.self() end

---Does the process live? False for one on a lost node. May wait for another node.
---@param dest dozor.Dest
---@return boolean
function dozor.alive(dest) end

---A process's status and figures, or nil when it is gone. Waits.
---@param dest dozor.Dest
---@return dozor.ProcessInfo?
function dozor.info(dest) end

---The pids of this node.
---@return dozor.Pid[]
function dozor.processes() end

---The node id of a pid or ref.
---@param pid dozor.Pid
---@return string
function dozor.node_of(pid) end

---This node's id; without a cluster local@127.0.0.1:0.
---@return string
function dozor.node() end

---Fire and forget: to handle_info, or to receive. To a missing process it does nothing. When it returns the
---message is in the receiver's queue (within one host). Raises bad_message (path) for what cannot be sent.
---Waits while the link to another node is full; where one cannot wait, in a luv callback for example, it
---raises overloaded instead.
---@param dest dozor.Dest
---@param msg any
function dozor.send(dest, msg) end

---Sends a call and waits for the reply. Each call ends exactly once; a reply after the timeout is dropped.
---
---A call to an address finds or starts the child, and waits while the child moves or restarts. If the child's
---node is lost before it replies, the call fails with `call_failed`, unless it has `retry` or `id`.
---
---Raises `timeout`, `noproc`, `noconnection`, `overloaded`, `unhandled_call` and `call_failed` (with
---`reason`), and `bad_argument` for a call to oneself. For an address also `supervisor_not_found`,
---`child_not_found` and `child_start_failed` (with `cause`); `noproc` then means that the child is stopped.
---Waits.
---@param dest dozor.Dest|dozor.Address
---@param msg any
---@param options? dozor.Time|dozor.CallOptions the timeout in ms: by default 5000, and 15000 for an address
---@return any reply
function dozor.call(dest, msg, options) end

---Returns the address of a direct child of a named supervisor. Unlike a pid, it stays valid when the child
---restarts, moves to another node or sleeps. It works with `call`, `call_all`, `cast`, `send`, `send_after`
---and `whereis`. Messages from one process to one address arrive in order. Under a `child_template` of
---`supervisor.ensure`, the first message starts the child with `init(id)`.
---
---This only builds a string: it does not wait, and the child need not exist. Raises `bad_argument`.
---@param name string the supervisor's name
---@param id string the child's id, 1 to 255 bytes
---@return dozor.Address
function dozor.address(name, id) end

---Returns a string that no call of this function has returned before, on any node. Use it as the `id` of a
---call whose client has not chosen one. It is predictable, so it is not a secret. Does not wait.
---@return string
function dozor.unique_id() end

---Sets an alarm of this process, or changes the time of the alarm with that name. The alarm is saved with the
---present turn, survives crashes and moves, and wakes a sleeping child up to 1 s late. It arrives in
---`handle_info` as `{ type = "alarm", name = name }`, and that turn's save removes it unless the turn sets it
---again. If the turn raises, the alarm comes again after a pause that doubles from 1 s up to 1 h. A saved
---alarm takes precedence over one of the same name that `init` sets.
---
---Works in a durable behaviour and in a child of `supervisor.ensure` that is a unit. Elsewhere, and without
---`handle_info`, it raises `bad_argument`. Does not wait.
---@param name string 1 to 255 bytes
---@param when number|{ at: number } a delay in ms, or a time in ms since 1970
function dozor.set_alarm(name, when) end

---Removes an alarm of this process, with the present turn's save. Raises like `set_alarm`. Does not wait.
---@param name string
---@return boolean was_set
function dozor.cancel_alarm(name) end

---Returns a number that is greater for every later process of this child. Pass it to other systems, so that
---they can reject writes from a process that has been replaced (the technique is from Martin Kleppmann's
---"How to do distributed locking"). It is 0 in a process without a supervisor. Raises like `set_alarm`. In
---`init` it may wait for the store.
---@return integer
function dozor.fencing_token() end

---Asks many at once and waits until all have answered or the time is over. Both results are keyed by what
---`dests` holds; one that answered nil is in neither. Raises bad_message. Waits.
---@param dests dozor.Dest[]
---@param msg any
---@param timeout_ms? dozor.Time default 5000, for all together
---@return table<dozor.Dest, any> replies
---@return table<dozor.Dest, dozor.Error> errors
function dozor.call_all(dests, msg, timeout_ms) end

---True while the caller still waits for the answer: false after a timeout, an answer, or its end. Only the
---process that was called can ask.
---@param from dozor.From
---@return boolean
function dozor.awaits(from) end

---To handle_cast; a plain process gets the bare message. Waits and raises as send does.
---@param dest dozor.Dest
---@param msg any
function dozor.cast(dest, msg) end

---Answers a call, from any process.
---@param from dozor.From
---@param value any
function dozor.reply(from, value) end

---Answers a call with an error, from any process: the call raises a copy of `err`, and the server goes on. In
---handle_call, write `return dozor.reply_error(from, err)`. If that turn of a durable process changes
---nothing, the call's `id` stays free for a retry; otherwise a repeat raises the same error.
---@param from dozor.From
---@param err { code: string, message: string } further fields are passed on
---@return any NOREPLY
function dozor.reply_error(from, err) end

---The oldest message (send, timer, down, exit, name_conflict; never a call or cast of a behaviour), or with
---`match` the first that it takes; the others stay. Waits.
---@param timeout_ms? dozor.Time default "infinity"
---@param match? fun(msg: any): boolean
---@return any msg nil on timeout
---@return "timeout"?
function dozor.receive(timeout_ms, match) end

---Calls fn(done) and waits until done(...) is called, from a luv callback for example. Raises timeout. Waits.
---@param fn fun(done: fun(...))
---@param timeout_ms? dozor.Time default "infinity"
---@return ... what done was given
function dozor.await(fn, timeout_ms) end

---Ends this process; terminate runs. Cannot be caught by pcall.
---@param reason any
function dozor.exit(reason) end

---Ends a process in order and returns when it is gone, at once if it was. Messages sent before are handled
---first. When half of the time is over, a handler that still waits is broken off; `terminate` runs; on
---timeout the process is killed. A plain process ends where it waits. On a supervisor this is
---supervisor.stop. Waits.
---@param dest dozor.Dest
---@param reason? any default "normal"
---@param timeout_ms? dozor.Time default 5000
function dozor.stop(dest, reason, timeout_ms) end

---Ends it at once, without terminate; others see "killed".
---@param dest dozor.Dest
function dozor.kill(dest) end

---An abnormal end of one side ends the other with the same reason, unless it traps exits; also across nodes.
---@param pid dozor.Pid
function dozor.link(pid) end

---@param pid dozor.Pid
function dozor.unlink(pid) end

---Exits of linked processes then arrive as { type = "exit", pid, reason }.
---@param on boolean
function dozor.trap_exit(on) end

---Exactly one { type = "down", ref, pid, reason } when it ends, at once with noproc if it is gone,
---noconnection when its node is lost.
---@param dest dozor.Dest
---@return dozor.Ref
function dozor.monitor(dest) end

---@param ref dozor.Ref
function dozor.demonitor(ref) end

---Suspends the calling process. Waits.
---@param ms dozor.Time
function dozor.sleep(ms) end

---Sends `msg` after so many milliseconds, also when the calling process has ended by then, or its worker was
---lost.
---@param ms number
---@param dest dozor.Dest
---@param msg any
---@return any timer
function dozor.send_after(ms, dest, msg) end

---Takes a message of send_after back; only where the timer was started, on the same worker.
---@param timer any
---@return boolean was_pending
function dozor.cancel_timer(timer) end

---Milliseconds of a monotonic clock.
---@return number
function dozor.now() end

---A name on this node; free again before anyone can observe the process's end. Raises name_taken (name,
---owner).
---@param name string
---@param pid? dozor.Pid default: the calling process
function dozor.register(name, pid) end

---@param name string
function dozor.unregister(name) end

---Returns the pid with this local name, or nil. For an address it returns the child's present pid, or nil if
---the child does not run; that waits, and wakes nobody.
---@param name string|dozor.Address
---@return dozor.Pid?
function dozor.whereis(name) end

---@return string[]
function dozor.registered() end

---Calls handler(event) for each event in a process of its own on this worker; stands when it returns. A
---handler that raises is logged and unsubscribed.
---Waits.
---@param handler fun(event: dozor.Event)
---@param opts? { cluster?: boolean, types?: string[] }
---@return fun() unsubscribe
function dozor.on_event(handler, opts) end

---Calls fn() when the host stops, before its supervisors do; it may take 5 s. Waits.
---@param fn fun()
function dozor.on_shutdown(fn) end

---Stops the host in order and ends the program with this exit code.
---@param code? integer default 0
function dozor.shutdown(code) end

---Runs a function, or loads a module, once on every worker: at once here, elsewhere before the worker starts
---its next process or loads its next module; also on workers made later. For globals and settings that the
---whole program expects. Other workers get a copy of the function: it may use globals, modules and locals
---that hold plain values; else bad_argument. What the script sets in package.path, package.cpath and
---package.preload holds on every worker without it.
---@param what string|function a module's name or a function
function dozor.every_worker(what) end

---Loads an extension in C.
---@param path string
function dozor.load_native(path) end

---@class dozor.behaviors
local behaviors = {}

---name -> a module's name or file, a table, a supervisor spec, or a function of the args that returns one.
---The same again is fine, something else an error. A table belongs to this worker's Lua state, unless it is a
---loaded module.
---@param name string
---@param what string|table|function
function behaviors.register(name, what) end

---The behaviour or spec with this name: registered, or found as NAME.lua or NAME/init.lua in the behaviour
---path. nil if there is none.
---@param name string
---@return table|function|nil
function behaviors.get(name) end

---@param name string
---@return boolean
function behaviors.has(name) end

---Loads a behaviour's file again if it has changed, as supervisor.restart_child does for the child it starts.
---Processes that run keep their code until they are restarted; a restart after a crash never reads the file.
---Raises init_failed when the new code does not load: then the old stays in use. What the file requires is
---not loaded again. Raises bad_argument for a behaviour written in C.
---@param name string
---@return boolean changed
function behaviors.reload(name) end

---@return string[]
function behaviors.names() end

---@class dozor.supervisor
local supervisor = {}

---Starts a supervisor and its children in order; linked to nobody. Waits.
---@param spec dozor.SupervisorSpec|string
---@param args? any[] for a registered spec that is a function
---@return dozor.Pid
---Raises invalid_spec (field), duplicate_child, missing_child_template, invalid_simple_one_for_one,
---name_taken; behavior_not_found, no_available_node, timeout, noconnection, child_start_failed (cause), each
---with supervisor_id and child_id.
function supervisor.start(spec, args) end

---Runs a supervisor that all nodes which ensure its name share. The store records which node holds each
---child, and that node supervises it. When a node is lost, only its own children start again, on the other
---nodes.
---
---Under `one_for_one` and `simple_one_for_one` without `auto_shutdown`, each child is a *unit*: it starts,
---restarts and moves by itself, in no particular order. With any other spec the whole tree is one unit. In a
---cluster without a shared store the tree is always one unit, and both sides of a partition may run it.
---
---Waits until each static child runs on some node or has failed once, for 10 s at most. A second call with
---the same name changes nothing. Raises `invalid_spec` (with `field`) and the other errors of a wrong spec,
---and `name_taken` if a connected node runs that name by `supervisor.start` or with another kind of unit.
---@param spec dozor.SupervisorSpec|string a spec with a `name`, or the name of a registered one
---@param args? any[] for a registered spec that is a function
---@return string name pass it to the other functions of `supervisor`, and to `dozor.address`
function supervisor.ensure(spec, args) end

---Children stop in reverse order of their start. When it returns none of its processes lives on any reachable
---node. Idempotent. Waits.
---A process that is no supervisor is supervisor_not_found and lives on.
---@param sup dozor.Dest
---@param reason? any
function supervisor.stop(sup, reason) end

---One more child, behind the others. Waits; no deadline of its own.
---From a process that the supervisor waits for, or whose answer such a process waits for, `cannot_wait` is
---raised. If processes of several workers stand between the two, only `start_timeout` ends the wait.
---@param sup dozor.Dest
---@param child? dozor.ChildSpec|any[] under simple_one_for_one a list of args
---@return dozor.Pid pid
---@return string id
function supervisor.start_child(sup, child) end

---Returns the running child with this id, and starts it if need be. Concurrent callers on all nodes get the
---same process. Under `supervisor.ensure` the child is *always on* from then on: it does not sleep, and it
---starts again after the loss of its node or a restart of the cluster, so its spec cannot contain functions.
---Under `supervisor.start` it ends with its supervisor. Raises what `start_child` raises, and
---`child_start_failed` (with `cause`) for a child that is stopped or pending. Waits.
---@param sup dozor.Dest
---@param id string
---@param child? dozor.ChildSpec|any[] under simple_one_for_one the args behind the template's, default { id
---  }; else the child's spec
---@return dozor.Pid pid
---@return boolean created
function supervisor.ensure_child(sup, id, child) end

---Ends the child if it runs, and deletes what it and all below it have saved. Nothing else deletes that.
---Waits.
---@param sup dozor.Dest
---@param id string
function supervisor.forget_child(sup, id) end

---Gone wherever it lives, its record removed, never restarted; what it has saved stays. Raises
---child_not_found. Waits.
---@param sup dozor.Dest
---@param id string
function supervisor.terminate_child(sup, id) end

---Ends the child and keeps its record, `stopped`: only restart_child starts it again, also when all its
---siblings restart. Does not consume intensity. Raises child_not_found. Waits.
---@param sup dozor.Dest
---@param id string
function supervisor.stop_child(sup, id) end

---Stop, select again, start; does not consume intensity. A behaviour file that has changed is loaded again.
---Raises child_not_found and what start raises. Waits.
---@param sup dozor.Dest
---@param id string
---@param node? string where it is to start, whatever its selector says
---@return dozor.Pid
function supervisor.restart_child(sup, id, node) end

---In start order, answered from the present state; more than 5,000 are asked for in parts, between which they
---may change. Waits.
---@param sup dozor.Dest
---@param opts? { from?: integer, limit?: integer, status?: string } `status`: only those
---@return dozor.ChildRecord[]
function supervisor.children(sup, opts) end

---With how it ended last. Waits.
---@param sup dozor.Dest
---@param id string
---@return dozor.ChildRecord?
function supervisor.child(sup, id) end

---@param sup dozor.Dest
---@return { specs: integer, active: integer, supervisors: integer, workers: integer }
function supervisor.count_children(sup) end

---
---@param sup dozor.Dest
---@return dozor.SupervisorStats
function supervisor.stats(sup) end

---@param sup dozor.Dest
---@return boolean
function supervisor.is_running(sup) end

---This node's supervisors.
---@return dozor.Pid[]
function supervisor.list() end

---@class dozor.selectors
local selectors = {}

---Makes fn known as { selector = name } in this node's specs. It runs as a process on this worker and has 1
---s.
---@param name string
---@param fn fun(nodes: dozor.NodeRecord[], child_id: string): string?
function selectors.register(name, fn) end

---@class dozor.cluster
local cluster = {}

---Returns after the first exchange with every seed that answers, at most about 2 s. Raises invalid_config,
---invalid_node_id, address_in_use, already_started. Waits.
---@param config dozor.ClusterConfig
---@return string node_id
function cluster.start(config) end

---Says goodbye: peers see this node down at once. Waits.
function cluster.stop() end

---Nodes up or suspect, this one first. Waits.
---@return dozor.NodeRecord[]
function cluster.nodes() end

---@param id string
---@return dozor.NodeRecord?
function cluster.node(id) end

---@return "starting"|"running"|"stopping"|"stopped"
function cluster.status() end

---@param fn fun(event: dozor.Event)
---@return fun() unsubscribe
function cluster.on_node_up(fn) end

---@param fn fun(event: dozor.Event)
---@return fun() unsubscribe
function cluster.on_node_down(fn) end

---@class dozor.global
local global = {}

---A cluster-wide name; asks every connected node, at most 1 s. Raises name_taken (name, owner). Waits.
---@param name string
---@param pid? dozor.Pid
function global.register(name, pid) end

---@param name string
---@return boolean had_owner
function global.unregister(name) end

---@param name string
---@return dozor.Pid?
function global.whereis(name) end

---@return table<string, dozor.Pid>
function global.names() end

---Process groups across the cluster, as Erlang's pg: a process that ends has left, a node that is lost takes
---its members along. What changes on another node is known here a moment later.
---@class dozor.groups
local groups = {}

---Joining twice is joining once. Waits.
---@param group string
---@param pid? dozor.Pid default: the calling process
function groups.join(group, pid) end

---@param group string
---@param pid? dozor.Pid default: the calling process
---@return boolean was_member
function groups.leave(group, pid) end

---The members on all connected nodes, in no certain order. Waits.
---@param group string
---@return dozor.Pid[]
function groups.members(group) end

---To each member, the caller too if it is one. Waits.
---@param group string
---@param msg any
function groups.send(group, msg) end

---A table is written as JSON, one that contains itself by its name there; a JSON log keeps numbers, booleans
---and tables what they are.
---For behaviours that `http_server` runs.
---@class dozor.http
local http = {}

---Makes a handle_call of routes: { ["GET /meters/:id"] = function(request, state, from) ... end }. `:id` is
---any text between two slashes, found in request.params.id; `*` at the end is all the rest, in
---request.params.rest. HEAD asks GET's. No route: 404; none for the method: 405.
---Escapes in parameters are resolved, so they may hold any byte, a slash too.
---`message(data, state, from, type)` takes the messages of a WebSocket, once a route has accepted it with the
---status 101; `type` is "text" or "binary". Requests are counted and timed under their route's key.
---@param routes table<string, fun(request: dozor.Request, state: any, from: dozor.From): any, any>
---@return fun(request: dozor.Request, state: any, from: dozor.From): any, any
function http.routes(routes) end

---Makes a response for handle_call or dozor.reply. Any other table is data, and is sent as JSON with status
---200. A response can be sent in messages; decoded JSON can never be one. The status 101 accepts a WebSocket.
---
---With `stream = true` the response stays open, and `body` is its first chunk. Each value cast to the
---connection is a further chunk, also one cast before the route returned. `dozor.call(connection, chunk)`
---waits until the socket has taken it, and raises if the stream has ended. The stream ends with http.close,
---with the process, or when a given `content-length` is reached. The connection ends with it.
---@param fields? dozor.Response
---@return dozor.Response
function http.response(fields) end

---A streamed response for server-sent events (HTML standard, section 9.2). Cast http.event values to the
---connection.
---@param headers? table<string, string|number|string[]> further headers
---@return dozor.Response
function http.event_stream(headers) end

---Formats one server-sent event.
---@param event dozor.ServerSentEvent
---@return string
function http.event(event) end

---A WebSocket text message, to return or to cast. A plain string is one, too, unless it answers a binary
---message. Bytes that are not UTF-8 are replaced with "?", and a warning is logged once.
---@param data string
---@return table
function http.text(data) end

---A WebSocket binary message, to return or to cast. A handle_call without http.routes receives binary
---messages in this form, with the bytes in `body`, and text messages as strings.
---@param data string
---@return table
function http.binary(data) end

---Closes a WebSocket when it is returned for a message or cast to the connection. A cast also completes a
---streamed response, which ignores the arguments.
---@param code? integer default 1000; 3000 to 4999 are for applications (RFC 6455, section 7.4)
---@param reason? string at most 123 bytes
---@return table
function http.close(code, reason) end

---Makes a route that serves the files of a folder: { ["GET /static/*"] = dozor.http.files "public" }. It
---answers 404 for anything outside the folder, also behind a symbolic link, and for names that begin with a
---dot, except .well-known. A path that ends with a slash serves index.html. Responses have an ETag; ranges
---are not supported. The route answers a file of more than 256 KiB itself, at the client's pace, and returns
---dozor.NOREPLY. Raises `bad_argument` if the folder does not exist.
---@param folder string absolute, or relative to the working directory
---@return fun(request: dozor.Request, state: any, from: dozor.From): any
function http.files(folder) end

---Sends an HTTP/1.1 request and waits for the whole response; a string is the URL of a GET. Any status is a
---normal result. Connections are reused, compressed bodies are unpacked, and the variables `https_proxy`,
---`http_proxy` and `no_proxy` apply. If the process ends while it waits, the request is cancelled.
---
---Raises `bad_argument`, or an error whose message names the method and the host but not the path:
--- - `timeout`: the response was not complete after `timeout_ms`;
--- - `connect_failed`: the name is unknown, `public_only` refused the address, connecting failed, or
---   the connection ended without a complete and valid response;
--- - `tls_failed`: the certificate is not trusted or not for this host, or the handshake failed;
--- - `too_large`: more than `max_body_bytes`, 256 KB of headers or `max_redirects`.
---
---After `timeout` and `connect_failed` the server may have processed the request. Under `dozor test` and
---`dozor sim`, `test.http` answers; without it the error is `not_in_simulation`.
---@param request string|dozor.ClientRequest
---@return dozor.ClientResponse
function http.request(request) end

---The program's own metrics, which /metrics and the dashboard show. A metric belongs to the host: all workers
---that define the same name update the same values. Defining it again with another type, other labels or
---other buckets raises `bad_argument`, as do the prefix "dozor_" and a 1001st metric. Nothing here waits.
---@class dozor.metrics
local metrics = {}

---A number that only grows. /metrics appends `_total` to its name.
---@param name string letters, digits and _
---@param options? dozor.MetricOptions
---@return dozor.Counter
function metrics.counter(name, options) end

---A number that goes up and down.
---@param name string letters, digits and _
---@param options? dozor.MetricOptions
---@return dozor.Gauge
function metrics.gauge(name, options) end

---Counts values, such as durations in seconds, by the bucket they fall into.
---@param name string letters, digits and _
---@param options? dozor.MetricOptions
---@return dozor.Histogram
function metrics.histogram(name, options) end

dozor.metrics = metrics

---@class dozor.log
local log = {}

---@param text string
---@param fields? table<string, any>
function log.debug(text, fields) end

---@param text string
---@param fields? table<string, any>
function log.info(text, fields) end

---@param text string
---@param fields? table<string, any>
function log.warn(text, fields) end

---@param text string
---@param fields? table<string, any>
function log.error(text, fields) end

---Values survive encoding and decoding: numbers with all their digits, null, empty lists. NaN and infinity
---become null, 64-bit cdata integers text.
---@class dozor.json
---@field null any a value that tables hold and messages carry; true in a condition
---@field empty_array table a new list each time, `[]` while it is empty
local json = {}

---Raises bad_argument with the path of what has no JSON form: functions, userdata, coroutines, cycles; and of
---what would make the text longer than 64 MiB.
---@param value any
---@return string
function json.encode(value) end

---Raises bad_argument with line and column. Lists are marked as json.list marks them.
---@param text string
---@return any
function json.decode(text) end

---The same table, marked as a list: `[]` while it is empty, where other empty tables are `{}`. The mark of an
---empty list survives messages.
---@param list? table default: a new one
---@return table
function json.list(list) end

---Checks and notes for `dozor sim`. Under `run` and `up` they have no effect.
---@class dozor.sim
local sim = {}

---Where the run is: faults come, all have healed, or that was long enough ago for everything to have
---recovered; nil without a simulator.
---@return "storm"|"calm"|"settled"|nil
function sim.phase() end

---The seed of this run; nil without a simulator.
---@return integer|nil
function sim.seed() end

---A line in the trace.
---@param text any
function sim.note(text) end

---Something that must be true whenever all has settled, as seen from this node: `fn` runs again and again in
---a process of its own, and may call others. The run fails when it raises, or returns false and why, or never
---returns.
---@param name string
---@param fn fun(): boolean?, string?
---@param options? { always: boolean } in the storm, too
function sim.check(name, fn, options) end

---Keeps a value for the checks, whatever becomes of this node: a promise that a caller has heard, for
---example.
---@param key string
---@param value string|number|boolean
function sim.remember(key, value) end

---The values remembered on all nodes, by key; empty without a simulator.
---@return table<string, string|number|boolean>
function sim.remembered() end

dozor.behaviors, dozor.supervisor, dozor.selectors = behaviors, supervisor, selectors
dozor.cluster, dozor.global, dozor.groups, dozor.http, dozor.log, dozor.json, dozor.sim =
  cluster, global, groups, http, log, json, sim

---Argument checks for your own behaviours and libraries. Each raises `bad_argument` (argument, expected, got)
---with the message "ARGUMENT must be EXPECTED, got VALUE". `argument` is the name that users know the value
---by, such as "options.port". None of them waits.
---@class dozor.check
dozor.check = {}

---Always raises.
---@param argument string
---@param expected string what would be valid, such as "an integer from 1 to 65535"
---@param got any
function dozor.check.fail(argument, expected, got) end

---Raises unless the value is a function.
---@param argument string
---@param value any
function dozor.check.func(argument, value) end

---Raises unless the value is a non-empty string.
---@param argument string
---@param value any
function dozor.check.text(argument, value) end

---Raises unless the value is a number of milliseconds (0 or more) or "infinity".
---@param argument string
---@param value any
function dozor.check.time(argument, value) end

---Raises unless the value is a string, a pid, a boolean or a number other than NaN: a table key that stays
---equal when it is sent in a message.
---@param argument string
---@param value any
function dozor.check.key(argument, value) end

---Raises unless the value is a number above 0.
---@param argument string
---@param value any
function dozor.check.positive(argument, value) end

---Raises unless the value is nil or a table that has only known keys. The error suggests the closest key.
---@param argument string
---@param value any
---@param known string[]
---@return table options the value itself, or an empty table for nil
function dozor.check.options(argument, value, known) end

---The known word that is closest to `word`, for a "did you mean" hint.
---@param word string
---@param known string[]
---@return string nearest
---@return integer distance the Levenshtein distance
function dozor.check.nearest(word, known) end

---The socket listener under the behaviours `tcp_server` and `http_server`, for a server behaviour of your
---own.
---@class dozor.listener
dozor.listener = {}

---Starts a listener that is linked to the calling process and runs `options.behavior` for each connection.
---Raises bad_argument, behavior_not_found, and the system's reason (such as address_in_use). Waits.
---@param options dozor.TcpServerOptions
---@param defaults? table replaces the defaults of options that the user left out
---@return dozor.Pid
function dozor.listener.start(options, defaults) end

---Stops accepting, and waits until the requests under way are answered and all connections have ended. If the
---caller is killed meanwhile, as its supervisor does after `shutdown_timeout`, the rest are cut off.
---@param listener dozor.Pid
function dozor.listener.stop(listener) end

return dozor
