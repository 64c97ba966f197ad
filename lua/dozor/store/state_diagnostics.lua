--- state_diagnostics.lua - reports what a behaviour keeps in its state, but would not get back after a
--- restart. The searches are too slow for every turn, so saved_state.lua asks for one only if it has a
--- suspicion, and a suspicion that lasts is followed up only now and then.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local log = require "dozor.log"
local errors = require "dozor.runtime.errors"
local diagnostics = require "dozor.runtime.diagnostics"
local spelling = require "dozor.runtime.spelling"
local util = require "dozor.runtime.util"

local M = {}

local FIRST_SEARCHES, SEARCH_EVERY = 100, 1000

local LOST_METATABLE = "the behaviour '%s' saves %s, whose metatable a restart would lose; define that "
  .. "metatable, or its functions, in a variable at the top of a file"
local MISSPELT_FIELD = "the durable field '%s' is not set, but a similar field is; did you mean '%s'?"

---@class dozor.store.Watch shared by the processes of one behaviour on one worker
---@field name string the behaviour
---@field is_testing boolean
---@field is_durable? table<string, true> nil if the whole state is durable
---@field unset? string[] the durable fields that no search has found with a value; nil if there are none
---@field name_turns integer how many turns have ended while there were `unset` fields
---@field has_reported_metatable? true

---@param name string
---@param behavior table
---@return dozor.store.Watch
function M.new(name, behavior)
  local watch = { name = name, name_turns = 0 }
  watch.is_testing = core.crash_count() ~= false
  if behavior.durable == true then return watch end

  watch.is_durable = util.set_of(behavior.durable)
  if not behavior[behaviors.ENTITY] then watch.unset = behavior.durable end -- nobody types an entity's list
  return watch
end

local function is_search_due(watch, turns)
  return watch.is_testing or turns <= FIRST_SEARCHES or turns % SEARCH_EVERY == 0
end

local function step_to(key)
  if type(key) ~= "string" then return ("[%s]"):format(tostring(key)) end
  if #key > 64 then return ("[a key of %d bytes]"):format(#key) end
  return (key:find "^[%a_][%w_]*$" and ".%s" or "[%q]"):format(key)
end

--- Returns the path from `value` to a table in it, such as ".lines[2]", or nil.
local function path_to(value, wanted)
  if rawequal(value, wanted) then return "" end
  for key, inner in next, value do
    local rest = type(inner) == "table" and path_to(inner, wanted)
    if rest then return step_to(key) .. rest end
  end
end

--- Raises `bad_message` for a table whose metatable cannot be saved. Only reports it if the behaviour has
--- `restored`, which may set that metatable again. A path may contain data, such as a user's name, so
--- production reports only the first.
---@param watch dozor.store.Watch
---@param behavior table
---@param saved table the saved part of the state
---@param lost table
function M.refuse_metatable(watch, behavior, saved, lost)
  if watch.has_reported_metatable and not watch.is_testing then return end

  local path = "state" .. path_to(saved, lost)
  local text = LOST_METATABLE:format(watch.name, path)
  if not behavior.restored then errors.raise("bad_message", text, { path = path }) end

  watch.has_reported_metatable = true
  diagnostics.report(text)
end

--- Returns the unsaved field of the state of which the durable `field` is probably a misspelling.
local function namesake_of(watch, state, field)
  local similar = {}
  for other in next, state do
    local is_unsaved = type(other) == "string" and not watch.is_durable[other]
    if is_unsaved and math.abs(#other - #field) <= 1 then similar[#similar + 1] = other end
  end

  return spelling.meant(field, similar)
end

local function search_names(watch, state)
  local unset = {}
  for _, field in ipairs(watch.unset) do
    if state[field] == nil then
      local near = namesake_of(watch, state, field)
      if near then
        log.warn(MISSPELT_FIELD:format(field, near), { behavior = watch.name })
      else
        unset[#unset + 1] = field
      end
    end
  end

  watch.unset = unset[1] and unset
end

--- A durable field may be nil, so a misspelt one would silently save nothing. This only warns, because a
--- correct behaviour can have similar names too.
---@param watch dozor.store.Watch that has `unset` fields
---@param state table
function M.check_names(watch, state)
  watch.name_turns = watch.name_turns + 1
  if is_search_due(watch, watch.name_turns) then search_names(watch, state) end
end

return M
