--- call.lua - `dozor call CHILD MESSAGE`: calls a process and prints its reply.

local address = require "dozor.routing.address"
local shared_specs = require "dozor.routing.shared_specs"
local find = require "dozor.inspect.find"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local serve = require "dozor.control.serve"
local show = require("dozor.runtime.printer").show
local text = require "dozor.control.text"
local timings = require "dozor.runtime.timings"

local M = {}

local KEYWORDS = { ["nil"] = true, ["true"] = true, ["false"] = true }

--- Parses the MESSAGE argument as a Lua expression. A single word is taken as a string.
local function message_of(source)
  if source:find "^[%a_][%w_]*$" and not KEYWORDS[source] then return source end

  local ok, result = pcall(nodes.query_isolated, "evaluate", source)
  local err = not ok and text.reason(result) or result.error
  if err then
    serve.refuse(
      [[the message is not a Lua value: %s; use a single word or a value such as '{ op = "add", n = 2 }']],
      err
    )
  end
  return result.value
end

local function failure_text(err)
  local code = type(err) == "table" and err.code
  if code == "call_failed" and err.reason ~= nil then return " exited: " .. text.reason(err.reason) end
  if code == "child_start_failed" and err.cause ~= nil then return " failed to start: " .. text.cause(err) end
  return ": " .. text.reason(err)
end

local function keeps_history(unit)
  local known = shared_specs.get(unit.name)
  local child = known and known.children and (known.children[unit.id] or known.template)
  local behavior = child and child.is_durable and shared_specs.behavior_of(child)
  return behavior and type(behavior.history) == "table"
end

--- Calls the process. A child with a history gets a request id, so that its history can name the caller.
local function send(client, unit, dest, message)
  if not (unit and paths.is_address(dest) and keeps_history(unit)) then return process.call(dest, message) end
  return address.call_once(dest, message, nil, nil, (client.options.user or "somebody") .. ", by dozor call")
end

--- Returns the address for a path into a subtree that is not running, if a message would start that subtree.
local function address_on_demand(path)
  local dest = "<@" .. path .. ">"
  local name, id, nested_ids = paths.parse_any_address(dest) ---@type any, any, any
  local known = nested_ids and shared_specs.get(name)
  if not (known and known.template and known.template.is_supervisor) then return nil end

  local subtree = find.maybe(paths.join(paths.escape(name), id))
  if subtree and not subtree.pid and subtree.child.status ~= "stopped" then return dest end
end

---@param client dozor.control.Client
function M.call(client)
  local word = client.words[1]
  local on_demand = address_on_demand(word)
  local target = on_demand and { path = word } or find.one(word, client.options.node)
  local message = message_of(client.words[2])

  local unit, dest = target.unit, on_demand or target.pid
  if target.local_supervisors then
    serve.refuse("%s is a shared supervisor; call one of its children", target.path)
  end
  -- A unit is called by its address, so that the call wakes it if it is sleeping.
  if unit and unit.id and target.child.status ~= "stopped" then dest = paths.address(unit.name, unit.id) end
  if not dest then
    serve.refuse("%s is not running; see dozor why %s", target.path, text.quoted(target.path))
  end

  client.audit("call", target.path, client.words[2])
  timings.begin_trace "dozor call"
  local ok, reply = pcall(send, client, unit, dest, message)
  if not ok then
    client.err("dozor: %s%s\n", target.path, failure_text(reply))
    return 1
  end

  if client.options.json then
    client.json(reply)
  else
    client.out(show(reply, "") .. "\n")
  end
  return 0
end

return M
