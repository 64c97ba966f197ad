--- config.lua - evaluates a cluster config, a supervisor spec or a behaviour before there is a host. The code
--- may use those functions of dozor that need no host.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local errors = require "dozor.runtime.errors"
local spec = require "dozor.runtime.spec"

local M = {}

local PURE = {
  check = true,
  now = true,
  node = true,
  json = true,
  log = true,
  http = true,
  ["behaviors.register"] = true,
  ["selectors.register"] = true,
}

local function refuse(name)
  return function()
    error(("dozor.%s cannot be called while the cluster config is being loaded"):format(name), 2)
  end
end

--- Stands in for behaviors.get. A ready behaviour needs no host to be found, and files commonly get one at
--- their top for its client functions.
local function get_ready(name)
  local source = core.embedded("behaviors/" .. tostring(name))
  if not source then
    error("dozor.behaviors.get cannot be called while the cluster config is being loaded", 2)
  end
  return assert(loadstring(source, ("=[builtin]/%s.lua"):format(name)))()
end

--- Functions that need a host raise; values can be read.
local function restrict(module, path)
  for name, value in pairs(module) do
    local field = path .. name
    if not PURE[field] then
      if type(value) == "function" then
        module[name] = field == "behaviors.get" and get_ready or refuse(field)
      elseif type(value) == "table" then
        restrict(value, field .. ".")
      end
    end
  end
end

--- Where the file's globals are, and a function that tells the first one written.
local function environment()
  local first
  local function note(_, key, value)
    if rawget(_G, key) == nil and not first then
      local at = debug.getinfo(2, "Sl")
      first = ("%s:%d: assignment to undeclared global '%s' (missing 'local'?)"):format(
        at.short_src,
        at.currentline,
        tostring(key)
      )
    end
    rawset(_G, key, value)
  end
  return setmetatable({}, { __index = _G, __newindex = note }), function() return first end
end

local function trace(err)
  if (getmetatable(err) or {}).__tostring then
    err = tostring(err)
  elseif type(err) ~= "string" then
    err = errors.reason_text(errors.reason(err, "", false))
  end
  return debug.traceback(err, 2)
end

--- Does the text return no value? Then more could stand behind it.
local function is_script(text) return loadstring(text:gsub("^#", "--#") .. "\nlocal _\n") ~= nil end

local SPEC = { "children", "child_template", "strategy", "nodes" }
local BEHAVIOR = { "init", "handle_call", "handle_cast", "handle_info", "terminate" }

local function has_any(value, fields)
  for _, name in ipairs(fields) do
    if value[name] ~= nil then return true end
  end
end

--- The problems of a behaviour's table, one text each.
local function problems_of(path, value)
  local problems = {}
  behaviors.check_behavior(path, value, function(err) problems[#problems + 1] = err.message end)
  return problems
end

--- Reads a file. Returns its kind ("script", which is not run, "config", "behavior", "function" or "value")
--- and its value, for a behaviour the list of its errors; or nil and why it cannot be read.
---@param path string
---@param text string
---@return string? kind
---@return any value
function M.file(path, text)
  local chunk, err = loadfile(path)
  if not chunk then return nil, err end
  if is_script(text) then return "script" end
  local globals, written = environment()
  local ok, value = xpcall(setfenv(chunk, globals), trace)
  if not ok then return nil, value end
  local is_table = type(value) == "table"
  if is_table and value.nodes ~= nil then return "config", value end
  if written() then return nil, written() end
  if type(value) == "function" then return "function" end
  if is_table and has_any(value, BEHAVIOR) and not has_any(value, SPEC) then
    return "behavior", problems_of(path, value)
  end
  if not is_table or value.children == nil and value.child_template == nil then return "value", value end
  ok, value = pcall(spec.prepare, value)
  if not ok then return nil, ("%s: %s"):format(path, tostring(value)) end
  return "value", value
end

--- The value of an expression, or of a chunk that returns one. A text that begins like a table is read as an
--- expression only, and gets that error.
---@param text string
---@return string? kind
---@return any value
function M.text(text)
  local chunk, err = loadstring("return " .. text, "=lua")
  if not chunk and not text:find "^%s*{" then
    chunk, err = loadstring(text, "=lua")
  end
  if not chunk then return nil, err end
  local ok, value = xpcall(chunk, trace)
  if not ok then return nil, value end
  return "config", value
end

restrict(require "dozor", "")

return M
