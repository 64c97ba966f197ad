--- node_command.lua - builds the command line of each node of `dozor up` from a validated cluster config.

local append = require("dozor.runtime.util").append
local sorted_keys = require("dozor.runtime.util").sorted_keys
local uv = require "luv"

local M = {}

--- Resolves a relative path against the directory of the config file.
local function beside(config_path, path)
  if path:find "^/" then return path end
  return (config_path:match "^.*/" or "./") .. path
end

--- Returns the value of --store. All nodes share one store, so that a process finds its state on any node. In
--- a directory, the store is a file named after the config. A database URL goes in the boot message instead.
local function store_of(config_path, typed, configured)
  local where = typed or configured or "dozor-state"
  if where:find("://", 1, true) then return nil end
  if where == "memory" then return where end
  local name = config_path:gsub("^.*/", ""):gsub("(.)%.lua$", "%1")
  return ("shared:%s/%s"):format(typed or beside(config_path, where), name)
end

--- Gives each node the port after the previous node's. Port 0 stays 0, so that every node picks a free port.
local function address_of(address, index)
  local host, port = address:match "^(.*):(.*)$"
  return ("%s:%d"):format(host, tonumber(port) == 0 and 0 or port + index - 1)
end

--- Returns one node's host options, as option -> value. Options on the command line override the config.
local function host_options(plan, index)
  local host, options, typed = plan.config.host or {}, {}, {}
  for name, value in pairs(host) do
    options["--" .. name:gsub("_", "-")] = tostring(value)
  end
  for i = 1, #plan.options, 2 do
    typed[plan.options[i]] = plan.options[i + 1]
    options[plan.options[i]] = plan.options[i + 1]
  end
  options["--store"] = store_of(plan.path, typed["--store"], host.store)
  for _, name in ipairs { "--metrics", "--dashboard" } do
    options[name] = options[name] and address_of(options[name], index)
  end
  return options
end

--- Returns a node's arguments: run --boot-fd 3 [option...] [-- script arg...]
---@param plan dozor.cli.UpPlan
---@param index integer the node's position in the config
---@return string[]
function M.words(plan, index)
  local node, words = plan.config.nodes[index], { "run", "--boot-fd", "3" }
  local options = host_options(plan, index)
  for _, name in ipairs(sorted_keys(options)) do
    append(words, { name, options[name] })
  end
  append(words, { "--boot-config", plan.path })
  local default = uv.fs_stat(beside(plan.path, "behaviors"))
  local folders = {}
  if default and default.type == "directory" then folders[1] = "behaviors" end
  append(folders, plan.config.behaviors or {})
  append(folders, node.behaviors or {})
  for _, folder in ipairs(folders) do
    append(words, { "--behaviors", beside(plan.path, folder) })
  end
  for _, plugin in ipairs(plan.config.plugins or {}) do
    append(words, { "--plugin", beside(plan.path, plugin) })
  end
  if node.script then
    append(words, { "--", beside(plan.path, node.script) })
    append(words, node.args or {})
  end
  return words
end

return M
