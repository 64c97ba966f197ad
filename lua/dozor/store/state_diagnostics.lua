--- state_diagnostics.lua - reports what a behaviour keeps in its state, but would not get back after a
--- restart. The searches are too slow for every turn, so saved_state.lua asks for one only if it has a
--- suspicion, and a suspicion that lasts is followed up only now and then.

local core = require "dozor.core"
local behaviors = require "dozor.runtime.behaviors"
local log = require "dozor.log"
local metatables = require "dozor.store.metatables"
local diagnostics = require "dozor.runtime.diagnostics"
local spelling = require "dozor.runtime.spelling"
local util = require "dozor.runtime.util"

local M = {}

local FIRST_SEARCHES, SEARCH_EVERY = 100, 1000

local LOST_METATABLE = "the behaviour '%s' saves %s, whose metatable a restart would lose; only a table that "
  .. "has the same metatable at the same place in the initial state gets it back"
local REPEATED_TABLE = "the behaviour '%s' saves one table as both %s and %s, which a restart would turn "
  .. "into two tables; save a copy or a key in one of the places"
local MISSPELT_FIELD = "the durable field '%s' is not set, but a similar field is; did you mean '%s'?"

---@class dozor.store.Watch shared by the processes of one behaviour on one worker
---@field name string the behaviour
---@field is_testing boolean
---@field is_durable? table<string, true> nil if the whole state is durable
---@field unset? string[] the durable fields that no search has found with a value; nil if there are none
---@field name_turns integer how many turns have ended while there were `unset` fields
---@field lossy_turns integer how many turns have ended with a loss
---@field is_reported table<string, true>

---@param name string
---@param behavior table
---@return dozor.store.Watch
function M.new(name, behavior)
  local watch = { name = name, name_turns = 0, lossy_turns = 0, is_reported = {} }
  watch.is_testing = core.crash_count() ~= false
  if behavior.durable == true then return watch end

  watch.is_durable = util.set_of(behavior.durable)
  if not behavior[behaviors.ENTITY] then watch.unset = behavior.durable end -- nobody types an entity's list
  return watch
end

local function is_search_due(watch, turns)
  return watch.is_testing or turns <= FIRST_SEARCHES or turns % SEARCH_EVERY == 0
end

--- A path may contain data, such as a user's name, so production reports only one for each durable field.
---@param watch dozor.store.Watch
---@param loss dozor.store.Loss
local function report_loss(watch, loss)
  local template = loss.twin and REPEATED_TABLE or LOST_METATABLE
  local key = template .. (watch.is_durable and loss.field or "")
  if watch.is_reported[key] and not watch.is_testing then return end

  watch.is_reported[key] = true
  diagnostics.report(template:format(watch.name, loss.path, loss.twin))
end

--- Reports the metatables that are not in the shape, and the tables that occur twice.
---@param watch dozor.store.Watch
---@param shape? dozor.store.Shape
---@param saved table the saved part of the state
function M.report_losses(watch, shape, saved)
  watch.lossy_turns = watch.lossy_turns + 1
  if not is_search_due(watch, watch.lossy_turns) then return end
  metatables.find_losses(shape, saved, function(loss) report_loss(watch, loss) end)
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
