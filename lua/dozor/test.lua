--- test.lua - `require "dozor.test"`: the functions for a project's tests, which `dozor test` runs with
--- testing/runner.lua.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local check = require "dozor.check"
local cluster = require "dozor.cluster"
local http_client = require "dozor.http.client"
local http_json = require "dozor.runtime.http_json"
local json = require "dozor.json"
local ports = require "dozor.runtime.ports"
local printer = require "dozor.runtime.printer"
local process = require "dozor.process"
local util = require "dozor.runtime.util"

local M = {}

local EVENTUALLY_MS = 60000

-- ----------------------------------------------------------------------------------------------- failures --

--- The location of the innermost stack frame in the user's code, such as "tests/meter_test.lua:12".
local function place()
  for level = 3, 50 do
    local info = debug.getinfo(level, "Sl")
    if not info then return "?" end
    if info.currentline > 0 and info.short_src:sub(1, 7) ~= "[dozor]" then
      return info.short_src .. ":" .. info.currentline
    end
  end
end

local function fail(message)
  local err = core.make_error("call_failed", message, { code = "test_failed", at = place() })
  local runner = package.loaded["dozor.testing.runner"]
  if runner then runner.note_failure(err) end
  error(err, 0)
end

--- Returns the path of the first difference between two values, such as ".items[2]"; nil if they are equal.
--- NaN is considered equal to NaN.
local function difference(a, b, path)
  if a == b or (a ~= a and b ~= b) then return nil end
  if type(a) ~= "table" or type(b) ~= "table" then return path end

  local keys = printer.keys(a)
  for key in pairs(b) do
    if a[key] == nil then keys[#keys + 1] = key end
  end

  for _, key in ipairs(keys) do
    local step = type(key) == "string" and "." .. key or ("[%s]"):format(printer.show(key))
    local found = difference(a[key], b[key], path .. step)
    if found then return found end
  end
end

-- --------------------------------------------------------------------------------------------- for a test --

--- Fails the test unless the values are equal. Tables are compared by their contents.
---@param got any
---@param expected any
function M.equal(got, expected)
  local at = difference(got, expected, "")
  if not at then return end

  local where = at == "" and "" or "\nfirst difference at " .. at
  fail(("expected  %s\ngot       %s%s"):format(printer.show(expected), printer.show(got), where))
end

--- Fails the test unless `fn(...)` raises an error whose text contains `expected`. Returns the error.
---@param expected string
---@param fn function
---@return any err
function M.raises(expected, fn, ...)
  check.text("expected", expected)
  check.func("fn", fn)

  local ok, err = pcall(fn, ...)
  if ok then fail(("expected  an error with %s\ngot       none"):format(printer.show(expected))) end
  if not tostring(err):find(expected, 1, true) then
    fail(("expected  an error with %s\ngot       %s"):format(printer.show(expected), tostring(err)))
  end
  return err
end

--- Calls `fn` repeatedly until it returns a truthy value, and returns that value.
---@param fn function
---@param timeout_ms? number default 60000
---@return any
function M.eventually(fn, timeout_ms)
  check.func("fn", fn)

  local ends = core.now() + (timeout_ms or EVENTUALLY_MS)
  while true do
    local value = fn()
    if value then return value end
    if core.now() >= ends then
      fail(("still %s after %g ms"):format(tostring(value), timeout_ms or EVENTUALLY_MS))
    end
    process.sleep(1)
  end
end

--- Allows the crashes whose error contains this text, on all nodes, until the test or the run ends.
---@param text string
function M.expect_crash(text)
  check.text("text", text)
  if not core.expect_crash(text) then
    error("expect_crash works only under `dozor test` and `dozor sim`", 2)
  end

  local runner = package.loaded["dozor.testing.runner"]
  if runner then runner.note_expected_crash(text) end
end

-- -------------------------------------------------------------------------------------------- saved state --

--- Gives an entity a saved state. See _meta/test.lua.
---@param address dozor.Address
---@param saved dozor.TestSaved
function M.restore(address, saved)
  local runner = package.loaded["dozor.testing.runner"]
  if not runner then error("restore works only in a test of `dozor test`", 2) end
  runner.saved.restore(address, saved)
end

--- Reads a JSON file in the directory of the running test's file. See _meta/test.lua.
---@param name string
---@return any
function M.read_json(name)
  check.text("name", name)
  local runner = package.loaded["dozor.testing.runner"]
  if not runner then error("read_json works only in a test of `dozor test`", 2) end
  return runner.saved.read_json(name:find "^/" and name or runner.directory() .. name)
end

-- -------------------------------------------------------------------------------------------- other nodes --

local function record(number)
  for _, node in ipairs(cluster.nodes()) do
    if node.name == "node-" .. number then return node end
  end
end

--- Makes the test's node start a cluster. This is delayed until a second node is needed, because heartbeats
--- would give a single node work to do whenever the simulated clock advances.
local function join()
  local id = "node-1@127.0.0.1:4001"
  if cluster.status() ~= "running" then
    cluster.start { node_name = "node-1", host = "127.0.0.1", port = 4001 }
    ports.stubs.republish()
  end
  if core.node() ~= id then error("start_node() cannot be used in a test that starts its own cluster", 3) end
end

local function need_simulator()
  if not core.simulated then
    error("extra nodes need the simulated clock: run dozor test without --real-time", 3)
  end
end

--- Starts another node, and waits until it has joined the cluster. The new node has the same behaviours, and
--- runs every shared supervisor that the test starts, earlier or later. It is stopped when the test ends.
---@param options? { attributes?: table<string, any> }
---@return string node_id
function M.start_node(options)
  local attributes = check.options("options", options, { "attributes" }).attributes
  if attributes ~= nil and (type(attributes) ~= "table" or attributes[1] ~= nil) then
    check.fail("options.attributes", 'a table such as { role = "edge" }', attributes)
  end
  local packed = attributes and next(attributes) and core.pack(attributes, "options.attributes")

  need_simulator()
  join()
  for number = 2, 8 do
    if not record(number) then
      core.sim_power(number - 1, true, packed)
      M.eventually(function() return record(number) and record(number).status == "up" end)
      local runner = package.loaded["dozor.testing.runner"]
      if runner then runner.start_shared_on(record(number).id) end
      return record(number).id
    end
  end
  error("a test can have at most 8 nodes", 2)
end

--- Crashes a node without any cleanup, and waits until this node has declared it down.
---@param node_id string
function M.crash_node(node_id)
  need_simulator()
  local number = tonumber(tostring(node_id):match "^node%-(%d)@")
  if not number or number < 2 then check.fail("node_id", "a node returned by start_node()", node_id) end

  core.sim_power(number - 1, false)
  M.eventually(function() return not record(number) end)
end

-- -------------------------------------------------------------------------------------- the outside world --

local RESPONSE_FIELDS = { status = true, headers = true, body = true, json = true }

local unescaped = util.percent_decode

--- Adds the fields that `http_server` derives from a path with its query.
local function parse_target(request, target)
  local path, query = target:match "^([^?#]*)%??([^#]*)"
  request.path = path == "" and "/" or unescaped(path)
  request.raw_path = path:find "%%" and path or nil
  request.raw_query = query ~= "" and query or nil
  request.query = require("dozor.http.forms").decode(query)
  return request
end

--- Adds the fields that a request to `http_server` has, so that `dozor.http.routes` can be a handler.
local function parse_url(request)
  local authority, target = request.url:match "^%a+://([^/?#]*)(.*)"
  request.host = authority:gsub("^.*@", "")
  return parse_target(request, target)
end

local function lower_headers(headers)
  local lowered = {}
  for name, value in pairs(headers or {}) do
    lowered[name:lower()] = type(value) == "number" and core.format_number(value) or value
  end
  return lowered
end

local function is_response(reply)
  if reply[true] == "response" then return true end -- made by dozor.http.response
  for key in pairs(reply) do
    if not RESPONSE_FIELDS[key] then return false end
  end
  return next(reply) ~= nil and (reply.status == nil or type(reply.status) == "number")
end

--- Converts the result of a `test.http` handler to `{ status =, headers =, body = }`.
local function response_of(reply)
  if reply == nil then return nil end
  if type(reply) == "string" then reply = { body = reply } end
  if type(reply) ~= "table" then check.fail("the result of handler", "a table or a string", reply) end
  if not is_response(reply) then reply = { json = reply } end

  local headers, body = lower_headers(reply.headers), reply.json
  if body == nil and type(reply.body) == "table" then body = reply.body end
  if body ~= nil then
    headers["content-type"] = headers["content-type"] or "application/json"
    body = json.encode(body)
  else
    body = tostring(reply.body or "")
  end
  return { status = reply.status or 200, headers = headers, body = body }
end

local function replace(name, value)
  local runner = package.loaded["dozor.testing.runner"]
  if not (runner or core.simulated) then error("stubs work only under `dozor test` and `dozor sim`", 3) end
  ports.stubs.set(name, value)
  if runner then runner.note_stub(name, value) end
end

--- Makes `handler` respond to `dozor.http.request` on all nodes, until the test ends. Waits.
---@param handler fun(request: dozor.TestRequest): any
function M.http(handler)
  check.func("handler", handler)
  replace(nil, function(request) return response_of((handler(parse_url(request)))) end)
end

--- Replaces a module on all nodes until the test ends. Waits.
---@param module string
---@param value table|function
function M.stub(module, value)
  if type(module) ~= "string" or module == "" or module == "dozor" or module:find "^dozor%." then
    check.fail("module", "the name of a module or a behaviour that is not part of dozor's API", module)
  end
  if type(value) ~= "table" and type(value) ~= "function" then
    check.fail("value", "a table or a function", value)
  end
  replace(module, value)
end

-- ------------------------------------------------------------------------------------------------- routes --

local REQUEST_OPTIONS = { "headers", "body", "json", "form", "files", "args", "timeout_ms", "keep_nulls" }
local MAX_BODY_BYTES = 15 * 2 ^ 20 -- the request must fit into one message

local function json_of(headers, body, decode)
  local content_type = headers["content-type"]
  if type(content_type) == "table" or not http_json.is_json(content_type) then return nil end
  local ok, value = pcall(decode, body)
  if ok then return value end
end

--- Returns the bytes that a client would send.
local function write_request(line, options)
  if not tostring(line):find "^%u+ /%S*$" then
    check.fail("request", 'a method and a path, as in "GET /orders?after=7"', line)
  end
  if options.body ~= nil and (type(options.body) ~= "string" or options.json ~= nil) then
    check.fail("options.body", "a string, or omitted when options.json is set", options.body)
  end

  local headers, body = http_client.read_headers(options.headers), options.body or ""
  if options.json ~= nil then
    headers["content-type"] = headers["content-type"] or "application/json"
    body = json.encode(options.json)
  end
  if options.form ~= nil or options.files ~= nil then
    if body ~= "" then check.fail("options", "either a form and files, or a body, or json", options) end
    body, headers["content-type"] =
      require("dozor.http.test_form").encode(options.form or {}, options.files or {})
  end
  if #body > MAX_BODY_BYTES then
    local advice = "a body of at most 15 MiB; to test an upload's limit, lower its max_bytes"
    check.fail("options", advice, #body)
  end

  headers.host = headers.host or "127.0.0.1"
  headers["content-length"] = body ~= "" and #body or nil

  local lines = { util.percent_encode(line, "[\128-\255]") .. " HTTP/1.1" }
  for _, name in ipairs(util.sorted_keys(headers)) do
    lines[#lines + 1] = name .. ": " .. headers[name]
  end
  return table.concat(lines, "\r\n") .. "\r\n\r\n" .. body
end

local function read_response(bytes, decode)
  local status, head, body = bytes:match "^HTTP/1%.1 (%d+)(.-)\r\n\r\n(.*)$"
  local headers = http_client.parse_head(head)
  for _, name in ipairs { "date", "connection", "content-length" } do -- the server's own
    headers[name] = nil
  end
  return { status = tonumber(status), headers = headers, body = body, json = json_of(headers, body, decode) }
end

--- Passes a request to a new process. Returns the process, whether it has replied, and its reply or error.
local function call_handler(behavior, message, options)
  local args = util.append({}, options.args or {})
  args[#args + 1] = { pid = process.self(), peer = "127.0.0.1:1" }
  local connection = process.spawn(behavior, args)

  local ok, reply = pcall(process.call, connection, message, options.timeout_ms or EVENTUALLY_MS)
  if not ok and reply.code == "timeout" and not core.is_refusal(reply) then
    process.kill(connection)
    error(reply, 0)
  end
  return connection, ok, reply
end

--- Sends one request to a behaviour, as `http_server` would. See _meta/test.lua.
---@param behavior string
---@param request string
---@param options? dozor.TestRequestOptions
---@return dozor.TestResponse
function M.request(behavior, request, options)
  check.text("behavior", behavior)
  options = check.options("options", options, REQUEST_OPTIONS)
  local decode = http_json.decoder("options.keep_nulls", options.keep_nulls)

  local bytes = write_request(request, options)
  local is_router = http_json.routers[behaviors.get(behavior).handle_call] ~= nil

  local function respond(ok, reply) return core.http_respond(bytes, is_router, core.pack(reply), not ok) end

  local own_trace = core.trace()
  local message, is_refusal = core.http_parse(bytes, is_router)
  if is_refusal then return read_response(respond(true, message), decode) end

  local connection, ok, reply = call_handler(behavior, message, options)
  core.set_trace(own_trace)

  local response, is_open = respond(ok, reply)
  if not is_open then pcall(process.stop, connection) end -- it may have crashed
  return read_response(response, decode)
end

local WEBSOCKET_OPTIONS = { "headers", "protocols", "args", "timeout_ms" }

local function upgrade_headers(options)
  local headers = {
    connection = "upgrade",
    upgrade = "websocket",
    ["sec-websocket-version"] = "13",
    ["sec-websocket-key"] = ("A"):rep(22) .. "==",
  }
  if options.protocols ~= nil then
    require("dozor.http.protocols").check("options.protocols", options.protocols)
    headers["sec-websocket-protocol"] = table.concat(options.protocols, ", ")
  end
  return util.merge(headers, http_client.read_headers(options.headers))
end

--- Opens a WebSocket to a behaviour, as a client of `http_server` would. See _meta/test.lua.
---@param behavior string
---@param request string
---@param options? dozor.TestSocketOptions
---@return dozor.TestSocket? socket, dozor.TestResponse response
function M.websocket(behavior, request, options)
  check.text("behavior", behavior)
  options = check.options("options", options, WEBSOCKET_OPTIONS)
  if not tostring(request):find "^GET " then
    check.fail("request", 'GET and a path, as in "GET /live"', request)
  end
  if not behaviors.has(behavior) then behaviors.not_found(behavior) end

  local upgrade = write_request(request, { headers = upgrade_headers(options) })
  local open = require("dozor.http.test_socket").open
  local bytes, socket = open(behavior, options.args or {}, upgrade, options.timeout_ms or EVENTUALLY_MS)

  local response = read_response(bytes, core.json_decode_omitting_nulls)
  if socket then
    socket.protocol = response.headers["sec-websocket-protocol"] --[[@as string?]]
  end
  return socket, response
end

return setmetatable(M, {
  __call = function(_, name, fn)
    check.text("name", name)
    check.func("fn", fn)

    local runner = package.loaded["dozor.testing.runner"]
    if not runner then error("test files must be run with `dozor test`", 2) end
    runner.collect(name, fn)
  end,
})
