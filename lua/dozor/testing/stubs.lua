--- stubs.lua - `test.stub` and `test.http`: replaces modules on every worker of every node with proxies,
--- whose functions run in the Lua state of the test.
---
--- The test publishes a description of each stub. Simulated nodes read it from a file that they all share, so
--- a node that starts later gets the stub before it loads any code. With the real clock there is one node,
--- and the description is one of its settings. A worker applies either in `runtime_settings.catch_up`.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local binding = require "dozor.runtime.binding"
local cluster = require "dozor.cluster"
local compute_client = require "dozor.compute.client"
local errors = require "dozor.runtime.errors"
local http_client = require "dozor.http.client"
local process = require "dozor.process"
local core_request = require "dozor.runtime.request"
local runtime_settings = require "dozor.runtime.settings"
local sim_file = require "dozor.store.sim_file"
local spawn = require "dozor.runtime.spawn"
local util = require "dozor.runtime.util"

local M = {}

local SERVER = "dozor.stubs" -- the registered name of the process that runs the functions
local HTTP = "" -- the stub that holds the handler of test.http; no module has this name
local CANNOT_WAIT = "a call of a stub waits for the test, which is not possible inside table.sort, "
  .. "string.gsub, a callback or dozor.compute; for a computation, stub its own module"

local function pack(...) return { n = select("#", ...), ... } end

--- Describes a value from the test's Lua state, in a form that can be sent to another Lua state. Plain data
--- is copied. A function, or a table that contains functions, stays in the test's list `held`, and is
--- represented by its index there.
---@class dozor.testing.Shape
---@field value? any a value without functions
---@field fn? integer the index of a function
---@field object? integer the index of a table that contains functions
---@field fields? table<any, dozor.testing.Shape> the object's fields; omitted if they were already described
---@field init? dozor.testing.Shape the `init` of a stub that can replace a C behaviour; see `holding_state`

-- ---------------------------------------------------------------------------------------- the test's side --

local held, stubs, server = {}, {}, nil

--- Returns a table's own and inherited fields, without metamethods.
local function fields_of(object)
  local fields, meta = {}, getmetatable(object)
  if type(meta) == "table" and type(meta.__index) == "table" and meta.__index ~= object then
    fields = fields_of(meta.__index)
  end

  for key, value in pairs(object) do
    if not tostring(key):find "^__" then fields[key] = value end
  end
  return fields
end

local function has_functions(value, seen)
  if type(value) ~= "table" or seen[value] then return type(value) == "function" end
  seen[value] = true
  for _, field in pairs(fields_of(value)) do
    if has_functions(field, seen) then return true end
  end
  return false
end

