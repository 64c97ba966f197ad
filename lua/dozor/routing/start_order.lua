--- start_order.lua - starts the supervisors that a cluster config lists for this node: the shared ones, the
--- config's `supervisors`, and then the node's own. A list that waits for nodes or for the store holds up the
--- next one only until `expected_nodes.start_deadline`.

local core = require "dozor.core"
local expected_nodes = require "dozor.routing.expected_nodes"
local settings = require "dozor.runtime.settings"
local spawn = require "dozor.runtime.spawn"
local specs = require "dozor.runtime.spec"

local M = {}

---@class dozor.routing.ConfiguredSupervisor
---@field list "shared_supervisors"|"supervisors"|"own_supervisors"
---@field field string its place in the config, such as "nodes[3].supervisors[1]"
---@field given table|string the entry, as the config has it
---@field root? dozor.Pid|string once it has started: its pid, or the name of a shared supervisor
---@field spec? table what `given` stands for; only in the process that starts the entry
---@field spec_name? string

local LISTS = { "shared_supervisors", "supervisors", "own_supervisors" }

local config = core.configured_start and core.unpack(core.configured_start) or {} -- see core/cli/boot.h

local function root_setting(entry) return "root:" .. entry.field end

--- Returns the entries of this node's lists, in start order. Works on any worker, and does not wait.
---@return dozor.routing.ConfiguredSupervisor[]
function M.entries()
  local entries = {}
  for _, list in ipairs(LISTS) do
    local field = list == "own_supervisors" and ("nodes[%d].supervisors"):format(config.index or 0) or list
    for i, given in ipairs(config[list] or {}) do
      local entry = { list = list, field = ("%s[%d]"):format(field, i), given = given }
      entry.root = settings.get(root_setting(entry))
      entries[#entries + 1] = entry
    end
  end
  return entries
end

--- Returns the field of the first entry that has not started yet, or nil.
---@return string?
function M.first_unstarted()
  for _, entry in ipairs(M.entries()) do
    if not entry.root then return entry.field end
  end
end

--- Returns an entry's spec, and the name of that spec if the entry gives one.
---@return table, string?
local function spec_of(given)
  if type(given) == "string" then given = { given } end
  local name = given[1]
  if name == nil then return given end
  return specs.named(name, { unpack(given, 2, table.maxn(given)) }) or specs.fail_not_a_spec(name), name
end

--- Returns advice for the two mistakes that only a config can make, or "".
local function advice(entry, err, has_script)
  if err.code == "name_taken" and entry.list == "own_supervisors" then
    return "; a spec function can also give each node's supervisor a name of its own"
  end
  while type(err) == "table" and has_script do
    local is_unknown_selector = err.code == "invalid_spec" and tostring(err.field):find "node_selector$"
    if err.code == "behavior_not_found" or is_unknown_selector then
      return "; a config's supervisors start before the script, so they cannot use a name that it registers"
    end
    err = err.cause or err.reason
  end
  return ""
end

--- Starts one entry. Returns false if a pinned node is still missing at the deadline.
local function start(supervisor, entry, deadline)
  if not entry.spec then
    entry.spec, entry.spec_name = spec_of(entry.given)
  end

  local root
  if entry.list == "shared_supervisors" then
    root = require("dozor.routing.shared_supervisor").start_shared(entry.spec, entry.spec_name, deadline)
  elseif expected_nodes.await_pinned(entry.spec, deadline) then
    if core.is_stopping() then return true end
    root = supervisor.start(entry.spec)
  else
    return false
  end
  settings.set(root_setting(entry), root)
  return true
end

--- Starts the entries in order. At the deadline, a list that waits for a pinned node continues in a process
--- of its own. Returns false if the node is shutting down, which a failed start also causes.
local function start_list(supervisor, entries, deadline, has_script)
  for i, entry in ipairs(entries) do
    if core.is_stopping() then return false end
    local ok, result = pcall(start, supervisor, entry, deadline) ---@type boolean, any
    if not ok then
      local hint = type(result) == "table" and advice(entry, result, has_script) or ""
      core.shutdown(1, ("%s: %s: %s%s"):format(config.path, entry.field, tostring(result), hint))
      return false
    end

    if not result then
      local rest = { unpack(entries, i) }
      spawn.hidden(function() start_list(supervisor, rest, math.huge, has_script) end)
      break
    end
  end
  return not core.is_stopping()
end

--- Starts this node's lists, and waits for them. If a supervisor fails to start, the node shuts down with
--- exit code 1.
---@param supervisor table the module `dozor.supervisor`, which is in a higher layer
---@param has_script boolean
---@return boolean may_go_on false if the node is shutting down
function M.run(supervisor, has_script)
  local by_list = {}
  for _, entry in ipairs(M.entries()) do
    by_list[entry.list] = by_list[entry.list] or {}
    table.insert(by_list[entry.list], entry)
  end

  for _, list in ipairs(LISTS) do
    local entries = by_list[list]
    local deadline = entries and expected_nodes.start_deadline()
    if entries and not start_list(supervisor, entries, deadline, has_script) then return false end
  end
  return true
end

return M
