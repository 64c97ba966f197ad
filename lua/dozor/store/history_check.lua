--- history_check.lua - the simulator's own check of histories. It follows the saves that the simulated store
--- commits, with its own bookkeeping, and fails the run if a history gets a gap or a duplicate, or if its
--- rows are left without a record.

local core = require "dozor.core"

local M = {}

local NAME = "every history has no gap and no duplicate"

local function fail(text, ...) core.sim_failed(core.sim_check(NAME), text:format(...)) end

--- Checks a save, and updates `last_seqs`.
---@param last_seqs table<string, integer> by history id
---@param save dozor.store.Save that has just been applied
---@param previous_id string|false the record's history before the save
function M.check_save(last_seqs, save, previous_id)
  local change = save.history
  if not save.value and (change or previous_id) and not (change and change.is_retired) then
    fail("%s has a history, but no state", save.key)
  end

  if not change then return end
  if previous_id and previous_id ~= change.id then fail("%s has abandoned its history", save.key) end
  if change.is_retired then return end

  local first, expected = change.last_seq - #change.rows + 1, (last_seqs[change.id] or 0) + 1
  if first < expected then fail("the history of %s has the row %d twice", save.key, first) end
  if first > expected then fail("the history of %s lacks the row %d", save.key, expected) end
  last_seqs[change.id] = change.last_seq
end

return M
