--- cluster.lua - the three simulated nodes, and what an operator can do to them. Node A runs the test and the
--- roots of supervisor.start. Every `where` allows only B and C.

local coordinator = require "dozor.routing.coordinator"
local core = require "dozor.core"
local dozor = require "dozor"
local serve = require "dozor.control.serve"
local test = require "dozor.test"
local text = require "dozor.control.text"

local M = { A = "node-1@127.0.0.1:4001", B = "node-2@127.0.0.1:4002", C = "node-3@127.0.0.1:4003" }

local FAILOVER_MS, COMMAND_MS = 5000, 300000
local LOG_MAX_BYTES = 65536

function M.write(path, content)
  local file = assert(io.open(path, "w"))
  file:write(content)
  file:close()
end

--- Writes a release of the workers' behaviours, or of those in `codes`.
function M.install(release, codes)
  local file = assert(io.open "worker.lua")
  local source = file:read "*a"
  file:close()
  for _, code in ipairs(codes or { "plain", "durable", "saving", "checkpointed" }) do
    M.write("behaviors/" .. code .. ".lua", (source:gsub('"plain", "1"', ('"%s", "%s"'):format(code, release))))
  end
  M.release = release
end

--- Like test.eventually, whose check in every millisecond would be much of the matrix's cost.
function M.wait_until(condition)
  return test.eventually(function() return condition() or dozor.sleep(25) end, COMMAND_MS)
end

--- Calls `fn` for all items at the same time, and waits for the calls.
function M.each(items, fn)
  local left, failure = #items, nil
  for _, item in ipairs(items) do
    dozor.spawn(function()
      local ok, err = pcall(fn, item)
      left, failure = left - 1, failure or not ok and err
    end)
  end
  M.wait_until(function() return left == 0 end)
  if failure then error(failure, 0) end
end

--- Runs a command in a process of its own, as a node does. Returns { ok, code, text, json }.
function M.command(name, ...)
  local result = { text = "" }
  local client = { command = name, words = { ... }, options = { json = name == "status" or nil } }
  local flag = (client.words[#client.words] or ""):match "^%-%-([%a-]+)$"
  if flag then client.options[flag] = table.remove(client.words) ~= nil end
  function client.out(...) result.text = result.text .. text.format(...) end
  function client.json(value) result.json = value end
  function client.audit() end
  function client.read() dozor.sleep "infinity" end
  client.err = client.out
  M.each({ client }, function()
    local ok, code = pcall(serve.run, client)
    if not ok then client.err("%s\n", text.reason(code)) end
    result.ok, result.code = code == 0, ok and code or code.is_usage and 2 or 1
  end)
  return result
end

--- Runs an action of behaviors/remote.lua. Returns as pcall does.
function M.on(node, ...) return unpack(dozor.call(dozor.spawn("remote", {}, { node = node }), { ... }, COMMAND_MS)) end

function M.pid_of(path)
  local root, id, inner = path:match "^([^/]+)/([^/]+)/?(.*)$"
  local pid = dozor.whereis(dozor.address(root, id))
  if pid and inner ~= "" then return (dozor.supervisor.child(pid, inner) or {}).pid end
  return pid
end

function M.start(node, capacity)
  test.equal(test.start_node { attributes = { role = "work", capacity = capacity or 100 } }, node)
end

local function has_left(id)
  for _, node in ipairs(dozor.cluster.nodes()) do
    if node.id == id then return false end
  end
  return true
end

--- Stops the nodes together, and starts them again after the failover. The result's text is their stop's log.
function M.bounce(nodes, is_killed)
  core.sim_logged()
  M.each(nodes, function(node)
    if not is_killed then
      pcall(M.on, node, "shutdown") -- the node may be gone before it replies
      M.wait_until(function() return has_left(node) end)
    end
    test.crash_node(node)
  end)
  local log = core.sim_logged() or ""
  assert(#log < LOG_MAX_BYTES, "the simulator has cut the log short; lower CASES_PER_CLUSTER")
  dozor.sleep(FAILOVER_MS)
  for _, node in ipairs(nodes) do
    M.start(node)
  end
  return { ok = true, text = log }
end

local function has_lease(node) return dozor.call(coordinator.pid(node), { "status" }).lease.state == "valid" end

--- Makes the store unavailable to all nodes, or available again.
function M.set_outage(has_outage)
  M.each({ M.A, M.B, M.C }, function(node) assert(M.on(node, "break_store", has_outage)) end)
end

--- Makes the store unavailable to all nodes for a time. The result is ok if every node's lease has lapsed meanwhile.
function M.without_store(duration_ms)
  local nodes, result = {}, { ok = true, text = "" }
  for _, node in ipairs { M.A, M.B, M.C } do
    if has_lease(node) then table.insert(nodes, node) end -- a node with only plain children needs none
  end

  M.set_outage(true)
  dozor.sleep(duration_ms)
  for _, node in ipairs(nodes) do
    if has_lease(node) then result = { ok = false, text = node .. " has not noticed the outage" } end
  end

  M.set_outage(false)
  M.each(nodes, function(node) M.wait_until(function() return has_lease(node) end) end)
  return result
end

return M
