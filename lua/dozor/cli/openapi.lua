--- openapi.lua - `dozor openapi`. core/cli/openapi.c runs it in a simulated host, in which the project's
--- script can start its supervisors without opening a port or a store.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local shared_specs = require "dozor.routing.shared_specs"
local http_json = require "dozor.runtime.http_json"
local openapi = require "dozor.http.openapi"
local process = require "dozor.process"
local undefined = require "dozor.runtime.release.undefined"

local M = {}

local DONE = 100 -- see core/cli/openapi.c
local SCRIPT_MS = 60000 -- of simulated time; a script may never return

local function fail(text, ...) error(text:format(...), 0) end

local function run_script(path)
  local chunk, err = loadfile(path)
  if not chunk then error(err, 0) end

  local me = process.self()
  rawset(_G, "arg", { [0] = path })
  process.spawn(function()
    local ok, reason = pcall(undefined.guard(chunk))
    process.send(me, { failure = not ok and tostring(reason) })
  end)

  local outcome = process.receive(SCRIPT_MS)
  if outcome and outcome.failure then fail("%s has failed: %s", path, outcome.failure) end
end

--- The spec of a supervisor that a cluster config starts by the name of its file.
local function spec_in_file(name)
  local spec = behaviors.get(name)
  if not (spec and behaviors.is_spec(spec)) or spec.name ~= name then return nil end

  local children = {}
  for _, child in ipairs(spec.children or {}) do
    children[child.id] = child
  end
  return { children = children, template = spec.child_template }
end

local function describe(name, script)
  local file = io.open(script)
  local is_script_pending = file ~= nil and file:close()

  --- The script runs only if the files in behaviors/ are not enough.
  local function find(look_up, key)
    local found = look_up(key)
    if found or not is_script_pending then return found end

    is_script_pending = false
    run_script(script)
    return look_up(key)
  end

  local function spec_of(supervisor)
    local spec = find(function(key) return shared_specs.get(key) or spec_in_file(key) end, supervisor)
    local text = "'%s' is exposed, but %s does not start it, and behaviors/%s.lua is not its spec"
    return spec or fail(text, supervisor, script, supervisor)
  end

  local behavior = find(behaviors.get, name)
  if not behavior then return behaviors.not_found(name) end
  local router = type(behavior) == "table" and http_json.routers[behavior.handle_call]
  if not router then return fail("the handle_call of '%s' is not the result of dozor.http.routes", name) end

  local document, problems, omitted = openapi.document(name, behavior.version or 1, router, spec_of)
  if problems[1] then fail("%s", table.concat(problems, "\ndozor: ")) end
  for _, route in ipairs(omitted) do
    io.stderr:write(("dozor: OpenAPI cannot describe the method of the route '%s'\n"):format(route))
  end
  return openapi.encode(document) .. "\n"
end

--- Writes the document to the file `output`, and stops the host.
---@param name string the behaviour
---@param script string
---@param output string
function M.run(name, script, output)
  local ok, result = pcall(describe, name, script)
  if ok then
    local file = assert(io.open(output, "w"))
    assert(file:write(result))
    assert(file:close())
  else
    io.stderr:write(("dozor: %s\n"):format(type(result) == "table" and result.message or result))
  end
  core.shutdown(ok and DONE or DONE + 1)
end

return M