local function export(value, numbers)
  if not has_functions(value, {}) then return { value = value } end
  if numbers[value] then return { object = numbers[value] } end

  held[#held + 1] = value
  if type(value) == "function" then return { fn = #held } end

  local shape = { object = #held, fields = {} }
  numbers[value] = #held
  for key, field in pairs(fields_of(value)) do
    shape.fields[key] = export(field, numbers)
  end
  return shape
end

--- Wraps the `init` of a stub that may replace a C behaviour, so that the state that `init` returns stays in
--- the test's Lua state. The wrapper stores that state in `held`, and returns its index. If the wrapper
--- returned the state itself, the behaviour's process would get a copy, and the changes that the stub's other
--- callbacks make to the state would be lost.
local function holding_state(init)
  return function(...)
    local state = init(...)
    held[#held + 1] = state or false
    return #held
  end
end

local function run(msg, from)
  for position, number in pairs(msg.objects) do
    msg.args[position] = held[number]
  end

  local results = pack(pcall(held[msg.fn], unpack(msg.args, 1, msg.args.n)))
  for i = 1, results.n do
    results[i] = export(results[i], {})
  end

  local ok, err = pcall(process.reply, from, results)
  if not ok then process.reply(from, { n = 2, { value = false }, { value = err } }) end
end

--- Each call runs in its own process, because a stub may sleep to imitate a slow service.
local serving = {
  init = function() return {} end,
  handle_call = function(msg, _, from)
    process.spawn(function() run(msg, from) end)
    return process.NOREPLY
  end,
}

-- ------------------------------------------------------------------------------------------- the proxies --

local numbers = setmetatable({}, { __mode = "k" }) -- proxy table -> the index of its object in `held`
local import

--- Calls a function in the test's Lua state. Returns the results of the pcall there.
---@return boolean ok
---@return any ...
local function call(node, fn, timeout_ms, ...)
  local args, objects = pack(...), {}
  for i = 1, args.n do
    if numbers[args[i]] then
      objects[i] = numbers[args[i]]
      args[i] = nil
    end
  end

  local dest = node and { name = SERVER, node = node } or SERVER
  local ok, results = pcall(process.call, dest, { fn = fn, args = args, objects = objects }, timeout_ms)
  if not ok and results.code == "cannot_wait" then errors.raise("cannot_wait", CANNOT_WAIT) end
  if not ok then error(results, 0) end

  for i = 1, results.n do
    results[i] = import(results[i], node, {})
  end
  return unpack(results, 1, results.n)
end

local function unwrap(ok, ...)
  if not ok then error((...), 0) end
  return ...
end

function import(shape, node, objects)
  if shape.fn then
    return function(...) return unwrap(call(node, shape.fn, "infinity", ...)) end
  end
  if not shape.object then return shape.value end

  local object = objects[shape.object] or {}
  objects[shape.object] = object
  numbers[object] = shape.object
  for key, field in pairs(shape.fields or {}) do
    object[key] = import(field, node, objects)
  end
  return object
end

-- -------------------------------------------------------------------------------------- replacing modules --

---@class dozor.testing.Stub
---@field value any the proxy
---@field is_local boolean this node has created the stub
---@field pcall fun(key: string, timeout_ms: dozor.Time, ...): boolean, ... calls one of its functions

local active = {} ---@type table<string, dozor.testing.Stub>
local undo = {} -- functions that restore the real modules, oldest first
local stand_ins = {} -- name -> the table that `require` returned while the real module was not loaded

local function set_fields(target, fields, meta)
  for key in pairs(target) do
    rawset(target, key, nil)
  end
  for key, value in pairs(fields) do
    rawset(target, key, value)
  end
  debug.setmetatable(target, meta)
end

local function current(name) return active[name] and active[name].value or require(name) end

--- Patches a module in place, because behaviours hold modules in locals and stay loaded between tests. For
--- the same reason, each patched function looks up the current stub when it is called.
local function patch(target, name, base)
  local fields, meta, proxy = util.merge({}, target), debug.getmetatable(target), active[name].value
  undo[#undo + 1] = function()
    set_fields(target, fields, meta)
    numbers[target] = nil
  end

  for key, value in pairs(proxy) do
    base[key] = value
    if type(value) == "function" then base[key] = function(...) return current(name)[key](...) end end
  end
  set_fields(target, base)
  numbers[target] = numbers[proxy]
end

local function replace_module(name)
  local real, proxy = package.loaded[name], active[name].value
  undo[#undo + 1] = function() package.loaded[name] = real end

  if type(proxy) == "function" then
    package.loaded[name] = function(...) return current(name)(...) end
    return
  end

  stand_ins[name] = stand_ins[name]
    or setmetatable({}, { __index = function(_, k) return require(name)[k] end })
  patch(stand_ins[name], name, {})
  if type(real) ~= "table" then
    package.loaded[name] = stand_ins[name]
  elseif real ~= stand_ins[name] then
    patch(real, name, {})
  end
end

--- Patches a behaviour. Callbacks and client functions that the stub does not define are left unchanged.
local function replace_behavior(name)
  local behavior = type(active[name].value) == "table" and behaviors.get(name)
  if type(behavior) == "table" then patch(behavior, name, util.merge({}, behavior)) end
end

--- Replaces a whole C behaviour with a stub, even if the behaviour's plug-in is loaded later. Each process of
--- the behaviour holds only a proxy for its state. The real state, which the stub's `init` has returned,
--- stays in the test's Lua state. When the process passes the proxy to one of the stub's callbacks, the
--- callback receives the real state.
local function replace_c_behavior(name, init)
  local function set(stub)
    binding.c_stubs[name] = stub
    assert(core.behavior_set_stubbed(name, stub ~= nil))
    if core.c_behavior(name) then core.behavior_forget(name) end
  end

  local stub = util.merge({}, active[name].value)
  function stub.init(...)
    local state = {}
    numbers[state] = init(...)
    return state
  end

  undo[#undo + 1] = set
  set(stub)
end

--- Applies one published entry to this Lua state. An entry without a name removes all stubs. If several
--- simulated nodes stub the same module, each of them uses its own stub.
---@param entry { name?: string, node?: string, shape?: dozor.testing.Shape }
function M.apply(entry)
  local name, is_local = entry.name, entry.node == core.node()
  if not name then
    for i = #undo, 1, -1 do
      undo[i]()
    end
    active = {}
    undo = {}
    http_client.handler = nil
  elseif is_local or not (active[name] and active[name].is_local) then
    local node = not is_local and entry.node or nil
    local function call_field(key, ...) return call(node, entry.shape.fields[key].fn, ...) end
    active[name] = { value = import(entry.shape, node, {}), is_local = is_local, pcall = call_field }

    if name == HTTP then
      http_client.handler = function(timeout_ms, sent) return call(node, entry.shape.fn, timeout_ms, sent) end
    else
      replace_module(name)
      replace_behavior(name)
      if entry.shape.init then replace_c_behavior(name, import(entry.shape.init, node, {})) end
    end
  end

  compute_client.stubs = active
end

local unread = {}
local file = core.simulated and sim_file.open("stubs", function(entry) unread[#unread + 1] = entry end)

--- Applies what the simulated nodes have published since the last call.
function M.catch_up()
  assert(file):catch_up()
  while unread[1] do
    M.apply(table.remove(unread, 1))
  end
end

-- --------------------------------------------------------------------------------------------- publishing --

--- The body of "@stubs". Applies the published stubs on this worker or, with `all`, on all of this node's.
---@param all? boolean
function M.refresh(all)
  runtime_settings.catch_up()
  if not all then return end
  for _, worker in ipairs(core_request.call(core.system(), core_request.STATS_HOST).workers) do
    pcall(spawn.hidden, "@stubs", {}, { worker = worker.index }) -- an extra worker may have exited
  end
end

local function refresh_node(id)
  local ref = process.monitor(assert(spawn.hidden("@stubs", { true }, { node = id })))
  process.receive(nil, { ref = ref })
end

local published = 0

--- Publishes an entry to all workers. Under `dozor sim`, other nodes apply it when they next load code.
local function publish(entry)
  published = published + 1
  if file then
    file:add(entry, true)
  else
    core.set_everywhere(("stub:%s %d"):format(core.self(), published), entry)
  end

  M.refresh(true)
  if not package.loaded["dozor.testing.runner"] then return end
  for _, node in ipairs(cluster.nodes()) do
    if node.id ~= core.node() then pcall(refresh_node, node.id) end
  end
end

--- Replaces a module until `clear` is called. If `name` is nil, stubs HTTP requests instead. May wait.
---@param name string?
---@param value table|function
function M.set(name, value)
  if not (server and process.alive(server)) then
    server = spawn.hidden(serving)
    process.register(SERVER, server)
  end

  name = name or HTTP
  stubs[name] = export(value, {})
  local init = type(value) == "table" and fields_of(value).init
  if type(init) == "function" then stubs[name].init = export(holding_state(init), {}) end
  publish { name = name, node = core.node(), shape = stubs[name] }
end

--- Publishes the stubs again. Call it when the node's id has changed because it joined a cluster.
function M.republish()
  for name, shape in pairs(stubs) do
    publish { name = name, node = core.node(), shape = shape }
  end
end

--- Removes all stubs.
function M.clear()
  if not next(stubs) then return end
  held, stubs = {}, {}
  publish {}
end

return M
