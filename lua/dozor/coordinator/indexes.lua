--- indexes.lua - builds the missing indexes of a shared supervisor's behaviours, in the background. Two
--- concurrent builds would deadlock in PostgreSQL, so a node builds only while it holds the claim of one
--- special record. No index is ever dropped here, because a node with other code may be using it.

local core = require "dozor.core"
local store = require "dozor.store.client"
local durable_options = require "dozor.store.durable_options"
local log = require "dozor.log"
local paths = require "dozor.runtime.path"
local peers = require "dozor.coordinator.peers"
local process_claims = require "dozor.coordinator.process_claims"
local tasks = require "dozor.runtime.tasks"
local util = require "dozor.runtime.util"

local M = {}

local LOCK_KEY = "<indexes>" -- no supervisor's name begins with "<"
local BUSY_MS, LONGEST_PAUSE_MS = 1000, 600000

--- Returns the distinct indexes that the registration's behaviours declare.
---@return dozor.store.Index[]
local function indexes_of(registration)
  local by_name, supervisor = {}, paths.escape(registration.name)

  local function add(child)
    if child then
      for _, names in ipairs(child.indexes or {}) do
        local index = { supervisor = supervisor, fields = {}, text = table.concat(names, ", ") }
        for i, name in ipairs(names) do
          index.fields[i] = durable_options.parse_field("indexes", name)
        end
        index.name = ("%014x"):format(core.digest(supervisor .. "\0" .. index.text))
        by_name[index.name] = index
      end
    end
  end

  add(registration.template)
  for _, child in pairs(registration.children) do
    add(child)
  end

  return util.sorted_values(by_name, "text")
end

--- Returns the results of `store.build_index`, or false if another node is building an index.
local function attempt(index)
  local ok, results = pcall(process_claims.edit, LOCK_KEY, function() return { store.build_index(index) } end)
  if not ok then return false end
  return results[1], results[2]
end

local function build(registration, index)
  local pause_ms = BUSY_MS
  while peers.me.registrations[registration.name] == registration and not peers.me.is_closed do
    local result, cause = attempt(index)
    local fields = { supervisor = registration.name, index = index.text, cause = cause }
    if result == true then return log.debug("an index is ready", fields) end
    if result then
      fields.statement = result.statement
      return log.warn(
        "this database role cannot create an index; ask an administrator to run the statement",
        fields
      )
    end

    if cause then
      log.warn("an index could not be built, and will be tried again", fields)
      pause_ms = math.min(2 * pause_ms, LONGEST_PAUSE_MS)
    end
    tasks.wait({}, pause_ms)
  end
end

--- Builds the registration's indexes one by one, and retries a build that fails. If the database role may not
--- create an index, logs the statement instead. Returns early if the registration is withdrawn.
---@param registration dozor.coordinator.Registration
function M.build(registration)
  for _, index in ipairs(indexes_of(registration)) do
    build(registration, index)
  end
end

return M
